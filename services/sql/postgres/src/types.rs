//! PostgreSQL's types, their Arrow types, and their text and binary formats.
//!
//! Deliberately absent: infinite dates and timestamps, a `numeric` that is not finite, and arrays with other lower
//! bounds than 1. Arrow has no values for them.

mod binary;
mod datetime;
mod datum;
mod float;
mod input;
mod interval;
pub mod ksql;
mod numeric;
mod output;

use datafusion::arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};

pub(crate) use self::binary::binary_to_text;
pub(crate) use self::datetime::{parse_offset, zone_name};
pub(crate) use self::datum::Datum;
pub(crate) use self::input::{exact_numeric, from_text, parse_bool};
pub(crate) use self::output::to_text;

/// The key in a field's metadata that names its PostgreSQL type, where several have one Arrow type.
pub(crate) const TYPE_KEY: &str = "pg_type";

/// Every type apart from arrays.
pub(crate) static TYPES: &[BaseType] = &[
    base("bool", "boolean", 16, 1000, 1, 'B', Storage::Boolean),
    base("int2", "smallint", 21, 1005, 2, 'N', Storage::Int16),
    base("int4", "integer", 23, 1007, 4, 'N', Storage::Int32),
    base("int8", "bigint", 20, 1016, 8, 'N', Storage::Int64),
    base("float4", "real", 700, 1021, 4, 'N', Storage::Float32),
    base("float8", "double precision", 701, 1022, 8, 'N', Storage::Float64),
    base("numeric", "numeric", 1700, 1231, -1, 'N', Storage::Decimal),
    base("text", "text", 25, 1009, -1, 'S', Storage::Text),
    base("bytea", "bytea", 17, 1001, -1, 'U', Storage::Bytes),
    base("date", "date", 1082, 1182, 4, 'D', Storage::Date),
    base("time", "time without time zone", 1083, 1183, 8, 'D', Storage::Time),
    base("timestamp", "timestamp without time zone", 1114, 1115, 8, 'D', Storage::Timestamp),
    base("timestamptz", "timestamp with time zone", 1184, 1185, 8, 'D', Storage::Instant),
    base("interval", "interval", 1186, 1187, 16, 'T', Storage::Interval),
    base("record", "record", 2249, 2287, -1, 'P', Storage::Record),
    // A field has one of the following types only if it is marked.
    base("varchar", "character varying", 1043, 1015, -1, 'S', Storage::Text),
    base("bpchar", "character", 1042, 1014, -1, 'S', Storage::Text),
    base("name", "name", 19, 1003, 64, 'S', Storage::Text),
    base("char", "\"char\"", 18, 1002, 1, 'Z', Storage::Text),
    base("json", "json", 114, 199, -1, 'U', Storage::Text),
    base("jsonb", "jsonb", 3802, 3807, -1, 'U', Storage::Text),
    base("uuid", "uuid", 2950, 2951, 16, 'U', Storage::Text),
    base("void", "void", 2278, 0, 4, 'P', Storage::Text),
    base("oid", "oid", 26, 1028, 4, 'N', Storage::Oid),
    // These hold the name of their object.
    base("regclass", "regclass", 2205, 2210, 4, 'N', Storage::Text),
    base("regnamespace", "regnamespace", 4089, 4090, 4, 'N', Storage::Text),
    base("regproc", "regproc", 24, 1008, 4, 'N', Storage::Text),
    base("regrole", "regrole", 4096, 4097, 4, 'N', Storage::Text),
    base("regtype", "regtype", 2206, 2211, 4, 'N', Storage::Text),
];

/// A type of PostgreSQL. Arrays of any number of dimensions have the same type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PgType {
    /// The type itself, or that of its elements.
    pub(crate) base: &'static BaseType,
    pub(crate) is_array: bool,
}

/// A row of `pg_type`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct BaseType {
    /// Such as `int4`.
    pub name: &'static str,
    /// Such as `integer`.
    pub sql_name: &'static str,
    pub oid: u32,
    /// 0 if there are no arrays of it.
    pub array_oid: u32,
    /// In bytes; -1 if it varies.
    pub length: i16,
    pub category: char,
    storage: Storage,
}

/// How a type's values are held in Arrow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Storage {
    Boolean,
    Int16,
    Int32,
    Int64,
    /// An unsigned integer of 32 bits, in an `Int64`.
    Oid,
    Float32,
    Float64,
    Decimal,
    Text,
    Bytes,
    Date,
    Time,
    Timestamp,
    /// A timestamp with a time zone.
    Instant,
    Interval,
    Record,
}

impl PgType {
    /// The type of a field. An array's mark is on its own field or on that of its elements. A mark that does not fit
    /// the Arrow type is ignored, since DataFusion keeps it through casts.
    pub(crate) fn of(field: &Field) -> Self {
        let mut element = field;
        let mut mark = field.metadata().get(TYPE_KEY);
        while let Some(inner) = element_of(element.data_type()) {
            element = inner;
            mark = inner.metadata().get(TYPE_KEY).or(mark);
        }

        let storage = Storage::of(element.data_type());
        let fits =
            |base: &&BaseType| base.storage == storage || (base.storage == Storage::Oid && storage == Storage::Int64);
        let marked = mark.and_then(|name| Self::named(name)).map(|ty| ty.base).filter(fits);
        let base = marked.or_else(|| TYPES.iter().find(fits)).expect("each storage has a type");
        Self { base, is_array: element_of(field.data_type()).is_some() }
    }

    /// The type of a name such as `int4`, `integer`, `_int4` or `integer[]`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let element = name.strip_prefix('_').or(name.strip_suffix("[]"));
        let name = element.unwrap_or(name);
        let base = TYPES.iter().find(|base| base.name == name || base.sql_name == name)?;
        Some(Self { base, is_array: element.is_some() })
    }

    pub(crate) fn with_oid(oid: u32) -> Option<Self> {
        let base = TYPES.iter().find(|base| oid != 0 && (base.oid == oid || base.array_oid == oid))?;
        Some(Self { base, is_array: base.oid != oid })
    }

    /// Its identifier in `pg_type` and in the protocol.
    pub fn oid(self) -> u32 {
        if self.is_array { self.base.array_oid } else { self.base.oid }
    }

    /// The size of its values in bytes; -1 if that varies.
    pub fn length(self) -> i16 {
        if self.is_array { -1 } else { self.base.length }
    }

    /// Its name as `format_type` gives it, such as `integer[]`.
    pub fn sql_name(self) -> String {
        format!("{}{}", self.base.sql_name, if self.is_array { "[]" } else { "" })
    }

    /// Whether values of an Arrow type can be sent as this type.
    pub(crate) fn describes(self, data_type: &DataType) -> bool {
        let actual = Self::of(&marked(Field::new("", data_type.clone(), true), self.base.name));
        actual.is_array == self.is_array && actual.base.storage == self.base.storage
    }

    /// A nullable field of this type, marked if necessary. A `numeric` gets 10 digits after the point.
    pub(crate) fn field(self, name: &str, time_zone: &str) -> Field {
        let element = self.base.storage.data_type(time_zone);
        let field = Field::new(name, if self.is_array { DataType::new_list(element, true) } else { element }, true);
        if Self::of(&field) == self { field } else { marked(field, self.base.name) }
    }
}

impl Storage {
    fn of(data_type: &DataType) -> Self {
        match data_type {
            DataType::Boolean => Self::Boolean,
            DataType::Int8 | DataType::UInt8 | DataType::Int16 => Self::Int16,
            DataType::UInt16 | DataType::Int32 => Self::Int32,
            DataType::UInt32 | DataType::Int64 | DataType::UInt64 => Self::Int64,
            DataType::Float16 | DataType::Float32 => Self::Float32,
            DataType::Float64 => Self::Float64,
            DataType::Decimal32(..) | DataType::Decimal64(..) | DataType::Decimal128(..) | DataType::Decimal256(..) => {
                Self::Decimal
            }
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
                Self::Bytes
            }
            DataType::Date32 | DataType::Date64 => Self::Date,
            DataType::Time32(_) | DataType::Time64(_) => Self::Time,
            DataType::Timestamp(_, None) => Self::Timestamp,
            DataType::Timestamp(_, Some(_)) => Self::Instant,
            DataType::Interval(_) | DataType::Duration(_) => Self::Interval,
            DataType::Struct(_) => Self::Record,
            DataType::Dictionary(_, values) => Self::of(values),
            _ => Self::Text,
        }
    }

    fn data_type(self, time_zone: &str) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::Int16 => DataType::Int16,
            Self::Int32 => DataType::Int32,
            Self::Int64 | Self::Oid => DataType::Int64,
            Self::Float32 => DataType::Float32,
            Self::Float64 => DataType::Float64,
            Self::Decimal => DataType::Decimal128(38, 10),
            Self::Text => DataType::Utf8,
            Self::Bytes => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Time => DataType::Time64(TimeUnit::Microsecond),
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Self::Instant => DataType::Timestamp(TimeUnit::Microsecond, Some(time_zone.into())),
            Self::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
            Self::Record => DataType::Struct(Default::default()),
        }
    }
}

/// Marks a field as having the type of this name in `pg_type`, such as `json`.
pub(crate) fn marked(field: Field, type_name: &str) -> Field {
    field.with_metadata([(TYPE_KEY.to_owned(), type_name.to_owned())].into())
}

fn element_of(data_type: &DataType) -> Option<&Field> {
    match data_type {
        DataType::List(element) | DataType::LargeList(element) | DataType::FixedSizeList(element, _) => Some(element),
        _ => None,
    }
}

const fn base(
    name: &'static str,
    sql_name: &'static str,
    oid: u32,
    array_oid: u32,
    length: i16,
    category: char,
    storage: Storage,
) -> BaseType {
    BaseType { name, sql_name, oid, array_oid, length, category, storage }
}
