//! Gives the connections of several clients ids that differ.

use std::collections::BTreeMap;

use highwater_base::ids::ConnectionId;
use highwater_client_machine::{Effect, PeerInput};

/// An owner, and its own id for a connection.
type Owned = (u64, ConnectionId);

#[derive(Default)]
pub(crate) struct Connections {
    outer: BTreeMap<Owned, ConnectionId>,
    owned: BTreeMap<ConnectionId, Owned>,
    last_id: u64,
}

impl Connections {
    /// `None` for a connection that has ended.
    pub fn outgoing(&mut self, owner: u64, mut effect: Effect) -> Option<Effect> {
        let (is_new, is_last) = (matches!(effect, Effect::Connect { .. }), matches!(effect, Effect::Close { .. }));
        let (Effect::Connect { connection, .. } | Effect::Send { connection, .. } | Effect::Close { connection }) =
            &mut effect;
        let owned = (owner, *connection);
        if is_new {
            self.last_id += 1;
            self.outer.insert(owned, ConnectionId(self.last_id));
            self.owned.insert(ConnectionId(self.last_id), owned);
        }
        *connection = *self.outer.get(&owned)?;
        if is_last {
            self.forget(*connection);
        }
        Some(effect)
    }

    pub fn incoming(&mut self, id: ConnectionId, input: &PeerInput) -> Option<Owned> {
        if matches!(input, PeerInput::Disconnected(_)) { self.forget(id) } else { self.owned.get(&id).copied() }
    }

    /// Adds the effects, in the owner's ids, that close what it has open.
    pub fn close_all(&self, owner: u64, effects: &mut Vec<Effect>) {
        effects.retain(|effect| !matches!(effect, Effect::Connect { .. }));
        let open = self.outer.range((owner, ConnectionId(0))..(owner + 1, ConnectionId(0)));
        effects.extend(open.map(|((_, connection), _)| Effect::Close { connection: *connection }));
    }

    fn forget(&mut self, id: ConnectionId) -> Option<Owned> {
        self.owned.remove(&id).inspect(|owned| _ = self.outer.remove(owned))
    }
}
