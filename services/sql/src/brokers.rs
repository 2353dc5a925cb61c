//! The engine's platform on real brokers, with one caller's credentials. It blocks, while another thread serves its
//! sockets.
//!
//! `Platform` is the trait through which the SQL engine does I/O. A *lookup* reads a key from the table of a persistent
//! query.

mod authority;
mod choices;
mod context;
mod feed;
mod groups;
mod identity;
mod processing_log;
mod records;
mod session;
mod topics;

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_client_machine::{Position, Target, admin};
use highwater_fair_pool::FairPool;
use highwater_http_access::{DELETE, READ, Reporter, WRITE, may_use};
use highwater_sql_engine::{
    Access, Action, Authority, Catalog, Change, Error, Feed, FileChoices, LogEntry, NewTopic, Permission, Platform,
    QueryStatus, Reservation, Result, ServerPlatform, Services, TopicInfo,
};
use highwater_sql_postgres::Caller;
use highwater_streams_engine::{Deviations, Query, RawRecord, Rows};

pub(crate) use self::choices::ChoiceLog;
pub(crate) use self::context::Context;
pub(crate) use self::groups::check_renamed_inserts;
pub(crate) use self::identity::Identity;
use self::session::{SessionCache, session_error};
use crate::audit;
use crate::cluster::Cluster;

/// The bit of `Describe` in a topic's authorized operations (KIP-430).
const DESCRIBE: i32 = 1 << 8;

/// What one caller's statements reach: the brokers, the catalog, the registry and Connect.
pub(crate) struct Brokers {
    context: Arc<Context>,
    cluster: Arc<dyn Cluster>,
    pub identity: Identity,
    /// Set for the callers of a server.
    pub audit: Option<Reporter>,
    /// The memory of all statements, if callers authenticate.
    pub memory: Option<FairPool>,
    /// Set while a queries file runs.
    pub choices: Option<Box<ChoiceLog>>,
    services: Services,
    session: SessionCache,
    /// When a request for a query's counts has last timed out.
    timed_out_at: Cell<Option<Instant>>,
    /// The same with the server's credentials.
    server: OnceCell<Box<Self>>,
}

impl Brokers {
    pub fn new(context: &Arc<Context>, cluster: Arc<dyn Cluster>, identity: Identity) -> Self {
        let services = context.services_of(&identity);
        Self {
            context: Arc::clone(context),
            cluster,
            identity,
            audit: None,
            memory: None,
            choices: None,
            services,
            session: SessionCache::default(),
            timed_out_at: Cell::default(),
            server: OnceCell::new(),
        }
    }

    /// Creates platforms like this one, for the other threads of a statement.
    pub fn factory(&self) -> Caller {
        let context = Arc::clone(&self.context);
        let cluster = Arc::clone(&self.cluster);
        let identity = self.identity.clone();
        let audit = self.audit.clone();
        let memory = self.memory.clone();
        Arc::new(move || {
            let brokers = Self::new(&context, Arc::clone(&cluster), identity.clone());
            Box::new(Self { audit: audit.clone(), memory: memory.clone(), ..brokers })
        })
    }

    pub fn cluster_id(&self) -> Result<Option<String>> {
        Ok(self.call(Target::Any, admin::cluster::metadata())?.cluster_id)
    }

    /// Fails unless the caller has lately had a permission. A lookup changes nothing and must be fast, so a permission
    /// is reused for as long as the authentication.
    pub fn authorize_lately(&self, topic: &str, access: Access) -> Result<()> {
        let Some(permitted) = &self.identity.lookup_permissions else { return Ok(()) };
        let permission = format!("{access:?} {topic}");
        if permitted.find(&permission, &self.identity.origins).is_none() {
            self.authorize(topic, access)?;
            permitted.insert(permission, &self.identity.origins, true);
        }
        Ok(())
    }

    fn as_server(&self) -> &Self {
        self.server.get_or_init(|| {
            let identity = self.context.own.with_bootstrap_order_of(&self.identity);
            Box::new(Self::new(&self.context, Arc::clone(&self.cluster), identity))
        })
    }

    /// Whether a topic's metadata lists an operation as authorized, which any broker can say.
    pub fn may_use(&self, topic: &str, access: Access) -> Result<bool> {
        let operation = match access {
            Access::Read => READ,
            Access::Write => WRITE,
            Access::Delete => DELETE,
            Access::Describe => DESCRIBE,
        };
        let topics = vec![topic.to_owned()];
        self.with_session(async |session| may_use(session, topics, operation).await.map_err(session_error))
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

    fn is_suspended(&self, query: &str) -> bool {
        self.cluster.is_suspended(query)
    }

    fn skips_results(&self) -> bool {
        self.cluster.skips_results()
    }

    fn look_up(&self, query: &str, lookup: &Query) -> Result<Rows> {
        self.cluster.look_up(self, query, lookup)
    }

    fn log(&self, entries: Vec<LogEntry>) {
        if !entries.is_empty() {
            let caller = self.authority().map(Authority::caller);
            self.cluster.log(entries.into_iter().map(|entry| entry.owned_by(caller.as_ref())).collect());
        }
    }

    fn server(&self) -> Option<&dyn ServerPlatform> {
        self.cluster.service_id()?;
        Some(self.as_server())
    }

    fn file_choices(&self) -> Option<&dyn FileChoices> {
        let log: &ChoiceLog = self.choices.as_deref()?;
        Some(log)
    }

    fn authority(&self) -> Option<&dyn Authority> {
        if self.identity.is_identified { Some(self) } else { None }
    }

    fn audit(&self, action: &Action, error: Option<&Error>) {
        if let Some(reporter) = &self.audit {
            reporter.record(audit::of_action(&self.identity, action, error));
        }
    }

    fn begin_change(&self, action: &Action) -> Option<i64> {
        let attempt = audit::of_action(&self.identity, action, None);
        self.context.runtime.block_on(self.audit.as_ref()?.begin_change(attempt))
    }

    fn end_change(&self, id: i64) {
        if let Some(reporter) = &self.audit {
            reporter.end_change(id);
        }
    }

    fn reserve_memory(&self) -> Reservation {
        Reservation(self.memory.as_ref().and_then(|pool| pool.try_take(&self.identity.user, 0)))
    }

    fn topics(&self, only: Option<&str>) -> Result<BTreeMap<String, TopicInfo>> {
        topics::describe(only.map_or(self, |topic| self.describer_of(topic)), only)
    }

    fn topic_id(&self, topic: &str) -> Result<u128> {
        topics::id(self, topic)
    }

    fn validate_topic(&self, topic: &NewTopic) -> Result<()> {
        topics::validate(self, topic)
    }

    fn create_topic(&self, topic: &NewTopic) -> Result<()> {
        topics::create(self, topic)
    }

    fn delete_topic(&self, name: &str) -> Result<()> {
        topics::delete(self, name)
    }

    fn authorize(&self, topic: &str, access: Access) -> Result<()> {
        // The brokers check the service's own requests, but a deletion only after the catalog has changed.
        if !self.identity.is_remote() && access != Access::Delete {
            return Ok(());
        }

        let is_permitted =
            if self.identity.is_identified { self.is_granted(access, topic)? } else { self.may_use(topic, access)? };
        if is_permitted { Ok(()) } else { Err(Permission::Topic(access, topic.to_owned()).denial()) }
    }

    fn produce(&self, topic: &str, records: Vec<(i32, RawRecord)>) -> Result<()> {
        self.with_session(async |session| records::produce(session, topic, records).await)
    }

    fn offsets(&self, topic: &str, partitions: &[i32], at: Position) -> Result<Vec<i64>> {
        partitions.iter().map(|partition| records::offset(self.describer_of(topic), topic, *partition, at)).collect()
    }

    fn high_watermarks(&self, topic: &str, partitions: &[i32]) -> Result<Vec<i64>> {
        let describer = self.describer_of(topic);
        partitions.iter().map(|partition| records::high_watermark(describer, topic, *partition)).collect()
    }

    fn consume(&self, starts: &[(&str, i32, i64)]) -> Result<Box<dyn Feed + '_>> {
        if let Some(feed) = self.consume_own_rows(starts)? {
            return Ok(feed);
        }
        Ok(Box::new(feed::Fetcher::new(self.connect()?, &self.context.runtime, starts)))
    }

    fn call_connect(
        &self,
        method: &str,
        path: &str,
        body: Option<&serde_json::Value>,
    ) -> Result<(u16, serde_json::Value)> {
        let body = body.map(|json| json.to_string().into_bytes());
        let (status, response) = self.identity.send(&self.context.connect()?, method, path, body)?;
        Ok((status, serde_json::from_slice(&response).unwrap_or_default()))
    }

    fn sleep(&self, ms: u64) {
        std::thread::sleep(Duration::from_millis(ms));
    }
}

impl ServerPlatform for Brokers {
    fn application(&self, query: &str) -> String {
        highwater_sql_cluster::application(self.cluster.service_id().unwrap_or_default(), query)
    }

    fn progress_topic(&self, topic: &str) -> String {
        highwater_sql_cluster::progress_topic(self.cluster.service_id().unwrap_or_default(), topic)
    }

    fn deviations(&self, query: &str) -> Option<Deviations> {
        groups::deviations(self, &self.application(query))
    }

    fn longer_retention_ms(&self, topic: &str) -> Option<i64> {
        topics::longer_retention_ms(self, topic)
    }
}
