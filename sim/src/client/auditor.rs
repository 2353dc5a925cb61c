//! A client that, after all faults are healed, reads every partition from start to end and every group's committed
//! offsets, for the oracle to check.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::{AnyRequest, AnyResponse, ListOffsetsResponse, OffsetFetchResponse, RequestMessage};

use super::consumer::{EARLIEST, LATEST, list_offsets, listed_offset};
use super::fetch::{Limits, Question, Reader};
use super::leaders::Leaders;
use super::link::REDIAL_AFTER;
use super::links::Links;
use super::member::{fetched_offsets, offset_fetch, tell_offsets};
use super::{Client, ClientEvent, Context};
use crate::oracle::Place;
use crate::rng::{Concern, Stream};

/// A client that reads back all records and committed offsets after the heal.
#[derive(Debug)]
pub struct Auditor {
    links: Links<About>,
    leaders: Leaders,
    /// The broker that it assumes to be the group coordinator.
    coordinator: usize,
    reader: Reader,
    /// Each partition's start and end offset, once known.
    bounds: BTreeMap<Place, (Option<i64>, Option<i64>)>,
    /// The number of groups whose offsets it has fetched.
    groups_seen: usize,
    rng: Stream,
    judged: bool,
}

#[derive(Debug)]
enum About {
    Fetch(Question),
    Bound(Place, i64),
    /// The next group's committed offsets, with the time of the request.
    Group(u64),
}

/// The auditor's request timeout.
const PATIENCE: Duration = Duration::from_secs(5);

/// How much the auditor reads at once.
const LIMITS: Limits = Limits { wait_ms_max: 100, bytes_min: 1, bytes_max: 8 << 20, partition_bytes_max: 1 << 20 };

impl Auditor {
    /// An auditor that has read nothing.
    pub fn new(number: usize, seed: u64, brokers: usize) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, number as u64);
        let name = format!("auditor {number}");
        let version = rng.between(4, 18) as i16;
        let reader = Reader::new(name.clone(), version, rng.chance(300));
        let mut leaders = Leaders::new(&name, number, seed, brokers);
        Self {
            links: Links::new(name),
            reader,
            bounds: BTreeMap::new(),
            groups_seen: 0,
            rng,
            judged: false,
            coordinator: leaders.any(),
            leaders,
        }
    }

    /// Requests the next piece of information that it lacks.
    fn work(&mut self, context: &mut Context<'_>) {
        self.leaders.tend(context);
        for (broker, _) in self.links.lose_patience(PATIENCE, None, context) {
            self.lost(broker, context);
        }
        if self.judged || self.links.in_flight() > 0 {
            return;
        }
        for place in context.oracle.places() {
            self.bounds.entry(place).or_default();
        }
        let lacking = self.bounds.iter().find_map(|(place, bounds)| match bounds {
            (None, _) => Some((*place, EARLIEST)),
            (Some(_), None) => Some((*place, LATEST)),
            (Some(_), Some(_)) => None,
        });
        if let Some((place, timestamp)) = lacking {
            const LIST_OFFSETS_VERSION: i16 = 7;
            let request = list_offsets(place, timestamp, &self.leaders, context);
            let about = About::Bound(place, timestamp);
            return self.ask(self.leaders.of(place), request, LIST_OFFSETS_VERSION, about, context);
        }
        if self.groups_seen < context.oracle.groups_count() {
            return self.ask_group(context);
        }
        let unread = self.bounds.iter().find(|(place, (_, end))| self.reader.positions.get(place) < end.as_ref());
        let Some((place, _)) = unread else { return self.judge(context) };
        let broker = self.leaders.of(*place);
        let (request, question) = self.reader.request(broker, &self.leaders, LIMITS, context);
        self.ask(broker, request, self.reader.version(), About::Fetch(question), context);
    }

    /// Sends a request to a broker, or connects first.
    fn ask<R: RequestMessage + Into<AnyRequest>>(
        &mut self,
        broker: usize,
        request: R,
        version: i16,
        about: About,
        context: &mut Context<'_>,
    ) {
        let link = self.links.to(broker);
        if link.is_connected() {
            link.ask(request, version, about, context);
        } else {
            link.dial(broker, context);
        }
        context.wake_after(PATIENCE);
    }

    fn lost(&mut self, broker: usize, context: &mut Context<'_>) {
        self.reader.forget_session(broker);
        self.has_failed(context);
    }

    /// A request failed or got no response, so the retry may go to another broker.
    fn has_failed(&mut self, context: &mut Context<'_>) {
        self.leaders.doubt(context);
        self.coordinator = self.leaders.any();
        context.wake_after(REDIAL_AFTER);
    }

    fn ask_group(&mut self, context: &mut Context<'_>) {
        let places: BTreeSet<Place> = context.oracle.places_of_group(self.groups_seen).into_iter().collect();
        let group = context.oracle.group(self.groups_seen);
        let (asked, name) = (group.tick(), group.name.clone());
        context.notes.looks_up(context.now, self.links.name(), (self.groups_seen, &name), asked);
        let version = self.rng.between(1, 10) as i16;
        let request = offset_fetch(&name, None, &places, version, context.oracle);
        self.ask(self.coordinator, request, version, About::Group(asked), context);
    }

    /// Handles a group's committed offsets; returns whether they are known.
    fn group(&mut self, asked: u64, response: &OffsetFetchResponse, context: &mut Context<'_>) -> bool {
        match fetched_offsets(response, context.oracle) {
            Ok(found) => {
                tell_offsets(self.groups_seen, asked, &found, context);
                self.groups_seen += 1;
                true
            }
            Err(error) => {
                context.oracle.require(error.retriable(), "Answers", || format!("OffsetFetch failed with {error:?}"));
                false
            }
        }
    }

    fn judge(&mut self, context: &mut Context<'_>) {
        for (place, bounds) in &self.bounds {
            let (start, end) = (bounds.0.unwrap_or(0), self.reader.positions[place]);
            context.oracle.judge(*place, start, end);
        }
        context.oracle.judge_reassignments();
        context.notes.has_read_everything(context.now, self.links.name(), self.bounds.keys());
        context.trace.log(context.now, self.links.name(), || format!("has audited {:?}", self.bounds));
        self.judged = true;
        self.links.hang_up(context);
    }

    /// Takes a bound; returns whether there is one.
    fn bound(
        &mut self,
        place: Place,
        timestamp: i64,
        response: &ListOffsetsResponse,
        context: &mut Context<'_>,
    ) -> bool {
        let found = listed_offset(response);
        let bounds = self.bounds.entry(place).or_default();
        match found {
            Ok(Some((_, offset))) if timestamp == EARLIEST => {
                bounds.0 = Some(offset);
                context.oracle.audit_begins(place);
                self.reader.positions.insert(place, offset);
            }
            Ok(Some((_, offset))) => bounds.1 = Some(offset),
            Ok(None) | Err(_) => {
                let may_be = matches!(found, Err(error) if error.retriable());
                let witness = || format!("{place}: ListOffsets for {timestamp} returned {found:?}");
                context.oracle.require(may_be, "Answers", witness);
                return false;
            }
        }
        true
    }
}

impl Auditor {
    fn answered(&mut self, broker: usize, about: About, response: &AnyResponse, context: &mut Context<'_>) {
        let has_got_on = match (about, response) {
            (About::Fetch(question), AnyResponse::Fetch(response)) => {
                let before = self.reader.positions.clone();
                let learnt = self.reader.answered(broker, &question, response, context);
                for place in learnt.out_of_range {
                    self.bounds.insert(place, (None, None));
                }
                self.reader.positions != before
            }
            (About::Bound(place, timestamp), AnyResponse::ListOffsets(response)) => {
                self.bound(place, timestamp, response, context)
            }
            (About::Group(asked), AnyResponse::OffsetFetch(response)) => self.group(asked, response, context),
            _ => true,
        };
        if has_got_on { self.work(context) } else { self.has_failed(context) }
    }
}

impl Client for Auditor {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        if self.leaders.handle(&event, context) {
            return;
        }
        match event {
            ClientEvent::Woken => self.work(context),
            ClientEvent::Connected(id) => {
                if self.links.connected(id) {
                    self.work(context);
                }
            }
            ClientEvent::Frame(id, frame) => {
                if let Some((broker, about, response)) = self.links.answer(id, &frame, context) {
                    self.answered(broker, about, &response, context);
                }
            }
            ClientEvent::Closed(id) => {
                if let Some((broker, _)) = self.links.closed(id) {
                    self.lost(broker, context);
                }
            }
            ClientEvent::Healed | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.judged
    }

    fn describe(&self) -> String {
        format!("{} is at {:?} of {:?}", self.links.name(), self.reader.positions, self.bounds)
    }
}
