//! A worker's configuration, from the files and flags of the command line.

mod access;
mod cluster;
mod java_offsets;
pub(crate) mod keys;
mod standalone;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use highwater_client_options::login::registry_keys;
use highwater_connect_api::{Access, Config, Error, Problem, Properties, with_prefix};
use highwater_connect_worker::{Mode, STANDALONE_PREFIX, Scope, Settings, StorageTopic, unknown_protections};
use highwater_platform::URL_KEY;
use highwater_program::failure::Failure;
use highwater_service_join::Membership;

pub(crate) use self::cluster::Environment;
use self::keys::{CLIENT_KEYS, WORKER_KEYS};
pub(crate) use self::standalone::host_name;
use crate::files::{self, Contents};
use crate::providers::Providers;

/// The keys below `STORE.storage.` that are not passed on to the topic's configuration.
const RESERVED_STORAGE_KEYS: [&str; 4] = ["partitions", "replication.factor", "cleanup.policy", "file.filename"];

/// The operator's connectors by name, each with its file.
type Connectors = BTreeMap<String, (PathBuf, Properties)>;

/// Where a worker's configuration comes from.
#[derive(clap::Args)]
pub(crate) struct Sources {
    /// Connectors, as `.properties` or JSON, and at most one worker's `.properties`, in any order.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Bootstrap servers [default: from the worker's file, HIGHWATER_BOOTSTRAP or --config, else 127.0.0.1:9092].
    #[arg(long, short = 'b', visible_alias = "bootstrap-server", value_name = "HOST:PORT,...")]
    bootstrap: Option<String>,
    /// A Kafka `client.properties` file, for the keys that the worker does not set [env: HIGHWATER_CLIENT_CONFIG].
    #[arg(long, alias = "command-config", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a key of the worker, which takes precedence over its file; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// A worker's checked configuration.
pub(crate) struct WorkerConfig {
    /// The values of [`WORKER_KEYS`], with references to providers resolved.
    pub keys: Config,
    pub connectors: Connectors,
    pub providers: Arc<Providers>,
    access: Access,
}

impl WorkerConfig {
    /// Flags take precedence over the worker's file, and that over the environment.
    pub fn load(sources: &Sources, environment: &Environment) -> Result<Self, Failure> {
        Self::of_member(sources, environment, None)
    }

    /// Like [`load`](Self::load), but a membership replaces the environment and `--config`.
    pub fn of_member(
        sources: &Sources,
        environment: &Environment,
        membership: Option<&Membership>,
    ) -> Result<Self, Failure> {
        let (mut keys, connectors) = read_files(&sources.files)?;

        for pair in &sources.set {
            let (key, value) = pair.split_once('=').ok_or_else(|| Failure::usage("--set: expected KEY=VALUE"))?;
            keys.insert(key.trim().to_owned(), value.to_owned());
        }
        if let Some(membership) = membership {
            membership.configure(&mut keys)?;
        } else {
            for (key, value) in environment.defaults(&keys, sources.config.as_deref())? {
                keys.entry(key).or_insert(value);
            }
        }
        if let Some(servers) = &sources.bootstrap {
            keys.insert("bootstrap.servers".to_owned(), servers.clone());
        }

        let mut files: Vec<_> =
            sources.files.iter().chain(&sources.config).chain(&environment.client_file).cloned().collect();
        files.extend(membership.map(|membership| membership.folder().to_owned()));
        Self::new(&keys, connectors, &files).map_err(invalid)
    }

    fn new(written: &Properties, connectors: Connectors, files: &[PathBuf]) -> Result<Self, Error> {
        let mut providers = Providers::new(written)?;
        let keys = Config::new(providers.resolve(written, &Scope::Operator)?, WORKER_KEYS)?;
        check_keys(&keys)?;

        let operators: Vec<_> = connectors.values().map(|(_, config)| config).collect();
        let access = access::restrict(&keys, &mut providers, written, &operators, files)?;
        Ok(Self { keys, connectors, providers: Arc::new(providers), access })
    }

    /// The keys that are unknown, have no effect or endanger a restore, each with the nearest known key or the reason.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = highwater_keys::warnings(self.keys.properties(), WORKER_KEYS, highwater_keys::did_you_mean);
        warnings.extend(self.restore_warning());
        warnings
    }

    /// Restore points recognize the offsets topic by its name. Transactions keep offsets and records together anyway.
    fn restore_warning(&self) -> Option<String> {
        let topic = self.keys.optional("offset.storage.topic")?.trim();
        let is_exactly_once = self.keys.string("exactly.once.source.support") == "enabled";
        if is_exactly_once || topic.is_empty() || topic.contains("offset") {
            return None;
        }

        Some(format!(
            "the name of the offsets topic {topic} lacks \"offset\", so after a restore from a bucket, sources that \
             write to compacted topics can skip records. Set exactly.once.source.support=enabled"
        ))
    }

    /// The keys of all of the worker's clients.
    pub fn client_keys(&self) -> Properties {
        self.select(|key| CLIENT_KEYS.covers(key), &["bootstrap.servers"])
    }

    /// The settings of a worker that runs. A standalone one reads its files, and records its id.
    pub fn settings_to_run(&self, worker_id: &str) -> Result<Settings, Failure> {
        if let Some(group) = self.keys.optional("group.id").filter(|group| !group.is_empty()) {
            return self.settings(Mode::Distributed, group, worker_id);
        }

        let id = standalone::id(&self.keys).map_err(invalid)?;
        Ok(Settings {
            is_named_after_host: standalone::is_named_after_host(&self.keys, &id),
            inherited_offsets: standalone::inherited_offsets(&self.keys).map_err(invalid)?,
            ..self.settings(Mode::Standalone, &format!("{STANDALONE_PREFIX}{id}"), worker_id)?
        })
    }

    pub fn settings(&self, mode: Mode, group: &str, worker_id: &str) -> Result<Settings, Failure> {
        const CONVERTERS: [&str; 3] = ["key.converter", "value.converter", "header.converter"];
        let keys = &self.keys;
        let defaults = Settings::new(mode, group, worker_id);
        let duration = |key| Duration::from_millis(keys.integer(key));
        let offset_partitions = keys.integer("offset.storage.partitions");
        let status_partitions = keys.integer("status.storage.partitions");
        let connectors = self.connectors.iter().map(|(name, (_, config))| (name.clone(), config.clone()));

        let settings = Settings {
            config_topic: self.storage_topic("config", &defaults.config_topic, 1),
            offset_topic: self.storage_topic("offset", &defaults.offset_topic, offset_partitions),
            status_topic: self.storage_topic("status", &defaults.status_topic, status_partitions),
            client: self.client_keys(),
            producer: with_prefix(keys.properties(), "producer."),
            consumer: with_prefix(keys.properties(), "consumer."),
            admin: with_prefix(keys.properties(), "admin."),
            converters: self.select(|key| CONVERTERS.iter().any(|name| key.starts_with(name)), &CONVERTERS),
            registry: self.registry_keys()?,
            allows_overrides: keys.string("connector.client.config.override.policy") == "All",
            creates_topics: keys.boolean("topic.creation.enable"),
            is_exactly_once: keys.string("exactly.once.source.support") == "enabled",
            session_timeout: duration("session.timeout.ms"),
            heartbeat_interval: duration("heartbeat.interval.ms"),
            offset_flush_interval: duration("offset.flush.interval.ms"),
            shutdown_timeout: duration("task.shutdown.graceful.timeout.ms"),
            access: Arc::new(self.access.clone()),
            owner_tasks_max: keys.integer("connect.owner.tasks.max"),
            operator_connectors: connectors.collect(),
            ..defaults
        };

        check_settings(&settings).map_err(invalid)?;
        Ok(settings)
    }

    fn registry_keys(&self) -> Result<Properties, Failure> {
        match self.keys.optional(URL_KEY).filter(|urls| !urls.is_empty()) {
            Some(urls) => registry_keys(urls, &self.client_keys()).map_err(invalid),
            None => Ok(Properties::new()),
        }
    }

    /// The keys that are wanted, and those in `defaulted` also if they are not set.
    fn select(&self, is_wanted: impl Fn(&str) -> bool, defaulted: &[&str]) -> Properties {
        let mut selected = self.keys.properties().clone();
        selected.retain(|key, _| is_wanted(key));
        for &key in defaulted {
            selected.insert(key.to_owned(), self.keys.string(key).to_owned());
        }
        selected
    }

    fn storage_topic(&self, store: &str, default: &StorageTopic, partitions: i32) -> StorageTopic {
        let mut configs = with_prefix(self.keys.properties(), &format!("{store}.storage."));
        let name = configs.remove("topic").map(|name| name.trim().to_owned()).filter(|name| !name.is_empty());
        configs.retain(|key, _| !RESERVED_STORAGE_KEYS.contains(&key.as_str()));

        let replication_factor = self.keys.integer(&format!("{store}.storage.replication.factor"));
        StorageTopic { name: name.unwrap_or_else(|| default.name.clone()), partitions, replication_factor, configs }
    }
}

/// The keys of the worker's file, which are empty if there is none, and the connectors of the other files.
fn read_files(paths: &[PathBuf]) -> Result<(Properties, Connectors), Failure> {
    let mut worker_file = None;
    let mut worker_keys = Properties::new();
    let mut connectors = Connectors::new();

    for path in paths {
        match files::read(path)? {
            Contents::Worker(keys) => {
                if let Some(earlier) = worker_file.replace(path) {
                    return Err(configured_twice("the worker", earlier, path));
                }
                worker_keys = keys;
            }
            Contents::Connector(file) if file.initial_state.as_ref().is_some_and(|state| state != "RUNNING") => {
                let why = "initial_state must be RUNNING here; for another, use `highwater connect create`";
                return Err(Failure::usage(format_args!("{}: {why}", path.display())));
            }
            Contents::Connector(file) => {
                let name = file.config["name"].clone();
                if let Some((earlier, _)) = connectors.get(&name) {
                    return Err(configured_twice(&format!("the connector {name}"), earlier, path));
                }
                connectors.insert(name, (path.clone(), file.config));
            }
        }
    }
    Ok((worker_keys, connectors))
}

fn configured_twice(subject: &str, first: &Path, second: &Path) -> Failure {
    Failure::usage(format_args!("{} and {} both configure {subject}", first.display(), second.display()))
}

/// Checks the rules that the table of keys cannot express.
fn check_keys(keys: &Config) -> Result<(), Error> {
    let ignored = unknown_protections(keys.properties(), WORKER_KEYS);
    if !ignored.is_empty() {
        return Err(ignored.into());
    }

    if keys.integer::<u64>("heartbeat.interval.ms") >= keys.integer("session.timeout.ms") {
        return Err(Problem::new("heartbeat.interval.ms", "must be less than session.timeout.ms").into());
    }

    if !keys.list("rest.extension.classes").is_empty() {
        let why = "is not supported; callers authenticate with their Kafka credentials instead";
        return Err(Problem::new("rest.extension.classes", why).into());
    }
    Ok(())
}

/// Finds at the start what would otherwise fail each task.
fn check_settings(settings: &Settings) -> Result<(), Error> {
    let [configs, offsets, statuses, _] = settings.storage_topics();
    if configs == offsets || offsets == statuses || statuses == configs {
        return Err(Error::config("the three storage topics must differ"));
    }

    highwater_client::keys::config(&settings.client).map_err(Error::config)?;
    for (role, own) in [("producer", &settings.producer), ("consumer", &settings.consumer), ("admin", &settings.admin)]
    {
        let keys = settings.client.clone().into_iter().chain(own.clone()).collect();
        highwater_client::keys::config(&keys).map_err(|why| Error::config(format_args!("{role}.{why}")))?;
    }
    Ok(())
}

/// The failure for a mistake in the worker's keys.
pub(crate) fn invalid(error: impl std::fmt::Display) -> Failure {
    Failure::usage(format_args!("the worker's configuration is invalid: {error}"))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn config(lines: &str) -> Result<WorkerConfig, Failure> {
        let set = lines.split(' ').map(Into::into).collect();
        WorkerConfig::load(&Sources { files: Vec::new(), bootstrap: None, config: None, set }, &Environment::default())
    }

    #[test]
    fn javas_keys_reach_the_worker() {
        let lines = "group.id=g offset.storage.partitions=25 offset.storage.replication.factor=1 ssl.protocol=TLS \
                     offset.storage.segment.ms=5 status.storage.topic=s consumer.fetch.min.bytes=2";
        let settings = config(lines).unwrap().settings_to_run("w").unwrap();
        let configs = [("segment.ms".to_owned(), "5".to_owned())].into();
        let expected = StorageTopic { name: "g-offsets".to_owned(), partitions: 25, replication_factor: 1, configs };
        assert_eq!((settings.mode, &settings.offset_topic), (Mode::Distributed, &expected));
        assert_eq!(settings.storage_topics(), ["g-configs", "g-offsets", "s", "__connect-repairs"]);
        assert_eq!(settings.client.keys().collect::<Vec<_>>(), ["bootstrap.servers", "ssl.protocol"]);
        assert_eq!(settings.consumer["fetch.min.bytes"], "2");
    }

    #[test]
    fn a_mistyped_key_warns_and_an_invalid_value_fails() {
        let warnings = config("group.idd=g").unwrap().warnings();
        assert_eq!(warnings, ["unknown key group.idd is ignored; did you mean group.id?"]);
        for (line, expected) in [
            ("session.timeout.ms=1000", "heartbeat.interval.ms: must be less"),
            ("producer.linger.ms=soon", "producer.linger.ms must be an integer"),
            ("connect.allowed.host=db", "connect.allowed.host: would have no effect"),
            ("connector.client.config.override.allowlist=acks", "allowlist: would have no effect"),
            ("rest.extension.classes=A", "rest.extension.classes: is not supported"),
        ] {
            let failure = config(line).and_then(|config| config.settings_to_run("w")).err().unwrap();
            assert!(failure.message.contains(expected), "{failure:?}");
        }
    }

    #[test]
    fn an_offsets_topic_that_a_restore_cannot_recognize_gets_a_warning() {
        for (topic, support, count) in [("p", "disabled", 1), ("p", "enabled", 0), ("offsets", "disabled", 0)] {
            let lines = format!("offset.storage.topic={topic} exactly.once.source.support={support}");
            assert_eq!(config(&lines).unwrap().warnings().len(), count, "{lines}");
        }
    }
}
