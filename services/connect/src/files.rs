//! The operator's files: Kafka's `.properties`, and the JSON that the REST API takes.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_connect_api::Properties;
use highwater_program::failure::Failure;
use highwater_text::{Comments, properties, text_file};
use serde_json::value::RawValue;

/// The largest file.
pub(crate) const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Keys that a worker's file does not have.
const CONNECTOR_KEYS: [&str; 5] = ["connector.class", "name", "tasks.max", "topic", "topics"];

/// What a file configures.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Contents {
    Worker(Properties),
    Connector(ConnectorFile),
}

/// One connector.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ConnectorFile {
    /// The connector's keys. They always include `name`, by default the file's name without its extension.
    pub config: Properties,
    /// The JSON's `initial_state` (KIP-980).
    pub initial_state: Option<String>,
}

/// Why a file cannot be used. No message contains a value, which may be a secret.
#[derive(Debug, thiserror::Error)]
enum FileError {
    #[error(transparent)]
    Unreadable(#[from] text_file::TextError),
    #[error("the file has no keys")]
    NoKeys,
    #[error("invalid JSON: {}", without_value(.0))]
    InvalidJson(serde_json::Error),
    #[error("config: {}", without_value(.0))]
    InvalidConfig(serde_json::Error),
    #[error("{key} must be a string; the items of a list are separated by commas")]
    NotScalar { key: String },
    #[error("{key}: {source}")]
    InvalidString { key: String, source: serde_json::Error },
    #[error("the name in config differs from the connector's name")]
    ConflictingNames,
}

/// The fields of a JSON object, with their values still as text.
type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Reads a file, whatever its extension.
pub(crate) fn read(path: &Path) -> Result<Contents, Failure> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    // No line of valid JSON looks like a comment of a properties file.
    let text = text_file::read(path, FILE_BYTES_MAX, Comments::Properties).map_err(FileError::from);
    let contents = text.and_then(|text| parse(&text, &stem));
    contents.map_err(|why| Failure::usage(format_args!("{}: {why}", path.display())))
}

/// Reads a file that must be a connector's.
pub(crate) fn read_connector(path: &Path) -> Result<ConnectorFile, Failure> {
    match read(path)? {
        Contents::Connector(file) => Ok(file),
        Contents::Worker(_) => Err(Failure::usage(format_args!("{}: connector.class is missing", path.display()))),
    }
}

fn parse(text: &str, default_name: &str) -> Result<Contents, FileError> {
    let mut file = if text.trim_start().starts_with(['{', '[']) {
        parse_json(text)?
    } else {
        let config: Properties = properties::parse(text).into_iter().collect();
        if !CONNECTOR_KEYS.iter().any(|key| config.contains_key(*key)) {
            return if config.is_empty() { Err(FileError::NoKeys) } else { Ok(Contents::Worker(config)) };
        }
        ConnectorFile { config, initial_state: None }
    };

    let name = file.config.get("name").map_or(default_name, |name| name.trim()).to_owned();
    file.config.insert("name".to_owned(), name);
    Ok(Contents::Connector(file))
}

/// Parses a flat object of keys, or an object that has them in its field `config`.
fn parse_json(text: &str) -> Result<ConnectorFile, FileError> {
    let mut outer: Fields<'_> = serde_json::from_str(text).map_err(FileError::InvalidJson)?;
    let Some(inner) = outer.remove("config") else {
        return Ok(ConnectorFile { config: scalars(outer)?, initial_state: None });
    };
    let inner = serde_json::from_str(inner.get()).map_err(FileError::InvalidConfig)?;
    let mut config = scalars(inner)?;

    // What GET returns has other fields too.
    outer.retain(|key, _| key == "name" || key == "initial_state");
    let mut outer = scalars(outer)?;

    if let Some(name) = outer.remove("name") {
        if config.get("name").is_some_and(|inner_name| inner_name.trim() != name.trim()) {
            return Err(FileError::ConflictingNames);
        }
        config.insert("name".to_owned(), name);
    }
    Ok(ConnectorFile { config, initial_state: outer.remove("initial_state") })
}

/// The fields as properties. Numbers and booleans keep their spelling, and `null` leaves a key out.
fn scalars(fields: Fields<'_>) -> Result<Properties, FileError> {
    let mut properties = Properties::new();
    for (key, value) in fields {
        let text = match value.get() {
            "null" => continue,
            json if json.starts_with(['{', '[']) => return Err(FileError::NotScalar { key }),
            json if json.starts_with('"') => {
                serde_json::from_str(json).map_err(|source| FileError::InvalidString { key: key.clone(), source })?
            }
            json => json.to_owned(),
        };
        properties.insert(key, text);
    }
    Ok(properties)
}

/// Why a text is not a JSON object. Serde's own message about a wrong type would quote the value.
fn without_value(error: &serde_json::Error) -> String {
    if error.is_data() { "expected one object".to_owned() } else { error.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_connector_reads_the_same() {
        let expected = parse("name=c\nsize=1.50\non=true", "other").unwrap();
        assert!(matches!(expected, Contents::Connector(_)));
        for text in [
            r#"{"name": "c", "config": {"size": 1.50, "on": true, "gone": null}, "tasks": [], "type": "sink"}"#,
            r#" {"name": " c", "size": "1.50", "on": "true"}"#,
            r#"{"size": 1.50, "on": true}"#,
        ] {
            assert_eq!(parse(text, "c").unwrap(), expected, "{text}");
        }
        assert!(matches!(parse("group.id=g", "c"), Ok(Contents::Worker(_))));
    }

    #[test]
    fn a_mistake_is_named_without_a_value() {
        let check = |text, expected: &str| assert_eq!(parse(text, "c").unwrap_err().to_string(), expected);
        check("# nothing", "the file has no keys");
        check("{\n\"a\": 1,\n}", "invalid JSON: trailing comma at line 3 column 1");
        check(r#"{"config": "hunter2"}"#, "config: expected one object");
        check(r#"{"topics": ["a"]}"#, "topics must be a string; the items of a list are separated by commas");
        check(r#"{"name": "a", "config": {"name": "b"}}"#, "the name in config differs from the connector's name");
    }
}
