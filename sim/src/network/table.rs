//! The open connections. Their ids count up from 1, so the many lookups for each message are array accesses.

use std::collections::BTreeSet;

use highwater_core::ids::ConnectionId;

use super::Connection;

/// The open connections, indexed by id.
#[derive(Debug, Default)]
pub(super) struct ConnectionTable {
    by_id: Vec<Option<Box<Connection>>>,
    open: BTreeSet<ConnectionId>,
}

impl ConnectionTable {
    pub(super) fn insert(&mut self, id: ConnectionId, connection: Connection) {
        assert!(self.open.insert(id), "connection ids are unique");
        let index = id.0 as usize;
        if self.by_id.len() <= index {
            self.by_id.resize_with(index + 1, || None);
        }
        self.by_id[index] = Some(Box::new(connection));
    }

    pub(super) fn remove(&mut self, id: ConnectionId) -> Option<Box<Connection>> {
        self.open.remove(&id);
        self.by_id.get_mut(id.0 as usize)?.take()
    }

    pub(super) fn get(&self, id: ConnectionId) -> Option<&Connection> {
        self.by_id.get(id.0 as usize)?.as_deref()
    }

    pub(super) fn get_mut(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.by_id.get_mut(id.0 as usize)?.as_deref_mut()
    }

    /// The connections to a broker, by id.
    pub(super) fn of_broker(&self, broker: usize) -> impl Iterator<Item = (ConnectionId, &Connection)> {
        let all = self.open.iter().filter_map(|&id| Some((id, self.get(id)?)));
        all.filter(move |(_, connection)| connection.broker == broker)
    }
}
