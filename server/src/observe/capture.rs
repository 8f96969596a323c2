//! Captures one test's log events while other tests run in the same process.

use std::sync::OnceLock;

use tracing::level_filters::LevelFilter;
use tracing::{Dispatch, Subscriber};
use tracing_subscriber::layer::SubscriberExt;

/// Replaces `tracing::subscriber::with_default` in tests.
///
/// `tracing` caches for the whole process whether a callsite is enabled. While only one subscriber
/// exists, it consults the default of the first thread to reach the callsite, so a test without a
/// subscriber disables the callsite for all tests. A permanent second subscriber prevents that.
pub(crate) fn with_default<T>(
    subscriber: impl Subscriber + Send + Sync,
    run: impl FnOnce() -> T,
) -> T {
    static SECOND: OnceLock<Dispatch> = OnceLock::new();
    SECOND.get_or_init(|| Dispatch::new(tracing_subscriber::registry().with(LevelFilter::OFF)));
    tracing::dispatcher::with_default(&Dispatch::new(subscriber), run)
}

#[test]
fn another_thread_does_not_disable_a_callsite() {
    let is_enabled = || tracing::enabled!(tracing::Level::INFO);
    with_default(tracing_subscriber::registry(), || {
        assert!(!std::thread::spawn(is_enabled).join().unwrap());
        assert!(is_enabled());
    });
}
