//! Administrative requests to the source cluster or to the target, which is the workers' own. All are idempotent, so
//! transient errors are retried.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::{BrokerId, PartitionIndex};
use highwater_client::{Clock, Session, SessionError};
use highwater_client_machine::admin::offsets::EARLIEST;
use highwater_client_machine::{CallError, ClientConfig, Isolation, Target, admin};
use highwater_client_session::Retry;
use highwater_connect_api::{Access, Context, Error, ErrorKind, Permit, Properties, Result, TopicPartition, Warnings};
use highwater_wire::metadata::MetadataRequest;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage, Uuid};

use crate::client_keys::{self, Role};
use crate::naming::Naming;

/// How long a request may take, and how long transient errors are retried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const RETRY: Retry = Retry { timeout: REQUEST_TIMEOUT, backoff: Duration::from_millis(200) };

/// A connection for administering a cluster.
pub(crate) struct Cluster {
    pub session: Session,
    pub warnings: Warnings,
    /// Limits the session to the owner's permissions, if it has the worker's credentials.
    pub permit: Permit,
    side: Side,
}

/// One of the two clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Target,
}

/// What a cluster's metadata says.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    pub cluster_id: Option<String>,
    pub brokers: Vec<BrokerId>,
    /// Without internal topics.
    pub topics: BTreeMap<String, Topic>,
}

#[derive(Clone, Debug)]
pub(crate) struct Topic {
    /// Zero before Kafka 2.8.
    pub id: Uuid,
    /// The leader of each partition; negative if it has none.
    pub leaders: Vec<BrokerId>,
}

impl Side {
    /// A client of this cluster. `adjust` takes precedence over the keys.
    pub fn session(self, context: &Context, role: Role, adjust: impl FnOnce(&mut ClientConfig)) -> Result<Session> {
        let session = if self.has_workers_keys(context) {
            session(&Access::OPERATOR, &context.cluster, adjust)
        } else {
            session(&context.access, &client_keys::of(&context.config, self, role), adjust)
        };
        session.map_err(|error| self.blame(error))
    }

    fn has_workers_keys(self, context: &Context) -> bool {
        self == Self::Target && !client_keys::names_target(&context.config)
    }

    /// The same error, with the cluster's name.
    pub fn blame(self, error: Error) -> Error {
        error.about(if self == Self::Source { "source cluster" } else { "target cluster" })
    }

    /// Turns a client's error into one whose remedy names this cluster's keys.
    pub fn session_error(self, error: SessionError) -> Error {
        let keys = if self == Self::Source {
            "the keys source.cluster.*"
        } else {
            "the keys target.cluster.* or the worker's"
        };
        match error {
            SessionError::Refused(_) => Error::config(error).with_remedy(format_args!("Check TLS and SASL in {keys}.")),
            SessionError::NoBroker(_) | SessionError::Call(CallError::NotSent(_) | CallError::Unanswered(_)) => {
                Error::unavailable(error).with_remedy(format_args!("Check that the brokers run, and {keys}."))
            }
            SessionError::Call(_) | SessionError::Answer(_) => Error::failed(error),
        }
    }
}

impl Cluster {
    pub fn source(context: &Context) -> Result<Self> {
        Ok(Self::new(context, Side::Source, Side::Source.session(context, Role::Admin, |_| ())?))
    }

    /// The workers' cluster. Fails if the configuration names another one as the target.
    pub async fn target(context: &Context) -> Result<Self> {
        let mut target = Self::new(context, Side::Target, Side::Target.session(context, Role::Admin, |_| ())?);
        if !client_keys::names_target(&context.config) {
            return Ok(target);
        }

        let mut own = Self::new(context, Side::Target, session(&Access::OPERATOR, &context.cluster, |_| ())?);
        let remedy = "Remove the keys target.cluster.*, or run the connector on workers of that cluster.";
        let target_id = target.id().await.map_err(|error| error.with_remedy(remedy))?;
        if target_id != own.id().await? {
            return Err(
                Error::config("target.cluster.bootstrap.servers is not the workers' cluster").with_remedy(remedy)
            );
        }
        Ok(target)
    }

    fn new(context: &Context, side: Side, session: Session) -> Self {
        let permit = if side.has_workers_keys(context) { context.permit.clone() } else { Permit::default() };
        Self { session, warnings: context.warnings.clone(), permit, side }
    }

    pub async fn call<R>(&mut self, target: Target, request: R) -> Result<R::Response>
    where
        R: RequestMessage + Into<AnyRequest>,
    {
        self.session.call(target, request).await.map_err(|error| self.side.session_error(error))
    }

    pub fn side(&self) -> Side {
        self.side
    }

    /// Repeats `attempt` while its error is transient, for a limited time.
    pub async fn retry<T>(&mut self, attempt: impl AsyncFn(&mut Self) -> Result<T>) -> Result<T> {
        let is_transient =
            |outcome: &Result<T>| outcome.as_ref().is_err_and(|error| error.kind == ErrorKind::Unavailable);
        let outcome = RETRY.run(&Clock::start(), async || attempt(self).await, is_transient).await;
        outcome.map_err(|error| self.side.blame(error))
    }

    /// Lists the cluster's brokers and topics, with retries.
    pub async fn list(&mut self) -> Result<Listing> {
        self.retry(async |cluster| cluster.list_once().await).await
    }

    pub async fn list_once(&mut self) -> Result<Listing> {
        self.fetch_listing(admin::topics::list()).await
    }

    async fn fetch_listing(&mut self, request: MetadataRequest) -> Result<Listing> {
        let response = self.call(Target::Any, request).await?;

        let mut topics = BTreeMap::new();
        for mut topic in response.topics {
            if topic.is_internal || topic.partitions.is_empty() {
                continue;
            }
            let Some(name) = topic.name else { continue };

            topic.partitions.sort_by_key(|partition| partition.partition_index);
            let leaders = topic.partitions.iter().map(|partition| BrokerId(partition.leader_id)).collect();
            topics.insert(name, Topic { id: topic.topic_id, leaders });
        }

        let brokers = response.brokers.iter().map(|broker| BrokerId(broker.node_id)).collect();
        Ok(Listing { cluster_id: response.cluster_id, brokers, topics })
    }

    /// The log start offsets of those of these partitions whose leaders report them.
    pub async fn log_starts(
        &mut self,
        listing: &Listing,
        partitions: impl Iterator<Item = &TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        self.offsets_by_time(listing, partitions, EARLIEST).await
    }

    /// [`Self::offsets_by_time`] for partitions of one topic, without a listing of all.
    pub async fn offsets_of(
        &mut self,
        topic: &str,
        partitions: impl Iterator<Item = &TopicPartition>,
        timestamp: i64,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let listing = self.fetch_listing(admin::topics::describe([topic])).await?;
        self.offsets_by_time(&listing, partitions, timestamp).await
    }

    /// The offsets that ListOffsets gives for `timestamp`, in those partitions whose leaders report them.
    pub async fn offsets_by_time(
        &mut self,
        listing: &Listing,
        partitions: impl Iterator<Item = &TopicPartition>,
        timestamp: i64,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let queries = partitions.filter_map(|partition| {
            let leader = listing.leader(partition)?;
            Some((leader, partition.topic.as_str(), admin::offsets::at(partition.index.0, timestamp)))
        });

        let mut offsets = BTreeMap::new();
        for (leader, request) in admin::offsets::list_by_leader(queries, Isolation::ReadUncommitted) {
            let response =
                self.retry(async |cluster| cluster.call(Target::Broker(leader), request.clone()).await).await?;
            for (topic, row) in admin::offsets::rows(&response).filter(|(_, row)| row.error_code == 0) {
                offsets.insert(TopicPartition::new(topic, PartitionIndex(row.partition_index)), row.offset);
            }
        }
        Ok(offsets)
    }

    async fn id(&mut self) -> Result<Option<String>> {
        let request = admin::cluster::metadata();
        Ok(self.retry(async |cluster| cluster.call(Target::Any, request.clone()).await).await?.cluster_id)
    }
}

impl Listing {
    /// The partition's leader, if it exists and has one.
    pub fn leader(&self, partition: &TopicPartition) -> Option<BrokerId> {
        let leaders = &self.topics.get(&partition.topic)?.leaders;
        leaders.get(usize::try_from(partition.index.0).ok()?).copied().filter(|leader| leader.0 >= 0)
    }

    /// The name of the topic with this id.
    pub fn name_of(&self, id: Uuid) -> Option<&str> {
        self.topics.iter().find(|(_, topic)| topic.id == id).map(|(name, _)| name.as_str())
    }

    /// Whether this is also the `target`, whose copies must not be copied again.
    ///
    /// # Errors
    /// The clusters are the same, and each topic would be copied into itself.
    pub fn is_also(&self, target: &Self, naming: &Naming) -> Result<bool> {
        let is_same = self.cluster_id.is_some() && self.cluster_id == target.cluster_id;
        if is_same && (naming.is_identity || !naming.has_passed(&naming.remote("topic"), &naming.source)) {
            return Err(Error::config("the source is the workers' own cluster, so topics would be copied without end")
                .with_remedy("Set source.cluster.bootstrap.servers to the other cluster."));
        }
        Ok(is_same)
    }
}

/// Turns a broker's error code into an error with a remedy.
pub(crate) fn check(code: i16, message: Option<&str>) -> Result<()> {
    let Some(code) = admin::error_of(code) else { return Ok(()) };
    let message = message.filter(|message| !message.is_empty()).unwrap_or(code.description());
    let cause = format!("{message} ({})", code.name());

    Err(match code {
        ErrorCode::InvalidReplicationFactor => {
            Error::config(cause).with_remedy("Lower the keys that end in replication.factor, or remove them.")
        }
        _ if code.retriable() => Error::unavailable(cause),
        _ if code.name().ends_with("_AUTHORIZATION_FAILED") => {
            Error::config(cause).with_remedy("Grant the ACL to the user with which the connector reaches that cluster.")
        }
        _ => Error::failed(cause),
    })
}

fn session(access: &Access, keys: &Properties, adjust: impl FnOnce(&mut ClientConfig)) -> Result<Session> {
    let (mut config, connector) = highwater_connect_net::kafka::client(access, keys)?;
    config.call_timeout = REQUEST_TIMEOUT;
    config.create_topics = false;
    adjust(&mut config);
    Ok(Session::with_connector(&config, connector))
}
