//! Callers that register, read and delete schemas through any broker, and the checks of their responses.
//!
//! Properties:
//! * `UniqueId`: no id is ever returned for two schemas, also after a permanent deletion.
//! * `ReadYourWrites`: once any response has shown a schema, every later request to any broker finds it with that id.
//! * `StaysDeleted`: a subject whose deletion was acknowledged is not found again, and is deleted only once.
//! * `CancelledHasNoEffect`: a registration whose caller leaves during its job is never listed.
//! * `Responds`: a request ends in time, with a result or a timeout.
//! * After the heal, every broker lists every schema that was shown, and takes a new one.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_http::{Method, Request, Response};
use highwater_registry::{CALL_TIMEOUT, RequestId};
use highwater_sim::clock::SimTime;
use highwater_sim::rng::{Concern, Stream};
use highwater_sim::tenant::Host;
use serde_json::{Value, json};

use crate::failover::Failover;

/// The callers' random stream, after the registries'.
const STREAM: u64 = 60_001;
/// The requests of one run before the heal. Runs in which days pass would otherwise never end.
const REQUESTS_MAX: u64 = 1500;
/// The range of the longest pause between two requests of a caller, in microseconds.
const THINK_US: (u64, u64) = (2_000, 100_000);
/// The same for a caller that does not wait for responses. The requests must last until after the failover.
const FAILOVER_THINK_US: (u64, u64) = (150_000, 500_000);
/// The subjects that all callers add versions to.
const SHARED_SUBJECTS: u64 = 3;
/// The white space that makes a schema large enough for a job.
const PADDING_BYTES: usize = 40 << 10;
/// The wait for a broker that does not serve.
const RETRY: Duration = Duration::from_millis(200);
/// Confluent's error code for a timeout.
const TIMED_OUT: u64 = 50002;

/// A schema, by the number that makes it unique. One in four has a subject of its own, which is deleted later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Schema(u64);

#[derive(Clone, Copy, Debug)]
enum Operation {
    Register(Schema),
    /// Looks a schema up under its subject, and expects this id.
    LookUp(Schema, u64),
    ById(Schema, u64),
    /// Deletes the subject; `true` is permanently.
    Delete(Schema, bool),
    /// Expects the subject to be gone.
    Miss(Schema),
    /// Lists all schemas.
    Audit,
}

/// An operation, and the broker that it must go to if that matters.
type Planned = (Option<usize>, Operation);

#[derive(Debug)]
struct Call {
    broker: usize,
    operation: Operation,
    since: SimTime,
    /// How many schemas had been shown when it began.
    shown_before: usize,
}

/// A broker whose registry takes requests.
#[derive(Clone, Copy, Debug)]
pub struct Serving {
    pub broker: usize,
    /// Whether its own image names it as the leader of `_schemas`.
    pub believes_it_leads: bool,
}

/// The simulated callers of the schema registry, with the checks of their responses.
pub struct Callers {
    /// In a failover run, callers do not wait for responses.
    failover: Option<Failover>,
    rng: Stream,
    think_us_max: u64,
    calls: BTreeMap<RequestId, Call>,
    /// When each idle caller sends next. Without a plan it draws an operation.
    due: Vec<(SimTime, Option<Planned>)>,
    next_number: u64,
    ids: BTreeMap<u64, Schema>,
    /// The schemas of the shared subjects that were shown, oldest first.
    kept: Vec<(Schema, u64)>,
    is_healed: bool,
    /// Whether some requests are slow to decide.
    pads_schemas: bool,
    cancelled: Vec<Schema>,
}

impl Schema {
    fn is_temporary(self) -> bool {
        self.0.is_multiple_of(4)
    }

    fn subject(self) -> String {
        if self.is_temporary() { format!("own-{}", self.0) } else { format!("shared-{}", self.0 % SHARED_SUBJECTS) }
    }

    /// In canonical form. Any two are compatible.
    fn text(self) -> String {
        format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f{}","type":"int","default":0}}]}}"#, self.0)
    }
}

impl Operation {
    fn is_write(self) -> bool {
        matches!(self, Self::Register(_) | Self::Delete(..))
    }

    fn request(self, padding: usize) -> Request {
        let post = |schema: Schema, tail| {
            let request = Request::new(Method::Post, &format!("/subjects/{}{tail}", schema.subject()));
            request.with_body("application/json", json!({ "schema": schema.text() + &" ".repeat(padding) }).to_string())
        };
        match self {
            Self::Register(schema) => post(schema, "/versions"),
            Self::LookUp(schema, _) | Self::Miss(schema) => post(schema, ""),
            Self::ById(_, id) => Request::new(Method::Get, &format!("/schemas/ids/{id}")),
            Self::Delete(schema, is_permanent) => {
                Request::new(Method::Delete, &format!("/subjects/{}?permanent={is_permanent}", schema.subject()))
            }
            Self::Audit => Request::new(Method::Get, "/schemas?subjectPrefix=shared&limit=-1"),
        }
    }
}

impl Callers {
    pub fn new(seed: u64, failover: Option<Failover>) -> Self {
        let mut rng = Stream::new(seed, Concern::Client, STREAM);
        let due = (0..rng.between(3, 8)).map(|_| (SimTime(rng.below(1_000_000_000)), None)).collect();
        let (shortest, longest) = if failover.is_some() { FAILOVER_THINK_US } else { THINK_US };
        let think_us_max = rng.skewed(shortest, longest);

        Self {
            failover,
            rng,
            think_us_max,
            calls: BTreeMap::new(),
            due,
            next_number: 0,
            ids: BTreeMap::new(),
            kept: Vec::new(),
            is_healed: false,
            pads_schemas: seed % 4 == 3,
            cancelled: Vec::new(),
        }
    }

    pub fn poll_timeout(&self) -> Option<SimTime> {
        let done = self.is_done().then_some(SimTime(0));
        self.due.iter().map(|(at, _)| *at).chain(done).min()
    }

    pub fn is_done(&self) -> bool {
        self.is_healed && self.calls.is_empty() && self.due.is_empty()
    }

    pub fn describe(&self) -> String {
        format!("the registry's callers have {:?} in flight and {:?} to send", self.calls.values(), self.due)
    }

    /// The requests that are due, each with one of the `serving` brokers.
    pub fn take_due(&mut self, serving: &[Serving], host: &mut Host<'_>) -> Vec<(usize, RequestId, Request)> {
        let now = host.now();
        let mut requests = Vec::new();
        for (_, planned) in self.due.extract_if(.., |(at, _)| *at <= now).collect::<Vec<_>>() {
            let wanted = planned.and_then(|(broker, _)| broker);
            let can_send = match wanted {
                Some(broker) => serving.iter().any(|serving| serving.broker == broker),
                None => !serving.is_empty(),
            };
            if can_send {
                requests.push(self.begin_call(planned, serving, host));
            } else {
                self.due.push((now + RETRY, planned));
            }
        }
        requests
    }

    /// Draws whatever `planned` leaves open, and records the call as in flight.
    fn begin_call(
        &mut self,
        planned: Option<Planned>,
        serving: &[Serving],
        host: &mut Host<'_>,
    ) -> (usize, RequestId, Request) {
        let now = host.now();
        let wanted = planned.and_then(|(broker, _)| broker);
        let mut broker = wanted.unwrap_or_else(|| self.rng.pick(serving).broker);
        self.next_number += 1;
        let id = RequestId(self.next_number);
        let operation = planned.map_or_else(|| self.draw(), |(_, operation)| operation);

        if let Some(failover) = self.failover {
            if failover.spares_leaders && wanted.is_none() && operation.is_write() {
                broker = self.pick_non_leader(serving).unwrap_or(broker);
            }
            // In such a run the caller does not wait for the response.
            if planned.is_none() {
                self.think(None, now);
            }
        }

        host.log(broker, || format!("request {}: {operation:?}", id.0));
        self.calls.insert(id, Call { broker, operation, since: now, shown_before: self.kept.len() });
        let padding = if self.pads_schemas && self.rng.below(5) == 0 { PADDING_BYTES } else { 0 };
        (broker, id, operation.request(padding))
    }

    fn pick_non_leader(&mut self, serving: &[Serving]) -> Option<usize> {
        let others: Vec<_> = serving.iter().filter(|serving| !serving.believes_it_leads).collect();
        (!others.is_empty()).then(|| self.rng.pick(&others).broker)
    }

    /// Draws an operation. Reads favour the newest schemas, which a stale registry lacks.
    fn draw(&mut self) -> Operation {
        let age = self.rng.skewed(1, 20) as usize;
        let recent = self.kept.get(self.kept.len().saturating_sub(age)).copied();
        match (self.rng.below(10), recent) {
            (0..4, _) | (_, None) => Operation::Register(Schema(self.next_number)),
            (4, Some((schema, _))) => Operation::Register(schema),
            (5..8, Some((schema, id))) => Operation::LookUp(schema, id),
            (_, Some((schema, id))) => Operation::ById(schema, id),
        }
    }

    /// Every broker gets a new schema, and is then audited.
    pub fn handle_heal(&mut self, host: &Host<'_>) {
        self.is_healed = true;
        self.due.clear();
        for broker in 0..host.brokers() {
            // The number is above those of all earlier requests, and is not that of a temporary schema.
            let schema = Schema(REQUESTS_MAX * 4 + 1 + broker as u64 * 4);
            self.due.push((host.now(), Some((Some(broker), Operation::Register(schema)))));
        }
    }

    /// Whether the caller of a request gives up now. Only the first registration of a schema does.
    pub fn maybe_leave(&mut self, id: RequestId, host: &mut Host<'_>) -> bool {
        let Some(&Call { operation: Operation::Register(schema), .. }) = self.calls.get(&id) else { return false };
        if schema.0 != id.0 || self.is_healed || self.rng.below(4) != 0 {
            return false;
        }

        host.count("registry: a caller leaves during its job");
        self.calls.remove(&id);
        self.cancelled.push(schema);
        self.plan(None, host.now());
        true
    }

    pub fn handle_crash(&mut self, broker: usize, host: &mut Host<'_>) {
        for (_, call) in self.calls.extract_if(.., |_, call| call.broker == broker).collect::<Vec<_>>() {
            host.count("registry: a broker ends with a request in progress");
            self.handle_unknown_outcome(&call, host);
        }
    }

    pub fn handle_response(&mut self, id: RequestId, response: &Response, host: &mut Host<'_>) {
        let call = self.calls.remove(&id).expect("a request gets one response");
        let body: Value = serde_json::from_slice(&response.body).expect("a response is JSON");
        let shown = || format!("{call:?} got {} {:.300}", response.status, body.to_string());
        host.hash(&response.body);
        host.log(call.broker, || format!("response {}: {} {:.200}", id.0, response.status, body.to_string()));

        // The bound is doubled because clocks drift.
        host.require(host.now().since(call.since) <= CALL_TIMEOUT * 2, "Responds", shown);
        if body["error_code"] == TIMED_OUT {
            host.count("registry: a request times out");
            return self.handle_unknown_outcome(&call, host);
        }

        let is_ok = response.is_success();
        let next = match call.operation {
            Operation::Register(schema) => {
                host.require(is_ok, "Responds", shown);
                self.handle_registered(&call, schema, body["id"].as_u64().unwrap_or(0), host)
            }
            Operation::LookUp(_, id) => {
                host.require(is_ok && body["id"] == id, "ReadYourWrites", shown);
                None
            }
            Operation::ById(schema, _) => {
                host.require(is_ok && body["schema"] == schema.text(), "ReadYourWrites", shown);
                None
            }
            Operation::Delete(schema, is_permanent) => {
                host.require(is_ok, "StaysDeleted", shown);
                Some((None, if is_permanent { Operation::Miss(schema) } else { Operation::Delete(schema, true) }))
            }
            Operation::Miss(_) => {
                host.count("registry: a subject is deleted permanently");
                host.require(response.status == 404, "StaysDeleted", shown);
                None
            }
            Operation::Audit => return self.audit(&call, &body, host),
        };
        self.plan(next, host.now());
    }

    /// Checks the id of an acknowledged registration. Returns what the caller does next.
    fn handle_registered(&mut self, call: &Call, schema: Schema, id: u64, host: &mut Host<'_>) -> Option<Planned> {
        host.count("registry: a registration is acknowledged");
        let owner = *self.ids.entry(id).or_insert(schema);
        host.require(owner == schema, "UniqueId", || format!("{owner:?} and {schema:?} have the id {id}"));
        if schema.is_temporary() {
            return Some((None, Operation::Delete(schema, false)));
        }

        match self.kept.iter().rfind(|(kept, _)| *kept == schema) {
            Some(&(_, old)) => host.require(old == id, "ReadYourWrites", || format!("{schema:?}: id {old}, now {id}")),
            None => self.kept.push((schema, id)),
        }
        self.is_healed.then_some((Some(call.broker), Operation::Audit))
    }

    /// Checks that a listing has every schema that was shown before it, and none that was cancelled.
    fn audit(&self, call: &Call, body: &Value, host: &mut Host<'_>) {
        let rows = body.as_array().into_iter().flatten();
        let listed: BTreeMap<_, _> = rows.map(|row| (row["id"].as_u64(), row["schema"].as_str())).collect();
        let is_missing = |(schema, id): &&(Schema, u64)| listed.get(&Some(*id)) != Some(&Some(&schema.text()));
        let missing = self.kept[..call.shown_before].iter().find(is_missing);
        host.require(missing.is_none(), "ReadYourWrites", || format!("broker {} lacks {missing:?}", call.broker + 1));

        for text in self.cancelled.iter().map(|schema| schema.text()) {
            let is_absent = listed.values().all(|listed| *listed != Some(&text));
            host.require(is_absent, "CancelledHasNoEffect", || format!("{text} is registered"));
        }
    }

    /// Handles a timeout or a crash. After the heal, a registration or an audit must succeed in the end.
    fn handle_unknown_outcome(&mut self, call: &Call, host: &Host<'_>) {
        let must_succeed = match call.operation {
            Operation::Register(schema) => self.is_healed && !schema.is_temporary(),
            Operation::Audit => true,
            Operation::LookUp(..) | Operation::ById(..) | Operation::Delete(..) | Operation::Miss(_) => false,
        };
        self.plan(must_succeed.then_some((Some(call.broker), call.operation)), host.now());
    }

    /// Goes on after a request has ended. A caller that did not wait for it has already moved on.
    fn plan(&mut self, next: Option<Planned>, now: SimTime) {
        if next.is_some() || self.failover.is_none() {
            self.think(next, now);
        }
    }

    /// Schedules a caller's next request after a pause. Without a next step, the caller draws one later.
    fn think(&mut self, next: Option<Planned>, now: SimTime) {
        if next.is_some() || !self.is_healed && self.next_number < REQUESTS_MAX {
            self.due.push((now + Duration::from_micros(self.rng.below(self.think_us_max)), next));
        }
    }
}
