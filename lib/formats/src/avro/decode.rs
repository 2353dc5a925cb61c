//! Reads the binary encoding.
//!
//! `null`, empty records and `fixed` of size 0 take no bytes, so the length of a payload does not bound the number of
//! its values. A budget does: a block or a record pays for its elements before any is read or allocated.

use super::graph::{Graph, Node, NodeId, Primitive, Record, Shape, Union};
use crate::model::{CodecError, Value};
use crate::{DEPTH_MAX, zigzag};

/// A payload may have this many fields and elements, and [`VALUES_PER_BYTE_MAX`] more for each of its bytes.
const VALUES_FREE_MAX: usize = 1024;
const VALUES_PER_BYTE_MAX: usize = 8;

type Decoded<T> = Result<T, CodecError>;

/// Reads a whole payload. Without `BUILD` it makes the same checks, and the value that it returns means nothing.
pub(super) fn read<const BUILD: bool>(graph: &Graph, payload: &[u8]) -> Decoded<Value> {
    Decoder::<BUILD>::whole(graph, payload, |decoder| decoder.value(graph.root, 0))
}

pub(super) struct Decoder<'a, const BUILD: bool> {
    graph: &'a Graph,
    rest: &'a [u8],
    values_left: usize,
}

impl<'a, const BUILD: bool> Decoder<'a, BUILD> {
    /// Calls `read`, which must consume all of the payload.
    pub(super) fn whole<T>(
        graph: &'a Graph,
        payload: &'a [u8],
        read: impl FnOnce(&mut Self) -> Decoded<T>,
    ) -> Decoded<T> {
        let values_left = payload.len().saturating_mul(VALUES_PER_BYTE_MAX).saturating_add(VALUES_FREE_MAX);
        let mut decoder = Self { graph, rest: payload, values_left };
        let value = read(&mut decoder)?;
        match decoder.rest.len() {
            0 => Ok(value),
            left => Err(CodecError::new(format!(
                "the value ends after {} of {} bytes",
                payload.len() - left,
                payload.len()
            ))),
        }
    }

    fn value(&mut self, id: NodeId, depth: usize) -> Decoded<Value> {
        let node = &self.graph[id];
        match &node.shape {
            Shape::Primitive(primitive) => self.primitive(*primitive, node),
            Shape::Fixed(size) => self.binary(*size, node),
            Shape::Enum { symbols, .. } => self.position("symbol", symbols.len()).map(Value::Enum),
            Shape::Union(union) => self.union(union, depth),
            Shape::Array(_) | Shape::Map(_) | Shape::Record(_) if depth == DEPTH_MAX => Err(CodecError::too_deep()),
            Shape::Array(items) => self
                .blocks(|decoder, index| decoder.value(*items, depth + 1).map_err(|error| error.in_element(index)))
                .map(Value::Array),
            Shape::Map(values) => self.blocks(|decoder, _| decoder.entry(*values, depth + 1)).map(Value::Map),
            Shape::Record(record) => self.record(record, depth + 1),
        }
    }

    pub(super) fn primitive(&mut self, primitive: Primitive, node: &Node) -> Decoded<Value> {
        match primitive {
            Primitive::Null => Ok(Value::Null),
            Primitive::Boolean => match self.array()? {
                [byte @ (0 | 1)] => Ok(Value::Boolean(byte == 1)),
                [byte] => Err(CodecError::new(format!("{byte} is not a boolean"))),
            },
            Primitive::Int | Primitive::Long => {
                let number = zigzag::read(&mut self.rest)?;
                node.integer(number).ok_or_else(|| CodecError::new(format!("{number} is too large for an int")))
            }
            Primitive::Float => self.array().map(f32::from_le_bytes).map(Value::Float32),
            Primitive::Double => self.array().map(f64::from_le_bytes).map(Value::Float64),
            Primitive::Bytes => self.length().and_then(|length| self.binary(length, node)),
            Primitive::String => self.string().map(Self::owned),
        }
    }

    fn binary(&mut self, length: usize, node: &Node) -> Decoded<Value> {
        let bytes = self.take(length)?;
        // A decimal of 128 bits cannot have too many digits.
        if BUILD || (length > 16 && node.decimal().is_some()) { node.binary(bytes) } else { Ok(Value::Null) }
    }

    fn union(&mut self, union: &Union, depth: usize) -> Decoded<Value> {
        let position = self.position("branch", union.branches.len())?;
        let value = self.value(union.branches[position], depth)?;
        Ok(if BUILD { union.wrap(position, value) } else { value })
    }

    fn record(&mut self, record: &Record, depth: usize) -> Decoded<Value> {
        let mut values = Vec::new();
        self.reserve(record.fields.len(), &mut values)?;
        for field in &record.fields {
            let value = self.value(field.ty, depth).map_err(|error| error.in_field(&field.name))?;
            if BUILD {
                values.push(value);
            }
        }
        Ok(Value::Struct(values))
    }

    fn entry(&mut self, values: NodeId, depth: usize) -> Decoded<(Value, Value)> {
        let key = self.string()?;
        Ok((Self::owned(key), self.value(values, depth).map_err(|error| error.in_field(key))?))
    }

    /// A block has a count, then its size in bytes if the count is negative, then its elements. An empty one is last.
    pub(super) fn blocks<T>(&mut self, mut element: impl FnMut(&mut Self, usize) -> Decoded<T>) -> Decoded<Vec<T>> {
        let mut elements = Vec::new();
        let mut done = 0;
        loop {
            let claimed = zigzag::read(&mut self.rest)?;
            if claimed == 0 {
                return Ok(elements);
            }

            let size = if claimed < 0 { Some(self.length()?) } else { None };
            let count = usize::try_from(claimed.unsigned_abs()).unwrap_or(usize::MAX);
            let left_before = self.rest.len();

            self.reserve(count, &mut elements)?;
            for index in done..done + count {
                let value = element(self, index)?;
                if BUILD {
                    elements.push(value);
                }
            }
            done += count;

            if let Some(size) = size.filter(|&size| size != left_before - self.rest.len()) {
                return Err(CodecError::new(format!("a block does not have the {size} bytes that it claims")));
            }
        }
    }

    /// Charges `count` values to the budget, and only then allocates them.
    fn reserve<T>(&mut self, count: usize, values: &mut Vec<T>) -> Decoded<()> {
        let too_many = || CodecError::new(format!("{count} more values are too many for a payload of this size"));
        self.values_left = self.values_left.checked_sub(count).ok_or_else(too_many)?;
        if BUILD {
            values.reserve(count);
        }
        Ok(())
    }

    pub(super) fn position(&mut self, of: &str, count: usize) -> Decoded<usize> {
        let number = zigzag::read(&mut self.rest)?;
        let position = usize::try_from(number).ok().filter(|&position| position < count);
        position.ok_or_else(|| CodecError::new(format!("there is no {of} {number}")))
    }

    pub(super) fn string(&mut self) -> Decoded<&'a str> {
        let length = self.length()?;
        str::from_utf8(self.take(length)?).map_err(|_| CodecError::new("a string is not UTF-8"))
    }

    fn owned(text: &str) -> Value {
        if BUILD { Value::String(text.to_owned()) } else { Value::Null }
    }

    pub(super) fn length(&mut self) -> Decoded<usize> {
        let number = zigzag::read(&mut self.rest)?;
        usize::try_from(number).map_err(|_| CodecError::new(format!("{number} is not a length")))
    }

    fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        Ok(self.take(N)?.try_into().expect("as many bytes as were asked for"))
    }

    pub(super) fn take(&mut self, length: usize) -> Decoded<&'a [u8]> {
        let left = self.rest.len();
        let early = || CodecError::new(format!("the payload ends after {left} of {length} bytes of a value"));
        self.rest.split_off(..length).ok_or_else(early)
    }
}
