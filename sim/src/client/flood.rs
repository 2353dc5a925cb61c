//! A client that opens as many connections as one broker allows, and holds them for a while.

use std::time::Duration;

use highwater_wire::MetadataRequest;

use super::link::Link;
use super::{Client, ClientEvent, Context};
use crate::clock::SimTime;
use crate::options::Options;
use crate::rng::{Concern, Stream};

/// A client that uses up one broker's connection limit.
#[derive(Debug)]
pub struct ConnectionFlood {
    broker: usize,
    from: SimTime,
    until: SimTime,
    links: Vec<Link<()>>,
}

/// The version of the Metadata request that each connection sends.
const METADATA_VERSION: i16 = 12;

impl ConnectionFlood {
    /// The flood of a run, if it has one.
    pub fn of(seed: u64, options: &Options) -> Option<Self> {
        let from = options.connection_flood_at?;
        let mut rng = Stream::new(seed, Concern::Stress, 2);
        let broker = rng.index(options.brokers.len());
        let connections = options.brokers[broker].limits.connections?;
        Some(Self {
            broker,
            from,
            until: from + Duration::from_millis(rng.between(100, 1_000)),
            links: (0..connections).map(|_| Link::new("flood".to_owned())).collect(),
        })
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        if context.now < self.from {
            context.wake_after(self.from.since(context.now));
        } else if context.now < self.until {
            for link in &mut self.links {
                link.dial(self.broker, context);
            }
            context.wake_after(self.until.since(context.now));
        } else {
            for mut link in self.links.drain(..) {
                link.hang_up(None, context);
            }
        }
    }
}

impl Client for ConnectionFlood {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken => self.woken(context),
            ClientEvent::Connected(id) => {
                if let Some(link) = self.links.iter_mut().find(|link| link.is_on(id)) {
                    link.connected(id);
                    link.ask(MetadataRequest::default(), METADATA_VERSION, (), context);
                }
            }
            ClientEvent::Frame(id, frame) => {
                if let Some(link) = self.links.iter_mut().find(|link| link.is_on(id)) {
                    link.answer(id, &frame, context);
                }
            }
            ClientEvent::Closed(id) => self.links.retain(|link| !link.is_on(id)),
            ClientEvent::Healed | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.links.is_empty()
    }

    fn describe(&self) -> String {
        format!("the flood holds {} connections", self.links.len())
    }
}
