//! Operator actions, sent through the admin client alongside other clients and faults. The classes that the seed has
//! drawn take turns.

mod reassignments;
mod recreations;
mod settings;
mod throttles;
mod votes;

use highwater_core::ids::TopicId;
use highwater_wire::AnyResponse;

use self::reassignments::{Reassignment, Reassignments};
use self::recreations::Recreations;
use self::settings::{Setting, Settings};
use self::throttles::{Pace, Throttles};
use self::votes::{Vote, Votes};
use super::About;
use crate::client::Context;
use crate::client::link::Link;
use crate::clock::SimTime;
use crate::options::{Duty, Options};

/// The operator actions of a run, which take turns on the admin client.
#[derive(Debug)]
pub struct Operators {
    reassignments: Option<Reassignments>,
    recreations: Option<Recreations>,
    settings: Option<Settings>,
    votes: Option<Votes>,
    throttles: Option<Throttles>,
}

/// An operator's request.
#[derive(Debug)]
pub enum Operation {
    /// See [`Reassignments`].
    Reassignment(Reassignment),
    /// See [`Recreations`]; and when.
    Remake(TopicId, SimTime),
    /// See [`Settings`].
    Set(Setting),
    /// See [`Votes`].
    Vote(Vote),
    /// See [`Throttles`].
    Throttle(Pace),
}

impl Operators {
    /// Operators with no request in flight.
    pub fn new(seed: u64, options: &Options) -> Self {
        let stream = |duty: Duty| options.duties.contains(&duty).then(|| duty.stream(seed));
        Self {
            reassignments: stream(Duty::Reassignments).map(|rng| Reassignments::new(rng, options.brokers.len())),
            recreations: stream(Duty::Recreations).map(Recreations::new),
            settings: stream(Duty::Settings).map(|rng| Settings::new(rng, options)),
            votes: stream(Duty::Votes).map(|rng| Votes::new(rng, options)),
            throttles: stream(Duty::Throttles).map(Throttles::new),
        }
    }

    /// May send a request; returns whether it did.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        self.recreations.as_mut().is_some_and(|recreations| recreations.maybe_act(link, context))
            || self.settings.as_mut().is_some_and(|settings| settings.maybe_act(link, context))
            || self.votes.as_mut().is_some_and(|votes| votes.maybe_act(link, context))
            || self.throttles.as_mut().is_some_and(|throttles| throttles.maybe_act(link, context))
            || self.reassignments.as_mut().is_some_and(|reassignments| reassignments.maybe_act(link, context))
    }

    /// Retries a request that must finish before any other; returns whether there was one.
    pub fn pursue(&self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        self.recreations.as_ref().is_some_and(|recreations| recreations.pursue(link, context))
    }

    /// Producers have stopped.
    pub fn quiet(&mut self) {
        self.throttles.iter_mut().for_each(Throttles::quiet);
    }

    /// Whether an operation is still pending after the heal.
    pub fn are_busy(&self) -> bool {
        self.throttles.as_ref().is_some_and(Throttles::is_busy)
    }

    /// Does it.
    pub fn finish(&mut self, link: &mut Link<About>, context: &mut Context<'_>) {
        self.throttles.iter_mut().for_each(|throttles| throttles.finish(link, context));
    }

    /// Handles a response.
    pub fn answered(&mut self, broker: usize, operation: Operation, response: &AnyResponse, context: &mut Context<'_>) {
        match operation {
            Operation::Reassignment(asked) => reassignments::answered(&asked, response, context),
            Operation::Remake(id, asked_at) => {
                let recreations =
                    self.recreations.as_mut().expect("only the operator that deletes topics gets this response");
                recreations.answered(broker, (id, asked_at), response, context);
            }
            Operation::Set(setting) => settings::answered(broker, &setting, response, context),
            Operation::Vote(vote) => votes::answered(vote, response, context),
            Operation::Throttle(pace) => {
                let throttles =
                    self.throttles.as_mut().expect("only the operator that throttles replication gets this response");
                throttles.answered(pace, response, context);
            }
        }
    }

    /// Handles a request that got no response.
    pub fn lost(&mut self, operation: &Operation, context: &mut Context<'_>) {
        match operation {
            Operation::Reassignment(asked) => reassignments::lost(asked, context),
            Operation::Set(setting) => self.settings.iter_mut().for_each(|settings| settings.lost(setting)),
            // What was changed is seen in the metadata.
            Operation::Remake(..) | Operation::Vote(_) | Operation::Throttle(_) => {}
        }
    }
}
