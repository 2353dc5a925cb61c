//! Detects a hung disk, and keeps clients from waiting on this broker.
//!
//! The core decides which roles a broker with a hung disk gives up. But a shard that is blocked in a system call cannot
//! even respond that leadership has moved, so this watchdog disconnects its clients.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use highwater_core::Input;
use slog::{Logger, info, warn};

use crate::disk::{BEAT, DiskWaits, Waited};
use crate::host::OpenSockets;
use crate::shard::{InboxSender, Message};

/// The shortest wait that is reported to the controller shard: most disks have occasional slow calls.
const REPORT_FROM: Duration = Duration::from_millis(500);

/// The watchdog of a broker's disk. It runs on a thread that never uses the disk.
#[derive(Debug)]
pub struct DiskWatch {
    /// The threads' wait markers.
    pub waits: Arc<DiskWaits>,
    /// The controller's shard.
    pub controller: InboxSender,
    /// How long a shard may be blocked before its clients are disconnected.
    pub timeout: Duration,
    /// The connections to close then.
    pub sockets: OpenSockets,
    /// Whether the acceptor closes new connections.
    pub is_rejecting: Rc<Cell<bool>>,
    /// The broker's log.
    pub log: Logger,
}

impl DiskWatch {
    /// Watches until the task is dropped.
    pub async fn run(self) {
        let mut reported = Duration::ZERO;
        loop {
            tokio::time::sleep(BEAT).await;
            let Waited { shards, all } = self.waits.beat();
            let (shards, longest) = (after(shards), after(all));
            let wait = if longest < REPORT_FROM { Duration::ZERO } else { longest };
            if wait > Duration::ZERO || reported > Duration::ZERO {
                self.controller.send(Message::Input(Input::DiskWait(wait)));
            }
            reported = wait;
            self.serve_or_not(shards < self.timeout);
        }
    }

    fn serve_or_not(&self, is_served: bool) {
        let was_served = !self.is_rejecting.replace(!is_served);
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
    BEAT.saturating_mul(u32::try_from(beats).unwrap_or(u32::MAX))
}
