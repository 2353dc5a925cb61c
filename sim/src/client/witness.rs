//! The availability probe: a client that writes to every partition that must be writable despite the current faults,
//! and reports its acknowledgements.
//!
//! It takes leaders from the newest metadata image of any broker, so only the leader itself can delay it.

use std::time::Duration;

use highwater_wire::AnyResponse;
use highwater_wire::records::{BatchBuilder, Compression};

use super::links::Links;
use super::probe::Probe;
use super::{Client, ClientEvent, Context};
use crate::options::TOPIC_IDS_VERSION;
use crate::oracle::Place;

/// A client that probes availability by writing to every partition that must be writable.
#[derive(Debug)]
pub struct Witness {
    writer: usize,
    links: Links<Probe>,
    healed: bool,
}

/// How often it checks whether a write is due.
const LOOKS_EVERY: Duration = Duration::from_millis(50);

/// Its request timeout.
const PATIENCE: Duration = Duration::from_millis(700);

impl Witness {
    /// A witness whose records are this writer's.
    pub fn new(writer: usize) -> Self {
        Self { writer, links: Links::new("witness".to_owned()), healed: false }
    }

    fn work(&mut self, context: &mut Context<'_>) {
        self.links.lose_patience(PATIENCE, None, context);
        if self.links.in_flight() > 0 || self.healed {
            return;
        }
        // All at once: a slow follower shows only when its partition is written to, and those waits must not add up.
        let oracle = &*context.oracle;
        let places = oracle.places_to_write(context.now).into_iter();
        let due: Vec<_> = places.filter_map(|place| Some((place, oracle.leader(place)?))).collect();
        for &(_, leader) in &due {
            if !self.links.to(leader).is_connected() {
                return self.links.to(leader).dial(leader, context);
            }
        }
        due.into_iter().for_each(|(place, leader)| self.write(place, leader, context));
    }

    fn write(&mut self, place: Place, leader: usize, context: &mut Context<'_>) {
        let batch = BatchBuilder::new(Compression::None);
        let (probe, request) = Probe::new((self.links.name(), self.writer), place, batch, context);
        self.links.to(leader).ask(request, TOPIC_IDS_VERSION, probe, context);
    }
}

impl Client for Witness {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken => {
                if !self.healed {
                    context.wake_after(LOOKS_EVERY);
                }
                self.work(context);
            }
            ClientEvent::Connected(id) => {
                if self.links.connected(id) {
                    self.work(context);
                }
            }
            ClientEvent::Frame(id, frame) => {
                if let Some((broker, probe, AnyResponse::Produce(response))) = self.links.answer(id, &frame, context)
                    && probe.answered(broker, &response, context)
                {
                    context.oracle.written(probe.place, probe.sent_at);
                }
            }
            ClientEvent::Closed(id) => drop(self.links.closed(id)),
            ClientEvent::Healed => {
                self.healed = true;
                self.links.hang_up(context);
            }
            ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.healed
    }

    fn describe(&self) -> String {
        format!("{} waits for nothing", self.links.name())
    }
}
