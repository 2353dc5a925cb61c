//! The operator's files: Kafka's `.properties`, and the JSON that the REST API takes.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_connect_api::Properties;
use highwater_text::properties;
use highwater_text::text_file;
use serde_json::value::RawValue;

use highwater_program::failure::Failure;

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
    /// It has a `name`, which by default is that of the file.
    pub config: Properties,
    /// The JSON's `initial_state` (KIP-980).
    pub initial_state: Option<String>,
}

type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Reads a file, whatever its extension.
pub(crate) fn read(path: &Path) -> Result<Contents, Failure> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let text = text_file::read(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
    text.and_then(|text| parse(&text, &stem)).map_err(|why| Failure::usage(format_args!("{}: {why}", path.display())))
}

/// Reads a file that must be a connector's.
pub(crate) fn read_connector(path: &Path) -> Result<ConnectorFile, Failure> {
    match read(path)? {
        Contents::Connector(file) => Ok(file),
        Contents::Worker(_) => Err(Failure::usage(format_args!("{}: connector.class is missing", path.display()))),
    }
}

fn parse(text: &str, default_name: &str) -> Result<Contents, String> {
    if text.contains('\0') {
        return Err("the file is not text, or is UTF-16 without a byte-order mark: save it as UTF-8".to_owned());
    }
    let mut file = if text.trim_start().starts_with(['{', '[']) {
        parse_json(text)?
    } else {
        let config: Properties = properties::parse(text).into_iter().collect();
        if !CONNECTOR_KEYS.iter().any(|key| config.contains_key(*key)) {
            return if config.is_empty() { Err("the file has no keys".into()) } else { Ok(Contents::Worker(config)) };
        }
        ConnectorFile { config, initial_state: None }
    };
    let name = file.config.get("name").map_or(default_name, |name| name.trim()).to_owned();
    file.config.insert("name".to_owned(), name);
    Ok(Contents::Connector(file))
}

fn parse_json(text: &str) -> Result<ConnectorFile, String> {
    let mut outer = object(text).map_err(|why| format!("invalid JSON: {why}"))?;
    let Some(inner) = outer.remove("config") else {
        return Ok(ConnectorFile { config: scalars(outer)?, initial_state: None });
    };
    let mut config = scalars(object(inner.get()).map_err(|why| format!("config: {why}"))?)?;
    // What GET returns has other fields too.
    outer.retain(|key, _| key == "name" || key == "initial_state");
    let mut outer = scalars(outer)?;
    if let Some(name) = outer.remove("name")
        && config.insert("name".to_owned(), name.clone()).is_some_and(|inner| inner.trim() != name.trim())
    {
        return Err("the name in config differs from the connector's name".to_owned());
    }
    Ok(ConnectorFile { config, initial_state: outer.remove("initial_state") })
}

fn object(text: &str) -> Result<Fields<'_>, String> {
    // An error about a type would quote the value.
    serde_json::from_str(text)
        .map_err(|error| if error.is_data() { "expected one object".into() } else { error.to_string() })
}

/// Numbers and booleans keep their spelling, and `null` leaves a key out.
fn scalars(fields: Fields<'_>) -> Result<Properties, String> {
    let scalar = |(key, value): (String, &RawValue)| match value.get().as_bytes()[0] {
        b'{' | b'[' => Err(format!("{key} must be a string; the items of a list are separated by commas")),
        b'"' => serde_json::from_str(value.get()).map_err(|error| format!("{key}: {error}")).map(|text| (key, text)),
        _ => Ok((key, value.get().to_owned())),
    };
    fields.into_iter().filter(|(_, value)| value.get() != "null").map(scalar).collect()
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
        let check = |text, expected: &str| assert_eq!(parse(text, "c").unwrap_err(), expected);
        check("# nothing", "the file has no keys");
        check("{\n\"a\": 1,\n}", "invalid JSON: trailing comma at line 3 column 1");
        check(r#"{"config": "hunter2"}"#, "config: expected one object");
        check(r#"{"topics": ["a"]}"#, "topics must be a string; the items of a list are separated by commas");
        check(r#"{"name": "a", "config": {"name": "b"}}"#, "the name in config differs from the connector's name");
    }
}
