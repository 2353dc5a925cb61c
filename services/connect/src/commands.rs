//! The subcommands that are clients of the REST API. Most also work with Java's workers.

mod snapshot;

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::time::Duration;

use highwater_client_options::PropertiesOption;
use highwater_connect_api::WarningKind;
use highwater_http::Method::{self, Delete, Get, Patch, Post, Put};
use highwater_http::percent::encode;
use highwater_http_client::Endpoint;
use highwater_platform::Kind;
use highwater_program::exit::Exit;
use highwater_program::terminal::json;
use highwater_program::terminal::table::{Table, print_line};
use highwater_text::{Comments, text_file};
use serde_json::{Value, json};

use crate::files;
use highwater_program::failure::Failure;
use highwater_program::terminal::sanitize::one_line;

#[derive(clap::Subcommand)]
pub(crate) enum Command {
    /// List the connectors with their states.
    List(Options),
    /// Create a connector from a `.properties` or JSON file.
    #[command(after_help = "Example: highwater connect create shop.properties --replace")]
    Create(Connected<CreateArgs>),
    /// Change or remove single keys of a connector.
    #[command(after_help = "Example: highwater connect set shop errors.tolerance=all")]
    Set(Connected<SetArgs>),
    /// Show a connector's tasks with their lag, warnings and failures. Exits 1 if it or a task has failed.
    #[command(after_help = "Example: highwater connect status shop")]
    Status(Connected<Named>),
    /// End the warnings about data that a connector has lost or changed. They return if that happens again.
    Acknowledge(Connected<AcknowledgeArgs>),
    /// Pause a connector. Its tasks stay assigned, and close their connections.
    Pause(Connected<Named>),
    /// Resume a paused or stopped connector.
    Resume(Connected<Named>),
    /// Stop a connector's tasks, so that its offsets can be changed.
    Stop(Connected<Named>),
    /// Restart a connector and its tasks.
    Restart(Connected<RestartArgs>),
    /// Delete a connector. Its offsets are kept.
    Delete(Connected<Named>),
    /// Show a connector's offsets, or change those of a stopped connector.
    Offsets(Connected<OffsetsArgs>),
    /// Read tables of a change data capture connector again, while it keeps streaming.
    Snapshot(Connected<snapshot::Args>),
    /// Give a connector an owner, another one, or none. It needs AlterConfigs on the cluster.
    Transfer(Connected<TransferArgs>),
}

/// The flags of a subcommand, with those for connection and output.
#[derive(clap::Args)]
pub(crate) struct Connected<A: clap::Args> {
    #[command(flatten)]
    args: A,
    #[command(flatten)]
    options: Options,
}

#[derive(clap::Args)]
#[command(mut_arg("command_config", |arg| arg.alias("config")))]
pub(crate) struct Options {
    /// Any worker. Credentials and TLS settings come from --config [default: a worker that has joined that
    /// cluster, or http://127.0.0.1:8083].
    #[arg(long, value_name = "URL", env = "HIGHWATER_CONNECT", hide_env_values = true, help_heading = "Connection")]
    url: Option<String>,
    #[command(flatten)]
    properties: PropertiesOption,
    /// Request timeout.
    #[arg(long, value_name = "SECONDS", default_value_t = 30, help_heading = "Connection")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=86_400))]
    timeout: u64,
    /// Print one JSON object per line.
    #[arg(long, help_heading = "Output")]
    json: bool,
}

#[derive(clap::Args)]
pub(crate) struct Named {
    /// The connector.
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    name: String,
}

#[derive(clap::Args)]
pub(crate) struct CreateArgs {
    /// The configuration. Without a `name` in it, the connector is named after the file.
    file: PathBuf,
    /// Replace the configuration if the connector exists.
    #[arg(long)]
    replace: bool,
}

#[derive(clap::Args)]
pub(crate) struct SetArgs {
    #[command(flatten)]
    connector: Named,
    /// The keys to change.
    #[arg(value_name = "KEY=VALUE", required_unless_present = "unset")]
    pairs: Vec<String>,
    /// Remove a key; repeatable.
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
}

#[derive(clap::Args)]
pub(crate) struct AcknowledgeArgs {
    #[command(flatten)]
    connector: Named,
    /// Only the warnings of this kind.
    #[arg(long, value_parser = WarningKind::ALL.map(WarningKind::name))]
    kind: Option<String>,
    /// Only the warnings with this subject, as `status --json` shows it.
    #[arg(long)]
    subject: Option<String>,
}

#[derive(clap::Args)]
pub(crate) struct RestartArgs {
    #[command(flatten)]
    connector: Named,
    /// Restart only this task.
    #[arg(long, value_name = "NUMBER")]
    task: Option<u32>,
    /// Restart only what has failed.
    #[arg(long, conflicts_with = "task")]
    only_failed: bool,
}

#[derive(clap::Args)]
pub(crate) struct OffsetsArgs {
    #[command(flatten)]
    connector: Named,
    /// Set the offsets in this file, which has the form that --json prints.
    #[arg(long, value_name = "FILE")]
    set: Option<PathBuf>,
    /// Delete all offsets, so that the connector starts from the beginning.
    #[arg(long, conflicts_with = "set")]
    reset: bool,
}

#[derive(clap::Args)]
pub(crate) struct TransferArgs {
    #[command(flatten)]
    connector: Named,
    /// The new owner.
    #[arg(long, value_name = "USER", required_unless_present = "no_owner")]
    to: Option<String>,
    /// Remove the owner, so that only the worker's permissions limit the connector.
    #[arg(long, conflicts_with = "to")]
    no_owner: bool,
    /// Change a key in the same step, such as a path that must be in the new owner's folder; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

pub(crate) fn run(command: &Command) -> Result<(), Failure> {
    match command {
        Command::List(options) => list(options),
        Command::Create(Connected { options, args }) => create(options, args),
        Command::Set(Connected { options, args }) => set(options, args),
        Command::Status(Connected { options, args }) => status(options, args),
        Command::Acknowledge(Connected { options, args }) => acknowledge(options, args),
        Command::Pause(Connected { options, args }) => act(options, args, Put, "/pause", "paused"),
        Command::Resume(Connected { options, args }) => act(options, args, Put, "/resume", "resumed"),
        Command::Stop(Connected { options, args }) => act(options, args, Put, "/stop", "stopped"),
        Command::Restart(Connected { options, args }) => {
            act(options, &args.connector, Post, &args.route(), "restarted")
        }
        Command::Delete(Connected { options, args }) => act(options, args, Delete, "", "deleted"),
        Command::Offsets(Connected { options, args }) => offsets(options, args),
        Command::Snapshot(Connected { options, args }) => snapshot::run(options, args),
        Command::Transfer(Connected { options, args }) => transfer(options, args),
    }
}

impl Options {
    /// The body of a successful response; null if it has none.
    fn call(&self, method: Method, target: &str, body: Option<&Value>) -> Result<Value, Failure> {
        let (login, tls) = self.properties.security();
        let client = Endpoint::for_login(&self.urls()?, login, tls, Duration::from_secs(self.timeout));
        let client = client.map_err(|why| Failure::usage(format_args!("--url: {why}")))?;

        let body = body.map(|body| body.to_string().into_bytes());
        let response = client.call(method, target, "application/json", body.as_deref()).map_err(|why| {
            Failure::failed(format_args!("{why}; is a worker running there? (use --url URL for another address)"))
        })?;

        let body = if response.body.is_empty() { Ok(Value::Null) } else { serde_json::from_slice(&response.body) };
        let foreign =
            || Failure::failed(format_args!("the response ({}) is not a worker's; check --url", response.status));
        let body = body.map_err(|_| foreign())?;
        if response.is_success() {
            return Ok(body);
        }

        let message = body["message"].as_str().ok_or_else(foreign)?;
        Err(match response.status {
            400 => Failure::usage(message),
            401 => Failure::failed(format_args!("{message}; pass credentials with --config FILE")),
            404 => Failure { exit: Exit::NotFound, message: message.to_owned() },
            _ => Failure::failed(message),
        })
    }

    fn urls(&self) -> Result<String, Failure> {
        if let Some(url) = &self.url {
            return Ok(url.clone());
        }

        let platform = self.properties.platform().map_err(Failure::usage)?;
        let joined = platform.map(|platform| platform.locate(Kind::Connect)).transpose();
        let joined =
            joined.map_err(|why| Failure::failed(format_args!("cannot find a worker without --url: {why}")))?;
        Ok(joined.flatten().unwrap_or_else(|| "http://127.0.0.1:8083".to_owned()))
    }

    fn confirm(&self, name: &str, action: &str) -> io::Result<()> {
        if self.json {
            return json::print(&json!({ "connector": name, "action": action }));
        }
        print_line(&format!("{action} connector {}", one_line(name)))
    }
}

impl Named {
    fn path(&self, rest: &str) -> String {
        format!("/connectors/{}{rest}", encode(&self.name))
    }
}

impl RestartArgs {
    fn route(&self) -> String {
        match self.task {
            Some(task) => format!("/tasks/{task}/restart"),
            None => format!("/restart?includeTasks=true&onlyFailed={}", self.only_failed),
        }
    }
}

fn act(options: &Options, connector: &Named, method: Method, route: &str, action: &str) -> Result<(), Failure> {
    options.call(method, &connector.path(route), None)?;
    Ok(options.confirm(&connector.name, action)?)
}

fn list(options: &Options) -> Result<(), Failure> {
    let all = options.call(Get, "/connectors?expand=status", None)?;
    let mut table = Table::new(&["NAME", "TYPE", "STATE", "TASKS", "RUNNING", "FAILED", "OWNER", "EDITOR"]);
    for connector in all.as_object().into_iter().flat_map(|all| all.values()) {
        let status = &connector["status"];
        if options.json {
            json::print(status)?;
        } else {
            print_warnings(status);
        }

        let tasks = items(&status["tasks"]);
        let count = |state| tasks.iter().filter(|task| task["state"] == state).count();
        let texts = [&status["name"], &status["type"], &status["connector"]["state"]].map(cell);
        let counts = [tasks.len(), count("RUNNING"), count("FAILED")].map(|count| count.to_string());
        table.row([&texts[..], &counts, &[cell(&status["owner"]), cell(&status["editor"])]].concat());
    }
    Ok(table.print_unless(options.json)?)
}

fn create(options: &Options, args: &CreateArgs) -> Result<(), Failure> {
    let file = files::read_connector(&args.file)?;
    let connector = Named { name: file.config["name"].clone() };
    let exists = args.replace && items(&options.call(Get, "/connectors", None)?).contains(&json!(connector.name));

    let info = if exists {
        options.call(Put, &connector.path("/config"), Some(&json!(file.config)))?
    } else {
        let mut body = json!({ "name": connector.name, "config": file.config });
        if let Some(state) = file.initial_state {
            body["initial_state"] = state.into();
        }
        options.call(Post, "/connectors", Some(&body))?
    };

    for warning in items(&info["warnings"]) {
        let key = cell(&warning["key"]);
        let message = cell(&warning["message"]);
        _ = writeln!(io::stderr(), "highwater connect: warning: {key} {message}");
    }
    Ok(options.confirm(&connector.name, if exists { "replaced" } else { "created" })?)
}

fn status(options: &Options, connector: &Named) -> Result<(), Failure> {
    let status = options.call(Get, &connector.path("/status"), None)?;
    let tasks = items(&status["tasks"]).iter().map(|task| (format!("task {}", cell(&task["id"])), task));
    let jobs: Vec<_> = [("connector".to_owned(), &status["connector"])].into_iter().chain(tasks).collect();

    let mut table = Table::new(&["JOB", "STATE", "WORKER", "RECORDS", "LAG", "FAILURES", "OWNER", "EDITOR"]);
    for (name, job) in &jobs {
        let units = ["records", "bytes", "ms"].into_iter().filter(|unit| !job["lag"][unit].is_null());
        let lag = units.map(|unit| format!("{} {unit}", cell(&job["lag"][unit]))).collect::<Vec<_>>().join(", ");
        table.row(vec![
            name.clone(),
            cell(&job["state"]),
            cell(&job["worker_id"]),
            cell(&job["records"]["total"]),
            lag,
            cell(&job["failures"]),
            cell(&status["owner"]),
            cell(&status["editor"]),
        ]);
    }

    table.print_unless(options.json)?;
    if options.json {
        json::print(&status)?;
    } else {
        print_warnings(&status);
    }

    let failed = jobs.iter().filter(|(_, job)| job["state"] == "FAILED");
    let causes: Vec<_> = failed.map(|(name, job)| format!("{name} has failed: {}", cell(&job["trace"]))).collect();
    if causes.is_empty() { Ok(()) } else { Err(Failure::failed(causes.join("; "))) }
}

/// Prints the warnings of a connector and its tasks to standard error, so that a script can still read the table.
fn print_warnings(status: &Value) {
    let name = cell(&status["name"]);
    let tasks = items(&status["tasks"]).iter().map(|task| (format!("task {name}-{}", cell(&task["id"])), task));
    for (label, job) in [(format!("connector {name}"), &status["connector"])].into_iter().chain(tasks) {
        for warning in items(&job["warnings"]) {
            let kind = cell(&warning["kind"]);
            let message = cell(&warning["message"]);
            let hint =
                if warning["until"] == "acknowledged" { " (lasting: see `highwater connect acknowledge`)" } else { "" };
            _ = writeln!(io::stderr(), "highwater connect: warning: {label}: {kind}: {message}{hint}");
        }
    }
}

fn acknowledge(options: &Options, args: &AcknowledgeArgs) -> Result<(), Failure> {
    let filters = [("kind", &args.kind), ("subject", &args.subject)];
    let query: Vec<_> =
        filters.iter().filter_map(|(name, value)| Some(format!("{name}={}", encode(value.as_ref()?)))).collect();
    let body = options.call(Delete, &args.connector.path(&format!("/warnings?{}", query.join("&"))), None)?;
    if options.json {
        return Ok(json::print(&body)?);
    }

    let name = one_line(&args.connector.name);
    Ok(print_line(&format!("acknowledged lasting warnings of connector {name}: {}", cell(&body["acknowledged"])))?)
}

fn offsets(options: &Options, args: &OffsetsArgs) -> Result<(), Failure> {
    let path = args.connector.path("/offsets");
    if let Some(file) = &args.set {
        let invalid = |why: &dyn std::fmt::Display| Failure::usage(format_args!("{}: {why}", file.display()));
        let text = text_file::read(file, files::FILE_BYTES_MAX, Comments::None).map_err(|error| invalid(&error))?;
        let body = serde_json::from_str(&text).map_err(|error| invalid(&error))?;
        options.call(Patch, &path, Some(&body))?;
    } else if args.reset {
        options.call(Delete, &path, None)?;
    }

    let offsets = options.call(Get, &path, None)?;
    if options.json {
        return Ok(json::print(&offsets)?);
    }

    let mut table = Table::new(&["PARTITION", "OFFSET"]);
    for entry in items(&offsets["offsets"]) {
        table.row(vec![cell(&entry["partition"]), cell(&entry["offset"])]);
    }
    Ok(table.print("")?)
}

fn set(options: &Options, args: &SetArgs) -> Result<(), Failure> {
    let mut patch = keys_of(&args.pairs)?;
    for key in &args.unset {
        patch[key] = Value::Null;
    }

    options.call(Patch, &args.connector.path("/config"), Some(&patch))?;
    Ok(options.confirm(&args.connector.name, "changed")?)
}

fn transfer(options: &Options, args: &TransferArgs) -> Result<(), Failure> {
    let body = json!({ "owner": args.to, "config": keys_of(&args.set)? });
    options.call(Put, &args.connector.path("/owner"), Some(&body))?;
    Ok(options.confirm(&args.connector.name, "transferred")?)
}

/// The object of arguments in the form `KEY=VALUE`.
fn keys_of(pairs: &[String]) -> Result<Value, Failure> {
    let mut keys = json!({});
    for pair in pairs {
        let (key, value) = pair.split_once('=').ok_or_else(|| Failure::usage("expected KEY=VALUE"))?;
        keys[key.trim()] = value.into();
    }
    Ok(keys)
}

fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => one_line(text),
        other => other.to_string(),
    }
}
