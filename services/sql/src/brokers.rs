//! The engine's platform on real brokers, with one caller's credentials. It blocks, while another thread serves its
//! sockets.

mod feed;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::TlsConfig;
use highwater_base::ids::PartitionIndex;
use highwater_base::time::WallMs;
use highwater_client::{Connector, Session};
use highwater_client_machine::{
    Acks, ClientConfig, Command, Completion, Isolation, NewRecord, OutOfRange, Position, Target, TopicPartition,
};
use highwater_http_access::{Callers, DELETE, READ, WRITE, may_use};
use highwater_http_client::Endpoint;
use highwater_program::failure::{Failure, invalid};
use highwater_security::sasl::{Login, Mechanism};
use highwater_sql_engine::{
    Access, Catalog, Change, Error, Feed, LogEntry, NewTopic, Platform, QueryStatus, Result, Services, TopicInfo,
};
use highwater_sql_syntax::fail;
use highwater_streams_engine::{Query, RawRecord, Rows};
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use highwater_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use highwater_wire::list_offsets::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use highwater_wire::metadata::{MetadataRequest, MetadataRequestTopic};
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};
use tokio::runtime::Handle;

use crate::cluster::{Cluster, lock};
use crate::config::Config;
use crate::services;

/// How long an error that may pass is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const ADMIN_TIMEOUT_MS: i32 = 10_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// What all statements of a process share.
pub(crate) struct Context {
    /// With the service's own credentials, for persistent queries.
    pub services: Services,
    /// The registry, if it gets the credentials of callers.
    callers_registry: Option<highwater_registry_serdes::Registry>,
    /// The service's own credentials.
    pub own: Identity,
    pub tls: Option<TlsConfig>,
    connect: Endpoint,
    runtime: Handle,
}

/// Whose credentials a statement runs with.
#[derive(Clone)]
pub(crate) struct Identity {
    client: Arc<dyn Fn() -> Result<(ClientConfig, Connector), String> + Send + Sync>,
    /// The `Authorization` header with a user's Kafka credentials, for other services.
    authorization: Option<String>,
    /// For a server's caller: the topics that lookups have lately been permitted to read.
    caller: Option<Permissions>,
}

type Permissions = Arc<Mutex<BTreeMap<String, bool>>>;

pub(crate) struct Brokers {
    context: Arc<Context>,
    cluster: Arc<dyn Cluster>,
    pub identity: Identity,
    services: Services,
    /// It connects when it is first needed.
    session: RefCell<Option<Session>>,
    /// The number of partitions that each topic had when it was last described.
    partition_counts: RefCell<BTreeMap<String, i32>>,
}

impl Context {
    pub fn new(config: &Config, runtime: Handle) -> Result<Self, Failure> {
        let (keys, tls): (highwater_client::Config, _) = (config.client_keys().into_iter().collect(), config.tls()?);
        let (client, _) = keys.resolve().map_err(invalid)?;
        let own = Identity {
            client: Arc::new(move || keys.resolve().map_err(|error| error.to_string())),
            authorization: None,
            caller: None,
        };
        let connect = Endpoint::new(config.text("ksql.connect.url"), tls.as_ref(), CONNECT_TIMEOUT);
        let connect = connect.map_err(|error| invalid(format_args!("ksql.connect.url: {error}")))?;

        let registry = services::registry(config)?;
        let kafka_user = client.login.as_ref().map(|login| login.user.as_str());
        let callers_registry = config.calls_registry_as_caller(kafka_user)?.then(|| registry.clone());
        Ok(Self { services: services::of(registry), callers_registry, own, tls, connect, runtime })
    }

    /// Whether callers' statements reach the registry with the server's permissions.
    pub fn lends_registry_user(&self) -> bool {
        self.callers_registry.is_none()
    }
}

impl Identity {
    pub fn of(callers: &Callers, caller: &highwater_http_access::Caller) -> Self {
        Self {
            client: Arc::new(callers.client(&caller.login)),
            authorization: Some(authorization(&caller.login)),
            caller: Some(Arc::clone(&caller.verdicts)),
        }
    }

    /// The user of a shell, whose Kafka credentials also go to the registry and to Connect.
    pub fn of_shell(context: &Context) -> Result<Self> {
        let (client, _) = context.own.client()?;
        Ok(Self { authorization: client.login.as_ref().map(authorization), ..context.own.clone() })
    }

    pub fn client(&self) -> Result<(ClientConfig, Connector)> {
        (self.client)().map_err(Error::new)
    }

    /// Sends JSON to another service, as this caller.
    pub fn send(&self, to: &Endpoint, method: &str, path: &str, body: Option<Vec<u8>>) -> Result<(u16, Vec<u8>)> {
        if self.caller.is_some() && !to.is_private() {
            fail!("{} would get the caller's credentials without TLS", to.url());
        }
        let authorization =
            self.authorization.as_deref().filter(|_| to.is_private()).map(|header| ("Authorization", header));
        let headers: Vec<_> = [("Content-Type", "application/json")].into_iter().chain(authorization).collect();
        to.send(method, path, &headers, body.as_deref())
            .map_err(|error| Error::new(format_args!("cannot reach {}: {error}", to.url())))
    }
}

impl Brokers {
    pub fn new(context: &Arc<Context>, cluster: Arc<dyn Cluster>, identity: Identity) -> Self {
        let services = match (&context.callers_registry, &identity.authorization) {
            (Some(registry), Some(header)) => services::of(registry.with_authorization(header)),
            _ => context.services.clone(),
        };
        Self {
            context: Arc::clone(context),
            cluster,
            identity,
            services,
            session: RefCell::default(),
            partition_counts: RefCell::default(),
        }
    }

    pub fn cluster_id(&self) -> Result<Option<String>> {
        Ok(self.call(Target::Any, MetadataRequest { topics: Some(Vec::new()), ..Default::default() })?.cluster_id)
    }

    /// Fails unless the caller may read a topic. A lookup changes nothing and must be fast, so the permission is reused
    /// for as long as the authentication.
    pub fn authorize_lookup(&self, topic: &str) -> Result<()> {
        let Some(permitted) = &self.identity.caller else { return Ok(()) };
        if !lock(permitted).contains_key(topic) {
            self.authorize(topic, Access::Read)?;
            lock(permitted).insert(topic.to_owned(), true);
        }
        Ok(())
    }

    fn connect(&self) -> Result<Session> {
        let (mut config, connector) = self.identity.client()?;
        (config.create_topics, config.producer.acks, config.producer.delivery_timeout) =
            (false, Acks::All, 2 * RETRY_TIMEOUT);
        (config.consumer.isolation, config.consumer.out_of_range) = (Isolation::ReadCommitted, OutOfRange::Fail);
        let _runtime = self.context.runtime.enter();
        Ok(Session::with_connector(&config, connector))
    }

    fn with_session<T>(&self, work: impl AsyncFnOnce(&mut Session) -> Result<T>) -> Result<T> {
        let mut session = self.session.take().map_or_else(|| self.connect(), Ok)?;
        // After an error it may have requests under way, and is dropped.
        self.context.runtime.block_on(work(&mut session)).inspect(|_| _ = self.session.replace(Some(session)))
    }

    /// A session rejects a partition that its own metadata lacks, so it is replaced when a topic has changed.
    fn note_partitions(&self, topics: &BTreeMap<String, TopicInfo>) {
        for (name, info) in topics {
            let before = self.partition_counts.borrow_mut().insert(name.clone(), info.partitions);
            if before.is_some_and(|before| before != info.partitions) {
                self.session.take();
            }
        }
    }

    pub fn call<R: RequestMessage + Into<AnyRequest>>(&self, target: Target, request: R) -> Result<R::Response> {
        self.with_session(async |session| session.call(target, request).await.map_err(Error::new))
    }

    /// Repeats an attempt while its error code may pass. `about` starts the message of any other.
    fn retrying<T>(&self, about: &str, mut attempt: impl FnMut() -> Result<(i16, Option<String>, T)>) -> Result<T> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        loop {
            let (code, message, result) = attempt()?;
            match ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError) {
                _ if code == 0 => return Ok(result),
                code if code.retriable() && Instant::now() < deadline => std::thread::sleep(RETRY_PAUSE),
                code => fail!("{about}: {}", message.unwrap_or_else(|| code.to_string())),
            }
        }
    }

    /// Unless it only validates, it returns when a broker describes the topic.
    fn request_topic(&self, topic: &NewTopic, validate_only: bool) -> Result<()> {
        let NewTopic { name, partitions, replicas, configs } = topic;
        let configs = configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig { name: (*name).to_owned(), value: Some(value.clone()) });
        let topic = CreatableTopic {
            name: name.clone(),
            num_partitions: *partitions,
            replication_factor: replicas.map_or(-1, |count| count.try_into().unwrap_or(i16::MAX)),
            configs: configs.collect(),
            ..Default::default()
        };

        self.retrying(&format!("cannot create the topic {name}"), || {
            let request =
                CreateTopicsRequest { topics: vec![topic.clone()], timeout_ms: ADMIN_TIMEOUT_MS, validate_only };
            Ok(match self.call(Target::Controller, request)?.topics.pop() {
                Some(result) if ![0, ErrorCode::TopicAlreadyExists.code()].contains(&result.error_code) => {
                    (result.error_code, result.error_message, ())
                }
                _ if !validate_only && self.topics(Some(name))?.is_empty() => {
                    (ErrorCode::LeaderNotAvailable.code(), None, ())
                }
                _ => (0, None, ()),
            })
        })
    }

    fn offset(&self, topic: &str, partition: i32, timestamp: i64) -> Result<i64> {
        self.retrying(&format!("cannot read {topic}-{partition}"), || {
            let partitions = vec![ListOffsetsPartition { partition_index: partition, timestamp, ..Default::default() }];
            let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: Isolation::ReadCommitted.code(),
                topics,
                ..Default::default()
            };
            let response = self.call(Target::Leader(TopicPartition::new(topic, PartitionIndex(partition))), request)?;
            Ok(response
                .topics
                .iter()
                .flat_map(|it| &it.partitions)
                .next()
                .map_or((-1, None, 0), |it| (it.error_code, None, it.offset)))
        })
    }
}

impl Platform for Brokers {
    fn services(&self) -> &Services {
        &self.services
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.cluster.catalog()
    }

    fn check_catalog(&self) -> Result<()> {
        self.cluster.check_catalog()
    }

    fn submit(&self, sequence: u64, changes: Vec<Change>) -> Result<bool> {
        self.cluster.submit(sequence, changes)
    }

    fn status(&self, query: &str) -> QueryStatus {
        self.cluster.status(query)
    }

    fn look_up(&self, query: &str, lookup: &Query) -> Result<Rows> {
        self.cluster.look_up(self, query, lookup)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        if !entries.is_empty() {
            self.cluster.log(entries);
        }
    }

    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
        self.retrying(&format!("cannot describe the topic {}", only.unwrap_or_default()), || {
            let topics =
                only.map(|name| vec![MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() }]);
            let mut found = self
                .call(Target::Any, MetadataRequest { topics, allow_auto_topic_creation: false, ..Default::default() })?
                .topics;
            found.retain(|it| {
                it.error_code != ErrorCode::UnknownTopicOrPartition.code() && (only.is_some() || it.error_code == 0)
            });
            let code = found.first().map_or(0, |it| it.error_code);
            let topics = found.into_iter().filter_map(|it| {
                Some((
                    it.name?,
                    TopicInfo {
                        partitions: it.partitions.len() as i32,
                        replicas: it.partitions.first()?.replica_nodes.len() as i32,
                    },
                ))
            });
            Ok((code, None, topics.collect()))
        })
        .inspect(|topics| self.note_partitions(topics))
    }

    fn validate_topic(&self, topic: &NewTopic) -> Result<()> {
        self.request_topic(topic, true)
    }

    fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        self.request_topic(topic, false)
    }

    fn delete_topic(&self, name: &str) -> Result<()> {
        self.retrying(&format!("cannot delete the topic {name}"), || {
            let topics = vec![DeleteTopicState { name: Some(name.to_owned()), ..Default::default() }];
            let response = self.call(
                Target::Controller,
                DeleteTopicsRequest { topics, timeout_ms: ADMIN_TIMEOUT_MS, ..Default::default() },
            )?;
            let failure =
                response.responses.into_iter().find(|it| it.error_code != ErrorCode::UnknownTopicOrPartition.code());
            Ok(failure.map_or((0, None, ()), |it| (it.error_code, it.error_message, ())))
        })
    }

    fn authorize(&self, topic: &str, access: Access) -> Result<()> {
        // The brokers check the service's own requests, but a deletion only after the catalog has changed.
        if self.identity.caller.is_none() && access != Access::Delete {
            return Ok(());
        }

        let operation = match access {
            Access::Read => READ,
            Access::Write => WRITE,
            Access::Delete => DELETE,
        };
        let topics = vec![topic.to_owned()];
        if !self.with_session(async |session| may_use(session, topics, operation).await.map_err(Error::new))? {
            fail!("the statement needs the permission {access:?} on the topic {topic}");
        }
        Ok(())
    }

    fn produce(&self, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()> {
        self.with_session(async |session| {
            let mut waiting = records.len();
            let commands = records.into_iter().map(|(partition, RawRecord { timestamp, key, value, headers, .. })| {
                let (partition, timestamp) = (Some(PartitionIndex(partition)), Some(WallMs(timestamp)));
                Command::Produce {
                    id: session.next_id(),
                    record: NewRecord { topic: topic.to_owned(), partition, timestamp, key, value, headers },
                }
            });
            let commands: Vec<_> = commands.collect();
            session.commands(commands);
            while waiting > 0 {
                if let Completion::Produced { outcome, .. } = session.next().await.map_err(Error::new)? {
                    outcome.map_err(|error| Error::new(format_args!("cannot write to {topic}: {error}")))?;
                    waiting -= 1;
                }
            }
            Ok(())
        })
    }

    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>> {
        const LATEST: i64 = -1;
        const EARLIEST: i64 = -2;
        let offset = |partition: &i32| match at {
            Position::Offset(offset) => Ok(offset.0),
            Position::Earliest => self.offset(topic, *partition, EARLIEST),
            Position::Latest => self.offset(topic, *partition, LATEST),
            Position::Timestamp(time) => {
                self.offset(topic, *partition, time.0).map(|it| if it < 0 { i64::MAX } else { it })
            }
        };
        partitions.iter().map(offset).collect()
    }

    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>> {
        Ok(Box::new(feed::Fetcher::new(self.connect()?, &self.context.runtime, starts)))
    }

    fn call_connect(
        &self,
        method: &str,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<(u16, serde_json::Value)> {
        let (status, body) =
            self.identity.send(&self.context.connect, method, path, body.map(|it| it.to_string().into_bytes()))?;
        Ok((status, serde_json::from_slice(&body).unwrap_or_default()))
    }

    fn sleep(&self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
    }
}

/// The `Authorization` header with Kafka credentials.
pub(crate) fn authorization(login: &Login) -> String {
    let secret = login.secret.expose();
    if login.mechanism == Mechanism::OAuthBearer {
        return format!("Bearer {secret}");
    }
    format!("Basic {}", BASE64.encode(format!("{}:{secret}", login.user)))
}
