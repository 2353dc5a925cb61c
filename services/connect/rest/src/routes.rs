//! The route table, from which the OpenAPI document and the manual's table are generated.

mod schemas;

use highwater_http::Method::{Delete, Get, Patch, Post, Put};
use highwater_http::ParameterType::{Boolean, Long, Text, Texts};
use highwater_http::{Api, Content, Parameter, Reply, Route};

use crate::authorization::{Action, Subject};
use crate::call::VERSION;

pub(crate) const JSON: &str = "application/json";

pub(crate) const API: Api<Operation> = Api {
    title: "Highwater Connect",
    version: VERSION,
    routes: ROUTES,
    schemas: schemas::SCHEMAS,
    error: json("Error"),
};

/// What a route does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    DescribeWorker,
    CheckHealth,
    DescribeApi,
    ListConnectors,
    CreateConnector,
    DescribeConnector,
    DeleteConnector,
    ReadConfig,
    ReplaceConfig,
    PatchConfig,
    SetOwner,
    ReadStatus,
    Pause,
    Resume,
    Stop,
    Restart,
    ListTasks,
    ReadTaskStatus,
    RestartTask,
    AcknowledgeWarnings,
    ListTopics,
    ResetTopics,
    ReadOffsets,
    AlterOffsets,
    ResetOffsets,
    ListPlugins,
    DescribePlugin,
    Validate,
    ListLoggers,
    ReadLogger,
    SetLogger,
}

impl Operation {
    /// What every caller of this operation must be permitted. Its handler may require more.
    pub fn admission(self) -> Option<(Action, Subject)> {
        Some(match self {
            Self::DescribeWorker | Self::CheckHealth | Self::DescribeApi => return None,
            Self::ListConnectors | Self::ListPlugins | Self::DescribePlugin => (Action::View, Subject::Any),
            Self::DescribeConnector
            | Self::ReadConfig
            | Self::ReadStatus
            | Self::ListTasks
            | Self::ReadTaskStatus
            | Self::ListTopics
            | Self::ReadOffsets => (Action::View, Subject::Named),
            Self::ListLoggers | Self::ReadLogger => (Action::View, Subject::Worker),
            Self::CreateConnector | Self::Validate => (Action::Manage, Subject::Any),
            Self::DeleteConnector
            | Self::ReplaceConfig
            | Self::PatchConfig
            | Self::Pause
            | Self::Resume
            | Self::Stop
            | Self::Restart
            | Self::RestartTask
            | Self::AcknowledgeWarnings
            | Self::ResetTopics
            | Self::AlterOffsets
            | Self::ResetOffsets => (Action::Manage, Subject::Named),
            Self::SetOwner | Self::SetLogger => (Action::Manage, Subject::Worker),
        })
    }

    /// Whether it stores a configuration.
    pub fn is_edit(self) -> bool {
        matches!(self, Self::CreateConnector | Self::ReplaceConfig | Self::PatchConfig | Self::SetOwner)
    }

    /// Whether it changes anything.
    pub fn is_change(self) -> bool {
        matches!(self.admission(), Some((Action::Manage, _))) && self != Self::Validate
    }

    /// Whether it has to wait until the worker has read its topics.
    pub fn needs_state(self) -> bool {
        !matches!(self, Self::CheckHealth | Self::DescribeApi | Self::ListPlugins | Self::DescribePlugin)
    }
}

const CONNECTOR: Parameter = Parameter::new("connector", Text, "The connector's name.");
const TASK: Parameter = Parameter::new("task", Text, "The task's number, from 0.");
const PLUGIN: Parameter = Parameter::new("plugin", Text, "A class name, with or without its package.");
const LOGGER: Parameter = Parameter::new("logger", Text, "`root`, or the name of a connector.");
const EXPAND: Parameter = Parameter::new("expand", Texts, "What to return for each connector: `status`, `info`.");
const EXPAND_INFO: Parameter = Parameter::new("expand", Texts, "What to return in addition: `revision`.");
const REVISION: Parameter = Parameter::new("revision", Long, "The revision that the connector must still have.");
const INCLUDE_TASKS: Parameter = Parameter::new("includeTasks", Boolean, "Whether the tasks are restarted too.");
const ONLY_FAILED: Parameter = Parameter::new("onlyFailed", Boolean, "Whether only what has failed is restarted.");
const CONNECTORS_ONLY: Parameter =
    Parameter::new("connectorsOnly", Boolean, "With `false`, also converters, transforms and predicates.");
const KIND: Parameter = Parameter::new("kind", Text, "Only the warnings of this kind.");
const SUBJECT: Parameter = Parameter::new("subject", Text, "Only the warnings with this subject.");
const SCOPE: Parameter = Parameter::new("scope", Text, "With `cluster`, the level is set on all workers.");

const INFO: Reply = ok("The connector.", "Info");
const CREATED: Reply = reply(201, "The new connector.", "Info");
const ACCEPTED: Reply = Reply::status(202, "Stored. The tasks follow in the background.");
const DONE: Reply = Reply::status(204, "Stored. The tasks follow in the background.");

const ROUTES: &[Route<Operation>] = &[
    Route::new(Get, "/", Operation::DescribeWorker, "Returns the version and the id of the Kafka cluster.")
        .replies(&[ok("The worker.", "Worker")]),
    Route::new(Get, "/health", Operation::CheckHealth, "Tells whether the worker is a member of its group.")
        .replies(&[ok("It is.", "Health"), reply(503, "It is not, for this reason.", "Health")]),
    Route::new(Get, "/openapi.json", Operation::DescribeApi, "Describes this API.")
        .replies(&[ok("The OpenAPI document.", "Object")]),
    Route::new(Get, "/connectors", Operation::ListConnectors, "Lists the connectors.")
        .parameters(&[EXPAND])
        .replies(&[ok("Their names, or with `expand` an object by name.", "Connectors")]),
    Route::new(Post, "/connectors", Operation::CreateConnector, "Creates a connector.")
        .body(json("NewConnector"))
        .replies(&[CREATED, Reply::status(409, "It exists already.")]),
    Route::new(
        Get,
        "/connectors/{connector}",
        Operation::DescribeConnector,
        "Returns a connector's configuration and the ids of its tasks.",
    )
    .parameters(&[CONNECTOR, EXPAND_INFO])
    .replies(&[INFO]),
    Route::new(Delete, "/connectors/{connector}", Operation::DeleteConnector, "Deletes a connector. Its offsets stay.")
        .parameters(&[CONNECTOR])
        .replies(&[DONE]),
    Route::new(Get, "/connectors/{connector}/config", Operation::ReadConfig, "Returns a connector's configuration.")
        .parameters(&[CONNECTOR])
        .replies(&[ok("The configuration.", "Config")]),
    Route::new(
        Put,
        "/connectors/{connector}/config",
        Operation::ReplaceConfig,
        "Creates a connector, or replaces its configuration.",
    )
    .parameters(&[CONNECTOR, REVISION])
    .body(json("Changes"))
    .replies(&[INFO, CREATED, Reply::status(409, "It does not have that revision.")]),
    Route::new(
        Patch,
        "/connectors/{connector}/config",
        Operation::PatchConfig,
        "Changes some keys. `null` removes a key.",
    )
    .parameters(&[CONNECTOR, REVISION])
    .body(json("Changes"))
    .replies(&[INFO, Reply::status(409, "It does not have that revision, or other requests keep changing it.")]),
    Route::new(Put, "/connectors/{connector}/owner", Operation::SetOwner, "Assigns, transfers or removes the owner.")
        .parameters(&[CONNECTOR])
        .body(json("Transfer"))
        .replies(&[INFO]),
    Route::new(
        Get,
        "/connectors/{connector}/status",
        Operation::ReadStatus,
        "Returns the status of a connector and of its tasks.",
    )
    .parameters(&[CONNECTOR])
    .replies(&[ok("The status.", "Status")]),
    Route::new(Put, "/connectors/{connector}/pause", Operation::Pause, "Pauses a connector's tasks.")
        .parameters(&[CONNECTOR])
        .replies(&[ACCEPTED]),
    Route::new(Put, "/connectors/{connector}/resume", Operation::Resume, "Resumes a paused or stopped connector.")
        .parameters(&[CONNECTOR])
        .replies(&[ACCEPTED]),
    Route::new(Put, "/connectors/{connector}/stop", Operation::Stop, "Stops a connector and removes its tasks.")
        .parameters(&[CONNECTOR])
        .replies(&[DONE]),
    Route::new(
        Post,
        "/connectors/{connector}/restart",
        Operation::Restart,
        "Restarts a connector, and optionally its tasks.",
    )
    .parameters(&[CONNECTOR, INCLUDE_TASKS, ONLY_FAILED])
    .replies(&[Reply::status(204, "Requested, without options."), reply(202, "Requested, with options.", "Status")]),
    Route::new(
        Get,
        "/connectors/{connector}/tasks",
        Operation::ListTasks,
        "Returns the configurations of a connector's tasks.",
    )
    .parameters(&[CONNECTOR])
    .replies(&[ok("The tasks.", "Tasks")]),
    Route::new(
        Get,
        "/connectors/{connector}/tasks/{task}/status",
        Operation::ReadTaskStatus,
        "Returns the status of a task.",
    )
    .parameters(&[CONNECTOR, TASK])
    .replies(&[ok("The status.", "TaskStatus")]),
    Route::new(Post, "/connectors/{connector}/tasks/{task}/restart", Operation::RestartTask, "Restarts a task.")
        .parameters(&[CONNECTOR, TASK])
        .replies(&[DONE]),
    Route::new(
        Delete,
        "/connectors/{connector}/warnings",
        Operation::AcknowledgeWarnings,
        "Acknowledges lasting warnings.",
    )
    .parameters(&[CONNECTOR, KIND, SUBJECT])
    .replies(&[ok("Their number, as `acknowledged`.", "Object")]),
    Route::new(
        Get,
        "/connectors/{connector}/topics",
        Operation::ListTopics,
        "Lists the topics that a connector has used.",
    )
    .parameters(&[CONNECTOR])
    .replies(&[ok("The topics.", "Topics")]),
    Route::new(Put, "/connectors/{connector}/topics/reset", Operation::ResetTopics, "Empties that list.")
        .parameters(&[CONNECTOR])
        .replies(&[ACCEPTED]),
    Route::new(
        Get,
        "/connectors/{connector}/offsets",
        Operation::ReadOffsets,
        "Returns a connector's committed offsets.",
    )
    .parameters(&[CONNECTOR])
    .replies(&[ok("The offsets.", "Offsets")]),
    Route::new(
        Patch,
        "/connectors/{connector}/offsets",
        Operation::AlterOffsets,
        "Changes offsets of a stopped connector. `null` deletes one.",
    )
    .parameters(&[CONNECTOR])
    .body(json("Offsets"))
    .replies(&[ok("Changed.", "Message")]),
    Route::new(
        Delete,
        "/connectors/{connector}/offsets",
        Operation::ResetOffsets,
        "Deletes all offsets of a stopped connector.",
    )
    .parameters(&[CONNECTOR])
    .replies(&[ok("Deleted.", "Message")]),
    Route::new(
        Get,
        "/connector-plugins",
        Operation::ListPlugins,
        "Lists the classes of connectors, or of all plug-ins.",
    )
    .parameters(&[CONNECTORS_ONLY])
    .replies(&[ok("The classes.", "Plugins")]),
    Route::new(Get, "/connector-plugins/{plugin}/config", Operation::DescribePlugin, "Returns the keys of a plug-in.")
        .parameters(&[PLUGIN])
        .replies(&[ok("Their definitions.", "Definitions")]),
    Route::new(
        Put,
        "/connector-plugins/{plugin}/config/validate",
        Operation::Validate,
        "Checks a configuration, without connecting to its system.",
    )
    .parameters(&[PLUGIN])
    .body(json("Changes"))
    .replies(&[ok("The result, also for an invalid configuration.", "Validation")]),
    Route::new(Get, "/admin/loggers", Operation::ListLoggers, "Lists the loggers.")
        .replies(&[ok("The loggers by name.", "Loggers")]),
    Route::new(Get, "/admin/loggers/{logger}", Operation::ReadLogger, "Returns the level of a logger.")
        .parameters(&[LOGGER])
        .replies(&[ok("The logger.", "Logger")]),
    Route::new(Put, "/admin/loggers/{logger}", Operation::SetLogger, "Sets the level of a logger.")
        .parameters(&[LOGGER, SCOPE])
        .body(json("Level"))
        .replies(&[ok("The names of the changed loggers.", "Names"), Reply::status(204, "Set on all workers.")]),
];

const fn json(schema: &'static str) -> Content {
    Content { media_types: &[JSON], schema }
}

const fn reply(status: u16, description: &'static str, schema: &'static str) -> Reply {
    Reply { status, description, body: Some(json(schema)) }
}

const fn ok(description: &'static str, schema: &'static str) -> Reply {
    reply(200, description, schema)
}
