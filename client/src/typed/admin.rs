//! The typed admin client.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::coordinators::FindError;
use highwater_client_machine::{CallError, Isolation, Target, TopicPartition, admin};
use highwater_client_session::Retry;
use highwater_wire::create_topics::{CreatableTopic, CreatableTopicConfig};
use highwater_wire::metadata::MetadataResponse;
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};

use super::{Config, Error};
use crate::{Clock, Session, SessionError};

const RETRY_PAUSE: Duration = Duration::from_millis(100);
const TIMEOUT_MS: i32 = 30_000;

/// Manages topics and groups. A call is repeated while its error is transient, for `default.api.timeout.ms`.
///
/// Each method fails with [`Error::Rejected`] for a broker's error, and with [`Error::Unavailable`] without a response. For
/// other requests there is [`Session::call`].
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Admin, Config};
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let mut admin = Admin::new(&Config::new("localhost:9092"))?;
/// for ((topic, partition), committed) in admin.group_offsets("billing").await? {
///     let lag = admin.end_offset(&topic, partition).await? - committed;
///     println!("{topic}-{partition} has a lag of {lag}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Admin {
    session: Session,
    timeout: Duration,
}

/// A topic to create. What is not set has the brokers' default.
///
/// # Examples
/// ```no_run
/// # use highwater_client::{Admin, NewTopic};
/// # async fn example(admin: &mut Admin) -> Result<(), Box<dyn std::error::Error>> {
/// let prices = NewTopic::new("prices").partitions(6).replication_factor(3).set("cleanup.policy", "compact");
/// if !admin.create_topic(prices).await? {
///     println!("the topic exists already");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct NewTopic(CreatableTopic);

impl NewTopic {
    /// A topic of this name.
    pub fn new(name: &str) -> Self {
        Self(admin::topics::new_topic(name, -1, -1, []))
    }

    /// Sets the number of partitions.
    pub fn partitions(self, num_partitions: i32) -> Self {
        Self(CreatableTopic { num_partitions, ..self.0 })
    }

    /// Sets the number of replicas.
    pub fn replication_factor(self, replication_factor: i16) -> Self {
        Self(CreatableTopic { replication_factor, ..self.0 })
    }

    /// Sets a key, such as `cleanup.policy`.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.0.configs.push(CreatableTopicConfig { name: key.to_owned(), value: Some(value.to_string()) });
        self
    }
}

#[expect(clippy::missing_errors_doc, reason = "the type's documentation has them")]
impl Admin {
    /// Creates a client, which needs a Tokio runtime. It connects with its first call.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let (config, connector) = config.translated()?.resolve()?;
        let session = Session::with_connector(&config, connector);
        Ok(Self { session, timeout: config.call_timeout })
    }

    /// Creates a topic. Returns false if one of its name exists, which is left as it is.
    pub async fn create_topic(&mut self, NewTopic(topic): NewTopic) -> Result<bool, Error> {
        let about = format!("cannot create topic {}", topic.name);
        let request = admin::topics::create(vec![topic], TIMEOUT_MS);
        let created = self.call(To::Target(Target::Controller), request, &about, |response| {
            response.topics.into_iter().next().map(|result| (result.error_code, result.error_message, true))
        });
        match created.await {
            Err(Error::Rejected { code, .. }) if code == ErrorCode::TopicAlreadyExists.name() => Ok(false),
            outcome => outcome,
        }
    }

    /// Deletes a topic with its records.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), Error> {
        let about = format!("cannot delete topic {name}");
        let request = admin::topics::delete([name], TIMEOUT_MS);
        self.call(To::Target(Target::Controller), request, &about, |response| {
            response.responses.into_iter().next().map(|result| (result.error_code, result.error_message, ()))
        })
        .await
    }

    /// Raises a topic's number of partitions. Keys then go to other partitions than before.
    pub async fn grow_topic(&mut self, name: &str, partitions: i32) -> Result<(), Error> {
        let about = format!("cannot grow topic {name}");
        let request = admin::topics::grow([(name, partitions)], TIMEOUT_MS);
        self.call(To::Target(Target::Controller), request, &about, |response| {
            response.results.into_iter().next().map(|result| (result.error_code, result.error_message, ()))
        })
        .await
    }

    /// The topics, without the brokers' internal ones, and their numbers of partitions.
    pub async fn topics(&mut self) -> Result<BTreeMap<String, usize>, Error> {
        let topics = self.metadata().await?.topics.into_iter().filter(|topic| !topic.is_internal);
        Ok(topics.filter_map(|topic| Some((topic.name?, topic.partitions.len()))).collect())
    }

    /// A topic's configuration, with the defaults.
    pub async fn topic_config(&mut self, name: &str) -> Result<BTreeMap<String, String>, Error> {
        let request = admin::configs::describe([Resource::Topic(name)], None);
        let configs = self.call(To::Target(Target::Any), request, name, |response| {
            response.results.into_iter().next().map(|result| (result.error_code, result.error_message, result.configs))
        });
        Ok(configs.await?.into_iter().filter_map(|config| Some((config.name, config.value?))).collect())
    }

    /// Sets a key of a topic, or with `None` returns it to its default.
    pub async fn set_topic_config(&mut self, name: &str, key: &str, value: Option<&str>) -> Result<(), Error> {
        let alteration = Resource::Topic(name).alteration([(key, value.map(str::to_owned))]);
        let request = admin::configs::alter(vec![alteration]);
        self.call(To::Target(Target::Any), request, name, |response| {
            response.responses.into_iter().next().map(|result| (result.error_code, result.error_message, ()))
        })
        .await
    }

    /// The offset after a partition's last record.
    pub async fn end_offset(&mut self, topic: &str, partition: i32) -> Result<i64, Error> {
        let partitions = vec![admin::offsets::at(partition, admin::offsets::LATEST)];
        let request = admin::offsets::list([(topic, partitions)], Isolation::ReadUncommitted);
        let leader = To::Target(Target::Leader(TopicPartition::new(topic, PartitionIndex(partition))));
        self.call(leader, request, topic, |response| {
            admin::offsets::rows(&response).next().map(|(_, row)| (row.error_code, None, row.offset))
        })
        .await
    }

    /// A group's committed offsets, by topic and partition. A share group has none.
    pub async fn group_offsets(&mut self, group: &str) -> Result<BTreeMap<(String, i32), i64>, Error> {
        let request = admin::group_offsets::fetch_all(group);
        let topics = self
            .call(To::Coordinator(group), request, group, |response| {
                response.groups.into_iter().next().map(|result| (result.error_code, None, result.topics))
            })
            .await?;

        let names = admin::topics::names_by_id(&self.metadata().await?.topics);
        let rows = admin::group_offsets::rows(&topics, &names).filter(|(_, row)| row.committed_offset >= 0);
        Ok(rows.map(|(topic, row)| ((topic.to_owned(), row.partition_index), row.committed_offset)).collect())
    }

    /// Deletes a group that has no members, with its offsets.
    pub async fn delete_group(&mut self, group: &str) -> Result<(), Error> {
        let about = format!("cannot delete group {group}");
        let request = admin::groups::delete(group);
        self.call(To::Coordinator(group), request, &about, |response| {
            response.results.first().map(|result| (result.error_code, None, ()))
        })
        .await
    }

    async fn metadata(&mut self) -> Result<MetadataResponse, Error> {
        let request = admin::topics::describe_all();
        self.call(To::Target(Target::Any), request, "metadata", |response| Some((0, None, response))).await
    }

    /// `pick` takes the error code, the error message and the result from a response.
    async fn call<R: RequestMessage + Into<AnyRequest> + Clone, T>(
        &mut self,
        to: To<'_>,
        request: R,
        about: &str,
        pick: impl Fn(R::Response) -> Option<(i16, Option<String>, T)>,
    ) -> Result<T, Error> {
        // Users spawn this future, and with `Retry::run` it would not be `Send`.
        let clock = Clock::start();
        let mut attempts = Retry { timeout: self.timeout, backoff: RETRY_PAUSE }.start(&clock);

        loop {
            let response = match self.find(&to).await? {
                Some(target) => self.session.call(target, request.clone()).await.map(&pick),
                None => Ok(None),
            };

            let error = match response {
                Ok(Some((0, _, result))) => return Ok(result),
                Ok(Some((code, message, _))) => {
                    let code = ErrorCode::try_from(code).unwrap_or(ErrorCode::UnknownServerError);
                    let error = Error::rejected(code, about, message.as_deref());
                    if !code.retriable() || code == ErrorCode::UnknownTopicOrPartition {
                        return Err(error);
                    }
                    error
                }
                Ok(None) => Error::Unavailable(format!("{about}: no broker has a result")),
                Err(SessionError::Call(error @ CallError::NoTarget(_))) => {
                    return Err(Error::Unavailable(format!("{about}: {error}")));
                }
                Err(error @ SessionError::Call(_)) => error.into(),
                Err(error) => return Err(error.into()),
            };

            if !attempts.back_off(&clock).await {
                return Err(error);
            }
        }
    }

    /// `None` while a group has no coordinator.
    async fn find(&mut self, to: &To<'_>) -> Result<Option<Target>, Error> {
        let group = match to {
            To::Target(target) => return Ok(Some(target.clone())),
            To::Coordinator(group) => *group,
        };

        let response = self.session.call(Target::Any, admin::coordinators::of_group(group)).await?;
        match admin::coordinators::found(response) {
            Ok(broker) => Ok(Some(Target::Broker(broker))),
            Err(FindError::Rejected(code, message)) if !code.retriable() => {
                Err(Error::rejected(code, group, message.as_deref()))
            }
            Err(_) => Ok(None),
        }
    }
}

/// Where a request goes.
enum To<'a> {
    Target(Target),
    Coordinator(&'a str),
}

/// Fails to compile unless a call can be spawned.
#[cfg(test)]
const _: fn(&'static mut Admin) -> Box<dyn Send> = |admin| Box::new(admin.delete_group("group"));
