//! Turns tiering on and off for topics that are in use.

use std::time::Duration;

use highwater_wire::{AnyResponse, ErrorCode};

use crate::client::admin::set_configs;
use crate::client::link::Link;
use crate::client::{Client, ClientEvent, Context};
use crate::options::TierSwitch;
use crate::rng::Stream;

/// The time between two steps.
const THINK: Duration = Duration::from_millis(60);

/// The request timeout.
const PATIENCE: Duration = Duration::from_secs(1);

/// The settings that turn tiering off.
const OFF: [(&str, &str); 2] = [("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")];

/// An operator that turns tiering on and off.
#[derive(Debug)]
pub struct Operator {
    brokers: usize,
    switches: Vec<TierSwitch>,
    rng: Stream,
    link: Link<()>,
}

impl Operator {
    pub fn new(brokers: usize, switches: Vec<TierSwitch>, rng: Stream) -> Self {
        Self { brokers, switches, rng, link: Link::new("tiering operator".to_owned()) }
    }

    fn step(&mut self, context: &mut Context<'_>) {
        context.wake_after(THINK);
        if self.link.is_overdue(PATIENCE, context.now) {
            self.link.hang_up(None, context);
        }
        let Some(image) = context.oracle.newest_image().filter(|_| self.link.in_flight() == 0) else { return };
        let is_off = |switch: &TierSwitch| switch.off.contains(&context.now);
        let is_due = |switch: &&TierSwitch| {
            image.topic(&switch.topic).is_some_and(|topic| topic.config.tier.is_some() == is_off(switch))
        };
        let Some(switch) = self.switches.iter().find(is_due) else { return };
        if !self.link.is_connected() {
            return self.link.dial(self.rng.index(self.brokers), context);
        }

        let on: Vec<_> = switch.configs.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let configs = if is_off(switch) { &OFF[..] } else { &on };
        context.trace.log(context.now, self.link.name(), || format!("configures {}: {configs:?}", switch.topic));
        self.link.ask(set_configs(switch.topic.clone(), configs), 1, (), context);
    }
}

impl Client for Operator {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.is_done() => self.step(context),
            ClientEvent::Connected(id) => _ = self.link.connected(id),
            ClientEvent::Frame(id, frame) => {
                if let Some(((), AnyResponse::IncrementalAlterConfigs(response))) =
                    self.link.answer(id, &frame, context)
                {
                    let is_valid =
                        response.responses.iter().all(|row| row.error_code != ErrorCode::InvalidConfig.code());
                    context
                        .oracle
                        .require(is_valid, "Answers", || format!("valid settings are rejected: {response:?}"));
                }
            }
            ClientEvent::Closed(id) => drop(self.link.closed(id)),
            ClientEvent::Healed => self.switches.clear(),
            ClientEvent::Woken | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.switches.is_empty() && self.link.in_flight() == 0
    }

    fn describe(&self) -> String {
        format!("{} waits for {:?}", self.link.name(), self.link.oldest())
    }
}
