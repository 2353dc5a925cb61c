//! The state of a thread's member for `/ready` and `/metrics`, which must respond while that thread is blocked.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_streams_engine::{Member, Stats};
use tokio::sync::{mpsc, oneshot, watch};

use crate::thread::Request;
use crate::watchdog::Activity;

const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(100);

/// Reaches a member from other threads.
pub(crate) struct MemberHandle {
    pub requests: mpsc::Sender<Request<Member>>,
    activity: Arc<Activity>,
    snapshot: watch::Receiver<Stats>,
}

/// Takes snapshots on the member's own thread.
pub(crate) struct Snapshots {
    sender: watch::Sender<Stats>,
    taken_at: Instant,
}

impl MemberHandle {
    pub fn new(requests: mpsc::Sender<Request<Member>>, activity: Arc<Activity>) -> (Self, Snapshots) {
        let (sender, snapshot) = watch::channel(Stats::default());
        (Self { requests, activity, snapshot }, Snapshots { sender, taken_at: Instant::now() })
    }

    /// A thread that has ended counts as empty.
    pub async fn stats(&self) -> Stats {
        // The caller's runtime need not have timers.
        tokio::select! {
            biased;
            stats = self.ask() => return stats,
            () = self.activity.blocked() => {}
        }

        let mut stats = self.snapshot.borrow().clone();
        stats.is_idle = false;
        if let Some(stall) = self.activity.stall() {
            stats.is_ready = false;
            stats.stalled.retain(|other| other.task != stall.task);
            stats.stalled.insert(0, stall);
        }
        stats
    }

    async fn ask(&self) -> Stats {
        let (reply, stats) = oneshot::channel();
        _ = self.requests.send(Box::new(|member| _ = reply.send(member.stats()))).await;
        stats.await.unwrap_or_default()
    }
}

impl Snapshots {
    /// Follows each input. The member may block right after it has become ready.
    pub fn maybe_take(&mut self, member: &Member) {
        if self.taken_at.elapsed() >= SNAPSHOT_INTERVAL || !self.sender.borrow().is_ready {
            self.taken_at = Instant::now();
            self.sender.send_replace(member.stats());
        }
    }
}
