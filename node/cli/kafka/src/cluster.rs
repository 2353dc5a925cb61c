//! A connection to a cluster that may still be starting.
//!
//! Unlike Highwater's own subcommands, Kafka's tools wait for a broker that is down, and init containers rely on that.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_base::ids::BrokerId;
use highwater_client::{Clock, Config, LinkError, Session, SessionError};
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::admin::error_of;
use highwater_client_machine::{CallError, Target, admin};
use highwater_client_session::Retry;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;
use highwater_wire::metadata::{MetadataResponseBroker, MetadataResponseTopic};
use highwater_wire::{AnyRequest, ErrorCode, RequestMessage};
use tokio::time::{sleep, timeout};

use crate::error::{Result, check, failed, note, single};
use crate::flags::Arguments;
use crate::settings::Settings;

pub const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// Topics by name, with their partitions in order.
pub type Topics = BTreeMap<String, MetadataResponseTopic>;

/// A cluster that has responded.
pub struct Cluster {
    pub session: Session,
    pub id: String,
    /// The unfenced brokers when it connected, by id.
    pub brokers: Vec<MetadataResponseBroker>,
    /// For how long a request is retried.
    timeout: Duration,
}

impl Cluster {
    /// Connects as `--bootstrap-server` and `--command-config` say.
    pub async fn of(arguments: &Arguments) -> Result<Self> {
        Self::connect(&Settings::of_client(arguments)?.into_config()?).await
    }

    /// Waits up to `default.api.timeout.ms` for a broker.
    pub async fn connect(config: &Config) -> Result<Self> {
        let (client, _) = config.resolve()?;
        Self::wait_for_brokers(config, 1, client.call_timeout).await
    }

    /// Waits until the cluster has enough brokers. A failure of TLS or authentication ends the wait.
    pub async fn wait_for_brokers(config: &Config, brokers_min: usize, wait_max: Duration) -> Result<Self> {
        let mut obstacle = "no broker has responded".to_owned();
        let attempts = async {
            loop {
                let (client, connector) = config.resolve()?;
                let mut session = Session::with_connector(&client, connector);
                let reason = match session.call(Target::Any, admin::cluster::metadata()).await {
                    Ok(mut metadata) if metadata.brokers.len() >= brokers_min => {
                        metadata.brokers.sort_by_key(|broker| broker.node_id);
                        let id = metadata.cluster_id.unwrap_or_default();
                        return Ok(Self { session, id, brokers: metadata.brokers, timeout: client.call_timeout });
                    }
                    Ok(metadata) => format!("{} of {brokers_min} brokers are up", metadata.brokers.len()),
                    // A published port closes the handshake in this way until its container listens.
                    Err(SessionError::Refused(reason)) if reason.contains(&LinkError::NoTls.to_string()) => reason,
                    Err(error @ SessionError::Refused(_)) => return Err(error.into()),
                    Err(error @ SessionError::Call(CallError::Unanswered(_))) => {
                        format!("{error}; the listener may require TLS or SASL")
                    }
                    Err(error) => error.to_string(),
                };

                if reason != obstacle {
                    note(format_args!("waiting for the cluster: {reason}"));
                    obstacle = reason;
                }
                sleep(RETRY_BACKOFF).await;
            }
        };
        let outcome = timeout(wait_max, attempts).await;
        outcome.map_err(|_| failed(format!("Timed out after {} ms: {obstacle}", wait_max.as_millis())))?
    }

    /// Waits without a limit until a topic exists. With `may_create`, a broker may create it.
    pub async fn wait_for_topic(&mut self, name: &str, may_create: bool) -> Result<()> {
        let mut request = admin::topics::describe([name]);
        request.allow_auto_topic_creation = may_create;

        let mut attempts = 0u64;
        loop {
            let topic = single(self.call(Target::Any, request.clone(), |_| None).await?.topics)?;
            if !error_of(topic.error_code).is_some_and(ErrorCode::retriable) {
                return check(topic.error_code, &None);
            }

            // The first attempt fails even if it creates the topic.
            attempts += 1;
            if attempts == 2 {
                note(format_args!("waiting for topic {name}, which does not exist"));
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    /// The timeout in the form that requests carry.
    pub fn timeout_ms(&self) -> i32 {
        i32::try_from(self.timeout.as_millis()).unwrap_or(i32::MAX)
    }

    /// Retries until the timeout.
    pub fn retry(&self) -> Retry {
        Retry::within(self.timeout, RETRY_BACKOFF)
    }

    /// Sends a request. Until the timeout, it is retried if it is lost or its `error_code` is transient.
    pub async fn call<R: RequestMessage + Clone + Into<AnyRequest>>(
        &mut self,
        target: Target,
        request: R,
        error_code: fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response> {
        let retry = self.retry();
        let attempt = async move || self.session.call(target.clone(), request.clone()).await;
        Ok(retry.run(&Clock::start(), attempt, |outcome| is_transient(outcome.as_ref().map(error_code))).await?)
    }

    /// Like [`call`](Self::call), to a group's coordinator, which is looked up for each attempt.
    pub async fn call_coordinator<R: RequestMessage + Clone + Into<AnyRequest>>(
        &mut self,
        group: &str,
        request: R,
        error_code: fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response> {
        let retry = self.retry();
        let attempt = async move || -> Result<_> {
            let (coordinator, _) = self.coordinator(group).await?;
            Ok(self.session.call(Target::Broker(coordinator), request.clone()).await)
        };

        // The outer error is that of the lookup, which has had its own retries.
        let clock = Clock::start();
        let outcome = retry.run(&clock, attempt, |lookup| {
            lookup.as_ref().is_ok_and(|outcome| is_transient(outcome.as_ref().map(error_code)))
        });
        Ok(outcome.await??)
    }

    /// The id and the address of a group's coordinator.
    pub async fn coordinator(&mut self, group: &str) -> Result<(BrokerId, String)> {
        let request = admin::coordinators::of_group(group);
        let response = self.call(Target::Any, request, |found| Some(found.coordinators.first()?.error_code)).await?;
        let found = single(response.coordinators)?;
        check(found.error_code, &None)?;
        Ok((BrokerId(found.node_id), format!("{}:{}", found.host, found.port)))
    }

    /// All topics that the user may describe.
    pub async fn topics(&mut self) -> Result<Topics> {
        let mut topics = Topics::new();
        for mut topic in self.call(Target::Any, admin::topics::describe_all(), |_| None).await?.topics {
            topic.partitions.sort_by_key(|partition| partition.partition_index);
            topics.insert(admin::topics::name_of(&topic).to_owned(), topic);
        }
        Ok(topics)
    }

    /// All keys of a resource, with their synonyms.
    pub async fn configs(&mut self, resource: Resource<'_>) -> Result<Vec<DescribeConfigsResourceResult>> {
        let mut request = admin::configs::describe([resource], None);
        request.include_synonyms = true;
        let result = single(self.call(config_target(resource), request, |_| None).await?.results)?;
        check(result.error_code, &result.error_message)?;
        Ok(result.configs)
    }
}

/// Where requests about a resource's configuration go.
pub fn config_target(resource: Resource<'_>) -> Target {
    if let Resource::Broker(Some(id)) = resource { Target::Broker(BrokerId(id)) } else { Target::Any }
}

/// Whether an attempt with this error code or failure should be repeated.
fn is_transient(outcome: std::result::Result<Option<i16>, &SessionError>) -> bool {
    match outcome {
        Ok(code) => code.and_then(error_of).is_some_and(|code| {
            code.retriable() && !matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
        }),
        Err(error) => matches!(error, SessionError::Call(CallError::Unanswered(_))),
    }
}
