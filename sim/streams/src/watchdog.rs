//! The thread that sends heartbeats while a closure blocks a process.

use std::collections::VecDeque;

use highwater_core::Now;
use highwater_core::time::Instant;
use highwater_sim::tenant::Host;
use highwater_streams_engine::{Heartbeats, Input, Membership, Outbox};

use crate::link::{Wire, client_config};

pub(crate) struct Watchdog {
    pub wire: Wire,
    pub inputs: VecDeque<Input>,
    heartbeats: Heartbeats,
    /// When it notices that the process is blocked.
    starts_at: Instant,
}

impl Watchdog {
    /// `None` if the process is blocked for less than a heartbeat interval. `client` numbers its connections.
    pub fn new(memberships: Vec<Membership>, since: Instant, until: Instant, client: u64) -> Option<Self> {
        let starts_at = since + memberships.iter().map(|membership| membership.heartbeat_interval).min()?;
        (starts_at < until).then(|| Self {
            wire: Wire::new(client),
            inputs: VecDeque::new(),
            heartbeats: Heartbeats::new(&client_config(client), memberships, since),
            starts_at,
        })
    }

    pub fn run(&mut self, clock: Now, broker: usize, host: &mut Host<'_>) {
        let mut out = Outbox::default();
        for input in self.inputs.drain(..) {
            self.heartbeats.handle(clock, input, &mut out);
        }
        if self.poll_timeout() <= clock.mono {
            self.heartbeats.handle(clock, Input::Timeout, &mut out);
        }

        for effect in out.effects {
            self.wire.perform(effect, broker, host);
        }
    }

    pub fn poll_timeout(&self) -> Instant {
        self.heartbeats.poll_timeout().max(self.starts_at)
    }
}
