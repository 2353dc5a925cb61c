//! A zombie: a client that has itself replaced and then sends requests with its old identity. That is a member at an
//! older generation or epoch, a static member whose instance id another process holds, or a producer at an older epoch.
//!
//! Property:
//! * **StaysFenced**: once the replacement is acknowledged, every request with the old identity is rejected. For writes
//!   this holds across crashes and leader changes. Reads go to the broker that acknowledged the replacement, since a
//!   former coordinator may not know of it yet.

use std::time::Duration;

use highwater_wire::join_group::JoinGroupRequestProtocol;
use highwater_wire::records::{BatchBuilder, Compression};
use highwater_wire::{
    AnyResponse, ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, OffsetCommitRequest,
    SyncGroupRequest,
};

use super::link::Link;
use super::links::Links;
use super::member::committed_topics;
use super::probe::Probe;
use super::{Client, ClientEvent, Context};
use crate::options::TOPIC_IDS_VERSION;
use crate::oracle::{Oracle, Place};
use crate::rng::{Concern, Stream};

/// A client that sends requests with an identity that has been fenced.
#[derive(Debug)]
pub struct Zombie {
    writer: usize,
    rng: Stream,
    links: Links<Option<Probe>>,
    play: Option<Play>,
    plays: i64,
    healed: bool,
}

/// One request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Joins a classic group as a new process with the one static name.
    Join,
    /// Joins again with another subscription, which begins a generation.
    Rejoin,
    Sync,
    Heartbeat,
    /// A heartbeat of the consumer protocol with another subscription, which begins an epoch.
    Subscribe,
    Commit,
    Write,
}

/// The steps that replace a client, and those that its zombie then tries.
#[derive(Debug)]
struct Script {
    alive: &'static [Step],
    undead: &'static [Step],
}

const SCRIPTS: [Script; 4] = {
    use Step::{Commit, Heartbeat, Join, Rejoin, Subscribe, Sync, Write};
    [
        Script { alive: &[Join, Sync, Rejoin, Sync], undead: &[Heartbeat, Sync, Commit] },
        Script { alive: &[Join, Sync, Join, Sync], undead: &[Heartbeat, Sync, Commit] },
        // A member one epoch behind has only missed a response, and may continue.
        Script { alive: &[Subscribe, Subscribe, Subscribe], undead: &[Commit, Subscribe] },
        Script { alive: &[Write, Write], undead: &[Write] },
    ]
};

/// One script, in a group and with a producer id of its own.
#[derive(Debug)]
struct Play {
    script: &'static Script,
    number: i64,
    place: Place,
    era: u32,
    /// The number of completed steps.
    done: usize,
    /// The number of records sent, acknowledged or not.
    written: i32,
    /// The member ids and epochs that it has had, the oldest first.
    selves: Vec<(String, i32)>,
    /// The broker that has acknowledged the newest of them.
    acknowledged_by: usize,
}

/// Its think time between requests, and its request timeout.
const THINK_MS: (u64, u64) = (5, 300);
const PATIENCE: Duration = Duration::from_secs(1);

/// Requests of the earlier self in one play.
const TRIES: usize = 4;

const SESSION_MS: i32 = 3000;

/// Higher than any producer id that brokers allocate in a run.
const PRODUCER_IDS_FROM: i64 = 1 << 40;

impl Zombie {
    /// Client `number`, whose records are this writer's.
    pub fn new(number: usize, seed: u64, writer: usize) -> Self {
        let (rng, links) = (Stream::new(seed, Concern::Client, number as u64), Links::new("zombie".to_owned()));
        Self { writer, rng, links, play: None, plays: 0, healed: false }
    }

    fn work(&mut self, context: &mut Context<'_>) {
        if !self.links.lose_patience(PATIENCE, None, context).is_empty() {
            self.lose_answer();
        }
        if self.links.in_flight() > 0 {
            return;
        }
        self.play = self.play.take().or_else(|| self.draw_play(context.oracle));
        let Some(play) = &mut self.play else { return };
        let Some(broker) = play.whom_to_ask(context.oracle) else { return self.lose_answer() };
        let link = self.links.to(broker);
        if link.is_connected() { play.ask(self.writer, link, context) } else { link.dial(broker, context) }
    }

    /// A partition may drop a producer's state with its records, so only partitions that keep their records are drawn.
    fn draw_play(&mut self, oracle: &Oracle) -> Option<Play> {
        let mut places = oracle.places();
        places.retain(|place| !oracle.loses_records(*place));
        let place = *places.get(self.rng.index(places.len().max(1)))?;
        self.plays += 1;
        let (script, era) = (self.rng.pick(&SCRIPTS), oracle.era(place));
        Some(Play {
            script,
            number: self.plays,
            place,
            era,
            done: 0,
            written: 0,
            selves: Vec::new(),
            acknowledged_by: 0,
        })
    }

    /// An unconfirmed replacement proves nothing; a zombie simply retries.
    fn lose_answer(&mut self) {
        self.play.take_if(|play| !play.is_undead());
    }

    fn answered(&mut self, broker: usize, probe: Option<Probe>, response: &AnyResponse, context: &mut Context<'_>) {
        let Some(mut play) = self.play.take() else {
            return;
        };
        let is_taken = match (probe, response) {
            (Some(probe), AnyResponse::Produce(response)) => {
                let counts =
                    context.oracle.era(play.place) == play.era && context.oracle.may_be_believed(play.place, broker);
                probe.answered(broker, response, context) && counts
            }
            _ => error_of(response) == Some(0),
        };
        if play.is_undead() {
            context.oracle.count("zombie rejected");
            context.oracle.require(!is_taken, "StaysFenced", || {
                format!("broker {} accepted the {:?} of a client that was replaced: {play:?}", broker + 1, play.step())
            });
        } else if !is_taken || !play.goes_on(broker, response) {
            return;
        }
        play.done += 1;
        self.play = Some(play).filter(|play| play.done < play.script.alive.len() + TRIES);
    }
}

impl Play {
    fn is_undead(&self) -> bool {
        self.done >= self.script.alive.len()
    }

    fn step(&self) -> Step {
        let Script { alive, undead } = self.script;
        *alive.iter().chain(undead.iter().cycle()).nth(self.done).expect("the replaced client retries for ever")
    }

    fn group(&self) -> String {
        format!("zombies-{}", self.number)
    }

    fn whom_to_ask(&self, oracle: &Oracle) -> Option<usize> {
        match self.step() {
            Step::Write => oracle.leader(self.place),
            step if step != Step::Commit && self.is_undead() => Some(self.acknowledged_by),
            _ => oracle.coordinator(&self.group()),
        }
    }

    fn ask(&mut self, writer: usize, link: &mut Link<Option<Probe>>, context: &mut Context<'_>) {
        let speaker = if self.is_undead() { self.selves.first() } else { self.selves.last() };
        let (member_id, generation_id) = speaker.cloned().unwrap_or_default();
        let (group_id, subscription) = (self.group(), format!("no-topic-{}", self.done));
        let group_instance_id = self.script.alive.contains(&Step::Join).then(|| self.group());
        match self.step() {
            step @ (Step::Join | Step::Rejoin) => {
                let request = JoinGroupRequest {
                    group_id,
                    group_instance_id,
                    member_id: if step == Step::Join { String::new() } else { member_id },
                    session_timeout_ms: SESSION_MS,
                    rebalance_timeout_ms: SESSION_MS,
                    protocol_type: "zombie".to_owned(),
                    protocols: vec![JoinGroupRequestProtocol { name: "any".to_owned(), metadata: subscription.into() }],
                    reason: None,
                };
                link.ask(request, 5, None, context);
            }
            Step::Sync => {
                let request =
                    SyncGroupRequest { group_id, generation_id, member_id, group_instance_id, ..Default::default() };
                link.ask(request, 3, None, context);
            }
            Step::Heartbeat => {
                link.ask(HeartbeatRequest { group_id, generation_id, member_id, group_instance_id }, 3, None, context)
            }
            Step::Subscribe => {
                let request = ConsumerGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch: generation_id,
                    rebalance_timeout_ms: SESSION_MS,
                    subscribed_topic_names: Some(vec![subscription]),
                    topic_partitions: Some(Vec::new()),
                    ..Default::default()
                };
                link.ask(request, 0, None, context);
            }
            Step::Commit => {
                let request = OffsetCommitRequest {
                    group_id,
                    member_id,
                    group_instance_id,
                    generation_id_or_member_epoch: generation_id,
                    topics: committed_topics(&[(self.place, 0, 0)], 9, context.oracle),
                    ..Default::default()
                };
                link.ask(request, 9, None, context);
            }
            Step::Write => {
                // Each epoch has one record, so the zombie's first sequence number is valid: only its epoch gives it
                // away.
                let (epoch, sequence) = if self.is_undead() { (0, self.written - 1) } else { (self.done as i16, 0) };
                self.written += 1;
                let batch =
                    BatchBuilder::new(Compression::None).producer(PRODUCER_IDS_FROM + self.number, epoch, sequence);
                let (probe, request) = Probe::new((link.name(), writer), self.place, batch, context);
                link.ask(request, TOPIC_IDS_VERSION, Some(probe), context);
            }
        }
    }

    /// Handles an acknowledgement. Returns false if it should have changed the client's identity and did not.
    fn goes_on(&mut self, broker: usize, response: &AnyResponse) -> bool {
        self.acknowledged_by = broker;
        let new_self = match response {
            AnyResponse::JoinGroup(joined) => (joined.member_id.clone(), joined.generation_id),
            AnyResponse::ConsumerGroupHeartbeat(beat) => {
                (beat.member_id.clone().unwrap_or_default(), beat.member_epoch)
            }
            _ => return true,
        };
        let is_new = !self.selves.contains(&new_self);
        self.selves.push(new_self);
        is_new
    }
}

impl Client for Zombie {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.healed => {
                context.wake_after(Duration::from_millis(self.rng.skewed(THINK_MS.0, THINK_MS.1)));
                self.work(context);
            }
            ClientEvent::Connected(id) => _ = self.links.connected(id),
            ClientEvent::Frame(id, frame) => {
                if let Some((broker, probe, response)) = self.links.answer(id, &frame, context) {
                    self.answered(broker, probe, &response, context);
                }
            }
            ClientEvent::Closed(id) => {
                if self.links.closed(id).is_some() {
                    self.lose_answer();
                }
            }
            ClientEvent::Healed => self.healed = true,
            ClientEvent::Woken | ClientEvent::Quiet => self.links.hang_up(context),
        }
    }

    fn is_done(&self) -> bool {
        self.healed
    }

    fn describe(&self) -> String {
        format!("{} waits for nothing", self.links.name())
    }
}

/// The error code in a coordinator's response.
fn error_of(response: &AnyResponse) -> Option<i16> {
    match response {
        AnyResponse::JoinGroup(response) => Some(response.error_code),
        AnyResponse::SyncGroup(response) => Some(response.error_code),
        AnyResponse::Heartbeat(response) => Some(response.error_code),
        AnyResponse::ConsumerGroupHeartbeat(response) => Some(response.error_code),
        AnyResponse::OffsetCommit(response) => Some(response.topics.first()?.partitions.first()?.error_code),
        _ => None,
    }
}
