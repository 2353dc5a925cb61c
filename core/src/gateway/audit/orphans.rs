//! Lets a change run to its end after its client has disconnected, so that its outcome is still reported.

use super::withdraw;
use crate::gateway::call::{CallId, Caller};
use crate::gateway::{Call, Gateway, Sender};
use crate::outbox::Outbox;
use crate::time::Now;

/// The most memory of such calls in a shard. Beyond it, outcomes are reported as unknown.
const ORPHAN_BYTES_MAX: usize = 128 << 20;
/// What a call takes beside the bytes of its request, roughly.
const OVERHEAD_BYTES: usize = 4096;

impl Gateway {
    /// Takes a call whose connection is closed.
    pub(in crate::gateway) fn orphan_or_cancel(&mut self, now: Now, id: CallId, mut call: Box<Call>, out: &mut Outbox) {
        let bytes = self.orphan_bytes + bytes_of(&call.caller);
        let is_audited = call.audit.is_some() || call.work.may_report_change();
        if is_audited && bytes <= ORPHAN_BYTES_MAX && !self.stopping {
            self.orphan_bytes = bytes;
            call.sender = Sender::Gone;
            self.calls.insert(id, call);
        } else {
            self.cancel(now, id, *call, out);
        }
    }

    /// Returns the memory of an orphan that has ended.
    pub(in crate::gateway) fn release_orphan(&mut self, caller: &Caller) {
        self.orphan_bytes -= bytes_of(caller);
    }

    /// A stopping shard does not wait for orphans.
    pub(in crate::gateway) fn cancel_orphans(&mut self, now: Now, out: &mut Outbox) {
        let orphans: Vec<_> = self.calls.extract_if(.., |_, call| matches!(call.sender, Sender::Gone)).collect();
        for (id, call) in orphans {
            self.release_orphan(&call.caller);
            self.cancel(now, id, *call, out);
        }
    }

    fn cancel(&mut self, now: Now, id: CallId, call: Call, out: &mut Outbox) {
        if let Some(deadline) = call.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        call.work.cancel(&mut self.context(now, id, &call.caller, out));

        if let Some(audit) = call.audit {
            audit.report(&call.caller, None, out);
        }
        if call.is_announced {
            withdraw(id, out);
        }
    }
}

fn bytes_of(caller: &Caller) -> usize {
    caller.memory_bytes + OVERHEAD_BYTES
}
