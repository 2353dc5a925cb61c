//! Renames fields by their paths, which start with `key` or `value`.

use std::collections::BTreeMap;

use highwater_connect_api::{Config, Error, Pattern, Problem, Properties, Result};
use mongodb::bson::{Bson, Document};

use crate::keys::{Checked, given};

const MAPPING: &str = "field.renamer.mapping";
const REGEXP: &str = "field.renamer.regexp";

/// The post processors `RenameByMapping` and `RenameByRegExp`.
pub(crate) enum Renamer {
    /// The new name for each path.
    Mapping(BTreeMap<String, String>),
    Substitutions(Vec<Substitution>),
}

/// Replaces every match of `pattern` in the names of the fields whose path matches `paths`.
pub(crate) struct Substitution {
    paths: Pattern,
    pattern: Pattern,
    replacement: String,
}

impl Renamer {
    pub(crate) fn by_mapping(config: &Config) -> Checked<Self> {
        let entries = entries(config, MAPPING, ["oldName", "newName"])?;
        Ok(Self::Mapping(entries.into_iter().map(|[path, name]| (path, name)).collect()))
    }

    pub(crate) fn by_regexp(config: &Config) -> Checked<Self> {
        let mut substitutions = Vec::new();
        for [paths, pattern, replacement] in entries(config, REGEXP, ["regexp", "pattern", "replace"])? {
            let paths = Pattern::new(&paths).map_err(|error| Problem::new(REGEXP, error))?;
            let pattern = Pattern::new(&pattern).map_err(|error| Problem::new(REGEXP, error))?;
            // A trial finds the mistakes in the replacement.
            pattern.replace_all("", &replacement).map_err(|error| Problem::new(REGEXP, error))?;
            substitutions.push(Substitution { paths, pattern, replacement });
        }
        Ok(Self::Substitutions(substitutions))
    }

    /// Renames the fields of the document at `path`. As in the Java connector, renamed fields move to the end, and
    /// the paths below them have the new name.
    pub(crate) fn apply(&self, path: &str, document: &mut Document) -> Result<()> {
        let mut renamed = Vec::new();
        for (old, mut value) in std::mem::take(document) {
            let new = self.new_name(&format!("{path}.{old}"), &old)?;
            if let Bson::Document(inner) = &mut value {
                self.apply(&format!("{path}.{new}"), inner)?;
            }
            if new == old {
                document.insert(old, value);
            } else {
                renamed.push((new, value));
            }
        }

        for (name, value) in renamed {
            if document.insert(&name, value).is_some() {
                return Err(Error::data(format_args!("renaming gives two fields the path {path:.100}.{name:.100}"))
                    .with_remedy("Choose another name. To rename a field to _id, list DocumentIdAdder afterwards."));
            }
        }
        Ok(())
    }

    fn new_name(&self, path: &str, name: &str) -> Result<String> {
        let mut name = name.to_owned();
        match self {
            Self::Mapping(names) => Ok(names.get(path).cloned().unwrap_or(name)),
            Self::Substitutions(substitutions) => {
                for Substitution { paths, pattern, replacement } in substitutions {
                    if paths.matches(path)? {
                        name = pattern.replace_all(&name, replacement)?;
                    }
                }
                Ok(name)
            }
        }
    }
}

/// The members `names` of each object in the JSON array that `key` is set to.
fn entries<const N: usize>(config: &Config, key: &str, names: [&str; N]) -> Checked<Vec<[String; N]>> {
    let invalid =
        || Problem::new(key, format!("must be a JSON array of objects with the strings {}", names.join(", ")));
    let text = given(config, key).unwrap_or("[]");

    // Configurations often use single quotes here, which need no escapes inside JSON.
    let text = if text.contains('"') { text.to_owned() } else { text.replace('\'', "\"") };
    let objects: Vec<Properties> = serde_json::from_str(&text).map_err(|_| invalid())?;
    if !objects.iter().all(|object| names.iter().all(|name| object.contains_key(*name))) {
        return Err(invalid());
    }
    Ok(objects.iter().map(|object| names.map(|name| object[name].clone())).collect())
}
