//! A parsed schema: its types in one table, with every name resolved to a position.
//!
//! Named types can form cycles, and chains far longer than `DEPTH_MAX`. Only the nesting of unnamed types is bounded
//! by the depth of the text, so only they may be walked by plain recursion.

use std::collections::BTreeMap;
use std::f64::consts::LOG10_2;
use std::ops::Index;

use bytes::Bytes;

use crate::json::Json;
use crate::model::{CodecError, DECIMAL_DIGITS_MAX, Decimal, Value};

/// A position in [`Graph::nodes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeId(pub usize);

#[derive(Debug)]
pub(super) struct Graph {
    pub nodes: Vec<Node>,
    /// The nodes before this position come from dependencies.
    pub imported_end: usize,
    pub root: NodeId,
}

impl Index<NodeId> for Graph {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id.0]
    }
}

/// One type.
#[derive(Debug)]
pub(super) struct Node {
    pub shape: Shape,
    /// Present for records, enums and fixed types.
    pub named: Option<Named>,
    pub properties: Properties,
    /// The logical type in `properties`, if it is known and valid. The specification says to ignore any other.
    pub logical: Option<Logical>,
}

impl Node {
    /// The precision and scale, if this is a decimal that the model can hold. A larger one is treated as bytes.
    pub fn decimal(&self) -> Option<(u32, i32)> {
        let Some(Logical::Decimal { precision, scale }) = self.logical else { return None };
        let oversized = matches!(self.shape, Shape::Fixed(size) if size > DECIMAL_DIGITS_MAX as usize);
        (precision <= DECIMAL_DIGITS_MAX && !oversized).then_some((precision, scale))
    }

    /// The model's value for an `int` or a `long` of this type, if it is in range.
    pub fn integer(&self, number: i64) -> Option<Value> {
        Some(match (&self.shape, self.logical) {
            (_, Some(Logical::Date)) => Value::Date(number.try_into().ok()?),
            (_, Some(Logical::TimeMillis)) => Value::Time(number.try_into().ok()?),
            (_, Some(Logical::TimestampMillis)) => Value::Timestamp(number),
            (Shape::Primitive(Primitive::Int), _) => Value::Int32(number.try_into().ok()?),
            _ => Value::Int64(number),
        })
    }

    /// The model's value for `bytes` or a `fixed` of this type.
    pub fn binary(&self, bytes: &[u8]) -> Result<Value, CodecError> {
        match self.decimal() {
            Some((_, scale)) => Decimal::from_be_bytes(bytes, scale).map(Value::Decimal),
            None => Ok(Value::Bytes(Bytes::copy_from_slice(bytes))),
        }
    }

    /// The name that must be unique in a union.
    pub fn branch_name(&self) -> &str {
        self.named.as_ref().map_or(self.shape.name(), |named| named.name.full())
    }
}

/// The attributes that Avro does not define, in their original order.
pub(super) type Properties = Vec<(String, Json)>;

#[derive(Debug)]
pub(super) enum Shape {
    Primitive(Primitive),
    Array(NodeId),
    Map(NodeId),
    Union(Union),
    Record(Record),
    Enum { symbols: Vec<String>, default: Option<String> },
    Fixed(usize),
}

impl Shape {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Primitive(primitive) => primitive.name(),
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_) => "record",
            Self::Enum { .. } => "enum",
            Self::Fixed(_) => "fixed",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Primitive {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
}

impl Primitive {
    pub fn parse(name: &str) -> Option<Self> {
        [Self::Null, Self::Boolean, Self::Int, Self::Long, Self::Float, Self::Double, Self::Bytes, Self::String]
            .into_iter()
            .find(|primitive| primitive.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
        }
    }
}

#[derive(Debug)]
pub(super) struct Union {
    pub branches: Vec<NodeId>,
    /// The position of the branch `null`.
    pub null: Option<usize>,
}

impl Union {
    /// Whether the model has just the type of the only branch that is not `null`, and no union.
    pub fn is_transparent(&self) -> bool {
        self.branches.len() == 1 + usize::from(self.null.is_some())
    }

    /// The model's value for `value` of the branch at `position`. The model does not count the branch `null`.
    pub fn wrap(&self, position: usize, value: Value) -> Value {
        if self.null == Some(position) || self.is_transparent() {
            return value;
        }
        Value::Union(position - usize::from(self.null.is_some_and(|null| null < position)), Box::new(value))
    }

    /// The reverse of [`wrap`](Self::wrap).
    pub fn select<'v>(&self, value: &'v Value) -> Option<(usize, &'v Value)> {
        let (index, inner) = match value {
            Value::Null => return Some((self.null?, value)),
            _ if self.is_transparent() => (0, value),
            Value::Union(index, inner) => (*index, &**inner),
            _ => return None,
        };
        let position = index.checked_add(usize::from(self.null.is_some_and(|null| null <= index)))?;
        (position < self.branches.len()).then_some((position, inner))
    }
}

#[derive(Debug, Default)]
pub(super) struct Record {
    /// Whether it was declared as `error`, which is a record in every other respect.
    pub is_error: bool,
    pub fields: Vec<Field>,
    pub positions: BTreeMap<String, usize>,
}

impl Record {
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.positions.get(name).map(|&position| &self.fields[position])
    }
}

#[derive(Debug)]
pub(super) struct Field {
    pub name: String,
    pub ty: NodeId,
    pub doc: Option<String>,
    pub default: Option<Json>,
    /// `descending` or `ignore`.
    pub order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub properties: Properties,
}

#[derive(Debug)]
pub(super) struct Named {
    pub name: Name,
    pub doc: Option<String>,
    pub aliases: Vec<Name>,
}

/// A full name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name(String);

impl Name {
    /// A name with a dot brings its own namespace, which is empty if the dot comes first.
    pub fn new(name: &str, namespace: &str) -> Self {
        match name.rsplit_once('.').unwrap_or((namespace, name)) {
            ("", simple) => Self(simple.to_owned()),
            (namespace, simple) => Self(format!("{namespace}.{simple}")),
        }
    }

    pub fn full(&self) -> &str {
        &self.0
    }

    pub fn simple(&self) -> &str {
        self.0.rsplit_once('.').map_or(&self.0, |(_, simple)| simple)
    }

    pub fn namespace(&self) -> &str {
        self.0.rsplit_once('.').map_or("", |(namespace, _)| namespace)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        precision: u32,
        scale: i32,
    },
    Date,
    TimeMillis,
    TimestampMillis,
    /// One for which the model has no kind.
    Other(&'static str),
}

impl Logical {
    /// The logical type that the attributes of a type with this shape declare.
    pub fn of(attributes: &Json, shape: &Shape) -> Option<Self> {
        let name = attributes.get("logicalType")?.as_str()?;
        let other = |known: &[&'static str]| known.iter().find(|&&known| known == name).map(|&name| Self::Other(name));
        match (shape, name) {
            (Shape::Primitive(Primitive::Bytes), "decimal") => Self::decimal(attributes, f64::INFINITY),
            (&Shape::Fixed(size), "decimal") => Self::decimal(attributes, (8.0 * size as f64 - 1.0) * LOG10_2),
            (Shape::Primitive(Primitive::Int), "date") => Some(Self::Date),
            (Shape::Primitive(Primitive::Int), "time-millis") => Some(Self::TimeMillis),
            (Shape::Primitive(Primitive::Long), "timestamp-millis") => Some(Self::TimestampMillis),
            (Shape::Primitive(Primitive::Long), _) => {
                other(&["time-micros", "timestamp-micros", "local-timestamp-millis", "local-timestamp-micros"])
            }
            (Shape::Primitive(Primitive::String), _) => other(&["uuid"]),
            _ => None,
        }
    }

    fn decimal(attributes: &Json, precision_max: f64) -> Option<Self> {
        let int = |json: &Json| i32::try_from(json.as_i64()?).ok();
        let precision = int(attributes.get("precision")?)?;
        let scale = attributes.get("scale").map_or(Some(0), int)?;
        let valid = precision > 0 && f64::from(precision) <= precision_max && (0..=precision).contains(&scale);
        valid.then_some(Self::Decimal { precision: precision.unsigned_abs(), scale })
    }
}
