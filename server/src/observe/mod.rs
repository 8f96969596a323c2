//! What a member tells about itself: log lines, metrics, its status. None may ever slow a request
//! down.

#[cfg(test)]
pub(crate) mod capture;
pub mod log;
pub mod metrics;
pub mod slow;
pub mod status;
