//! Throttles replication at random times, and once more when producers have stopped and all replicas are in sync. ISR
//! members are exempt from the throttle, so groups must still reach the end, while throttled replicas would take
//! minutes.

use highwater_core::metadata::OFFSETS_TOPIC;
use highwater_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use highwater_wire::{AnyResponse, ErrorCode, IncrementalAlterConfigsRequest};

use super::Operation;
use crate::client::Context;
use crate::client::admin::{About, TOPIC_RESOURCE, may_come_right};
use crate::client::link::Link;
use crate::rng::Stream;

/// An operator that throttles replication.
#[derive(Debug)]
pub struct Throttles {
    rng: Stream,
    /// Whether replication may be slow.
    is_slow: bool,
    last: Last,
}

/// The state of the final throttle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Last {
    /// It is not time for it yet.
    Ahead,
    Due,
    /// Groups come to rest.
    Now,
    Over,
}

/// The request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The rate for throttled replicas, in bytes per second.
    Slow(u64),
    /// No limit.
    Free,
}

/// How often an idle admin sets a throttle.
const ACTS_PER_MILLE: u32 = 100;

/// A commit takes many seconds at this rate.
const BYTES_PER_SECOND_AT_LAST: u64 = 10;

/// The type of a broker among the resources that can be configured; without a name it means all of them.
const BROKER_RESOURCE: i8 = 4;

const REPLICAS: [&str; 2] = ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];
const RATES: [&str; 2] = ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];

impl Throttles {
    /// No throttle is set.
    pub fn new(rng: Stream) -> Self {
        Self { rng, is_slow: false, last: Last::Ahead }
    }

    /// May set or lift the throttle; returns whether it sent a request.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        let acts = self.rng.chance(ACTS_PER_MILLE);
        if acts {
            let slow = Pace::Slow(self.rng.skewed(1_000, 1_000_000));
            let pace = if self.is_slow && self.rng.chance(500) { Pace::Free } else { slow };
            self.ask(pace, link, context);
        }
        acts
    }

    /// Producers have stopped, and all replicas are in sync.
    pub fn quiet(&mut self) {
        self.last = Last::Due;
    }

    /// Whether an operation is still pending after the heal.
    pub fn is_busy(&self) -> bool {
        self.is_slow || matches!(self.last, Last::Due | Last::Now)
    }

    /// Does it.
    pub fn finish(&mut self, link: &mut Link<About>, context: &mut Context<'_>) {
        match self.last {
            Last::Due => self.ask(Pace::Slow(BYTES_PER_SECOND_AT_LAST), link, context),
            Last::Now if !(0..context.oracle.groups_count()).all(|group| context.oracle.group_is_settled(group)) => {}
            Last::Ahead | Last::Now | Last::Over => self.ask(Pace::Free, link, context),
        }
    }

    fn ask(&mut self, pace: Pace, link: &mut Link<About>, context: &mut Context<'_>) {
        context.trace.log(context.now, link.name(), || format!("sets the replication throttle: {pace:?}"));
        self.is_slow = true;
        let set = |name: &str, value: String| AlterableConfig {
            name: name.to_owned(),
            config_operation: 0,
            value: Some(value),
        };
        let rate = match pace {
            Pace::Slow(rate) => rate,
            Pace::Free => i64::MAX as u64,
        };
        let rates = AlterConfigsResource {
            resource_type: BROKER_RESOURCE,
            resource_name: String::new(),
            configs: RATES.iter().map(|key| set(key, rate.to_string())).collect(),
        };
        let Some(image) = context.oracle.newest_image() else { return };
        let topics = context.oracle.topics().iter().filter(|topic| !topic.is_gone).map(|topic| topic.name.as_str());
        let topics = topics.chain([OFFSETS_TOPIC]).filter(|name| image.topic(name).is_some());
        let replicas = topics.map(|name| AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.to_owned(),
            configs: REPLICAS.iter().map(|key| set(key, "*".to_owned())).collect(),
        });
        let resources = [rates].into_iter().chain(replicas).collect();
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        link.ask(request, 1, About::Operation(Operation::Throttle(pace)), context);
    }

    /// Handles the response to a change of the throttle.
    pub fn answered(&mut self, pace: Pace, response: &AnyResponse, context: &mut Context<'_>) {
        let AnyResponse::IncrementalAlterConfigs(response) = response else {
            return context
                .oracle
                .require(false, "Answers", || format!("unexpected response to {pace:?}: {response:?}"));
        };
        let mut errors = response.responses.iter().map(|row| row.error_code).filter(|code| *code != 0);
        match errors.next() {
            None if pace == Pace::Free => {
                self.is_slow = false;
                self.last = if self.last == Last::Now { Last::Over } else { self.last };
            }
            None => {
                context.oracle.count("replication throttled");
                self.last = if self.last == Last::Due { Last::Now } else { self.last };
            }
            Some(code) if may_come_right(code) => {}
            Some(code) => {
                let error = ErrorCode::try_from(code);
                context.oracle.require(false, "Answers", || format!("{pace:?} failed with {error:?}"));
            }
        }
    }
}
