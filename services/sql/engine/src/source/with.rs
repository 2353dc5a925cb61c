//! The `WITH` clause of a stream or a table.

use std::collections::BTreeMap;

use highwater_sql_expr::{DateFormat, Dialect, Purpose};
use highwater_sql_syntax::ast::{Name, Properties, unit_ms};
use highwater_sql_syntax::{Error, Result, did_you_mean, fail};

use super::{ENCODINGS, Encoding, Format, KeyWindow, Part, Source};
use crate::repairs::DELETE_PROPERTY;

const PROPERTIES: [&str; 19] = [
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "RETENTION_MS",
    "FORMAT",
    "KEY_FORMAT",
    "VALUE_FORMAT",
    "TIMESTAMP",
    "TIMESTAMP_FORMAT",
    "WINDOW_TYPE",
    "WINDOW_SIZE",
    "WRAP_SINGLE_VALUE",
    "KEY_DELIMITER",
    "VALUE_DELIMITER",
    "KEY_SCHEMA_ID",
    "VALUE_SCHEMA_ID",
    "KEY_SCHEMA_FULL_NAME",
    "VALUE_SCHEMA_FULL_NAME",
    DELETE_PROPERTY,
];

/// A `WITH` clause of a source, by its keys in capitals.
pub(crate) struct With<'a>(BTreeMap<String, &'a (Name, String)>);

impl<'a> With<'a> {
    pub fn new(properties: &'a Properties) -> Result<Self> {
        let mut known = BTreeMap::new();
        for property @ (name, _) in properties {
            let key = name.text.to_uppercase().replace("VALUE_AVRO_SCHEMA", "VALUE_SCHEMA");
            if !PROPERTIES.contains(&&*key) {
                fail!(name.span => "there is no property {key}{}", did_you_mean(&key, PROPERTIES));
            }
            if known.insert(key, property).is_some() {
                fail!(name.span => "the property is set twice");
            }
        }
        Ok(Self(known))
    }

    pub fn text(&self, key: &str) -> Option<&'a str> {
        self.0.get(key).map(|(_, value)| value.as_str())
    }

    pub fn parsed<T>(&self, key: &str, expected: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>> {
        let Some((name, value)) = self.0.get(key) else { return Ok(None) };
        parse(value).map(Some).ok_or_else(|| Error::new(format_args!("{key} must be {expected}")).at(name.span))
    }

    pub fn positive(&self, key: &str) -> Result<Option<i32>> {
        self.parsed(key, "a positive number", |text| text.trim().parse().ok().filter(|number| *number > 0))
    }

    /// The encoding that it names for keys or values.
    pub fn encoding(&self, part: Part) -> Result<Option<Encoding>> {
        let names = ENCODINGS.map(|(name, _)| name).join(", ");
        let find = |text: &str| {
            ENCODINGS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, encoding)| encoding)
        };
        let named = |key: &str| self.parsed(key, &format!("one of {names}"), find);
        Ok(named(&property(part, "FORMAT"))?.or(named("FORMAT")?))
    }

    /// Applies all that it says about formats and time.
    pub fn apply(&self, source: &mut Source) -> Result<()> {
        self.apply_format(Part::Key, &mut source.key)?;
        self.apply_format(Part::Value, &mut source.value)?;

        // Debezium's key is a record even of one column, and by default from the same converter as the value.
        source.key.wraps = source.value.encoding.is_debezium();
        if source.key.wraps {
            source.key.encoding = self.encoding(Part::Key)?.unwrap_or(source.value.encoding).without_envelope();
        }
        source.value.wraps = self.flag("WRAP_SINGLE_VALUE")?.unwrap_or(true);

        source.deletes_stale_rows = self.flag(DELETE_PROPERTY)?;
        if source.deletes_stale_rows.is_some() && !source.value.encoding.is_debezium() {
            fail!("{DELETE_PROPERTY} is only for Debezium's formats");
        }

        if let Some(pattern) = self.text("TIMESTAMP_FORMAT") {
            DateFormat::new(pattern, Dialect::DateTimeFormatter, Purpose::Parse).map_err(Error::new)?;
        }
        source.timestamp =
            self.text("TIMESTAMP").map(|name| (name.to_owned(), self.text("TIMESTAMP_FORMAT").map(str::to_owned)));
        source.window = self.window()?.or(source.window);
        Ok(())
    }

    fn flag(&self, key: &str) -> Result<Option<bool>> {
        self.parsed(key, "true or false", |text| text.to_lowercase().parse().ok())
    }

    fn apply_format(&self, part: Part, format: &mut Format) -> Result<()> {
        let delimiter = self.parsed(&property(part, "DELIMITER"), "one character, SPACE or TAB", parse_delimiter)?;
        format.delimiter = delimiter.unwrap_or(format.delimiter);
        format.encoding = self.encoding(part)?.unwrap_or(format.encoding);
        format.schema_id = self.positive(&property(part, "SCHEMA_ID"))?;
        format.schema_name = self.text(&property(part, "SCHEMA_FULL_NAME")).map(str::to_owned);
        Ok(())
    }

    fn window(&self) -> Result<Option<KeyWindow>> {
        let size = self.parsed("WINDOW_SIZE", "a duration such as '10 MINUTES'", |text| {
            let (count, unit) = text.trim().split_once(' ')?;
            i64::from(count.parse::<u32>().ok()?).checked_mul(unit_ms(&unit.trim().to_uppercase())?)
        })?;
        self.parsed("WINDOW_TYPE", "SESSION, or TUMBLING or HOPPING with a WINDOW_SIZE", |text| {
            match &*text.to_uppercase() {
                "SESSION" => Some(KeyWindow::Session),
                "TUMBLING" => Some(KeyWindow::Tumbling { size: size? }),
                "HOPPING" => Some(KeyWindow::Hopping { size: size? }),
                _ => None,
            }
        })
    }
}

/// The name of a property that keys and values both have, such as `KEY_FORMAT`.
fn property(part: Part, suffix: &str) -> String {
    format!("{}_{suffix}", part.name().to_uppercase())
}

fn parse_delimiter(text: &str) -> Option<char> {
    match text {
        "SPACE" => Some(' '),
        "TAB" => Some('\t'),
        _ => text.parse().ok(),
    }
}
