//! From JSON to the binary encoding.

use super::{JsonEncoding, logical};
use crate::avro::encode;
use crate::avro::graph::{Logical, Node, NodeId, Primitive, Record, Shape, Union};
use crate::json::{Budget, Json, Object, excerpt, scalar, unexpected};
use crate::model::{CodecError, Kind, Value};
use crate::{DEPTH_MAX, zigzag};

/// What a value or a branch that is tried takes of the budget, besides its text.
const VALUE_COST: usize = 8;

type Written = Result<(), CodecError>;

pub(super) fn read(
    encoding: &JsonEncoding,
    json: &Json,
    text_bytes: usize,
    may_be_plain: bool,
    out: &mut Vec<u8>,
) -> Written {
    let mut walk = Walk { encoding, may_be_plain, out, budget: Budget::for_input(text_bytes) };
    walk.value(encoding.graph.root, json, Place { depth: 0, is_default: false })
}

#[derive(Clone, Copy)]
struct Place {
    depth: usize,
    /// In the default of a field, a union's value is bare and belongs to the first branch that it fits.
    is_default: bool,
}

struct Walk<'a> {
    encoding: &'a JsonEncoding,
    may_be_plain: bool,
    out: &'a mut Vec<u8>,
    budget: Budget,
}

impl Walk<'_> {
    fn value(&mut self, id: NodeId, json: &Json, place: Place) -> Written {
        self.spend(json)?;
        let inner = Place { depth: place.depth + 1, ..place };
        match (&self.encoding.graph[id].shape, json) {
            (Shape::Union(union), _) if place.is_default => self.first_branch(union, json, place),
            (Shape::Union(union), _) => {
                let (position, json) = self.branch(id, union, json)?;
                self.count(position);
                self.value(union.branches[position], json, place)
            }
            (Shape::Array(_) | Shape::Map(_) | Shape::Record(_), _) if place.depth == DEPTH_MAX => {
                Err(CodecError::too_deep())
            }
            (Shape::Array(items), Json::Array(elements)) => self.array(*items, elements, inner),
            (Shape::Map(values), Json::Object(object)) => self.map(*values, object, inner),
            (Shape::Record(record), Json::Object(object)) => self.record(record, object, inner),
            _ => self.leaf(id, json, place),
        }
    }

    fn leaf(&mut self, id: NodeId, json: &Json, place: Place) -> Written {
        let graph = &self.encoding.graph;
        if !place.is_default {
            if let Some(value) = logical::read(&graph[id], json) {
                return encode::write_part(graph, id, &value?, self.out);
            }
            if self.may_be_plain {
                check_unambiguous(&graph[id], json)?;
            }
        }
        self.scalar(id, json).ok_or_else(|| self.mismatch(id, json))
    }

    fn spend(&mut self, json: &Json) -> Written {
        let text = json.as_str().or(json.as_number().map(|number| number.as_str()));
        self.budget.spend(VALUE_COST + text.map_or(0, str::len))
    }

    /// Writes a value without parts, or nothing if it does not fit.
    fn scalar(&mut self, id: NodeId, json: &Json) -> Option<()> {
        let bytes = |text: &str| text.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<Vec<u8>>>();
        match (&self.encoding.graph[id].shape, json) {
            (Shape::Primitive(Primitive::Null), Json::Null) => {}
            (Shape::Primitive(Primitive::Boolean), &Json::Bool(flag)) => self.out.push(flag.into()),
            (Shape::Primitive(Primitive::String), Json::String(text)) => self.sized(text.as_bytes()),
            (Shape::Primitive(Primitive::Bytes), Json::String(text)) => self.sized(&bytes(text)?),
            (&Shape::Fixed(size), Json::String(text)) => {
                self.out.extend(bytes(text).filter(|fixed| fixed.len() == size)?)
            }
            (Shape::Enum { .. }, Json::String(symbol)) => self.count(self.position(id, symbol)?),
            (&Shape::Primitive(primitive), Json::Number(number)) => self.number(primitive, number.as_str())?,
            (&Shape::Primitive(primitive), Json::String(text))
                if matches!(&**text, "NaN" | "Infinity" | "-Infinity") =>
            {
                self.number(primitive, text)?;
            }
            _ => return None,
        }
        Some(())
    }

    fn number(&mut self, primitive: Primitive, text: &str) -> Option<()> {
        let kind = match primitive {
            Primitive::Int => Kind::Int32,
            Primitive::Long => Kind::Int64,
            Primitive::Float => Kind::Float32,
            Primitive::Double => Kind::Float64,
            Primitive::Null | Primitive::Boolean | Primitive::Bytes | Primitive::String => return None,
        };
        match scalar::parse(&kind, text).ok()? {
            Value::Int32(number) => zigzag::write(number.into(), self.out),
            Value::Int64(number) => zigzag::write(number, self.out),
            Value::Float32(number) => self.out.extend(number.to_le_bytes()),
            Value::Float64(number) => self.out.extend(number.to_le_bytes()),
            _ => return None,
        }
        Some(())
    }

    /// The branch that a value names, or else the only one that it can belong to, and the value without its wrapper.
    fn branch<'j>(&mut self, id: NodeId, union: &Union, json: &'j Json) -> Result<(usize, &'j Json), CodecError> {
        if let Some(wrapper) = json.as_object().filter(|object| object.len() == 1)
            && let Some((name, inner)) = wrapper.iter().next()
            && let Some(position) = self.position(id, name)
        {
            return Ok((position, inner));
        }
        if let Some(position) = union.null.filter(|_| *json == Json::Null) {
            return Ok((position, json));
        }

        // A value without a wrapper must fit exactly one branch.
        let mut found = None;
        for (position, &branch) in union.branches.iter().enumerate() {
            self.spend(json)?;
            if self.may_fit(branch, json)
                && let Some(first) = found.replace(position)
            {
                let [first, second] = [union.branches[first], branch].map(|id| self.name(id));
                let advice = format!("wrap it, as in {{\"{first}\": ...}}");
                return Err(CodecError::new(format!("the value may be {first} or {second}: {advice}")));
            }
        }

        // The text of a logical type counts only if no branch takes the value as it is.
        let is_logical = |&branch: &NodeId| matches!(logical::read(&self.encoding.graph[branch], json), Some(Ok(_)));
        let found = found.or_else(|| union.branches.iter().position(is_logical));
        found.map(|position| (position, json)).ok_or_else(|| self.mismatch(id, json))
    }

    /// It does not look into arrays and objects, so a nested value is read only once.
    fn may_fit(&mut self, id: NodeId, json: &Json) -> bool {
        if let (Shape::Array(_), Json::Array(_)) | (Shape::Map(_) | Shape::Record(_), Json::Object(_)) =
            (&self.encoding.graph[id].shape, json)
        {
            return true;
        }
        let start = self.out.len();
        let fits = self.scalar(id, json).is_some();
        self.out.truncate(start);
        fits
    }

    fn first_branch(&mut self, union: &Union, json: &Json, place: Place) -> Written {
        let start = self.out.len();
        for (position, &branch) in union.branches.iter().enumerate() {
            self.spend(json)?;
            self.count(position);
            if self.may_fit(branch, json) && self.value(branch, json, place).is_ok() {
                return Ok(());
            }
            self.out.truncate(start);
        }
        Err(CodecError::new("the field is missing, and its default fits no branch of its union"))
    }

    fn array(&mut self, items: NodeId, elements: &[Json], place: Place) -> Written {
        self.block(elements.iter().enumerate(), |walk, (index, element)| {
            walk.value(items, element, place).map_err(|error| error.in_element(index))
        })
    }

    fn map(&mut self, values: NodeId, object: &Object, place: Place) -> Written {
        self.block(object.iter(), |walk, (key, value)| {
            walk.budget.spend(key.len())?;
            walk.sized(key.as_bytes());
            walk.value(values, value, place).map_err(|error| error.in_field(excerpt(key)))
        })
    }

    fn record(&mut self, record: &Record, object: &Object, place: Place) -> Written {
        if !place.is_default
            && let Some((name, _)) = object.iter().find(|(name, _)| record.field(name).is_none())
        {
            return Err(CodecError::new("the schema has no such field").in_field(excerpt(name)));
        }
        for field in &record.fields {
            let written = match (object.get(&field.name), &field.default) {
                (Some(json), _) => self.value(field.ty, json, place),
                (None, Some(default)) => self.value(field.ty, default, Place { is_default: true, ..place }),
                (None, None) => Err(CodecError::new("the field is missing, and has no default")),
            };
            written.map_err(|error| error.in_field(excerpt(&field.name)))?;
        }
        Ok(())
    }

    fn block<T>(
        &mut self,
        items: impl ExactSizeIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        if items.len() > 0 {
            self.count(items.len());
        }
        for item in items {
            write(self, item)?;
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

    fn position(&self, id: NodeId, name: &str) -> Option<usize> {
        self.encoding.positions.get(&id)?.get(name).copied()
    }

    fn name(&self, id: NodeId) -> String {
        excerpt(self.encoding.graph[id].branch_name())
    }

    fn mismatch(&self, id: NodeId, json: &Json) -> CodecError {
        let expected = match &self.encoding.graph[id].shape {
            Shape::Primitive(Primitive::Bytes) => "bytes as a string in ISO-8859-1".to_owned(),
            Shape::Fixed(size) => format!("{size} bytes as a string in ISO-8859-1"),
            Shape::Enum { .. } => format!("a symbol of {}", self.name(id)),
            Shape::Union(_) => "a branch of the union".to_owned(),
            shape @ (Shape::Primitive(_) | Shape::Array(_) | Shape::Map(_) | Shape::Record(_)) => {
                shape.name().to_owned()
            }
        };
        unexpected(expected, json)
    }
}

fn check_unambiguous(node: &Node, json: &Json) -> Written {
    let is_printable = |text: &str| !text.is_empty() && text.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    match (&node.shape, json) {
        (Shape::Primitive(Primitive::Bytes) | Shape::Fixed(_), Json::String(text)) if is_printable(text) => {
            Err(CodecError::new("bytes in printable characters are ambiguous unless standard JSON is selected"))
        }
        (_, Json::Number(ms)) if node.logical == Some(Logical::TimeMillis) => {
            scalar::parse(&Kind::Time, ms.as_str()).map(drop)
        }
        _ => Ok(()),
    }
}
