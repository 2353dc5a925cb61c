//! Holds a change back until the driver has made its audit record durable.
//!
//! A call has its effects by messages to shards, so it is these that wait. The handler has checked the permissions
//! by then, and a request that is denied as a whole costs no sync.
//!
//! Invariants:
//! * A change sends no message between its [`AccessEvent::ChangeBegan`] and [`Gateway::handle_audit_synced`].
//! * A later write on the same connection does not overtake it. Other connections never wait.

use std::collections::BTreeMap;

use highwater_wire::{ApiKey, ErrorCode};

use super::changes::Changes;
use super::{Audit, topics};
use crate::event::{AccessEvent, Event};
use crate::gateway::Gateway;
use crate::gateway::call::{CallId, Caller};
use crate::gateway::work::Work;
use crate::ids::{ConnectionId, ShardId};
use crate::message::ShardMessage;
use crate::outbox::Outbox;

/// The messages that wait for audit records. The driver bounds that wait.
#[derive(Default)]
pub(in crate::gateway) struct WriteAhead {
    changes: BTreeMap<CallId, HeldChange>,
    /// The last of them on each connection.
    last_changes: BTreeMap<Option<ConnectionId>, CallId>,
}

struct HeldChange {
    connection: Option<ConnectionId>,
    /// Its own, and those of the requests behind it.
    messages: Vec<(ShardId, ShardMessage)>,
}

impl WriteAhead {
    /// Takes the messages that a call has added to `out` from the position `first` on, if its connection waits.
    pub(in crate::gateway) fn maybe_hold(&mut self, caller: &Caller, first: usize, out: &mut Outbox) {
        let Some(change) = self.last_changes.get(&caller.connection) else { return };

        // The messages of sessions must stay in order with those that cancel them.
        if !matches!(caller.api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
            let change = self.changes.get_mut(change).expect("a connection waits only for a held change");
            change.messages.extend(out.shards.drain(first..));
        }
    }
}

impl Gateway {
    /// Lets the changes up to this call take effect.
    pub fn handle_audit_synced(&mut self, call: u64, out: &mut Outbox) {
        let WriteAhead { changes, last_changes } = &mut self.write_ahead;
        for (id, change) in changes.extract_if(..=CallId(call), |_, _| true) {
            if last_changes.get(&change.connection) == Some(&id) {
                last_changes.remove(&change.connection);
            }
            out.shards.extend(change.messages);
        }
    }

    /// Reports the changes that a call may be about to make, and begins to hold its connection's messages. Returns
    /// false if it makes none, or the node has no audit topic.
    pub(in crate::gateway) fn announce(
        &mut self,
        id: CallId,
        caller: &Caller,
        audit: Option<&Audit>,
        work: &Work,
        out: &mut Outbox,
    ) -> bool {
        let mut changes = Changes::new(&self.image, false);
        match (audit, work) {
            (Some(audit), _) => (audit.list)(None, &mut changes),
            (None, Work::Metadata(call)) if call.is_creating() => {
                topics::create_automatically(call.creating(), None, &mut changes);
            }
            (None, Work::Transactions(call)) if let Some(transactional_id) = call.initialized_id() => {
                changes.add("TransactionalId", transactional_id, 0, "abort the open transaction, if there is one");
            }
            (None, _) => return false,
        }
        if !self.config.has_audit_topic() {
            return false;
        }

        // Some changes are named only by their response, such as a redrive of kept records.
        if changes.is_empty() {
            changes.add("*", "*", ErrorCode::RequestTimedOut.code(), "");
        }
        let began = AccessEvent::ChangeBegan { call: id.0, requester: caller.requester(), changes: changes.finish() };
        out.events.push(Event::Access(began));

        self.write_ahead.changes.insert(id, HeldChange { connection: caller.connection, messages: Vec::new() });
        self.write_ahead.last_changes.insert(caller.connection, id);
        true
    }
}

/// Withdraws the announcement of a call whose outcome has been reported.
pub(in crate::gateway) fn withdraw(id: CallId, out: &mut Outbox) {
    out.events.push(Event::Access(AccessEvent::ChangeEnded { call: id.0 }));
}
