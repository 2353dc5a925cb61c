//! The connector that a program stands for.
//!
//! A program is an executable in `plugin.path` that responds to JSON requests on its standard input. Its manifest is
//! its response to `describe`. Each task, and each `describe` or `plan` request, gets a process of its own.

use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_connect_api::{
    Access, Config, Connector, Context, Delivery, Description, Direction, Error, Object, OffsetChange, Pending,
    Problem, Properties, Result, SourceOffsets, Task, Warnings,
};
use highwater_connect_net::{allowed_path, resolve};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::manifest::{Declared, DeclaredType, Flow, Manifest, PROTOCOL, TIMEOUT};
use crate::process::{Nothing, Process};
use crate::sink::ProgramSink;
use crate::source::{ProgramSource, positions};

/// How long a program may take to describe itself. The worker's start waits for it.
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The key of a task's configuration that has its part of the work, as JSON. A plan can set no other key.
const WORK_KEY: &str = "program.work";
/// The largest part of the work. It is stored in the configuration topic.
const WORK_BYTES_MAX: usize = 64 << 10;
/// The fields of responses that not every worker with this version of the protocol accepts.
const ACCEPTED_FIELDS: [&str; 4] = ["skipped", "topic_id", "unreadable", "warnings"];

/// A program that has described itself.
pub(crate) struct Program {
    path: PathBuf,
    manifest: Manifest,
    description: Description,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plan {
    tasks: Vec<Object>,
}

impl Program {
    pub async fn load(path: PathBuf) -> Result<Self> {
        let mut process = Process::spawn(&path, DESCRIBE_TIMEOUT, Vec::new(), Warnings::default())?;
        let manifest: Manifest = process.call("describe", json!({ "protocol": PROTOCOL })).await?;
        match manifest.description() {
            Ok(description) => Ok(Self { path, manifest, description }),
            Err(why) => Err(process.refuse("describe", why).await),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Starts a process, and returns it with the parameters that `plan` and `start` have in common.
    async fn spawn(&self, context: &Context) -> Result<(Process, Value)> {
        let Context { config, access, .. } = context;
        let mut values = Object::new();
        for (key, text) in self.given(config) {
            let value = typed(key, text, config, access).map_err(|error| error.about(&key.name))?;
            if key.ty == DeclaredType::Host {
                resolve(access, text, 0).await.map_err(|error| error.about(&key.name))?;
            }
            values.insert(key.name.clone(), value);
        }

        let passwords = self.given(config).filter(|(key, text)| key.ty == DeclaredType::Password && !text.is_empty());
        let secrets = passwords.map(|(_, text)| text.to_owned()).collect();
        let timeout = Duration::from_millis(config.integer(TIMEOUT.name));
        let process = Process::spawn(&self.path, timeout, secrets, context.warnings.clone())?;

        let Context { group, connector, .. } = context;
        Ok((process, json!({ "group": group, "connector": connector, "config": values, "accepts": ACCEPTED_FIELDS })))
    }

    /// The program's own keys that have a value. The worker's keys are not its business, and some are secrets.
    fn given<'a>(&'a self, config: &'a Config) -> impl Iterator<Item = (&'a Declared, &'a str)> {
        let is_address = |key: &Declared| matches!(key.ty, DeclaredType::Path | DeclaredType::Host);
        let given = self.manifest.keys.iter().filter_map(|key| Some((key, config.optional(&key.name)?)));
        given.filter(move |(key, text)| !(is_address(key) && text.is_empty()))
    }
}

impl Connector for Program {
    fn description(&self) -> &Description {
        &self.description
    }

    fn direction(&self) -> Direction {
        match self.manifest.direction {
            Flow::Source => Direction::Source,
            Flow::Sink => Direction::Sink,
        }
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        if self.manifest.exactly_once { Delivery::ExactlyOnce } else { Delivery::AtLeastOnce }
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (key, text) in self.given(config) {
            if let Err(error) = typed(key, text, config, access) {
                problems.push(Problem::new(&key.name, error));
            }
        }
        problems
    }

    fn plan<'a>(&'a self, context: &'a Context, tasks_max: usize) -> Pending<'a, Result<Vec<Properties>>> {
        let task = |work: Object| Properties::from([(WORK_KEY.to_owned(), Value::Object(work).to_string())]);
        Box::pin(async move {
            if !self.manifest.plans {
                // The consumer group divides a sink's work, but nothing would divide a source's.
                let count = if self.manifest.direction == Flow::Sink { tasks_max } else { 1 };
                return Ok(vec![task(Object::new()); count]);
            }

            let (mut process, mut params) = self.spawn(context).await?;
            params["tasks_max"] = tasks_max.into();
            let plan: Plan = process.call("plan", params).await?;

            let tasks: Vec<_> = plan.tasks.into_iter().map(task).collect();
            if tasks.len() > tasks_max || tasks.iter().any(|task| task[WORK_KEY].len() > WORK_BYTES_MAX) {
                let why = format!("there may be {tasks_max} tasks, each of at most {WORK_BYTES_MAX} bytes");
                return Err(process.refuse("plan", why).await);
            }
            Ok(tasks)
        })
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let work = context.config.properties().get(WORK_KEY).map_or("{}", String::as_str);
            let work: Object = serde_json::from_str(work).map_err(|error| Problem::new(WORK_KEY, error))?;

            let (mut process, mut params) = self.spawn(&context).await?;
            params["task"] = context.task.into();
            params["work"] = work.into();
            params["trial"] = context.is_trial.into();
            params["offsets"] = positions(&offsets);
            let Nothing {} = process.call("start", params).await?;

            Ok(match self.manifest.direction {
                Flow::Source => Task::Source(Box::new(ProgramSource::new(process, &self.manifest))),
                Flow::Sink => Task::Sink(Box::new(ProgramSink::new(process, &self.manifest, context.warnings))),
            })
        })
    }

    fn alter_offsets<'a>(&'a self, _context: &'a Context, _change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        let is_in_target = self.manifest.direction == Flow::Sink && self.manifest.exactly_once;
        let error = Error::config("this sink keeps its offsets in its target, so a change here would have no effect")
            .with_remedy("Change them in the target.");
        Box::pin(std::future::ready(if is_in_target { Err(error) } else { Ok(()) }))
    }
}

/// A key's value as the program gets it, if the operator allows it.
fn typed(key: &Declared, text: &str, config: &Config, access: &Access) -> Result<Value> {
    Ok(match key.ty {
        DeclaredType::String | DeclaredType::Password | DeclaredType::Choice => text.into(),
        DeclaredType::Boolean => config.boolean(&key.name).into(),
        DeclaredType::Integer => config.integer::<i64>(&key.name).into(),
        DeclaredType::List => config.list(&key.name).into(),
        DeclaredType::Path => {
            allowed_path(access, text)?.to_str().ok_or_else(|| Error::config("the path is not UTF-8"))?.into()
        }
        DeclaredType::Host => access.check_host(text).map(|()| text.into())?,
    })
}
