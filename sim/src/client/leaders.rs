//! One client's cache of partition leaders.
//!
//! A client without metadata guesses, so brokers also get requests for partitions that they do not lead. After a
//! leadership error or a lost connection the client refreshes its metadata from any broker, and ignores older images.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::{AnyResponse, MetadataRequest, MetadataResponse};

use super::link::{Link, REDIAL_AFTER, rest_after};
use super::{Action, ClientEvent, Context};
use crate::clock::SimTime;
use crate::oracle::{Oracle, Place};
use crate::rng::{Concern, Stream};

/// One client's cache of partition leaders.
#[derive(Debug)]
pub struct Leaders {
    brokers: usize,
    rng: Stream,
    link: Link<()>,
    known: BTreeMap<Place, Leadership>,
    /// The assumed leader of partitions without metadata.
    guess: usize,
    /// The time of the next refresh, if one is needed.
    looks_at: Option<SimTime>,
    /// When the cache was last invalidated, and how often shortly before that.
    doubted: (SimTime, u32),
}

#[derive(Clone, Copy, Debug)]
struct Leadership {
    /// `None` if there is none.
    broker: Option<usize>,
    epoch: i32,
}

/// The metadata request timeout, after which another broker is tried.
const PATIENCE: Duration = Duration::from_secs(1);

/// Invalidations further apart than this are unrelated.
const DOUBTS_FORGOTTEN_AFTER: Duration = Duration::from_secs(2);

/// A version of Metadata with topic ids and leader epochs.
const VERSION: i16 = 12;

impl Leaders {
    /// An empty cache.
    pub fn new(name: &str, number: usize, seed: u64, brokers: usize) -> Self {
        let mut rng = Stream::new(seed, Concern::Leaders, number as u64);
        Self {
            brokers,
            guess: rng.index(brokers),
            rng,
            link: Link::new(format!("{name}, looking")),
            known: BTreeMap::new(),
            looks_at: None,
            doubted: (SimTime(0), 0),
        }
    }

    /// Any broker.
    pub fn any(&mut self) -> usize {
        self.rng.index(self.brokers)
    }

    /// Whether there are several brokers, so that one may lag behind.
    pub fn are_several(&self) -> bool {
        self.brokers > 1
    }

    /// The broker that leads a partition.
    pub fn of(&self, place: Place) -> usize {
        self.known.get(&place).and_then(|known| known.broker).unwrap_or(self.guess)
    }

    /// Whether it has a leader for a partition.
    pub fn knows(&self, place: Place) -> bool {
        self.known.get(&place).is_some_and(|known| known.broker.is_some())
    }

    /// The newest leader epoch that it knows, or -1.
    pub fn epoch(&self, place: Place) -> i32 {
        self.known.get(&place).map_or(-1, |known| known.epoch)
    }

    /// The brokers that lead some of these.
    pub fn of_all<'a>(&self, places: impl Iterator<Item = &'a Place>) -> Vec<usize> {
        let mut brokers: Vec<usize> = places.map(|place| self.of(*place)).collect();
        brokers.sort_unstable();
        brokers.dedup();
        brokers
    }

    /// Invalidates the cache. With a single broker it cannot be wrong.
    pub fn doubt(&mut self, context: &mut Context<'_>) {
        if !self.are_several() || self.looks_at.is_some() {
            return;
        }
        let (before, times) = self.doubted;
        let times = if context.now.since(before) < DOUBTS_FORGOTTEN_AFTER { times + 1 } else { 0 };
        self.doubted = (context.now, times);
        self.guess = self.any();
        let looks_at = context.now + rest_after(times);
        self.looks_at = Some(looks_at);
        context.actions.push(Action::Wake(looks_at));
    }

    /// Refreshes the metadata if needed. Call it whenever the client wakes.
    pub fn tend(&mut self, context: &mut Context<'_>) {
        if self.link.is_overdue(PATIENCE, context.now) {
            self.link.hang_up(None, context);
        }
        let Some(looks_at) = self.looks_at.filter(|_| self.link.in_flight() == 0) else { return };
        if context.now < looks_at {
            return context.actions.push(Action::Wake(looks_at));
        }
        context.wake_after(PATIENCE);
        if !self.link.is_connected() {
            let broker = self.any();
            return self.link.dial(broker, context);
        }
        let request = MetadataRequest { topics: None, ..MetadataRequest::default() };
        self.link.ask(request, VERSION, (), context);
    }

    /// Handles an event if it belongs to its own connection; returns whether it did.
    pub fn handle(&mut self, event: &ClientEvent, context: &mut Context<'_>) -> bool {
        match event {
            ClientEvent::Connected(id) if self.link.connected(*id) => self.tend(context),
            ClientEvent::Frame(id, frame) if self.link.is_on(*id) => {
                if let Some(((), AnyResponse::Metadata(response))) = self.link.answer(*id, frame, context) {
                    self.learn(&response, context.oracle);
                    self.looks_at = None;
                    self.link.hang_up(None, context);
                }
            }
            ClientEvent::Closed(id) if self.link.closed(*id).is_some() => context.wake_after(REDIAL_AFTER),
            ClientEvent::Connected(_) | ClientEvent::Frame(..) | ClientEvent::Closed(_) => return false,
            ClientEvent::Woken | ClientEvent::Healed | ClientEvent::Quiet => return false,
        }
        true
    }

    fn learn(&mut self, response: &MetadataResponse, oracle: &Oracle) {
        for row in &response.topics {
            let Some(topic) = oracle.topics().iter().position(|known| known.id == Some(row.topic_id)) else { continue };
            for partition in &row.partitions {
                let place = Place { topic, partition: partition.partition_index };
                let broker = usize::try_from(partition.leader_id - 1).ok().filter(|broker| *broker < self.brokers);
                if partition.leader_epoch >= self.epoch(place) {
                    self.known.insert(place, Leadership { broker, epoch: partition.leader_epoch });
                }
            }
        }
    }
}
