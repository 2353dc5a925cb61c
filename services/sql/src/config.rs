//! The configuration of a server, and of a shell that runs statements by itself.

use std::path::{Path, PathBuf};

use highwater_base::config::TlsConfig;
use highwater_client_options::login::registry_keys;
use highwater_http_access::UNAUTHENTICATED;
use highwater_keys::{Key, KeyType, Problem, Properties, list_items, reject_removed, with_prefix};
use highwater_platform::URL_KEY;
use highwater_program::failure::{Failure, invalid};
use highwater_service_join::Membership;
use highwater_sql_engine::{
    ERROR_KEYS, ErrorHandling, FAIL_ON_UNREADABLE, FAIL_ON_UNWRITABLE, ON_ERROR, PROPERTIES, Settings, TIME_AHEAD_KEY,
    Venue,
};
use highwater_sql_postgres::Limits;
use highwater_sql_syntax::did_you_mean;
use highwater_text::{Comments, properties, text_file};

/// The largest file of configuration or statements.
const FILE_BYTES_MAX: u64 = 4 << 20;
const STREAMS_PREFIX: &str = "ksql.streams.";
/// The prefixes of the keys that go to the server's own Kafka clients.
const CLIENT_PREFIXES: [&str; 4] = ["bootstrap.", "security.", "ssl.", "sasl."];
const BOOTSTRAP: &str = "bootstrap.servers";
const BOOTSTRAP_VARIABLE: &str = "HIGHWATER_BOOTSTRAP";
const CONFIG_VARIABLE: &str = "HIGHWATER_CLIENT_CONFIG";
const CONNECT_VARIABLE: &str = "HIGHWATER_CONNECT";
const SPILL_FOLDER: &str = "highwater.query.spill.dir";
const USER_MEMORY: &str = "highwater.user.memory.bytes";
pub(crate) const REGISTRY_AS_CALLER: &str = "highwater.registry.as.caller";
pub(crate) const DEFAULT_CONNECT: &str = "http://127.0.0.1:8083";
const REGISTRY_PREFIX: &str = "ksql.schema.registry.";

const TEXT: KeyType = KeyType::String;
const BYTES: KeyType = KeyType::Integer(0, i64::MAX);

/// Each key with its default and its meaning. One that ends in `*` stands for all that start so.
pub(crate) const KEYS: &[Key] = &[
    Key::new("bootstrap.servers", TEXT, "The brokers.").default("127.0.0.1:9092"),
    Key::new(
        URL_KEY,
        TEXT,
        "The brokers' HTTP listeners. They are the default registry, get the server's password, and say \
         where Connect is.",
    ),
    Key::new("listeners", TEXT, "The URLs of the REST API, with `http` or `https`.").default("http://127.0.0.1:8088"),
    Key::new(
        "postgres.listener",
        TEXT,
        "`HOST:PORT` for PostgreSQL's protocol, or empty. It needs TLS if the REST API has it.",
    )
    .default("127.0.0.1:5433"),
    Key::new(
        "ksql.advertised.listener",
        TEXT,
        "The URL at which other servers reach this one. By default the first listener.",
    ),
    Key::new(
        "ksql.service.id",
        TEXT,
        "Servers with the same one form a cluster. Up to 20 letters, digits, `_` and `-`.",
    )
    .default("default_"),
    Key::new(
        "ksql.queries.file",
        TEXT,
        "Makes the server headless: it runs these statements, and takes no change over REST.",
    ),
    Key::new("ksql.schema.registry.url", TEXT, "The schema registry.").default("http://127.0.0.1:8081"),
    Key::new("ksql.schema.registry.*", TEXT, "Its `basic.auth.user.info`, `bearer.auth.token` and `ssl.*`."),
    Key::new(
        REGISTRY_AS_CALLER,
        KeyType::Choice(&["auto", "true", "false"]),
        "Whether statements call the registry as their caller. `auto` is `false` if the server is another user there.",
    )
    .default("auto"),
    Key::new("ksql.connect.url", TEXT, "Connect's REST API, for the statements about connectors.")
        .default(DEFAULT_CONNECT),
    Key::new("ksql.streams.state.dir", TEXT, "The folder for local state. Each server needs its own.")
        .default("sql-state"),
    Key::new(
        "ksql.streams.state.memory.bytes",
        TEXT,
        "The memory of all persistent queries. Their owners share it evenly.",
    )
    .default("268435456"),
    Key::new("ksql.streams.num.stream.threads", TEXT, "The threads that all persistent queries share.").default("1"),
    Key::new(
        "ksql.streams.session.timeout.ms",
        TEXT,
        "The time without a heartbeat after which a server loses its tasks.",
    )
    .default("6000"),
    Key::new("ksql.functions.collect_list.limit", TEXT, "After how many values `COLLECT_LIST` ignores further ones."),
    Key::new("ksql.functions.collect_set.limit", TEXT, "After how many values `COLLECT_SET` ignores further ones."),
    Key::new("ksql.streams.*", TEXT, "Other keys of Streams. `replication.factor` also applies to the command topic."),
    Key::new(
        ON_ERROR,
        TEXT,
        "For a record that fails: `stop`, `skip` or `dead-letter`. If no key is set, a query stops.",
    ),
    Key::new(FAIL_ON_UNREADABLE, TEXT, "`false` skips unreadable records."),
    Key::new(FAIL_ON_UNWRITABLE, TEXT, "`false` skips the records whose results are too large or rejected."),
    Key::new(
        "highwater.query.memory.bytes",
        BYTES,
        "The memory of one plain SELECT or push query. With more it fails, or spills in PostgreSQL's dialect.",
    )
    .default("268435456"),
    Key::new(
        SPILL_FOLDER,
        TEXT,
        "The folder for spill files. By default the state folder, or the temporary folder for a shell.",
    ),
    Key::new("highwater.query.spill.bytes", BYTES, "The spill files of one query. With more it fails.")
        .default("17179869184"),
    Key::new(
        USER_MEMORY,
        TEXT,
        "The memory of all plain SELECTs and push queries of one user. `auto` is four times that of one.",
    )
    .default("auto"),
    Key::new(
        "highwater.statements.max",
        KeyType::Integer(0, 255),
        "The running statements, push queries, PostgreSQL connections and cursors of one user. At most 255.",
    )
    .default("100"),
    Key::new("security.protocol", TEXT, "Of the server's own clients. With SASL, callers need Kafka credentials too.")
        .default("PLAINTEXT"),
    Key::new("ssl.*", TEXT, "TLS to the brokers, other servers and Connect."),
    Key::new("sasl.*", TEXT, "The server's own credentials."),
    Key::new("listeners.https.*", TEXT, "The `ssl.*` keys of the listeners, if they differ."),
    Key::new(
        "rest.authentication.*",
        TEXT,
        "The client keys of another listener of the brokers, which checks callers.",
    ),
    Key::new(
        "http.allowed.hosts",
        TEXT,
        "The host names that are accepted besides localhost and the listeners' own. Beyond loopback, so is any address.",
    ),
    Key::new(UNAUTHENTICATED, KeyType::Boolean, "Allows a listener beyond loopback without authentication.")
        .default("false"),
];

/// Where the configuration comes from.
#[derive(clap::Args)]
pub(crate) struct Sources {
    /// Bootstrap servers [default: from HIGHWATER_BOOTSTRAP or the configuration, or 127.0.0.1:9092].
    #[arg(long, short = 'b', visible_alias = "bootstrap-server", value_name = "HOST:PORT,...")]
    pub bootstrap: Option<String>,
    /// Set a key, which takes precedence over the file; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// The keys that are set, and the defaults of all other [`KEYS`].
pub(crate) struct Config(pub highwater_keys::Config);

impl Sources {
    fn keys(&self) -> Result<Properties, Failure> {
        let mut keys = Properties::new();
        for pair in &self.set {
            let (key, value) = split_pair(pair)?;
            keys.insert(key.to_owned(), value.to_owned());
        }
        if let Some(servers) = self.bootstrap.clone() {
            keys.insert(BOOTSTRAP.to_owned(), servers);
        }
        Ok(keys)
    }
}

impl Config {
    /// The environment counts only if neither the file nor a flag names brokers, so it never moves a configured server.
    pub fn of_server(file: Option<&Path>, sources: &Sources, membership: Option<&Membership>) -> Result<Self, Failure> {
        let mut keys = file_keys(file)?;
        keys.extend(sources.keys()?);
        if let Some(membership) = membership {
            membership.configure(&mut keys)?;
        }

        if !keys.contains_key(BOOTSTRAP) {
            let has_own_security = keys.contains_key("security.protocol");
            for (key, value) in keys_with_environment(None)? {
                if key == BOOTSTRAP || !has_own_security {
                    keys.entry(key).or_insert(value);
                }
            }
        }
        Self::with_defaults(keys)
    }

    /// As in all commands, flags take precedence over the environment, and that over the file.
    pub fn of_shell(file: Option<&Path>, registry: Option<&str>, sources: &Sources) -> Result<Self, Failure> {
        let mut keys = keys_with_environment(file)?;
        if let Some(url) = registry {
            keys.insert("ksql.schema.registry.url".to_owned(), url.to_owned());
        }
        if let Some(url) = variable(CONNECT_VARIABLE) {
            keys.insert("ksql.connect.url".to_owned(), url);
        }
        keys.extend(sources.keys()?);

        // The registry gets the brokers' TLS settings and credentials, unless it has its own.
        let registry_keys = with_prefix(&keys, REGISTRY_PREFIX);
        if registry.is_some() && !registry_keys.keys().any(|key| key.starts_with("ssl.")) {
            for (key, value) in with_prefix(&keys, "ssl.") {
                keys.insert(format!("ksql.schema.registry.ssl.{key}"), value);
            }
        }
        if registry_keys.keys().any(|key| key.contains(".auth.")) {
            keys.insert(REGISTRY_AS_CALLER.to_owned(), "false".to_owned());
        }
        Self::with_defaults(keys)
    }

    fn with_defaults(mut keys: Properties) -> Result<Self, Failure> {
        for key in keys.keys() {
            reject_removed(key).map_err(invalid)?;
        }

        add_own_services(&mut keys)?;
        for key in KEYS.iter().filter(|key| !key.has_wildcard()) {
            let default = key.default.unwrap_or_default();
            keys.entry(key.name.to_owned()).or_insert_with(|| default.to_owned());
        }
        ErrorHandling::parse(&keys).map_err(invalid)?;
        let checked =
            highwater_keys::Config::new(keys, KEYS).map_err(|problems| invalid(Problem::joined(&problems)))?;
        let config = Self(checked);

        let is_valid = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == '-';
        if !(1..=20).contains(&config.service_id().len()) || !config.service_id().chars().all(is_valid) {
            return Err(invalid("ksql.service.id must have 1 to 20 letters, digits, '_' and '-'"));
        }
        Ok(config)
    }

    pub fn text(&self, key: &str) -> &str {
        self.0.string(key)
    }

    /// Whether statements call the registry with their caller's credentials, given the server's own Kafka user.
    pub fn calls_registry_as_caller(&self, kafka_user: Option<&str>) -> bool {
        if self.text(REGISTRY_AS_CALLER) != "auto" {
            return self.0.boolean(REGISTRY_AS_CALLER);
        }

        // A registry with users of its own must not get Kafka's passwords, and would reject them.
        let own = with_prefix(self.0.properties(), REGISTRY_PREFIX);
        let given = |key: &str| own.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
        match (kafka_user, given("basic.auth.user.info")) {
            (Some(user), Some(credentials)) => credentials.split(':').next() == Some(user),
            // A server that logs in with a token has no name.
            (Some(user), None) => user.is_empty() || given("bearer.auth.token").is_none(),
            (None, _) => true,
        }
    }

    /// The memory of all statements of one user, given that of one.
    pub fn user_memory_bytes(&self, query_bytes: usize) -> Result<usize, Failure> {
        if self.text(USER_MEMORY).eq_ignore_ascii_case("auto") {
            return Ok(query_bytes.saturating_mul(4));
        }
        let bytes = self.text(USER_MEMORY).trim_matches('"').parse();
        bytes.map_err(|_| invalid(format_args!("{USER_MEMORY}: must be a whole number of bytes, or auto")))
    }

    pub fn list(&self, key: &str) -> Vec<&str> {
        self.0.list(key)
    }

    pub fn service_id(&self) -> &str {
        self.text("ksql.service.id")
    }

    pub fn streams_keys(&self) -> Properties {
        let mut keys = with_prefix(self.0.properties(), STREAMS_PREFIX);
        for key in ERROR_KEYS.into_iter().filter(|key| !self.text(key).is_empty()) {
            keys.insert(key.to_owned(), self.text(key).to_owned());
        }
        keys
    }

    pub fn client_keys(&self) -> Properties {
        let mut keys = Properties::new();
        for (key, value) in highwater_streams::internal::CLIENT_KEYS {
            keys.insert(key.to_owned(), value.to_owned());
        }

        for (key, value) in self.0.properties() {
            if CLIENT_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
                keys.insert(key.clone(), value.clone());
            }
        }
        keys
    }

    /// The TLS settings for HTTPS to other servers and to Connect.
    pub fn tls(&self) -> Result<Option<TlsConfig>, Failure> {
        let mut keys = self.client_keys();
        keys.insert("security.protocol".to_owned(), "SSL".to_owned());
        TlsConfig::of_client(&keys).map_err(invalid)
    }

    pub fn settings(&self, venue: Venue) -> Settings {
        // Users can list these properties, and a key that only a wildcard covers may hold a secret.
        let is_shown = |key: &str| {
            KEYS.iter().any(|known| known.name == key)
                || key
                    .strip_prefix(STREAMS_PREFIX)
                    .is_some_and(|name| PROPERTIES.contains(&name) || name == TIME_AHEAD_KEY)
        };
        let shown = self.0.properties().iter().filter(|(key, _)| is_shown(key));
        let properties = shown.map(|(key, value)| (key.clone(), value.trim().to_owned()));

        Settings {
            memory_bytes: self.0.integer("highwater.query.memory.bytes"),
            venue,
            properties: properties.collect(),
        }
    }

    /// The limits of a statement in PostgreSQL's dialect.
    pub fn limits(&self, default_spill_folder: PathBuf) -> Result<Limits, Failure> {
        let spill_folder = match self.text(SPILL_FOLDER) {
            "" => default_spill_folder,
            path if Path::new(path).is_dir() => path.into(),
            path => return Err(invalid(format_args!("{SPILL_FOLDER}: {path} is not a folder"))),
        };
        Ok(Limits {
            memory_bytes: self.0.integer("highwater.query.memory.bytes"),
            spill_bytes: self.0.integer("highwater.query.spill.bytes"),
            spill_folder,
        })
    }

    /// A log line for each unknown key. Suggestions ignore case, like those for the names in statements.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        let suggest = |name: &str, keys: &[Key]| did_you_mean(name, keys.iter().map(|key| key.name));
        highwater_keys::warnings(self.0.properties(), KEYS, suggest).into_iter()
    }
}

/// Whether a variable of the environment says which cluster to use.
pub(crate) fn environment_names_cluster() -> bool {
    variable(BOOTSTRAP_VARIABLE).is_some() || variable(CONFIG_VARIABLE).is_some()
}

/// With [`URL_KEY`], the cluster's own registry and Connect apply unless the keys name others.
fn add_own_services(keys: &mut Properties) -> Result<(), Failure> {
    let Some(urls) = keys.get(URL_KEY).filter(|urls| !urls.trim().is_empty()).cloned() else { return Ok(()) };

    // An empty URL is looked up for each statement, since workers may join later.
    keys.entry("ksql.connect.url".to_owned()).or_default();

    let given = with_prefix(keys, REGISTRY_PREFIX);
    let is_own = |url: &str| list_items(&urls).any(|own| own.trim_end_matches('/') == url.trim_end_matches('/'));
    if given.get("url").is_some_and(|named| !list_items(named).all(is_own)) {
        return Ok(());
    }

    for (key, value) in registry_keys(&urls, keys).map_err(invalid)? {
        let key = key.trim_start_matches("schema.registry.");
        let is_given = |family: &str| key.contains(family) && given.keys().any(|other| other.contains(family));
        if !is_given("ssl.") && !is_given(".auth.") {
            keys.entry(format!("{REGISTRY_PREFIX}{key}")).or_insert(value);
        }
    }
    Ok(())
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn keys_with_environment(file: Option<&Path>) -> Result<Properties, Failure> {
    let default_file = variable(CONFIG_VARIABLE).map(PathBuf::from);
    let mut keys = file_keys(file.or(default_file.as_deref()))?;
    if let Some(servers) = variable(BOOTSTRAP_VARIABLE) {
        keys.insert(BOOTSTRAP.to_owned(), servers);
    }
    Ok(keys)
}

fn file_keys(file: Option<&Path>) -> Result<Properties, Failure> {
    let text = file.map(|path| read(path, Comments::Properties)).transpose()?.unwrap_or_default();
    Ok(properties::parse(&text).into_iter().collect())
}

/// The key and the value of a `--set`.
pub(crate) fn split_pair(pair: &str) -> Result<(&str, &str), Failure> {
    let (key, value) = pair.split_once('=').ok_or_else(|| Failure::usage("--set: expected KEY=VALUE"))?;
    Ok((key.trim(), value))
}

pub(crate) fn read(path: &Path, comments: Comments) -> Result<String, Failure> {
    text_file::read(path, FILE_BYTES_MAX, comments)
        .map_err(|error| Failure::usage(format_args!("{}: {error}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_registry_with_users_of_its_own_gets_no_callers_password() {
        for (key, value, setting, expected) in [
            ("basic.auth.user.info", "", "auto", true),
            ("basic.auth.user.info", "sql:secret", "auto", true),
            ("basic.auth.user.info", "other:secret", "auto", false),
            ("basic.auth.user.info", "other:secret", "true", true),
            ("bearer.auth.token", "token", "auto", false),
        ] {
            let keys = [(format!("ksql.schema.registry.{key}"), value), (REGISTRY_AS_CALLER.to_owned(), setting)];
            let config = Config::with_defaults(keys.map(|(key, value)| (key, value.to_owned())).into()).unwrap();
            assert_eq!(config.calls_registry_as_caller(Some("sql")), expected, "{value} with {setting}");
        }
    }
}
