//! A container's environment variables, and the keys that they stand for.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::process::Command;

use highwater_keys::{Properties, with_prefix};

/// The prefixes of a broker's keys, highest precedence first.
const BROKER_PREFIXES: [&str; 3] = ["HIGHWATER_", "KAFKA_CFG_", "KAFKA_"];

/// The variables that have a value, with the changes for the next program.
#[derive(Debug, Default)]
pub(crate) struct Variables {
    values: Properties,
    /// `None` removes a variable.
    changes: BTreeMap<String, Option<String>>,
}

impl Variables {
    pub fn of_process() -> Self {
        let pairs = std::env::vars_os();
        Self::new(pairs.filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok())))
    }

    /// Parses `NAME=VALUE` pairs between blanks.
    #[cfg(test)]
    pub fn parse(text: &str) -> Self {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        Self::new(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())))
    }

    fn new(pairs: impl Iterator<Item = (String, String)>) -> Self {
        let mut variables = Self::default();
        for (name, value) in pairs {
            let value = unquoted(value.trim());
            if !value.is_empty() && !is_service_link(&name, value) {
                variables.values.insert(name, value.to_owned());
            }
        }
        variables
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value of the first of these variables that is set.
    pub fn first_of(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }

    /// The name of a variable that has one of these prefixes.
    pub fn starting_with(&self, prefixes: &[&str]) -> Option<&str> {
        self.values.keys().map(String::as_str).find(|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
    }

    /// The keys of the variables with a prefix, apart from those for the JVM.
    pub fn keys(&self, prefix: &str) -> Properties {
        let named = with_prefix(&self.values, prefix).into_iter().filter(|(name, _)| !is_for_jvm(name));
        named.map(|(name, value)| (key_of_name(&name), value)).collect()
    }

    /// The effective value of a broker's key, by its name without a prefix.
    pub fn broker(&self, name: &str) -> Option<&str> {
        BROKER_PREFIXES.iter().find_map(|prefix| self.get(&format!("{prefix}{name}")))
    }

    pub fn set_broker(&mut self, name: &str, value: impl ToString) {
        self.remove_broker(name);
        self.values.insert(format!("KAFKA_{name}"), value.to_string());
        self.changes.insert(format!("KAFKA_{name}"), Some(value.to_string()));
    }

    /// Sets a broker's key unless it has a value.
    pub fn default_broker(&mut self, name: &str, value: impl ToString) {
        if self.broker(name).is_none() {
            self.set_broker(name, value);
        }
    }

    /// Removes a broker's key under all its prefixes, and returns its effective value.
    pub fn remove_broker(&mut self, name: &str) -> Option<String> {
        let value = self.broker(name).map(str::to_owned);
        for prefix in BROKER_PREFIXES {
            self.values.remove(&format!("{prefix}{name}"));
            self.changes.insert(format!("{prefix}{name}"), None);
        }
        value
    }

    /// This program, with the changed environment.
    pub fn highwater(&self) -> Command {
        self.command(std::env::current_exe().unwrap_or_else(|_| "highwater".into()))
    }

    /// A program with the changed environment.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for (name, value) in &self.changes {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }
}

/// The key for a name without its prefix. One underscore stands for a dot, two for an underscore, and three for a dash.
pub fn key_of_name(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// Whether a name without its prefix configures the JVM or its logging.
pub fn is_for_jvm(name: &str) -> bool {
    name.ends_with("OPTS") || ["JMX_", "LOG4J_", "TOOLS_"].iter().any(|prefix| name.starts_with(prefix))
}

/// Whether Kubernetes has set a variable, as it does for each service in every container of the namespace.
pub fn is_service_link(name: &str, value: &str) -> bool {
    name.contains("_SERVICE_HOST") || name.contains("_SERVICE_PORT") || {
        let is_port = name.ends_with("_PORT") || name.contains("_PORT_");
        let is_link = value.starts_with("tcp://") || name.contains("_TCP") || name.contains("_UDP");
        is_port && is_link
    }
}

/// Strips the quotes that remain where a format has no quoting: properties files and a container's `--env-file`.
pub fn unquoted(value: &str) -> &str {
    value.strip_prefix('"').and_then(|value| value.strip_suffix('"')).unwrap_or(value)
}

/// The `-Dkey=value` options of a JVM.
pub(crate) fn system_properties(options: &str) -> impl Iterator<Item = (&str, &str)> {
    options.split_whitespace().filter_map(|option| option.strip_prefix("-D")?.split_once('='))
}
