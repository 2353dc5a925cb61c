//! Notices that the disk does not answer, and sees to it that nobody waits for this broker then.
//!
//! The core decides what a broker gives up whose disk hangs. But a shard that stands still in a call answers nobody, not even
//! that somebody else leads: its clients are sent away from here.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_core::Input;
use slog::{Logger, info, warn};

use crate::disk::{DiskWaits, Waited};
use crate::host::OpenSockets;
use crate::shard::{InboxSender, Message};

/// How often it is looked.
const INTERVAL: Duration = Duration::from_millis(100);

/// From when on the controller's shard is told: most disks take longer than usual now and then.
const TOLD_FROM: Duration = Duration::from_millis(500);

/// Watches over the disk of one broker, on a thread that never uses it.
#[derive(Debug)]
pub struct DiskWatch {
    /// Who says that it waits.
    pub waits: Arc<DiskWaits>,
    /// The controller's shard.
    pub controller: InboxSender,
    /// How long clients wait for a shard that stands still.
    pub patience: Duration,
    /// The connections that end then.
    pub sockets: OpenSockets,
    /// Whether new ones are refused.
    pub is_deaf: Rc<Cell<bool>>,
    /// Where it is written down.
    pub log: Logger,
}

impl DiskWatch {
    /// Watches until the task is dropped.
    pub async fn run(self) {
        let mut told = Duration::ZERO;
        loop {
            tokio::time::sleep(INTERVAL).await;
            let Waited { shards, all } = self.waits.beat();
            let (shards, longest) = (after(shards), after(all));
            let wait = if longest < TOLD_FROM { Duration::ZERO } else { longest };
            if wait > Duration::ZERO || told > Duration::ZERO {
                self.controller.send(Message::Input(Input::DiskWait(wait)));
            }
            told = wait;
            self.serve_or_not(shards < self.patience);
        }
    }

    fn serve_or_not(&self, is_served: bool) {
        let was_served = !self.is_deaf.replace(!is_served);
        match (was_served, is_served) {
            (true, false) => warn!(self.log, "the disk does not answer: disconnecting clients until it recovers"),
            (false, true) => info!(self.log, "the disk responds again: accepting clients"),
            (true, true) | (false, false) => {}
        }
        if !is_served {
            self.sockets.hang_up();
        }
    }
}

fn after(beats: u64) -> Duration {
    INTERVAL.saturating_mul(u32::try_from(beats).unwrap_or(u32::MAX))
}
