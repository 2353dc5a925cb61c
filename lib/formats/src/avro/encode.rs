//! Writes the binary encoding, with the bytes that Java writes: each array or map is one block without a size.

use super::graph::{Graph, Logical, Node, NodeId, Primitive, Record, Shape};
use crate::model::{CodecError, Value};
use crate::{DEPTH_MAX, zigzag};

type Encoded = Result<(), CodecError>;

pub(super) fn write(graph: &Graph, value: &Value, out: &mut Vec<u8>) -> Encoded {
    write_part(graph, graph.root, value, out)
}

pub(super) fn write_part(graph: &Graph, id: NodeId, value: &Value, out: &mut Vec<u8>) -> Encoded {
    Encoder { graph, out }.value(id, value, 0)
}

struct Encoder<'a> {
    graph: &'a Graph,
    out: &'a mut Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, id: NodeId, value: &Value, depth: usize) -> Encoded {
        let node = &self.graph[id];
        match (&node.shape, value) {
            (Shape::Primitive(Primitive::Bytes) | Shape::Fixed(_), _) => self.binary(node, value),
            (Shape::Primitive(primitive), _) => self.primitive(*primitive, node, value),
            (Shape::Enum { symbols, .. }, &Value::Enum(position)) if position < symbols.len() => {
                self.count(position);
                Ok(())
            }
            (Shape::Union(union), _) => {
                let (position, inner) = union.select(value).ok_or_else(|| mismatch(node, value))?;
                self.count(position);
                self.value(union.branches[position], inner, depth)
            }
            (Shape::Array(_) | Shape::Map(_) | Shape::Record(_), _) if depth == DEPTH_MAX => {
                Err(CodecError::too_deep())
            }
            (Shape::Array(ty), Value::Array(items)) => self.block(items, |encoder, index, item| {
                encoder.value(*ty, item, depth + 1).map_err(|error| error.in_element(index))
            }),
            (Shape::Map(ty), Value::Map(entries)) => {
                self.block(entries, |encoder, _, entry| encoder.entry(*ty, entry, depth + 1))
            }
            (Shape::Record(record), Value::Struct(values)) => self.record(record, values, depth + 1),
            _ => Err(mismatch(node, value)),
        }
    }

    fn primitive(&mut self, primitive: Primitive, node: &Node, value: &Value) -> Encoded {
        match (primitive, node.logical, value) {
            (Primitive::Null, _, Value::Null) => {}
            (Primitive::Boolean, _, &Value::Boolean(flag)) => self.out.push(flag.into()),
            (Primitive::Int, None, &Value::Int32(number))
            | (_, Some(Logical::Date), &Value::Date(number))
            | (_, Some(Logical::TimeMillis), &Value::Time(number)) => zigzag::write(number.into(), self.out),
            (Primitive::Long, None | Some(Logical::Other(_)), &Value::Int64(number))
            | (_, Some(Logical::TimestampMillis), &Value::Timestamp(number)) => zigzag::write(number, self.out),
            (Primitive::Float, _, Value::Float32(number)) => self.out.extend(number.to_le_bytes()),
            (Primitive::Double, _, Value::Float64(number)) => self.out.extend(number.to_le_bytes()),
            (Primitive::String, _, Value::String(text)) => self.sized(text.as_bytes()),
            _ => return Err(mismatch(node, value)),
        }
        Ok(())
    }

    fn binary(&mut self, node: &Node, value: &Value) -> Encoded {
        let mut unscaled;
        let bytes: &[u8] = match (node.decimal(), value) {
            (None, Value::Bytes(bytes)) => bytes,
            (Some((precision, scale)), Value::Decimal(decimal)) => {
                unscaled = decimal.fit(Some(precision), scale)?.to_be_bytes();
                if let Shape::Fixed(size) = node.shape {
                    let sign = if unscaled[0] < 0x80 { 0 } else { 0xff };
                    unscaled.splice(..0, vec![sign; size.saturating_sub(unscaled.len())]);
                }
                &unscaled
            }
            _ => return Err(mismatch(node, value)),
        };
        match node.shape {
            Shape::Fixed(size) if size == bytes.len() => self.out.extend_from_slice(bytes),
            Shape::Fixed(size) => return Err(CodecError::new(format!("expected {size} bytes, found {}", bytes.len()))),
            _ => self.sized(bytes),
        }
        Ok(())
    }

    fn record(&mut self, record: &Record, values: &[Value], depth: usize) -> Encoded {
        if values.len() != record.fields.len() {
            return Err(CodecError::new(format!("expected {} fields, found {}", record.fields.len(), values.len())));
        }
        for (field, value) in record.fields.iter().zip(values) {
            self.value(field.ty, value, depth).map_err(|error| error.in_field(&field.name))?;
        }
        Ok(())
    }

    fn entry(&mut self, ty: NodeId, (key, value): &(Value, Value), depth: usize) -> Encoded {
        let Value::String(key) = key else { return Err(CodecError::mismatch("a string as the key", key)) };
        self.sized(key.as_bytes());
        self.value(ty, value, depth).map_err(|error| error.in_field(key))
    }

    fn block<T>(&mut self, items: &[T], mut write: impl FnMut(&mut Self, usize, &T) -> Encoded) -> Encoded {
        if !items.is_empty() {
            self.count(items.len());
        }
        for (index, item) in items.iter().enumerate() {
            write(self, index, item)?;
        }
        self.count(0);
        Ok(())
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn count(&mut self, count: usize) {
        zigzag::write(count as i64, self.out);
    }
}

fn mismatch(node: &Node, value: &Value) -> CodecError {
    match (&node.shape, node.logical) {
        (Shape::Union(_), _) => CodecError::mismatch("a branch of the union", value),
        (Shape::Enum { .. }, _) => CodecError::mismatch("a symbol of the enum", value),
        (_, Some(Logical::Decimal { .. })) if node.decimal().is_some() => CodecError::mismatch("decimal", value),
        (_, Some(Logical::Date)) => CodecError::mismatch("date", value),
        (_, Some(Logical::TimeMillis)) => CodecError::mismatch("time", value),
        (_, Some(Logical::TimestampMillis)) => CodecError::mismatch("timestamp", value),
        (shape, _) => CodecError::mismatch(shape.name(), value),
    }
}
