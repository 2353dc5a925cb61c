//! A connector's or a task's configuration, resolved and checked: everything that is needed to run it.
//!
//! An `Order` is the configuration as it is stored. Resolving its references to config providers, such as
//! `${file:PATH:KEY}`, and parsing the result gives a `Recipe`.

use std::sync::Arc;
use std::time::Duration;

use highwater_client_machine::{GroupConfig, Position, Topics};
use highwater_connect_api::{
    Access, AclOperation, Config, Connector, Context, Delivery, Direction, Error, Hosts, Need, Pattern, Permit,
    Plugins, Problem, Properties, Warnings, replace_secrets, with_prefix,
};
use highwater_wire::Isolation;

use crate::alternatives::missing_connector;
use crate::keys::COMMON_KEYS;
use crate::outline::keys_of;
use crate::owner::{Gate, share};
use crate::pipeline::Pipeline;
use crate::session::Session;
use crate::task::TopicRules;
use crate::{Host, Ownership, Scope, Settings, unknown_protections};

/// The longest connector name. It is a part of group ids, transactional ids and record keys.
const NAME_BYTES_MAX: usize = 200;
/// The largest configuration, so that its record fits a topic with the default `max.message.bytes`.
const CONFIG_BYTES_MAX: usize = 256 * 1024;
/// How long a sink's group waits for a task that flushes the partitions that it gives up.
const SINK_REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
/// Shorter values are not removed from messages, since they would match by chance.
const SECRET_BYTES_MIN: usize = 4;

/// A stored configuration on its way to the thread that runs it.
#[derive(Clone)]
pub(crate) struct Order {
    pub settings: Arc<Settings>,
    pub plugins: Arc<Plugins>,
    /// The connector's configuration, with its references unresolved.
    pub config: Properties,
    /// The keys that the connector has planned for a task. They may quote the other system, so they are never resolved.
    pub planned: Properties,
    pub scope: Scope,
    /// See [`Ownership::needs_listed_hosts`]. It holds only in a confined scope.
    pub needs_listed_hosts: bool,
    /// Set while it runs for an owner.
    pub gate: Option<Arc<Gate>>,
    pub task: u32,
    pub warnings: Warnings,
}

/// A resolved and parsed configuration, with the plug-ins and settings that are needed to run it.
pub(crate) struct Recipe {
    pub settings: Arc<Settings>,
    pub plugins: Arc<Plugins>,
    pub connector: Arc<dyn Connector>,
    pub context: Context,
    /// The values of [`COMMON_KEYS`].
    pub common: Config,
    /// The values of the keys that all sources have, or all sinks, by the connector's direction.
    pub directed: Config,
    /// Set while it runs for an owner.
    pub gate: Option<Arc<Gate>>,
    /// The keys that the connector has added for a task.
    planned: Properties,
}

/// The values that providers have supplied, by key.
pub(crate) struct Secrets(Properties);

/// Which of a connector's clients is meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Producer,
    Consumer,
    Admin,
}

/// A sink's `auto.offset.reset`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    /// The default: to the earliest record, unless records before it were deleted unread.
    UnlessSkipping,
    To(Position),
    Never,
}

impl OffsetReset {
    pub fn position(self) -> Option<Position> {
        match self {
            Self::UnlessSkipping => Some(Position::Earliest),
            Self::To(position) => Some(position),
            Self::Never => None,
        }
    }
}

impl Order {
    /// The same order with no more than an owner's scope.
    pub fn within(self, scope: &Scope, ownership: &Ownership) -> Self {
        if !scope.is_confined() {
            return self;
        }
        Self { scope: scope.clone(), needs_listed_hosts: ownership.needs_listed_hosts, ..self }
    }

    /// Resolves the configuration, and checks it against the tables of keys.
    pub fn recipe(&self, host: &dyn Host) -> Result<Recipe, Vec<Problem>> {
        let config = self.resolve(host)?;
        if self.scope.is_confined() {
            share::check_resolved(&config).map_err(|problem| vec![problem])?;
        }

        let common = Config::new(config.clone(), COMMON_KEYS);
        let class = config.get("connector.class").map_or("", String::as_str);
        let Some(connector) = self.plugins.connector(class) else {
            let unknown = Problem::new("connector.class", missing_connector(class));
            return Err(common.err().unwrap_or_else(|| vec![unknown]));
        };

        // The problems of all three tables are reported together.
        let directed = Config::new(config.clone(), keys_of(connector.direction()));
        let config = Config::new(config, connector.description().keys);
        let (common, directed, config) = match (common, directed, config) {
            (Ok(common), Ok(directed), Ok(config)) => (common, directed, config),
            (common, directed, config) => {
                return Err([common, directed, config].into_iter().filter_map(Result::err).flatten().collect());
            }
        };

        let settings = Arc::clone(&self.settings);
        let mut access = settings.access_in(&self.scope);
        if self.scope.is_confined() && self.needs_listed_hosts && access.hosts == Hosts::NotLinkLocal {
            Arc::make_mut(&mut access).hosts = Hosts::Only(Vec::new());
        }

        let context = Context {
            group: settings.group.clone(),
            connector: self.config["name"].clone(),
            task: self.task,
            config,
            access,
            cluster: Arc::new(layered(&[&settings.client, &settings.admin])),
            permit: self.gate.clone().map_or_else(Permit::default, |gate| Permit::new(gate)),
            is_trial: false,
            warnings: self.warnings.clone(),
        };
        let plugins = Arc::clone(&self.plugins);
        let connector = Arc::clone(connector);
        Ok(Recipe {
            settings,
            plugins,
            connector,
            context,
            common,
            directed,
            gate: self.gate.clone(),
            planned: self.planned.clone(),
        })
    }

    /// Everything that is wrong with the configuration, as far as it shows without a connection.
    pub fn problems(&self, host: &dyn Host) -> Vec<Problem> {
        if self.config.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() > CONFIG_BYTES_MAX {
            return vec![Problem::new("name", format_args!("the configuration is over {CONFIG_BYTES_MAX} bytes"))];
        }

        let secrets = self.secrets(host);
        let mut problems = self.recipe(host).map_or_else(|problems| problems, |recipe| recipe.problems());
        for problem in &mut problems {
            problem.message = secrets.redact(&problem.message);
        }
        problems
    }

    /// Whether the configuration has its `problems` because it names a file, a secret or a host outside its owner's scope.
    pub fn exceeds_scope(&self, host: &dyn Host, problems: &[Problem]) -> bool {
        if problems.is_empty() || !self.scope.is_confined() || share::check_written(&self.config).is_err() {
            return false;
        }

        // A secret from outside the scope must not reach a plug-in, even for a validation.
        let unconfined = Self { scope: Scope::Shared, ..self.clone() };
        match self.resolve(host) {
            Ok(_) => unconfined.problems(host) != problems,
            unresolved => unconfined.resolve(host) != unresolved,
        }
    }

    /// Replaces the values in a message that providers have supplied with the names of their keys.
    pub fn redact(&self, host: &dyn Host, message: &str) -> String {
        self.secrets(host).redact(message)
    }

    pub fn secrets(&self, host: &dyn Host) -> Secrets {
        let mut resolved = self.resolve(host).unwrap_or_default();
        resolved.retain(|key, value| {
            value.len() >= SECRET_BYTES_MIN && self.planned.get(key).or(self.config.get(key)) != Some(value)
        });
        Secrets(resolved)
    }

    /// Resolves the references to providers key by key, so that a problem names its key.
    fn resolve(&self, host: &dyn Host) -> Result<Properties, Vec<Problem>> {
        if self.scope.is_confined() {
            share::check_written(&self.config)?;
        }

        let mut resolved = self.config.clone();
        for (key, value) in self.config.iter().filter(|(_, value)| value.contains("${")) {
            let one = Properties::from([(key.clone(), value.clone())]);
            resolved.extend(host.resolve(&one, &self.scope).map_err(|error| vec![Problem::new(key, error)])?);
        }
        resolved.extend(self.planned.clone());
        Ok(resolved)
    }
}

impl Recipe {
    pub fn name(&self) -> &str {
        &self.context.connector
    }

    pub fn access(&self) -> &Arc<Access> {
        &self.context.access
    }

    /// Fails unless the configuration is valid on this worker, which may not be the one that has accepted it.
    pub fn checked(self) -> Result<Self, Error> {
        let problems = self.problems();
        if problems.is_empty() { Ok(self) } else { Err(problems.into()) }
    }

    /// The permissions for the topics and the group that the configuration names.
    pub fn needs(&self) -> Vec<Need> {
        let write = |topic: &str| Need::topic(AclOperation::Write, topic);
        match self.connector.direction() {
            // A transform may route the records elsewhere.
            Direction::Source if !self.common.list("transforms").is_empty() => Vec::new(),
            Direction::Source => self.connector.topics(&self.context.config).iter().map(|topic| write(topic)).collect(),
            Direction::Sink => {
                let reads =
                    self.directed.list("topics").into_iter().map(|topic| Need::topic(AclOperation::Read, topic));
                reads.chain(self.dead_letter_topic().map(write)).chain(self.group_need()).collect()
            }
        }
    }

    /// The permission for a sink's group, unless that is named after the connector and so belongs to it.
    pub fn group_need(&self) -> Option<Need> {
        let group = self.overrides(Role::Consumer).remove("group.id")?;
        (self.connector.direction() == Direction::Sink).then(|| Need::group(AclOperation::Read, &group))
    }

    /// Fails, and has the job paused, unless its owner has these permissions. They apply to administrators too.
    pub async fn require(&self, needs: Vec<Need>) -> Result<(), Error> {
        match &self.gate {
            Some(gate) => gate.require(needs).await,
            None => Ok(()),
        }
    }

    /// A client of the worker's cluster. The `fixed` keys apply whatever the worker and the connector set.
    pub fn session(&self, host: &std::rc::Rc<dyn Host>, role: Role, fixed: &[(&str, &str)]) -> Result<Session, Error> {
        self.isolated_session(host, role, fixed, Isolation::ReadCommitted)
    }

    /// The same with a choice of what its consumer sees, which no key can change.
    pub fn isolated_session(
        &self,
        host: &std::rc::Rc<dyn Host>,
        role: Role,
        fixed: &[(&str, &str)],
        isolation: Isolation,
    ) -> Result<Session, Error> {
        let id = format!("connector-{}-{}-{}", role.name(), self.name(), self.context.task);
        let mut keys = Session::default_keys(&id, &[]);
        keys.extend(layered(&[&self.settings.client, self.worker_keys(role)]));

        let mut overrides = self.overrides(role);
        overrides.extend(fixed.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
        Session::open(host, &keys, &overrides, self.access(), isolation)
    }

    /// What a sink does without a valid offset.
    pub fn offset_reset(&self) -> Result<OffsetReset, Problem> {
        let value = self.client_key(Role::Consumer, "auto.offset.reset");
        match value.map(|value| value.trim().to_ascii_lowercase()).as_deref() {
            None => Ok(OffsetReset::UnlessSkipping),
            Some("earliest") => Ok(OffsetReset::To(Position::Earliest)),
            Some("latest") => Ok(OffsetReset::To(Position::Latest)),
            Some("none") => Ok(OffsetReset::Never),
            Some(_) => Err(Problem::new("consumer.override.auto.offset.reset", "must be earliest, latest or none")),
        }
    }

    /// A client key as the connector or the worker sets it for one role.
    pub fn client_key(&self, role: Role, key: &str) -> Option<String> {
        self.overrides(role).remove(key).or_else(|| self.worker_keys(role).get(key).cloned())
    }

    /// A [`client_key`](Self::client_key) whose value is in milliseconds.
    pub fn client_duration(&self, role: Role, key: &str) -> Option<Duration> {
        Some(Duration::from_millis(self.client_key(role, key)?.trim().parse::<u32>().ok()?.into()))
    }

    /// A sink's consumer group.
    pub fn group(&self) -> GroupConfig {
        let name = self.overrides(Role::Consumer).remove("group.id");
        let mut group = GroupConfig::new(name.unwrap_or_else(|| format!("connect-{}", self.name())));
        let duration = |key, default| self.client_duration(Role::Consumer, key).unwrap_or(default);
        group.session_timeout = duration("session.timeout.ms", self.settings.session_timeout);
        group.heartbeat_interval = duration("heartbeat.interval.ms", self.settings.heartbeat_interval);
        group.rebalance_timeout = duration("max.poll.interval.ms", SINK_REBALANCE_TIMEOUT);
        group
    }

    /// A sink's topics. A pattern never selects the connector's own dead letters, or the workers' topics.
    ///
    /// A subscription cannot fail, so it includes a topic for which the pattern needs too much work.
    /// [`Self::check_subscribed`] rejects that topic before it is read.
    pub fn topics(&self) -> Result<Topics, Problem> {
        let dead_letters = self.dead_letter_topic();
        match (self.directed.list("topics"), self.directed.optional("topics.regex").unwrap_or_default()) {
            (names, "") if names.is_empty() => Err(Problem::new("topics", "either topics or topics.regex is required")),
            (names, "") if names.iter().any(|name| Some(*name) == dead_letters) => {
                Err(Problem::new("topics", "must not include the dead-letter topic"))
            }
            (names, "") => Ok(Topics::Named(names.into_iter().map(str::to_owned).collect())),
            (names, pattern) if names.is_empty() => {
                let pattern = Pattern::new(pattern).map_err(|error| Problem::new("topics.regex", error))?;
                let own = self.settings.storage_topics().into_iter().chain(dead_letters);
                let excluded: Vec<_> = own.map(str::to_owned).collect();
                Ok(Topics::Matching(Arc::new(move |topic| {
                    pattern.matches(topic).unwrap_or(true) && !excluded.iter().any(|own| own == topic)
                })))
            }
            _ => Err(Problem::new("topics.regex", "must not be set together with topics")),
        }
    }

    /// Fails if `topics.regex` needs too much work for one of the topics.
    pub fn check_subscribed<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> Result<(), Error> {
        let Some(pattern) = self.directed.optional("topics.regex") else { return Ok(()) };
        let pattern = Pattern::new(pattern)?;
        for topic in topics {
            pattern.matches(topic).map_err(|error| error.about("topics.regex"))?;
        }
        Ok(())
    }

    pub fn dead_letter_topic(&self) -> Option<&str> {
        self.directed.optional("errors.deadletterqueue.topic.name").filter(|name| !name.is_empty())
    }

    fn problems(&self) -> Vec<Problem> {
        let mut problems = self.connector.check(&self.context.config, self.access());
        let name = self.name();
        if name.len() > NAME_BYTES_MAX || name.chars().any(char::is_control) {
            let why = format_args!("must have at most {NAME_BYTES_MAX} bytes and no control characters");
            problems.push(Problem::new("name", why));
        }

        problems.extend(self.check_protections());
        problems.extend(Pipeline::new(self).err().unwrap_or_default());
        for role in [Role::Producer, Role::Consumer, Role::Admin] {
            problems.extend(self.check_overrides(role));
        }
        match self.connector.direction() {
            Direction::Source => problems.extend(self.check_source().err()),
            Direction::Sink => problems.extend(self.check_sink().err()),
        }
        problems
    }

    /// Finds keys that seem to restrict, mask or secure but have no effect. The pipeline checks those of its plug-ins.
    fn check_protections(&self) -> Vec<Problem> {
        let converters = ["key.converter", "value.converter", "header.converter"].into_iter();
        let plugins = converters.filter(|key| self.common.optional(key).is_some()).chain(["transforms", "predicates"]);
        let prefixes: Vec<_> = plugins.map(|key| format!("{key}.")).collect();

        let mut own = self.common.properties().clone();
        own.retain(|key, _| !self.planned.contains_key(key) && !prefixes.iter().any(|prefix| key.starts_with(prefix)));
        let keys = [COMMON_KEYS, keys_of(self.connector.direction()), self.connector.description().keys].concat();
        unknown_protections(&own, &keys)
    }

    /// Checks a sink's topics. The workers' own are rejected, since they hold every connector's secrets.
    fn check_sink(&self) -> Result<(), Problem> {
        let own = self.settings.storage_topics();
        let names_own = |key: &&str| self.directed.list(key).iter().any(|topic| own.contains(topic));
        match ["topics", "errors.deadletterqueue.topic.name"].into_iter().find(names_own) {
            Some(key) => Err(Problem::new(key, "must not name a topic that holds the workers' state")),
            None => self.topics().map(drop),
        }
    }

    fn check_source(&self) -> Result<(), Problem> {
        let own_topic = self.directed.optional("offsets.storage.topic").filter(|topic| !topic.is_empty());
        if own_topic.is_some_and(|topic| topic != self.settings.offset_topic.name) {
            return Err(Problem::new("offsets.storage.topic", "is not supported; remove it to use the worker's topic"));
        }

        if self.directed.string("exactly.once.support") == "required" {
            let why = match self.connector.delivery(&self.context.config) {
                _ if !self.settings.is_exactly_once => Some("the worker has exactly.once.source.support disabled"),
                Delivery::AtLeastOnce => Some("the connector is not exactly-once with this configuration"),
                Delivery::ExactlyOnce => None,
            };
            if let Some(why) = why {
                return Err(Problem::new("exactly.once.support", why));
            }
        }
        TopicRules::new(&self.directed).map(drop)
    }

    fn check_overrides(&self, role: Role) -> Vec<Problem> {
        let check = |(key, value): (String, String)| {
            let why = match key.as_str() {
                _ if !self.settings.allows_overrides => "the worker's connector.client.config.override.policy is None",
                // The worker's credentials would be sent there, and offsets would be in another cluster than records.
                "bootstrap.servers" if self.settings.client.get(&key) != Some(&value) => "must be the worker's",
                _ => return None,
            };
            Some(Problem::new(format!("{}.override.{key}", role.name()), why))
        };
        self.overrides(role).into_iter().filter_map(check).collect()
    }

    fn overrides(&self, role: Role) -> Properties {
        with_prefix(self.common.properties(), &format!("{}.override.", role.name()))
    }

    fn worker_keys(&self, role: Role) -> &Properties {
        match role {
            Role::Producer => &self.settings.producer,
            Role::Consumer => &self.settings.consumer,
            Role::Admin => &self.settings.admin,
        }
    }
}

impl Secrets {
    /// The need with a label that reveals no value, nor an item of a list in one.
    pub fn conceal(&self, mut need: Need) -> Need {
        let listing = self.0.iter().find(|(_, value)| value.split(',').any(|item| item.trim() == need.label.trim()));
        need.label = listing.map_or_else(|| self.redact(&need.label), |(key, _)| format!("[the value of {key}]"));
        need
    }

    /// The message with the name of a key in the place of its value.
    pub fn redact(&self, message: &str) -> String {
        replace_secrets(message, self.0.iter().map(|(key, value)| (value, format!("[the value of {key}]"))))
    }
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Producer => "producer",
            Self::Consumer => "consumer",
            Self::Admin => "admin",
        }
    }
}

/// The keys of all layers. A later layer takes precedence.
fn layered(layers: &[&Properties]) -> Properties {
    layers.iter().flat_map(|layer| layer.iter()).map(|(key, value)| (key.clone(), value.clone())).collect()
}
