//! A stream or a table: how the records of a topic become rows.

mod with;

use std::collections::BTreeSet;

use highwater_formats::SchemaType;
use highwater_sql_expr::DateFormat;
use highwater_sql_syntax::ast::{Role, SourceKind};
use highwater_sql_syntax::{Error, Result, Type, did_you_mean, fail};
use serde::{Deserialize, Serialize};

pub(crate) use self::with::With;
use crate::codec::Coverage;
use crate::{Columns, Owner};

/// The most columns of a source or a result.
pub(crate) const COLUMNS_MAX: usize = 1000;
pub(crate) const ROWTIME: &str = "ROWTIME";
pub(crate) const ROWPARTITION: &str = "ROWPARTITION";
pub(crate) const ROWOFFSET: &str = "ROWOFFSET";
pub(crate) const WINDOW_BOUNDS: [&str; 2] = ["WINDOWSTART", "WINDOWEND"];
const ENCODINGS: [(&str, Encoding); 10] = [
    ("KAFKA", Encoding::Kafka),
    ("JSON", Encoding::Json),
    ("DELIMITED", Encoding::Delimited),
    ("NONE", Encoding::None),
    ("AVRO", Encoding::Avro),
    ("PROTOBUF", Encoding::Protobuf),
    ("PROTOBUF_NOSR", Encoding::ProtobufNosr),
    ("JSON_SR", Encoding::JsonSr),
    ("DEBEZIUM_JSON", Encoding::DebeziumJson),
    ("DEBEZIUM_AVRO", Encoding::DebeziumAvro),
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
    /// Who has created it, if the brokers have said so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The topics of its name that its creator was entitled to hide. `None` if it has no owner, or is from before 0.1.6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_topics: Option<Vec<String>>,
    /// The topic's partition count when the source was created.
    pub(crate) partitions: i32,
    pub(crate) columns: Vec<Column>,
    pub(crate) key: Format,
    pub(crate) value: Format,
    /// The column that has a record's time, and its pattern if it is a string.
    pub(crate) timestamp: Option<(String, Option<String>)>,
    pub(crate) window: Option<KeyWindow>,
    /// For a captured table: what it has declared about the rows that a repair does not send again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) deletes_stale_rows: Option<bool>,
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

/// How the keys or the values of a source are serialized.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Format {
    pub encoding: Encoding,
    /// Whether a single column is the field of a record, like several.
    pub wraps: bool,
    pub delimiter: char,
    /// The schema to write with. Without it, one is derived from the columns and registered.
    pub schema_id: Option<i32>,
    pub schema_name: Option<String>,
    /// For a topic that is not declared: its columns, with the names that the records have. They are read exactly.
    #[serde(skip)]
    pub inferred: Option<Columns>,
    /// For such a topic: where a field that they lack is an error.
    #[serde(skip)]
    pub coverage: Coverage,
}

/// The key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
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
    DebeziumJson,
    DebeziumAvro,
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
            deletes_stale_rows: None,
            is_read_only: false,
            statement: String::new(),
            owner: None,
            hidden_topics: None,
        }
    }

    /// The columns of `SELECT *`.
    pub fn visible_columns(&self) -> Columns {
        let visible = self.layout().into_iter().filter(|(.., slot)| !slot.is_pseudo());
        visible.map(|(name, ty, _)| (name.to_owned(), ty.clone())).collect()
    }

    pub(crate) fn columns_in(&self, role: &Role) -> Columns {
        let columns = self.columns.iter().filter(|column| column.role == *role);
        columns.map(|column| (column.name.clone(), column.ty.clone())).collect()
    }

    pub(crate) fn format(&self, part: Part) -> &Format {
        match part {
            Part::Key => &self.key,
            Part::Value => &self.value,
        }
    }

    /// The registry's subject for its keys or values.
    pub(crate) fn subject(&self, part: Part) -> String {
        format!("{}-{}", self.topic, part.name())
    }

    /// The types of the key columns, and of the window's bounds.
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
        let mut layout = Vec::new();
        for column in self.columns.iter().filter(|column| column.role == Role::Key) {
            layout.push((column.name.as_str(), &column.ty, Slot::Key(layout.len())));
        }
        if self.window.is_some() {
            for name in WINDOW_BOUNDS {
                layout.push((name, &Type::BigInt, Slot::Key(layout.len())));
            }
        }

        let mut values = 0;
        for Column { name, ty, role } in &self.columns {
            let slot = match role {
                Role::Key => continue,
                Role::Value => Slot::Value(values),
                Role::Headers => Slot::Headers,
                Role::Header(header) => Slot::Header(header),
            };
            values += usize::from(*role == Role::Value);
            layout.push((name, ty, slot));
        }

        layout.extend([
            (ROWTIME, &Type::BigInt, Slot::Time),
            (ROWPARTITION, &Type::Int, Slot::Partition),
            (ROWOFFSET, &Type::BigInt, Slot::Offset),
        ]);
        layout
    }

    /// Checks all but its formats.
    pub(crate) fn check(&self) -> Result<()> {
        if self.columns.len() > COLUMNS_MAX {
            fail!("{} has more than {COLUMNS_MAX} columns", self.name);
        }

        let mut names = BTreeSet::new();
        if let Some((name, ..)) = self.layout().iter().find(|(name, ..)| !names.insert(*name)) {
            fail!("{} has two columns named {name}, or it is a pseudocolumn: give it another name", self.name);
        }
        for column in &self.columns {
            column.check()?;
        }

        let is_table = self.kind == SourceKind::Table;
        if self.columns_in(&Role::Key).is_empty() && (is_table || self.window.is_some()) {
            fail!("{} needs a {} column", self.name, if is_table { "PRIMARY KEY" } else { "KEY" });
        }
        if self.key.encoding.is_debezium() || self.value.encoding.is_debezium() && !is_table {
            fail!("Debezium's formats are for the values of a table; a stream declares the fields of the events");
        }
        if self.value.encoding.is_debezium() && self.columns_in(&Role::Value).is_empty() {
            fail!("{} must declare a column besides its key, since those of change events are not inferred", self.name);
        }
        self.time_column().map(drop)
    }

    /// The position in the layout of the column that has a record's time, and its pattern.
    pub(crate) fn time_column(&self) -> Result<Option<(usize, Option<DateFormat>)>> {
        let Some((name, pattern)) = &self.timestamp else { return Ok(None) };
        let layout = self.layout();
        let names = layout.iter().map(|(name, ..)| *name);
        let Some(at) = position_of_name(names.clone(), name.trim_matches('`')) else {
            fail!("TIMESTAMP names no column: {name}{}", did_you_mean(name, names))
        };

        match (layout[at].1, pattern) {
            (Type::String, Some(pattern)) => {
                let pattern = DateFormat::stored(pattern).map_err(Error::new)?;
                Ok(Some((at, Some(pattern))))
            }
            (Type::BigInt | Type::Timestamp, None) => Ok(Some((at, None))),
            _ => fail!("the TIMESTAMP column must be a BIGINT, a TIMESTAMP, or a STRING with a TIMESTAMP_FORMAT"),
        }
    }
}

impl Column {
    fn check(&self) -> Result<()> {
        let Self { name, ty, role } = self;
        let header = Type::Struct(vec![("KEY".into(), Type::String), ("VALUE".into(), Type::Bytes)]);
        let headers = Type::Array(header.into());

        match role {
            Role::Headers if *ty != headers => fail!("the type of {name} must be {headers}"),
            Role::Header(_) if *ty != Type::Bytes => fail!("the type of {name} must be BYTES"),
            _ if has_null_type(ty) => fail!("the type of {name} is unknown: use CAST(NULL AS type)"),
            Role::Key | Role::Value | Role::Headers | Role::Header(_) => Ok(()),
        }
    }
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    pub fn role(self) -> Role {
        match self {
            Self::Key => Role::Key,
            Self::Value => Role::Value,
        }
    }

    /// The name of its column, if it is a single value that nobody has declared.
    pub fn column_name(self) -> &'static str {
        match self {
            Self::Key => "ROWKEY",
            Self::Value => "ROWVAL",
        }
    }
}

impl Slot<'_> {
    pub fn is_pseudo(self) -> bool {
        matches!(self, Self::Time | Self::Partition | Self::Offset)
    }
}

impl Format {
    pub fn new(encoding: Encoding, wraps: bool) -> Self {
        Self {
            encoding,
            wraps,
            delimiter: ',',
            schema_id: None,
            schema_name: None,
            inferred: None,
            coverage: Coverage::None,
        }
    }

    /// Whether this many columns are serialized as the fields of a record, and not as one bare value.
    pub fn is_wrapped(&self, column_count: usize) -> bool {
        let is_message = matches!(self.encoding, Encoding::Protobuf | Encoding::ProtobufNosr | Encoding::Delimited);
        column_count != 1 || is_message || self.wraps && self.encoding != Encoding::Kafka
    }
}

impl Encoding {
    pub fn name(self) -> &'static str {
        ENCODINGS.iter().find(|(_, encoding)| *encoding == self).map_or("", |(name, _)| name)
    }

    pub fn is_debezium(self) -> bool {
        self != self.without_envelope()
    }

    /// The encoding of Debezium's events, or itself.
    pub fn without_envelope(self) -> Self {
        match self {
            Self::DebeziumJson => Self::Json,
            Self::DebeziumAvro => Self::Avro,
            plain => plain,
        }
    }

    /// The language of its schemas in the registry.
    pub fn language(self) -> Option<SchemaType> {
        match self {
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::JsonSr => Some(SchemaType::Json),
            Self::Kafka | Self::Json | Self::Delimited | Self::None | Self::ProtobufNosr => None,
            // Their schemas describe events, and not rows.
            Self::DebeziumJson | Self::DebeziumAvro => None,
        }
    }
}

/// The position of a name, or else of the first that differs only in case.
pub(crate) fn position_of_name<'a>(mut names: impl Iterator<Item = &'a str> + Clone, wanted: &str) -> Option<usize> {
    names.clone().position(|name| name == wanted).or_else(|| names.position(|name| name.eq_ignore_ascii_case(wanted)))
}

fn has_null_type(ty: &Type) -> bool {
    *ty == Type::Null || ty.parts().into_iter().any(has_null_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_layout_that_stored_plans_refer_to_is_fixed() {
        let roles = [("A", Role::Value), ("H", Role::Headers), ("K", Role::Key), ("B", Role::Value)];
        let columns = roles.map(|(name, role)| Column { name: name.to_owned(), ty: Type::Int, role }).into();
        let source = Source { columns, window: Some(KeyWindow::Session), ..Source::new("S", "s", 1) };

        let layout = source.layout();
        let names: Vec<_> = layout.iter().map(|(name, ..)| *name).collect();
        assert_eq!(names, ["K", "WINDOWSTART", "WINDOWEND", "A", "H", "B", ROWTIME, ROWPARTITION, ROWOFFSET]);
        assert!(layout[2].2 == Slot::Key(2) && layout[5].2 == Slot::Value(1));
    }
}
