//! Records a run for the page of [`highwater_jepsen::timeline`].
//!
//! The simulation reports everything to a [`Recorder`] through [`Trace::record`](crate::trace::Trace::record), which
//! does nothing without one. A recorder draws no random number and changes no event, so recording does not change the
//! trace.
//!
//! * `requests` tracks requests and responses: messages between lanes, and client operations.
//! * `replicas` tracks each replica's role and offsets.
//! * `faults` and `events` label faults and broker events; `verdict` explains a violation.

mod events;
mod faults;
mod names;
mod replicas;
mod requests;
mod verdict;

use std::collections::BTreeMap;
use std::io::{self, Write};

use highwater_core::controller::quorum::{QuorumEvent, Role};
use highwater_core::event::Event as CoreEvent;
use highwater_core::ids::{ShardId, SyncToken};
use highwater_jepsen::timeline::{Begun, Event, Kind, Lane, LaneId, Timeline, Violation as Verdict, Who};

use crate::clock::SimTime;
use crate::faults::{Death, Fault};
use crate::report::Outcome;
use crate::topology::Node;
use names::Names;
use replicas::Replicas;
use requests::Requests;

/// The recorder of a run's timeline.
#[derive(Debug)]
pub struct Recorder {
    timeline: Timeline,
    simulation: LaneId,
    brokers: Vec<Broker>,
    clients: Vec<LaneId>,
    /// By broker; empty in a run without a tenant.
    services: Vec<LaneId>,
    phase: Option<Begun>,
    names: Names,
    requests: Requests,
}

/// The open spans of a broker's lane.
#[derive(Debug)]
struct Broker {
    lane: LaneId,
    down: Option<Begun>,
    controls: Option<Begun>,
    syncs: BTreeMap<(ShardId, SyncToken), Begun>,
    replicas: Replicas,
}

impl Recorder {
    /// An empty recorder.
    pub(crate) fn new() -> Self {
        let mut timeline = Timeline::new("A simulated run");
        let simulation = timeline.add_lane(Lane { name: "the run".to_owned(), of: Who::World });
        Self {
            timeline,
            simulation,
            brokers: Vec::new(),
            clients: Vec::new(),
            services: Vec::new(),
            phase: None,
            names: Names::default(),
            requests: Requests::default(),
        }
    }

    /// Adds the lanes of a run's brokers and clients.
    pub(crate) fn begin(&mut self, brokers: usize, clients: usize) {
        for number in 1..=brokers {
            let lane = self.timeline.add_lane(Lane { name: format!("broker {number}"), of: Who::Broker });
            let (syncs, replicas) = (BTreeMap::new(), Replicas::default());
            self.brokers.push(Broker { lane, down: None, controls: None, syncs, replicas });
        }
        for client in 0..clients {
            self.client(client);
        }
        self.phase(SimTime(0), "faults are injected");
    }

    /// Starts a phase.
    pub(crate) fn phase(&mut self, at: SimTime, what: &str) {
        let begun = self.timeline.add(Event::lasting_from(at.0, self.simulation, Kind::Phase, what));
        end(&mut self.timeline, self.phase.replace(begun), at);
    }

    /// A process runs on a broker's machine.
    pub(crate) fn started(&mut self, at: SimTime, broker: usize) {
        end(&mut self.timeline, self.brokers[broker].down.take(), at);
    }

    /// A broker's process has ended.
    pub(crate) fn ended(&mut self, at: SimTime, broker: usize, death: Death, unsynced: u64) {
        let broker = &mut self.brokers[broker];
        end(&mut self.timeline, broker.controls.take(), at);
        for sync in std::mem::take(&mut broker.syncs).into_values() {
            if let Some(event) = self.timeline.end(sync, at.0) {
                "fsync interrupted by the end of the process".clone_into(&mut event.text);
            }
        }
        broker.replicas.close(at, &mut self.timeline);
        if broker.down.is_none() {
            let text = faults::of_death(death, unsynced);
            broker.down = Some(self.timeline.add(Event::lasting_from(at.0, broker.lane, Kind::Down, text)));
        }
    }

    /// A scheduled fault is injected into a broker, and ends by `heal_at`.
    pub(crate) fn fault(&mut self, (at, heal_at): (SimTime, SimTime), broker: usize, fault: Fault) {
        let everybody = (0..self.brokers.len()).map(Node::Broker).chain((0..self.clients.len()).map(Node::Client));
        let targets = faults::describe(fault, broker, &everybody.collect::<Vec<_>>());
        let until = fault.lasting().map_or(at, |lasting| (at + lasting).min(heal_at));
        for (node, text) in targets {
            let lane = node.map_or(self.simulation, |node| self.lane_of(node));
            let event = Event::lasting_from(at.0, lane, Kind::Fault, text);
            self.timeline.add(Event { until: Some(until.0), ..event });
        }
    }

    /// A shard starts a sync.
    pub(crate) fn sync_begins(&mut self, at: SimTime, broker: usize, sync: (ShardId, SyncToken)) {
        let broker = &mut self.brokers[broker];
        let begun = self.timeline.add(Event::lasting_from(at.0, broker.lane, Kind::Sync, "fsync"));
        broker.syncs.insert(sync, begun);
    }

    /// A sync completes or fails.
    pub(crate) fn sync_ends(&mut self, at: SimTime, broker: usize, sync: (ShardId, SyncToken), is_ok: bool) {
        let Some(begun) = self.brokers[broker].syncs.remove(&sync) else { return };
        if let Some(event) = self.timeline.end(begun, at.0).filter(|_| !is_ok) {
            "fsync fails".clone_into(&mut event.text);
        }
    }

    /// Records a broker event.
    pub(crate) fn core_event(&mut self, at: SimTime, broker: usize, event: &CoreEvent) {
        self.names.learn(event);
        let broker = &mut self.brokers[broker];
        if let CoreEvent::Quorum(QuorumEvent::Standing(standing)) = event {
            end(&mut self.timeline, broker.controls.take(), at);
            if standing.role == Role::Leader {
                let text = format!("controller in term {}", standing.term);
                broker.controls =
                    Some(self.timeline.add(Event::lasting_from(at.0, broker.lane, Kind::Controller, text)));
            }
        } else if let Some((kind, text, subject)) = events::describe(event, &self.names) {
            self.timeline.add(Event::moment(at.0, broker.lane, kind, text).about(subject));
        }
    }

    /// Adds a line of the event log to the lane of a client or the operator. Requests and responses are skipped, since
    /// the timeline already shows them.
    pub(crate) fn note(&mut self, at: SimTime, who: &str, what: &str) {
        if ["sends ", "receives ", "topic-"].iter().any(|begin| what.starts_with(begin)) {
            return;
        }
        let name = names::of_client(who);
        let is_client =
            |(id, lane): &(LaneId, &Lane)| lane.of == Who::Client && lane.name == name && !self.services.contains(id);
        let lane = match name {
            "operator" => Some(self.simulation),
            _ => self.timeline.lanes().find(is_client).map(|(id, _)| id),
        };
        if let Some(lane) = lane {
            self.timeline.add(Event::moment(at.0, lane, Kind::Note, self.names.replace_ids(what)));
        }
    }

    /// Adds a note to a broker's lane.
    pub(crate) fn note_of_broker(&mut self, at: SimTime, broker: usize, what: String) {
        self.timeline.add(Event::moment(at.0, self.brokers[broker].lane, Kind::Note, what));
    }

    /// Adds a note to the lane of the service in a broker's process.
    pub(crate) fn note_of_service(&mut self, at: SimTime, broker: usize, what: String) {
        for number in self.services.len() + 1..=self.brokers.len() {
            self.services.push(self.timeline.add_lane(Lane { name: format!("service {number}"), of: Who::Client }));
        }
        self.timeline.add(Event::moment(at.0, self.services[broker], Kind::Note, what));
    }

    fn lane_of(&mut self, node: Node) -> LaneId {
        match node {
            Node::Broker(index) => self.brokers[index].lane,
            Node::Client(number) => self.client(number),
        }
    }

    /// The lane of a client, which may have started late.
    fn client(&mut self, number: usize) -> LaneId {
        while self.clients.len() <= number {
            let name = format!("client {}", self.clients.len());
            self.clients.push(self.timeline.add_lane(Lane { name, of: Who::Client }));
        }
        self.clients[number]
    }

    /// Explains the violation of a finished run, if it has one.
    pub(crate) fn verdict(&self, outcome: &Outcome) -> Option<Verdict> {
        Some(verdict::explain(outcome.violation.as_ref()?, &self.timeline, &self.names))
    }

    /// Writes the page of a run that is over. `command` replays it.
    ///
    /// # Errors
    /// Whatever `out` fails with.
    pub(crate) fn write(&mut self, mut out: impl Write, outcome: &Outcome, command: String) -> io::Result<()> {
        self.timeline.ended(outcome.simulated.as_nanos() as u64);
        let brokers = match self.brokers.len() {
            1 => "1 broker".to_owned(),
            count => format!("{count} brokers"),
        };
        let clients = self.clients.len();
        self.timeline.title = format!("Seed {}", outcome.seed);
        let seconds = self.timeline.ends_at() as f64 / 1e9;
        self.timeline.about = format!("{brokers} and {clients} clients for {seconds:.1} simulated seconds");
        self.timeline.command = command;
        if let Some(verdict) = self.verdict(outcome) {
            self.timeline.violated(verdict);
        }
        self.timeline.write_html(&mut out)?;
        out.flush()
    }
}

/// Ends a span, if there is one.
fn end(timeline: &mut Timeline, begun: Option<Begun>, at: SimTime) {
    if let Some(begun) = begun {
        timeline.end(begun, at.0);
    }
}
