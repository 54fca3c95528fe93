//! What has to be estimated from the arrival of lines where the facts are missing.
//!
//! - [`backlogs`] serves only histories without a demand, which temblor 0.7 or earlier recorded.
//! - [`send_times`] serves those too, and senders that are not declared to be `flushed`.

pub mod backlogs;
pub mod send_times;
mod shared_lag;
