//! Creates the target's topics, and keeps their partition counts and configurations like the source's.
//!
//! Several tasks may do the same at once. A key that the target rejects is left out with a warning, because a cluster
//! of another vendor or version has keys without a meaning here.

use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_connect_api::{AclOperation, Error, Need, Result, WarningKind};
use highwater_wire::ErrorCode;
use highwater_wire::describe_configs::DescribeConfigsResourceResult;

use crate::cluster::{Cluster, check};
use crate::settings::Settings;

const CREATE_TIMEOUT_MS: i32 = 10_000;

/// A broker's result for one topic. The default is success.
#[derive(Default)]
struct Verdict {
    code: i16,
    message: Option<String>,
}

impl Cluster {
    /// A topic's configuration, with the defaults.
    pub async fn describe(&mut self, topic: &str) -> Result<Vec<DescribeConfigsResourceResult>> {
        let request = admin::configs::describe([Resource::Topic(topic)], None);
        let attempt = async |cluster: &mut Self| {
            let result = cluster.call(Target::Any, request.clone()).await?.results.pop().ok_or_else(no_result)?;
            check(result.error_code, result.error_message.as_deref()).map_err(|error| about(topic, error))?;
            Ok(result.configs)
        };
        self.retry(attempt).await
    }

    /// Creates a topic, unless it exists.
    pub async fn create(
        &mut self,
        topic: &str,
        partitions: usize,
        replicas: i16,
        mut settings: Settings,
    ) -> Result<()> {
        self.permit.require(Need::topic(AclOperation::Create, topic)).await?;

        let partitions = i32::try_from(partitions).unwrap_or(i32::MAX);
        settings.retain(|_, value| value.is_some());

        let send = async |cluster: &mut Self, settings: Settings, validate_only| {
            let configs = settings.iter().filter_map(|(key, value)| Some((key.as_str(), value.as_deref()?)));
            let creatable = admin::topics::new_topic(topic, partitions, replicas, configs);
            let mut request = admin::topics::create(vec![creatable], CREATE_TIMEOUT_MS);
            request.validate_only = validate_only;

            let result = cluster.call(Target::Controller, request).await?.topics.pop().ok_or_else(no_result)?;
            if result.error_code == ErrorCode::TopicAlreadyExists.code() {
                return Ok(Verdict::default());
            }
            Ok(Verdict { code: result.error_code, message: result.error_message })
        };
        self.retry(async |cluster| cluster.apply_accepted(topic, settings.clone(), &send).await).await
    }

    /// Creates a compacted topic with one partition, unless it exists.
    pub async fn ensure_internal(&mut self, topic: &str, replicas: i16) -> Result<()> {
        if self.list().await?.topics.contains_key(topic) {
            return Ok(());
        }

        // The active segment is never compacted, and a reader has to get through it.
        let settings = [("cleanup.policy", "compact"), ("segment.bytes", "16777216")];
        self.create(topic, 1, replicas, settings.map(|(key, value)| (key.into(), Some(value.into()))).into()).await
    }

    /// Gives a topic at least this many partitions.
    pub async fn grow(&mut self, topic: &str, partitions: usize) -> Result<()> {
        self.permit.require(Need::topic(AclOperation::Alter, topic)).await?;

        let count = i32::try_from(partitions).unwrap_or(i32::MAX);
        let request = admin::topics::grow([(topic, count)], CREATE_TIMEOUT_MS);
        let attempt = async |cluster: &mut Self| {
            let result =
                cluster.call(Target::Controller, request.clone()).await?.results.pop().ok_or_else(no_result)?;
            let has_enough = result.error_code == ErrorCode::InvalidPartitions.code();
            let code = if has_enough { 0 } else { result.error_code };
            check(code, result.error_message.as_deref()).map_err(|error| about(topic, error))
        };
        self.retry(attempt).await
    }

    /// Changes some of a topic's keys.
    pub async fn configure(&mut self, topic: &str, changes: &Settings) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        self.permit.require(Need::topic(AclOperation::AlterConfigs, topic)).await?;

        let send = async |cluster: &mut Self, settings: Settings, validate_only| {
            let changes = settings.iter().map(|(key, value)| (key.as_str(), value.clone()));
            let mut request = admin::configs::alter(vec![Resource::Topic(topic).alteration(changes)]);
            request.validate_only = validate_only;

            let result = cluster.call(Target::Any, request).await?.responses.pop().ok_or_else(no_result)?;
            Ok(Verdict { code: result.error_code, message: result.error_message })
        };
        self.retry(async |cluster| cluster.apply_accepted(topic, changes.clone(), &send).await).await
    }

    /// Sends settings, and if they are rejected, those of them that are valid on their own.
    ///
    /// The last argument of `send` is `validate_only`.
    async fn apply_accepted(
        &mut self,
        topic: &str,
        mut settings: Settings,
        send: &impl AsyncFn(&mut Self, Settings, bool) -> Result<Verdict>,
    ) -> Result<()> {
        let subject = |key: &str| format!("{key} of topic {topic}");
        let mut verdict = send(self, settings.clone(), false).await?;

        if verdict.code == ErrorCode::InvalidConfig.code() {
            for (key, value) in settings.clone() {
                let Verdict { code, message } = send(self, Settings::from([(key.clone(), value)]), true).await?;
                if code == ErrorCode::InvalidConfig.code() {
                    let message = format!("{key} of topic {topic} is not copied: {}", message.unwrap_or_default());
                    self.warnings.raise(WarningKind::Other, &subject(&key), message);
                    settings.remove(&key);
                }
            }
            verdict = send(self, settings.clone(), false).await?;
        }
        check(verdict.code, verdict.message.as_deref()).map_err(|error| about(topic, error))?;

        for key in settings.keys() {
            self.warnings.clear(WarningKind::Other, &subject(key));
        }
        Ok(())
    }
}

fn about(topic: &str, error: Error) -> Error {
    error.about(format_args!("topic {topic}"))
}

pub(crate) fn no_result() -> Error {
    Error::failed("the broker's response has no result")
}
