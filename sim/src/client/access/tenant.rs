//! A client that tries everything, whatever it may do: old passwords, reading, writing and describing. It ignores
//! throttle times, reconnects often, and reports each outcome to the oracle.

use std::fmt;
use std::time::Duration;

use highwater_core::metadata::quota::QuotaKind;
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::{Attempt, Hash, Login, Mechanism};
use highwater_wire::describe_configs::DescribeConfigsResource;
use highwater_wire::fetch::{FetchPartition, FetchTopic};
use highwater_wire::records::{BatchBuilder, Compression};
use highwater_wire::{
    AnyResponse, DescribeAclsRequest, DescribeConfigsRequest, ErrorCode, FetchRequest, MetadataRequest,
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};

use crate::client::link::Link;
use crate::client::probe::Probe;
use crate::client::{Client, ClientEvent, Context, Entrance};
use crate::options::{AccessOptions, Options, TOPIC_IDS_VERSION};
use crate::oracle::Place;
use crate::oracle::access::{Password, Tenant, Window};
use crate::rng::{Concern, Stream};

/// A client that tries every operation, whatever its permissions are.
#[derive(Debug)]
pub(super) struct TenantClient {
    who: Tenant,
    rng: Stream,
    options: AccessOptions,
    brokers: usize,
    /// The writer of its records, as the oracle knows it.
    writer: usize,
    link: Link<(Window, About)>,
    is_authenticated: bool,
    /// The partition that it reads and writes, at its leader or elsewhere.
    place: Option<Place>,
    healed: bool,
}

/// The context of a request.
#[derive(Debug)]
enum About {
    Handshake(Mechanism),
    Authenticate(Mechanism, Password, Exchange),
    /// With the size of its batch.
    Write(Probe, usize),
    Read(Place),
    DescribeConfigs(Place),
    DescribeAcls,
    ListTopics,
}

/// The client's side of an authentication.
struct Exchange(Attempt);

/// Its request timeout: shorter than the time after which a broker serves a request regardless of its quota.
const PATIENCE: Duration = Duration::from_millis(1500);

/// Hashing passwords is slow, so a tenant that has one reconnects at most this often.
const PASSWORD_RECONNECT_PER_MILLE_MAX: u32 = 200;

const MECHANISMS: [Mechanism; 4] =
    [Mechanism::Plain, Mechanism::Plain, Mechanism::Scram(Hash::Sha256), Mechanism::Scram(Hash::Sha512)];

/// The code of a topic among the resources that have a configuration, and of "any" in an ACL filter.
const TOPIC_RESOURCE: i8 = 2;
const ANY: i8 = 1;

impl TenantClient {
    pub(super) fn new(who: Tenant, (seed, stream): (u64, u64), options: &Options, mut access: AccessOptions) -> Self {
        let (name, entrance) = match who {
            Tenant::Password(user) => {
                access.reconnect_per_mille = access.reconnect_per_mille.min(PASSWORD_RECONNECT_PER_MILLE_MAX);
                (format!("user {user}"), Entrance::Sasl)
            }
            Tenant::Certificate(subject) => (format!("certificate {subject}"), Entrance::Tls(subject)),
        };
        Self {
            who,
            rng: Stream::new(seed, Concern::Access, stream),
            options: access,
            brokers: options.brokers.len(),
            writer: options.producers.len(),
            link: Link::through(name, entrance),
            is_authenticated: false,
            place: None,
            healed: false,
        }
    }

    fn woken(&mut self, context: &mut Context<'_>) {
        context.wake_after(self.options.tenant_think.pick(&mut self.rng));
        if self.link.is_overdue(PATIENCE, context.now) {
            self.link.hang_up(None, context);
        }
        let places = context.oracle.places();
        if self.link.in_flight() > 0 || places.is_empty() {
            return;
        }
        // Staying with one partition concentrates its usage on one broker.
        let kept = self.place.filter(|place| places.contains(place) && self.rng.chance(950));
        let place = *self.place.insert(kept.unwrap_or_else(|| *self.rng.pick(&places)));
        let Some(broker) = self.link.broker().filter(|_| self.link.is_connected()) else {
            let leader = context.oracle.leader(place).filter(|_| self.rng.chance(750));
            self.is_authenticated = matches!(self.who, Tenant::Certificate(_));
            return self.link.dial(leader.unwrap_or_else(|| self.rng.index(self.brokers)), context);
        };
        let window = context.oracle.open_window(context.now, broker);
        if self.is_authenticated {
            self.try_something(place, window, context);
        } else if !context.oracle.passwords_of(self.who.name()).is_empty() {
            let mechanism = *self.rng.pick(&MECHANISMS);
            let request = SaslHandshakeRequest { mechanism: mechanism.to_string() };
            self.link.ask(request, 1, (window, About::Handshake(mechanism)), context);
        }
    }

    fn try_something(&mut self, place: Place, window: Window, context: &mut Context<'_>) {
        let topic = context.oracle.topics()[place.topic].name.clone();
        match self.rng.below(10) {
            0..=2 => {
                let batch = BatchBuilder::new(Compression::None);
                let (probe, request) = Probe::new((self.link.name(), self.writer), place, batch, context);
                let bytes = request.topic_data[0].partition_data[0].records.len();
                self.link.ask(request, TOPIC_IDS_VERSION, (window, About::Write(probe, bytes)), context);
            }
            3..=6 => {
                let fetch_offset = (context.oracle.end_at_least(place) - 1).max(0);
                let partition = FetchPartition {
                    partition: place.partition,
                    fetch_offset,
                    partition_max_bytes: 1,
                    ..Default::default()
                };
                let topic_id = context.oracle.topics()[place.topic].id.expect("a place is in a topic that exists");
                let version = self.rng.between(4, 18) as i16;
                let wanted = FetchTopic { partitions: vec![partition], ..Default::default() };
                let wanted = match version >= TOPIC_IDS_VERSION {
                    true => FetchTopic { topic_id, ..wanted },
                    false => FetchTopic { topic, ..wanted },
                };
                let request = FetchRequest { topics: vec![wanted], ..Default::default() };
                self.link.ask(request, version, (window, About::Read(place)), context);
            }
            7 => {
                let resource = DescribeConfigsResource {
                    resource_type: TOPIC_RESOURCE,
                    resource_name: topic,
                    configuration_keys: None,
                };
                let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
                self.link.ask(request, 4, (window, About::DescribeConfigs(place)), context);
            }
            8 => {
                let request = DescribeAclsRequest {
                    resource_type_filter: ANY,
                    operation: ANY,
                    permission_type: ANY,
                    ..Default::default()
                };
                self.link.ask(request, 3, (window, About::DescribeAcls), context);
            }
            _ => {
                let request = MetadataRequest { topics: None, ..Default::default() };
                self.link.ask(request, 12, (window, About::ListTopics), context);
            }
        }
    }

    fn answered(&mut self, (window, about): (Window, About), response: AnyResponse, context: &mut Context<'_>) {
        match (about, response) {
            (About::Handshake(mechanism), _) => return self.begin_login(mechanism, window, context),
            (About::Authenticate(mechanism, password, exchange), AnyResponse::SaslAuthenticate(response)) => {
                return self.continue_login((mechanism, password, exchange), window, &response, context);
            }
            (About::Write(probe, bytes), AnyResponse::Produce(response)) => {
                let row = response.responses.first().and_then(|topic| topic.partition_responses.first());
                self.report(window, (Operation::Write, Some(probe.place)), row.map(|row| row.error_code), context);
                if probe.answered(self.link.broker().expect("it has responded"), &response, context) {
                    context.oracle.quota_used(context.now, window, (self.who.name(), QuotaKind::ProducedBytes), bytes);
                }
            }
            (About::Read(place), AnyResponse::Fetch(response)) => {
                let row = response.responses.first().and_then(|topic| topic.partitions.first());
                self.report(window, (Operation::Read, Some(place)), row.map(|row| row.error_code), context);
                if let Some(bytes) = row.map(|row| row.records.len()).filter(|bytes| *bytes > 0) {
                    context.oracle.quota_used(context.now, window, (self.who.name(), QuotaKind::FetchedBytes), bytes);
                }
            }
            (About::DescribeConfigs(place), AnyResponse::DescribeConfigs(response)) => {
                let code = response.results.first().map(|row| row.error_code);
                self.report(window, (Operation::DescribeConfigs, Some(place)), code, context);
            }
            (About::DescribeAcls, AnyResponse::DescribeAcls(response)) => {
                self.report(window, (Operation::Describe, None), Some(response.error_code), context);
            }
            (About::ListTopics, AnyResponse::Metadata(response)) => {
                for name in response.topics.iter().filter_map(|topic| topic.name.as_deref()) {
                    context.oracle.authorized(window, self.who, (Operation::Describe, Resource::topic(name)), true);
                }
            }
            (about, response) => unreachable!("a response is decoded as its request's: {about:?}, {response:?}"),
        }
        if self.rng.chance(self.options.reconnect_per_mille) {
            self.link.hang_up(None, context);
        }
    }

    /// Mostly with the newest password, and otherwise with one of the two before it.
    fn begin_login(&mut self, mechanism: Mechanism, window: Window, context: &mut Context<'_>) {
        let known = context.oracle.passwords_of(self.who.name());
        let age = if self.rng.chance(600) { 0 } else { self.rng.index(known.len().min(3)) };
        let password = known[known.len() - 1 - age];
        let login = Login { mechanism, user: self.who.name().to_owned(), secret: password.secret(), is_token: false };
        let (attempt, message) = login.begin(self.rng.bits().to_string());
        let about = About::Authenticate(mechanism, password, Exchange(attempt));
        self.link.ask(SaslAuthenticateRequest { auth_bytes: message.into() }, 2, (window, about), context);
    }

    fn continue_login(
        &mut self,
        (mechanism, password, Exchange(attempt)): (Mechanism, Password, Exchange),
        window: Window,
        response: &SaslAuthenticateResponse,
        context: &mut Context<'_>,
    ) {
        let step = (response.error_code == 0).then(|| attempt.step(&response.auth_bytes));
        if let Some(Ok(Some((attempt, message)))) = step {
            let about = About::Authenticate(mechanism, password, Exchange(attempt));
            return self.link.ask(SaslAuthenticateRequest { auth_bytes: message.into() }, 2, (window, about), context);
        }
        self.is_authenticated = step.is_some();
        context.oracle.require(step.is_none_or(|step| step.is_ok()), "Answers", || {
            format!("{} received an invalid {mechanism} message", self.link.name())
        });
        context.oracle.authenticated(window, self.who.name(), (mechanism, password), self.is_authenticated);
        if !self.is_authenticated {
            self.link.hang_up(None, context);
        }
    }

    /// Reports the outcome of an operation on a partition's topic or on the cluster. Other errors say nothing.
    fn report(&self, window: Window, asked: (Operation, Option<Place>), code: Option<i16>, context: &mut Context<'_>) {
        let denials = [ErrorCode::TopicAuthorizationFailed, ErrorCode::ClusterAuthorizationFailed].map(ErrorCode::code);
        let Some(code) = code.filter(|code| *code == 0 || denials.contains(code)) else { return };
        let topic = asked.1.map(|place| context.oracle.topics()[place.topic].name.clone());
        let resource = topic.as_deref().map_or(Resource::CLUSTER, Resource::topic);
        context.oracle.authorized(window, self.who, (asked.0, resource), code == 0);
    }
}

impl Client for TenantClient {
    fn handle(&mut self, event: ClientEvent, context: &mut Context<'_>) {
        match event {
            ClientEvent::Woken if !self.healed => self.woken(context),
            ClientEvent::Connected(id) => _ = self.link.connected(id),
            ClientEvent::Frame(id, frame) => {
                if let Some((about, response)) = self.link.answer(id, &frame, context) {
                    self.answered(about, response, context);
                }
            }
            ClientEvent::Closed(id) => drop(self.link.closed(id)),
            ClientEvent::Healed => {
                self.healed = true;
                self.link.hang_up(None, context);
            }
            ClientEvent::Woken | ClientEvent::Quiet => {}
        }
    }

    fn is_done(&self) -> bool {
        self.healed
    }

    fn describe(&self) -> String {
        format!("{} waits for nothing", self.link.name())
    }
}

impl fmt::Debug for Exchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an authentication")
    }
}
