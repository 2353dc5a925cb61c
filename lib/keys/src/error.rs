//! Configuration errors, worded for the person who wrote the configuration.

use highwater_security::HIDDEN;

use crate::secrets::{has_credentials, misplaced_secret, shown_name};

/// Why a key and value of a topic, group or broker is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// There is no such key.
    #[error("unknown key {}{}", shown_name(key), did_you_mean(nearest.as_deref()))]
    UnknownKey {
        /// As it was written.
        key: String,
        /// The most similar known key.
        nearest: Option<String>,
    },
    /// The value is invalid for the key.
    #[error("{}", invalid_value(key, value, reason))]
    InvalidValue {
        /// Which key.
        key: String,
        /// As it was written.
        value: String,
        /// The end of a sentence that starts with "it".
        reason: String,
    },
    /// Two keys conflict.
    #[error("{first} and {second} contradict each other: {reason}")]
    Contradiction {
        /// One key.
        first: String,
        /// The other.
        second: String,
        /// Why, and what to do.
        reason: String,
    },
}

impl Refusal {
    /// The keys that caused the error.
    pub fn keys(&self) -> Vec<&str> {
        match self {
            Self::UnknownKey { key, .. } | Self::InvalidValue { key, .. } => vec![key],
            Self::Contradiction { first, second, .. } => vec![first, second],
        }
    }

    /// The error for two keys that do not go together.
    pub fn contradiction(first: &str, second: &str, reason: &str) -> Self {
        Self::Contradiction { first: first.to_owned(), second: second.to_owned(), reason: reason.to_owned() }
    }
}

/// The reason may quote parts of the value, so it is replaced as well.
fn invalid_value(key: &str, value: &str, reason: &str) -> String {
    let with_credentials = has_credentials(value).then_some("is not shown, since it seems to contain credentials");
    let (value, reason) =
        misplaced_secret(value).or(with_credentials).map_or((value, reason), |reason| (HIDDEN, reason));
    format!("invalid value {value:?} for {key}: it {reason}")
}

fn did_you_mean(nearest: Option<&str>) -> String {
    nearest.map_or_else(String::new, |nearest| format!(": did you mean {nearest}?"))
}

/// One error in a broker's configuration, with its sources.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{refusal} (set by {})", sources.join(" and "))]
pub struct ConfigError {
    /// What is wrong.
    pub refusal: Refusal,
    /// The sources that set the keys, as passed to `BrokerConfig::from_pairs`.
    pub sources: Vec<String>,
}

/// All errors in a broker's configuration; never empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl std::error::Error for ConfigErrors {}

impl std::fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let [error] = &self.0[..] {
            return error.fmt(f);
        }
        write!(f, "{} settings are invalid:", self.0.len())?;
        self.0.iter().try_for_each(|error| write!(f, "\n  {error}"))
    }
}

/// The candidate that is most similar to `written`, if any is similar enough.
pub fn nearest<'a>(written: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let written: String = written.chars().take(NAME_CHARS_MAX).collect();
    let distance_max = (written.chars().count() / 3).max(2);
    candidates
        .into_iter()
        .map(|name| (strsim::levenshtein(&written, name), name))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, name)| name)
}

/// Characters of an unknown name that are compared: bounds the work that a client can cause.
const NAME_CHARS_MAX: usize = 80;

/// The error for a value that a key does not accept; `reason` ends a sentence that starts with "it".
pub fn invalid(key: &str, value: &str, reason: String) -> Refusal {
    Refusal::InvalidValue { key: key.to_owned(), value: value.to_owned(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearest_finds_a_typo_but_no_unrelated_name() {
        let names = ["retention.ms", "retention.bytes", "segment.ms"];
        assert_eq!(nearest("retention.msec", names), Some("retention.ms"));
        assert_eq!(nearest("retension.bytes", names), Some("retention.bytes"));
        assert_eq!(nearest("zookeeper.connect", names), None);
        assert_eq!(nearest(&"x".repeat(100_000), names), None);
    }

    #[test]
    fn an_invalid_value_is_hidden_if_it_has_credentials() {
        for value in [
            "https://alice:hunter2@host",
            "alice:hunter2@host:9092",
            "PlainLoginModule required user_alice=\"hunter2\";",
            "3 remote.storage.s3.secret.access.key=hunter2",
        ] {
            let message = invalid("a.key", value, format!("has the wrong part {value}")).to_string();
            assert!(!message.contains("hunter2"), "{message}");
        }
        assert!(invalid("a.key", "1@a:1,2@b", String::new()).to_string().contains("1@a:1,2@b"));
    }
}
