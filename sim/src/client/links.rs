//! A client's connections, one to each broker that it has used.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;
use highwater_wire::{AnyResponse, ApiKey};

use super::Context;
use super::link::Link;
use crate::clock::SimTime;

/// One [`Link`] for each broker.
#[derive(Debug)]
pub struct Links<T> {
    name: String,
    by_broker: BTreeMap<usize, Link<T>>,
}

impl<T> Links<T> {
    /// No connections.
    pub fn new(name: String) -> Self {
        Self { name, by_broker: BTreeMap::new() }
    }

    /// The client's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The link to a broker.
    pub fn to(&mut self, broker: usize) -> &mut Link<T> {
        self.by_broker.entry(broker).or_insert_with(|| Link::new(self.name.clone()))
    }

    /// The number of pending responses.
    pub fn in_flight(&self) -> usize {
        self.by_broker.values().map(Link::in_flight).sum()
    }

    /// The send time and API of the oldest pending request.
    pub fn oldest(&self) -> Option<(SimTime, ApiKey)> {
        self.by_broker.values().filter_map(Link::oldest).min_by_key(|(asked_at, _)| *asked_at)
    }

    /// The connection is open, if it is one of these.
    pub fn connected(&mut self, id: ConnectionId) -> bool {
        self.by_broker.values_mut().any(|link| link.connected(id))
    }

    /// Decodes a response and returns it with its broker and context.
    pub fn answer(
        &mut self,
        id: ConnectionId,
        frame: &Bytes,
        context: &mut Context<'_>,
    ) -> Option<(usize, T, AnyResponse)> {
        let (broker, link) = self.by_broker.iter_mut().find(|(_, link)| link.is_on(id))?;
        let (about, response) = link.answer(id, frame, context)?;
        Some((*broker, about, response))
    }

    /// Handles the end of a connection, if it is one of these; returns its broker and the unanswered requests.
    pub fn closed(&mut self, id: ConnectionId) -> Option<(usize, Vec<T>)> {
        self.by_broker.iter_mut().find_map(|(broker, link)| Some((*broker, link.closed(id)?)))
    }

    /// Closes the connections with an overdue response; returns their brokers and the unanswered requests.
    pub fn lose_patience(
        &mut self,
        patience: Duration,
        abandon: Option<Duration>,
        context: &mut Context<'_>,
    ) -> Vec<(usize, Vec<T>)> {
        let now = context.now;
        let overdue = self.by_broker.iter_mut().filter(|(_, link)| link.is_overdue(patience, now));
        overdue.map(|(broker, link)| (*broker, link.hang_up(abandon, context))).collect()
    }

    /// Gives all connections up.
    pub fn hang_up(&mut self, context: &mut Context<'_>) {
        self.by_broker.values_mut().for_each(|link| drop(link.hang_up(None, context)));
    }
}
