//! One request: its admission, and the handler that it goes to.

use std::cell::Cell;
use std::collections::BTreeSet;

use highwater_connect_worker::{Target, Worker};
use highwater_http::{Arguments, Response};
use serde_json::{Value, json};

use crate::audit::Limit;
use crate::authorization::{Action, Subject};
use crate::failure::Failure;
use crate::routes::{API, JSON, Operation};
use crate::{Caller, connectors, edits, loggers, offsets, plugins, status};

/// The version of the worker, and of every plug-in.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version of Kafka Connect whose API this is. Clients compare it to find out which routes exist.
const KAFKA_VERSION: &str = "4.3.0";

pub(crate) type Outcome = Result<Response, Failure>;

/// A request that has a route.
pub(crate) struct Call<'a> {
    pub worker: &'a Worker,
    pub caller: Caller<'a>,
    pub arguments: Arguments,
    pub body: &'a [u8],
    /// Set by a handler, for the audit log.
    pub exceeded: Cell<Option<Limit>>,
    /// The keys that an edit changes, for the audit log.
    pub changed_keys: Cell<BTreeSet<String>>,
}

impl Call<'_> {
    pub async fn serve(&self, operation: Operation) -> Outcome {
        let admission = operation.admission();
        if let Some((action, subject)) = admission {
            self.admit(action, subject).await?;
        }
        if operation.needs_state() {
            self.worker.wait_until_loaded().await?;
        }
        let Some((Action::Manage, subject)) = admission else { return self.dispatch(operation).await };

        // An administrator's edits take turns too, or they would keep invalidating each other.
        let takes_turn = operation.is_edit() || !self.is_administrator().await?;
        let _turn = if takes_turn { Some(self.worker.take_turn(self.caller.principal).await?) } else { None };

        // An edit checks this itself, against the version that it replaces.
        if matches!(subject, Subject::Named) && !operation.is_edit() {
            self.protect_ownerless().await?;
        }
        self.dispatch(operation).await
    }

    async fn dispatch(&self, operation: Operation) -> Outcome {
        match operation {
            Operation::DescribeWorker => self.describe_worker(),
            Operation::CheckHealth => Ok(self.health()),
            Operation::DescribeApi => ok(&API.openapi()),
            Operation::ListConnectors => connectors::list(self).await,
            Operation::CreateConnector => edits::create(self).await,
            Operation::DescribeConnector => connectors::describe(self),
            Operation::DeleteConnector => connectors::delete(self).await,
            Operation::ReadConfig => connectors::config(self),
            Operation::ReplaceConfig => edits::replace(self).await,
            Operation::PatchConfig => edits::patch(self).await,
            Operation::SetOwner => edits::transfer(self).await,
            Operation::ListTasks => connectors::tasks(self),
            Operation::ListTopics => connectors::topics(self),
            Operation::AcknowledgeWarnings => status::acknowledge(self).await,
            Operation::ResetTopics => connectors::reset_topics(self).await,
            Operation::ReadStatus => status::of_connector(self),
            Operation::ReadTaskStatus => status::of_task(self),
            Operation::Pause => status::set_target(self, Target::Paused).await,
            Operation::Resume => status::set_target(self, Target::Started).await,
            Operation::Stop => status::set_target(self, Target::Stopped).await,
            Operation::Restart => status::restart(self).await,
            Operation::RestartTask => status::restart_task(self).await,
            Operation::ReadOffsets => offsets::read(self).await,
            Operation::AlterOffsets => offsets::alter(self).await,
            Operation::ResetOffsets => offsets::reset(self).await,
            Operation::ListPlugins => plugins::list(self),
            Operation::DescribePlugin => plugins::describe(self),
            Operation::Validate => plugins::validate(self).await,
            Operation::ListLoggers => loggers::list(self),
            Operation::ReadLogger => loggers::read(self),
            Operation::SetLogger => loggers::set(self).await,
        }
    }

    /// A text parameter of the route's path.
    pub fn segment(&self, name: &str) -> &str {
        self.arguments.text(name).expect("the route's path has the parameter")
    }

    /// The name of the connector in the path.
    pub fn connector(&self) -> &str {
        self.segment("connector")
    }

    fn describe_worker(&self) -> Outcome {
        let commit = format!("highwater-{VERSION}");
        ok(&json!({ "version": KAFKA_VERSION, "commit": commit, "kafka_cluster_id": self.worker.cluster_id() }))
    }

    fn health(&self) -> Response {
        let (code, status, message) = match self.worker.readiness() {
            Ok(()) => (200, "healthy", "The worker is ready to handle requests.".to_owned()),
            Err(reason) if self.worker.is_loaded() => (503, "unhealthy", reason.to_string()),
            Err(reason) => (503, "starting", reason.to_string()),
        };
        Response::json(code, JSON, &json!({ "status": status, "message": message }))
    }
}

pub(crate) fn ok(body: &Value) -> Outcome {
    Ok(Response::json(200, JSON, body))
}
