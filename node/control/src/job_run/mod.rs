//! What the runs of all jobs share: their progress, their errors, and a check of the clock.

pub mod clock;
pub(crate) mod error;
pub(crate) mod events;
pub(crate) mod info;
pub(crate) mod progress;
pub(crate) mod settings;
