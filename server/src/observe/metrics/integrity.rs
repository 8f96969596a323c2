//! `keelson_integrity_*`: what is done so that the data is what it was. Keelson's own.

use prometheus::{IntCounter, IntCounterVec, IntGauge};

use super::families::Families;

/// Handles of `keelson_integrity_*`; a hook sets them from the node's counts.
#[derive(Debug)]
pub struct IntegrityMetrics {
    /// This member answers no clients until it has healed.
    pub quarantined: IntGauge,
    /// What was found, by who tells.
    pub findings: IntCounterVec,
    /// Times that the store was put right.
    pub heals: IntCounter,
    /// Bytes of files that were read again.
    pub scrubbed_bytes: IntCounter,
    /// Passes over all files.
    pub passes: IntCounter,
    /// When the last pass ended.
    pub last_pass: IntGauge,
    /// Comparisons with other members, by what was compared.
    pub comparisons: IntCounterVec,
}

impl IntegrityMetrics {
    pub(super) fn new(f: &Families<'_>) -> Self {
        Self {
            quarantined: f.gauge(
                "keelson_integrity_quarantined",
                "1 while this member is quarantined and rejects client requests",
            ),
            findings: f.counters(
                "keelson_integrity_findings_total",
                "corruption and divergence findings",
                &["kind"],
            ),
            heals: f.counter("keelson_integrity_heals_total", "completed store repairs"),
            scrubbed_bytes: f.counter(
                "keelson_integrity_scrubbed_bytes_total",
                "bytes verified by the scrubber",
            ),
            passes: f.counter("keelson_integrity_passes_total", "completed scrubber passes"),
            last_pass: f.gauge(
                "keelson_integrity_last_pass_timestamp_seconds",
                "end of the last scrubber pass, in Unix seconds",
            ),
            comparisons: f.counters(
                "keelson_integrity_comparisons_total",
                "completed digest or hash comparisons with peers",
                &["of"],
            ),
        }
    }
}
