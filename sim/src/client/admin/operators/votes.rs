//! Adds and removes voters, and unregisters brokers that are down.

use highwater_core::config::Flush;
use highwater_core::metadata::{Broker, Image};
use highwater_wire::add_raft_voter::Listener;
use highwater_wire::unregister_broker::UnregisterBrokerRequest;
use highwater_wire::{AddRaftVoterRequest, AnyResponse, ErrorCode, RemoveRaftVoterRequest, Uuid};

use super::Operation;
use crate::client::Context;
use crate::client::admin::About;
use crate::client::link::Link;
use crate::faults::FaultClass;
use crate::options::Options;
use crate::rng::Stream;

/// An operator that adds and removes voters, and unregisters brokers.
#[derive(Debug)]
pub struct Votes {
    rng: Stream,
    /// Whether a disk may be lost. If so, a broker that may hold the last replica is neither unregistered nor removed
    /// as a voter.
    loses_disks: bool,
}

/// A request about one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Vote {
    /// Add it as a voter.
    Give(i32),
    /// Remove it as a voter.
    Take(i32),
    /// Unregister it.
    Forget(i32),
}

/// How often an idle admin changes the voters.
const ACTS_PER_MILLE: u32 = 250;

impl Votes {
    /// No request has been sent yet.
    pub fn new(rng: Stream, options: &Options) -> Self {
        Self { rng, loses_disks: options.faults.iter().any(|scheduled| scheduled.class() == FaultClass::Wipe) }
    }

    /// May request a change of the voters or the registered brokers; returns whether it did.
    pub fn maybe_act(&mut self, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
        let Some(image) = context.oracle.newest_image().filter(|_| self.rng.chance(ACTS_PER_MILLE)) else {
            return false;
        };
        let down: Vec<&Broker> = image.brokers().filter(|broker| broker.is_fenced).collect();
        if !down.is_empty() && self.rng.chance(500) {
            let broker = *self.rng.pick(&down);
            return !self.loses_disks && is_dispensable(&image, broker) && forget(broker, link, context);
        }
        let known: Vec<&Broker> = image.brokers().collect();
        if known.is_empty() {
            return false;
        }
        let broker = *self.rng.pick(&known);
        match self.rng.chance(500) || self.loses_disks {
            true => give(broker, link, context),
            false => take(broker, link, context),
        }
        true
    }
}

/// Whether other brokers have all of a broker's synced records.
fn is_dispensable(image: &Image, broker: &Broker) -> bool {
    let mut shared = image.partitions().filter(|(_, _, row)| row.replicas.contains(&broker.id));
    shared.all(|(topic, _, row)| {
        let mut others = row.isr.iter().chain(&row.elr).filter(|other| **other != broker.id);
        topic.config.flush == Flush::Sync && !row.is_cached && others.next().is_some()
    })
}

fn forget(broker: &Broker, link: &mut Link<About>, context: &mut Context<'_>) -> bool {
    let vote = Vote::Forget(broker.id.0);
    context.trace.log(context.now, link.name(), || format!("requests {vote:?}"));
    context.oracle.forget_asked(broker.id);
    link.ask(UnregisterBrokerRequest { broker_id: broker.id.0 }, 0, About::Operation(Operation::Vote(vote)), context);
    true
}

fn give(broker: &Broker, link: &mut Link<About>, context: &mut Context<'_>) {
    let vote = Vote::Give(broker.id.0);
    context.trace.log(context.now, link.name(), || format!("requests {vote:?}"));
    let listeners = broker.endpoints.iter().map(|endpoint| Listener {
        name: endpoint.listener.clone(),
        host: endpoint.host.clone(),
        port: endpoint.port as u16,
    });
    let request = AddRaftVoterRequest {
        timeout_ms: 1000,
        voter_id: broker.id.0,
        voter_directory_id: Uuid(broker.directory_id),
        listeners: listeners.collect(),
        ..AddRaftVoterRequest::default()
    };
    link.ask(request, 1, About::Operation(Operation::Vote(vote)), context);
}

fn take(broker: &Broker, link: &mut Link<About>, context: &mut Context<'_>) {
    let vote = Vote::Take(broker.id.0);
    context.trace.log(context.now, link.name(), || format!("requests {vote:?}"));
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: broker.id.0,
        voter_directory_id: Uuid(broker.directory_id),
    };
    link.ask(request, 0, About::Operation(Operation::Vote(vote)), context);
}

/// Handles a response. Most rejections depend on heartbeats and leadership, which a client cannot know.
pub fn answered(vote: Vote, response: &AnyResponse, context: &mut Context<'_>) {
    let code = match response {
        AnyResponse::AddRaftVoter(response) => Some(response.error_code),
        AnyResponse::RemoveRaftVoter(response) => Some(response.error_code),
        AnyResponse::UnregisterBroker(response) => Some(response.error_code),
        _ => None,
    };
    match (vote, code.and_then(|code| ErrorCode::try_from(code).ok())) {
        (vote, Some(ErrorCode::None)) => context.oracle.count(match vote {
            Vote::Give(_) => "voter added by an operator",
            Vote::Take(_) => "voter removed by an operator",
            Vote::Forget(_) => "broker unregistered",
        }),
        (Vote::Give(_), Some(ErrorCode::DuplicateVoter | ErrorCode::InvalidRequest)) => {}
        (Vote::Take(_), Some(ErrorCode::VoterNotFound | ErrorCode::InvalidRequest)) => {}
        (Vote::Forget(_), Some(ErrorCode::BrokerIdNotRegistered | ErrorCode::InvalidRequest)) => {}
        (_, Some(error)) if error.retriable() => {}
        (_, error) => context.oracle.require(false, "Answers", || format!("{vote:?} failed with {error:?}")),
    }
}
