//! Limits how often a share partition repeats a warning.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use crate::event::ShareWarning;
use crate::time::Instant;

const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// The rate limit on the warnings of one share partition.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    recent: Vec<(Discriminant<ShareWarning>, Instant)>,
    unreported: Vec<ShareWarning>,
}

impl Warnings {
    pub fn raise(&mut self, now: Instant, warning: ShareWarning) {
        self.recent.retain(|(_, at)| now.since(*at) < REPEAT_INTERVAL);
        if self.recent.iter().all(|(kind, _)| *kind != discriminant(&warning)) {
            self.recent.push((discriminant(&warning), now));
            self.unreported.push(warning);
        }
    }

    pub fn take(&mut self) -> Vec<ShareWarning> {
        std::mem::take(&mut self.unreported)
    }
}
