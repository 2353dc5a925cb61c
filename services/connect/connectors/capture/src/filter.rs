//! Include and exclude lists.

use std::convert::identity;

use highwater_connect_api::{Config, Error, Pattern, Problem};

/// An include list and an exclude list. Case is ignored. Its verdicts hold only if [`Filter::check`] passes afterwards.
#[derive(Default)]
pub struct Filter {
    include: Vec<Pattern>,
    exclude: Vec<Pattern>,
}

impl Filter {
    /// The lists `STEM.include.list` and `STEM.exclude.list`, of which only one may be set.
    pub fn new(config: &Config, stem: &str) -> Result<Self, Problem> {
        let [include, exclude] = ["include", "exclude"].map(|kind| format!("{stem}.{kind}.list"));
        if !config.list(&include).is_empty() && !config.list(&exclude).is_empty() {
            return Err(Problem::new(exclude, format_args!("cannot be set together with {include}")));
        }
        let list = |key: &str| patterns(key, config.list(key));
        Ok(Self { include: list(&include)?, exclude: list(&exclude)? })
    }

    /// The include list of one key.
    pub fn including(config: &Config, key: &str) -> Result<Self, Problem> {
        Ok(Self { include: patterns(key, config.list(key))?, exclude: Vec::new() })
    }

    /// Whether the exclude list has a name.
    pub fn excludes(&self, name: &str) -> bool {
        self.exclude.iter().any(|pattern| pattern.selects(name))
    }

    /// Whether a column is allowed. A list applies to it under any of the names that it and its table have had.
    pub fn allows_column<'a>(&self, table_names: &[String], names: impl IntoIterator<Item = &'a str>) -> bool {
        let qualify = |name| table_names.iter().map(move |table| format!("{table}.{name}"));
        let mut verdicts = names.into_iter().flat_map(qualify).map(|name| self.allows(&name));
        if self.include.is_empty() { verdicts.all(identity) } else { verdicts.any(identity) }
    }

    /// Whether a name passes both lists.
    pub fn allows(&self, name: &str) -> bool {
        let is_in = |patterns: &[Pattern]| patterns.iter().any(|pattern| pattern.selects(name));
        (self.include.is_empty() || is_in(&self.include)) && !is_in(&self.exclude)
    }

    /// Fails if a pattern has needed too much work for a name.
    pub fn check(&self) -> Result<(), Error> {
        self.include.iter().chain(&self.exclude).try_for_each(Pattern::check)
    }
}

/// Whether a list's entry is meant as one name, and not as a pattern.
pub fn is_plain(entry: &str) -> bool {
    !entry.replace(r"\.", ".").contains(|symbol| r"\[](){}*+?|^$".contains(symbol))
}

/// Compiles the patterns of a key. They ignore case.
pub fn patterns<'a>(key: &str, texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Pattern>, Problem> {
    texts
        .into_iter()
        .map(|text| Pattern::ignoring_case(text.trim()).map_err(|error| Problem::new(key, error)))
        .collect()
}
