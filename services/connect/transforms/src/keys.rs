//! Readers for the kinds of keys that several transforms have.

use std::collections::BTreeSet;

use highwater_calendar_zoned::{DateFormat, Dialect, Purpose};
use highwater_connect_api::{Config, Error, Pattern, Problem, Result};

/// The items of a list key.
pub(crate) fn names(config: &Config, key: &str) -> Vec<String> {
    config.list(key).into_iter().map(str::to_owned).collect()
}

/// The items of a list key, each once.
pub(crate) fn distinct_names(config: &Config, key: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    config.list(key).into_iter().filter(|name| seen.insert(*name)).map(str::to_owned).collect()
}

/// The regular expression in a key that is set.
pub(crate) fn pattern(config: &Config, key: &str) -> Result<Pattern> {
    Pattern::new(config.string(key)).map_err(|error| error.about(key))
}

/// The date pattern in a key that is set.
pub(crate) fn date_format(config: &Config, key: &str, purpose: Purpose) -> Result<DateFormat> {
    DateFormat::new(config.string(key), Dialect::SimpleDateFormat, purpose)
        .map_err(|error| Error::config(error).about(key))
}

/// The text in a key that must be set but may be empty.
pub(crate) fn possibly_empty<'a>(config: &'a Config, key: &str) -> Result<&'a str> {
    Ok(config.optional(key).ok_or_else(|| Problem::new(key, "is required"))?)
}
