//! Properties from files and flags: those of the client, of the producer's reader and of the consumer's formatter.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use highwater_client::Config;
use highwater_client::keys::Security;
use highwater_client_options::login;
use highwater_container::jaas;
use highwater_text::{Comments, properties, text_file};

use crate::error::{Result, failed, note, usage};
use crate::flags::Arguments;

/// The largest file that a flag may name.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// Keys and their values, which may be secrets.
#[derive(Default)]
pub struct Settings(pub BTreeMap<String, String>);

impl Settings {
    /// The properties in a file, if one is named.
    pub fn read(path: Option<&str>) -> Result<Self> {
        let text = path.map(|path| read_file(path, Comments::Properties)).transpose()?.unwrap_or_default();
        Ok(Self(properties::parse(&text).into_iter().collect()))
    }

    /// The client properties of `--command-config` and `--bootstrap-server`.
    pub fn of_client(arguments: &Arguments) -> Result<Self> {
        let mut settings = Self::read(arguments.value("command-config"))?;
        settings.set("bootstrap.servers", arguments.required("bootstrap-server")?);
        Ok(settings)
    }

    /// Sets each `KEY=VALUE`. A key alone has an empty value.
    pub fn set_pairs(&mut self, pairs: &[&str]) {
        for pair in pairs {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            self.set(key, value);
        }
    }

    pub fn set(&mut self, key: &str, value: &str) {
        self.0.insert(key.to_owned(), value.to_owned());
    }

    pub fn set_default(&mut self, key: &str, value: &str) {
        self.0.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }

    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(|value| value.trim())
    }

    pub fn duration(&self, key: &str) -> Result<Option<Duration>> {
        let ms = self.get(key).map(str::parse).transpose().map_err(|_| usage(format!("{key} must be a number")))?;
        Ok(ms.map(Duration::from_millis))
    }

    pub fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    pub fn take_or(&mut self, key: &str, default: &str) -> String {
        self.take(key).unwrap_or_else(|| default.to_owned())
    }

    pub fn take_boolean(&mut self, key: &str, default: bool) -> bool {
        self.take(key).map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Warns of the keys that were not taken. Kafka's tools accept any, so scripts contain such keys.
    pub fn warn_of_unused(self, owner: &str) {
        for key in self.0.keys() {
            note(format_args!("warning: ignoring {key}, which is not a property of the {owner}"));
        }
    }

    /// The configuration of a client. A bearer token is fetched now.
    pub fn into_config(mut self) -> Result<Config> {
        if self.get("interceptor.classes").is_some_and(|classes| !classes.is_empty()) {
            note("warning: ignoring interceptor.classes, since Java classes cannot be loaded");
        }

        self.maybe_read_jaas_file()?;
        let sasl = Security::of(&self.0).map_err(usage)?.sasl;
        let login = sasl.as_ref().map(login::of).transpose().map_err(failed)?;
        let config = Config::from_iter(self.0).with_login(login);
        config.resolve().map_err(usage)?;
        Ok(config)
    }

    /// A SASL client without credentials takes those in the JAAS file that `KAFKA_OPTS` names, as Java's does.
    fn maybe_read_jaas_file(&mut self) -> Result<()> {
        let has_sasl = self.get("security.protocol").is_some_and(|name| name.to_uppercase().starts_with("SASL"));
        if !has_sasl || self.get("sasl.jaas.config").or(self.get("sasl.username")).is_some() {
            return Ok(());
        }

        let sections = jaas::sections(&std::env::var("KAFKA_OPTS").unwrap_or_default());
        let sections = sections.map_err(|error| usage(format!("cannot use the JAAS file of KAFKA_OPTS: {error}")))?;
        if let Some(entry) = sections.get("KafkaClient") {
            self.set("sasl.jaas.config", entry);
        }
        Ok(())
    }
}

pub fn read_file(path: &str, comments: Comments) -> Result<String> {
    text_file::read(Path::new(path), FILE_BYTES_MAX, comments)
        .map_err(|error| usage(format!("cannot read {path}: {error}")))
}

/// Fails unless a flag that selects a Java class is absent or names the built-in one, in any of Kafka's packages.
pub fn require_class(arguments: &Arguments, flag: &str, built_in: &str) -> Result<()> {
    let Some(class) = arguments.value(flag) else { return Ok(()) };
    if class.trim_start_matches("org.apache.").starts_with("kafka.tools.") && class.ends_with(built_in) {
        return Ok(());
    }
    Err(usage(format!("--{flag} supports only {built_in}, since Java classes cannot be loaded")))
}
