//! Decides the [`SpaceLevel`] once for the whole broker, so that all shards stop and resume taking records together.
//!
//! The data shards measure the free space as they write, and report a drop. While space is short, this shard polls.

use std::io;

use crate::disk::reserve::DiskWithReserve;
use crate::disk::space::SpaceLevel;
use crate::event::Event;
use crate::limits::SPACE_CHECK_INTERVAL;
use crate::outbox::Outbox;
use crate::time::{Instant, Reason};

/// Schedules the checks of the broker's free disk space.
#[derive(Debug, Default)]
pub(super) struct SpaceMonitor {
    next_check: Instant,
}

impl SpaceMonitor {
    /// When [`Self::check`] is due.
    pub fn poll_timeout(&self, disk: &DiskWithReserve) -> Option<(Instant, Reason)> {
        let is_short = disk.is_short() || disk.level().max(disk.measured_level()) > SpaceLevel::Ample;
        is_short.then_some((self.next_check, "free disk space"))
    }

    /// Refills the reserve and measures the free space. Returns the new level, if it has changed.
    pub fn check(
        &mut self,
        now: Instant,
        disk: &mut DiskWithReserve,
        out: &mut Outbox,
    ) -> io::Result<Option<SpaceLevel>> {
        self.next_check = now + SPACE_CHECK_INTERVAL;
        disk.refill()?;
        disk.measure();

        let before = disk.level();
        let level = disk.measured_level();
        if level == before {
            return Ok(None);
        }
        disk.set_level(level);
        out.events.extend(disk.report().map(|report| Event::SpaceLevelChanged { before, report }));
        Ok(Some(level))
    }
}
