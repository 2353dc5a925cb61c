//! What a query does with a record that it cannot take: it stops, unless a key says otherwise.

use std::collections::BTreeMap;

use highwater_sql_syntax::ast::OnError;
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{Policy, Settings};

/// For all errors of records. It takes precedence over ksqlDB's keys.
pub const ON_ERROR: &str = "highwater.on.error";
/// ksqlDB's key for unreadable records.
pub const FAIL_ON_UNREADABLE: &str = "ksql.fail.on.deserialization.error";
/// ksqlDB's key for results that are too large or rejected.
pub const FAIL_ON_UNWRITABLE: &str = "ksql.fail.on.production.error";
/// The keys that a server, a session and a query can have.
pub const ERROR_KEYS: [&str; 3] = [ON_ERROR, FAIL_ON_UNREADABLE, FAIL_ON_UNWRITABLE];

/// The parsed [`ERROR_KEYS`]. `None` leaves the decision to the handlers of Streams.
#[derive(Clone, Copy, Default)]
pub struct ErrorHandling {
    unreadable: Option<Policy>,
    failed: Option<Policy>,
    skips_unwritable: bool,
}

impl ErrorHandling {
    /// Parses the keys that it knows. An empty value counts as none.
    ///
    /// # Errors
    /// One has an invalid value.
    pub fn parse(keys: &BTreeMap<String, String>) -> Result<Self> {
        let unreadable = flag(keys, FAIL_ON_UNREADABLE)?.map(|fails| if fails { Policy::Fail } else { Policy::Skip });
        let skips_unwritable = flag(keys, FAIL_ON_UNWRITABLE)? == Some(false);

        let policy = match text(keys, ON_ERROR).as_deref() {
            None => return Ok(Self { unreadable, failed: None, skips_unwritable }),
            Some("stop") => Policy::Fail,
            Some("skip") => Policy::Skip,
            Some("dead-letter") => Policy::DeadLetter,
            Some(_) => fail!("{ON_ERROR} must be stop, skip or dead-letter"),
        };
        Ok(Self { unreadable: Some(policy), failed: Some(policy), skips_unwritable: false })
    }

    /// Sets the handlers of a query. One without a dead-letter topic stops where it would write a letter.
    pub fn apply(self, settings: &mut Settings) {
        let has_topic = settings.dead_letter_topic.is_some();
        let possible = |policy| if policy == Policy::DeadLetter && !has_topic { Policy::Fail } else { policy };

        settings.on_unreadable = self.unreadable.map_or(settings.on_unreadable, possible);
        settings.on_failure = self.failed.map_or(settings.on_failure, possible);
        settings.truncates_letters = !self.writes_dead_letters();
        settings.skips_unwritable = self.skips_unwritable;
        if !has_topic && self.failed == Some(Policy::Skip) {
            settings.on_late = Policy::Skip;
        }
    }

    /// Whether a query goes on without a result that it cannot write.
    pub fn skips_results(self) -> bool {
        self.skips_unwritable || self.failed.is_some_and(|policy| policy != Policy::Fail)
    }

    pub(crate) fn skips_unreadable(self) -> bool {
        self.unreadable == Some(Policy::Skip)
    }

    pub(crate) fn writes_dead_letters(self) -> bool {
        self.failed == Some(Policy::DeadLetter)
    }
}

/// The dead-letter topic of the persistent query that is this Streams application. It is one of its internal topics.
pub fn dead_letter_topic(application: &str) -> String {
    format!("{application}-dead-letters")
}

/// The value of [`ON_ERROR`] for a choice of `ALTER QUERY`.
pub(crate) fn value_of(choice: OnError) -> &'static str {
    match choice {
        OnError::Stop => "stop",
        OnError::Skip => "skip",
        OnError::DeadLetter => "dead-letter",
    }
}

fn text(keys: &BTreeMap<String, String>, key: &str) -> Option<String> {
    keys.get(key).map(|value| value.trim().to_lowercase()).filter(|value| !value.is_empty())
}

fn flag(keys: &BTreeMap<String, String>, key: &str) -> Result<Option<bool>> {
    let Some(value) = text(keys, key) else { return Ok(None) };
    let Ok(flag) = value.parse() else { fail!("{key} must be true or false") };
    Ok(Some(flag))
}

#[cfg(test)]
mod tests;
