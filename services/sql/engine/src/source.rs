//! A stream or a table: how the records of a topic become rows.

use std::collections::{BTreeMap, BTreeSet};

use highwater_formats::SchemaType;
use highwater_sql_expr::TimePattern;
use highwater_sql_syntax::ast::{Name, Properties, Role, SourceKind, unit_ms};
use highwater_sql_syntax::{Error, Result, Type, did_you_mean, fail};
use serde::{Deserialize, Serialize};

use crate::Columns;

/// The most columns of a source or a result.
pub(crate) const COLUMNS_MAX: usize = 1000;
pub(crate) const ROWTIME: &str = "ROWTIME";
pub(crate) const ROWPARTITION: &str = "ROWPARTITION";
pub(crate) const ROWOFFSET: &str = "ROWOFFSET";
pub(crate) const WINDOW_BOUNDS: [&str; 2] = ["WINDOWSTART", "WINDOWEND"];
const PROPERTIES: [&str; 18] = [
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
];
const ENCODINGS: [(&str, Encoding); 8] = [
    ("KAFKA", Encoding::Kafka),
    ("JSON", Encoding::Json),
    ("DELIMITED", Encoding::Delimited),
    ("NONE", Encoding::None),
    ("AVRO", Encoding::Avro),
    ("PROTOBUF", Encoding::Protobuf),
    ("PROTOBUF_NOSR", Encoding::ProtobufNosr),
    ("JSON_SR", Encoding::JsonSr),
];

/// A stream or a table.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// Its name.
    pub name: String,
    /// Stream or table.
    pub kind: SourceKind,
    /// Its topic.
    pub topic: String,
    /// Of the topic, when the source was created.
    pub(crate) partitions: i32,
    pub(crate) columns: Vec<Column>,
    pub(crate) key: Format,
    pub(crate) value: Format,
    /// The column that has a record's time, and its pattern if it is a string.
    pub(crate) timestamp: Option<(String, Option<String>)>,
    pub(crate) window: Option<KeyWindow>,
    pub(crate) is_read_only: bool,
    pub(crate) statement: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Column {
    pub name: String,
    pub ty: Type,
    pub role: Role,
}

/// What follows the key's own bytes in the topic of a windowed table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum KeyWindow {
    /// The start.
    Tumbling {
        size: i64,
    },
    Hopping {
        size: i64,
    },
    /// The end, and then the start.
    Session,
}

/// Of keys or values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Format {
    pub encoding: Encoding,
    /// Whether a single column is the field of a record, like several.
    pub wraps: bool,
    pub delimiter: char,
    /// The schema to write with. Without it, one is derived from the columns and registered.
    pub schema_id: Option<i32>,
    pub schema_name: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Encoding {
    Kafka,
    Json,
    Delimited,
    None,
    Avro,
    Protobuf,
    ProtobufNosr,
    JsonSr,
}

/// What a scan can put into a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Slot<'a> {
    /// A position among the key's columns, which the bounds of its window follow.
    Key(usize),
    Value(usize),
    Headers,
    Header(&'a str),
    Time,
    Partition,
    Offset,
}

/// A `WITH` clause of a source, by its keys in capitals.
pub(crate) struct With<'a>(BTreeMap<String, &'a (Name, String)>);

impl Source {
    /// A stream of JSON without columns.
    pub(crate) fn new(name: &str, topic: &str, partitions: i32) -> Self {
        Self {
            name: name.to_owned(),
            kind: SourceKind::Stream,
            topic: topic.to_owned(),
            partitions,
            columns: Vec::new(),
            key: Format::new(Encoding::Kafka, false),
            value: Format::new(Encoding::Json, true),
            timestamp: None,
            window: None,
            is_read_only: false,
            statement: String::new(),
        }
    }

    /// The columns of `SELECT *`.
    pub fn visible_columns(&self) -> Columns {
        let visible = self.layout().into_iter().filter(|(.., slot)| !slot.is_pseudo());
        visible.map(|(name, ty, _)| (name.to_owned(), ty.clone())).collect()
    }

    pub(crate) fn columns_in(&self, role: &Role) -> Columns {
        self.columns.iter().filter(|it| it.role == *role).map(|it| (it.name.clone(), it.ty.clone())).collect()
    }

    /// Those of its key columns, and of the bounds of its window.
    pub(crate) fn key_types(&self) -> Vec<Type> {
        self.layout()
            .into_iter()
            .filter(|(.., slot)| matches!(slot, Slot::Key(_)))
            .map(|(_, ty, _)| ty.clone())
            .collect()
    }

    /// All that a query can select: the key, its window, the other columns, and the pseudocolumns. Plans store
    /// positions in it.
    pub(crate) fn layout(&self) -> Vec<(&str, &Type, Slot<'_>)> {
        let keys = self.columns.iter().filter(|it| it.role == Role::Key).map(|it| (&*it.name, &it.ty));
        let bounds = self.window.iter().flat_map(|_| WINDOW_BOUNDS.map(|name| (name, &Type::BigInt)));
        let mut layout: Vec<_> =
            keys.chain(bounds).zip(0..).map(|((name, ty), at)| (name, ty, Slot::Key(at))).collect();
        let mut values = (0..).map(Slot::Value);
        layout.extend(self.columns.iter().filter_map(|Column { name, ty, role }| match role {
            Role::Key => None,
            Role::Value => Some((&**name, ty, values.next()?)),
            Role::Headers => Some((name, ty, Slot::Headers)),
            Role::Header(header) => Some((name, ty, Slot::Header(header))),
        }));
        layout.extend([
            (ROWTIME, &Type::BigInt, Slot::Time),
            (ROWPARTITION, &Type::Int, Slot::Partition),
            (ROWOFFSET, &Type::BigInt, Slot::Offset),
        ]);
        layout
    }

    /// Checks all but its formats.
    pub(crate) fn check(&self) -> Result<()> {
        let (layout, mut names) = (self.layout(), BTreeSet::new());
        if self.columns.len() > COLUMNS_MAX {
            fail!("{} has more than {COLUMNS_MAX} columns", self.name);
        }
        if let Some((name, ..)) = layout.iter().find(|(name, ..)| !names.insert(*name)) {
            fail!("{} has two columns named {name}, or it is a pseudocolumn: give it another name", self.name);
        }
        let headers =
            Type::Array(Type::Struct(vec![("KEY".into(), Type::String), ("VALUE".into(), Type::Bytes)]).into());
        for Column { name, ty, role } in &self.columns {
            match role {
                Role::Headers if *ty != headers => fail!("the type of {name} must be {headers}"),
                Role::Header(_) if *ty != Type::Bytes => fail!("the type of {name} must be BYTES"),
                _ if has_null_type(ty) => fail!("the type of {name} is unknown: use CAST(NULL AS type)"),
                Role::Key | Role::Value | Role::Headers | Role::Header(_) => {}
            }
        }
        if self.columns_in(&Role::Key).is_empty() && (self.kind == SourceKind::Table || self.window.is_some()) {
            fail!(
                "{} needs a {} column",
                self.name,
                if self.kind == SourceKind::Table { "PRIMARY KEY" } else { "KEY" }
            );
        }
        self.time_column().map(drop)
    }

    /// The position in the layout of the column that has a record's time, and its pattern.
    pub(crate) fn time_column(&self) -> Result<Option<(usize, Option<TimePattern>)>> {
        let Some((name, pattern)) = &self.timestamp else { return Ok(None) };
        let (layout, wanted) = (self.layout(), name.trim_matches('`'));
        let exact = layout.iter().position(|(it, ..)| *it == wanted);
        let Some(at) = exact.or_else(|| layout.iter().position(|(it, ..)| it.eq_ignore_ascii_case(wanted))) else {
            fail!("TIMESTAMP names no column: {name}{}", did_you_mean(name, layout.iter().map(|it| it.0)))
        };
        match (layout[at].1, pattern) {
            (Type::String, Some(pattern)) => Ok(Some((at, Some(TimePattern::new(pattern, None)?)))),
            (Type::BigInt | Type::Timestamp, None) => Ok(Some((at, None))),
            _ => fail!("the TIMESTAMP column must be a BIGINT, a TIMESTAMP, or a STRING with a TIMESTAMP_FORMAT"),
        }
    }
}

fn has_null_type(ty: &Type) -> bool {
    *ty == Type::Null || ty.parts().into_iter().any(has_null_type)
}

impl Slot<'_> {
    pub fn is_pseudo(self) -> bool {
        matches!(self, Self::Time | Self::Partition | Self::Offset)
    }
}

impl Format {
    pub fn new(encoding: Encoding, wraps: bool) -> Self {
        Self { encoding, wraps, delimiter: ',', schema_id: None, schema_name: None }
    }
}

impl Encoding {
    pub fn name(self) -> &'static str {
        ENCODINGS.iter().find(|(_, it)| *it == self).map_or("", |(name, _)| name)
    }

    /// The language of its schemas in the registry.
    pub fn language(self) -> Option<SchemaType> {
        match self {
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::JsonSr => Some(SchemaType::Json),
            Self::Kafka | Self::Json | Self::Delimited | Self::None | Self::ProtobufNosr => None,
        }
    }
}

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
        self.parsed(key, "a positive number", |it| it.trim().parse().ok().filter(|it| *it > 0))
    }

    /// The encoding that it names for `part`, which is `KEY` or `VALUE`.
    pub fn encoding(&self, part: &str) -> Result<Option<Encoding>> {
        let names = ENCODINGS.map(|(name, _)| name).join(", ");
        let find = |text: &str| ENCODINGS.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|it| it.1);
        let named = |key: &str| self.parsed(key, &format!("one of {names}"), find);
        Ok(named(&format!("{part}_FORMAT"))?.or(named("FORMAT")?))
    }

    /// Applies all that it says about formats and time.
    pub fn apply(&self, source: &mut Source) -> Result<()> {
        for (part, format) in [("KEY", &mut source.key), ("VALUE", &mut source.value)] {
            let delimiter =
                self.parsed(&format!("{part}_DELIMITER"), "one character, SPACE or TAB", |text| match text {
                    "SPACE" => Some(' '),
                    "TAB" => Some('\t'),
                    _ => text.parse().ok(),
                })?;
            format.encoding = self.encoding(part)?.unwrap_or(format.encoding);
            format.delimiter = delimiter.unwrap_or(format.delimiter);
            format.schema_id = self.positive(&format!("{part}_SCHEMA_ID"))?;
            format.schema_name = self.text(&format!("{part}_SCHEMA_FULL_NAME")).map(str::to_owned);
        }
        source.key.wraps = false;
        source.value.wraps =
            self.parsed("WRAP_SINGLE_VALUE", "true or false", |it| it.to_lowercase().parse().ok())?.unwrap_or(true);
        source.timestamp =
            self.text("TIMESTAMP").map(|name| (name.to_owned(), self.text("TIMESTAMP_FORMAT").map(str::to_owned)));
        source.window = self.window()?.or(source.window);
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
