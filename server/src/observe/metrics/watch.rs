//! `etcd_debugging_server_watch_send_loop_*`: how long it takes to tell watchers what there is.

use prometheus::Histogram;

use super::families::{Families, doubling};

/// Handles of what is timed about watchers.
#[derive(Debug)]
pub struct WatchMetrics {
    /// One request on a watch stream, carried out and answered.
    pub control_seconds: Histogram,
    /// One round of telling watchers how far they have come.
    pub progress_seconds: Histogram,
    /// One slice of events, put into the streams of all whom it concerns.
    pub slice_seconds: Histogram,
    /// The same, for each event that somebody was told of.
    pub event_seconds: Histogram,
}

impl WatchMetrics {
    pub(super) fn new(f: &Families<'_>) -> WatchMetrics {
        let made = |name: &str, help: &str| {
            let name = format!("etcd_debugging_server_watch_send_loop_{name}_seconds");
            f.histogram(&name, help, doubling(0.001, 14))
        };
        WatchMetrics {
            control_seconds: made(
                "control_stream_duration",
                "time to handle a watch control request",
            ),
            progress_seconds: made(
                "progress_duration",
                "time to send a round of progress notifications",
            ),
            slice_seconds: made("watch_stream_duration", "time to send a batch of events"),
            event_seconds: made(
                "watch_stream_duration_per_event",
                "time to send a batch of events, per event",
            ),
        }
    }
}
