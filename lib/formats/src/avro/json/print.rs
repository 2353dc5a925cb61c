//! From the binary encoding to JSON.

use super::logical;
use crate::DEPTH_MAX;
use crate::avro::decode::Decoder;
use crate::avro::graph::{Graph, Node, NodeId, Primitive, Record, Shape, Union};
use crate::json::{Printer, Sink};
use crate::model::{CodecError, Value};

type Printed = Result<(), CodecError>;
type Input<'a> = Decoder<'a, false>;

/// Returns the text that `sink` has not received.
pub(super) fn print(
    graph: &Graph,
    payload: &[u8],
    shows_logical: bool,
    sink: Option<Sink<'_>>,
) -> Result<String, CodecError> {
    let mut walk = Walk { graph, shows_logical, out: Printer::for_payload(payload, sink) };
    Input::whole(graph, payload, |input| walk.value(graph.root, input, 0))?;
    Ok(walk.out.finish())
}

struct Walk<'a, 's> {
    graph: &'a Graph,
    shows_logical: bool,
    out: Printer<'s>,
}

impl Walk<'_, '_> {
    fn value(&mut self, id: NodeId, input: &mut Input<'_>, depth: usize) -> Printed {
        let node = &self.graph[id];
        match &node.shape {
            Shape::Primitive(Primitive::Null) => self.out.raw("null"),
            Shape::Primitive(Primitive::String) => self.out.string(input.string()?),
            Shape::Primitive(Primitive::Bytes) => input.length().and_then(|length| self.binary(node, length, input)),
            Shape::Primitive(primitive) => {
                input.primitive(*primitive, node).and_then(|value| self.number(node, &value))
            }
            Shape::Fixed(size) => self.binary(node, *size, input),
            Shape::Enum { symbols, .. } => self.out.string(&symbols[input.position("symbol", symbols.len())?]),
            Shape::Union(union) => self.union(union, input, depth),
            Shape::Array(_) | Shape::Map(_) | Shape::Record(_) if depth == DEPTH_MAX => Err(CodecError::too_deep()),
            Shape::Array(items) => self.array(*items, input, depth + 1),
            Shape::Map(values) => self.map(*values, input, depth + 1),
            Shape::Record(record) => self.record(record, input, depth + 1),
        }
    }

    fn number(&mut self, node: &Node, value: &Value) -> Printed {
        if self.shows_logical
            && let Some(time) = logical::print_time(node, value)
        {
            return self.out.string(&time);
        }
        match *value {
            // The model's time is within a day, but the underlying int need not be.
            Value::Time(ms) => self.out.scalar(&Value::Int32(ms)),
            _ => self.out.scalar(value),
        }
    }

    fn binary(&mut self, node: &Node, length: usize, input: &mut Input<'_>) -> Printed {
        let bytes = input.take(length)?;
        if self.shows_logical && node.decimal().is_some() {
            return self.out.scalar(&node.binary(bytes)?);
        }
        self.out.latin1(bytes)
    }

    fn union(&mut self, union: &Union, input: &mut Input<'_>, depth: usize) -> Printed {
        let position = input.position("branch", union.branches.len())?;
        if union.null == Some(position) {
            return self.out.raw("null");
        }
        let branch = union.branches[position];
        self.out.raw("{")?;
        self.out.key(self.graph[branch].branch_name())?;
        self.value(branch, input, depth)?;
        self.out.raw("}")
    }

    fn array(&mut self, items: NodeId, input: &mut Input<'_>, depth: usize) -> Printed {
        self.out.raw("[")?;
        input.blocks(|input, index| {
            self.out.element()?;
            self.value(items, input, depth).map_err(|error| error.in_element(index))
        })?;
        self.out.raw("]")
    }

    fn map(&mut self, values: NodeId, input: &mut Input<'_>, depth: usize) -> Printed {
        self.out.raw("{")?;
        input.blocks(|input, _| {
            let key = input.string()?;
            self.out.key(key)?;
            self.value(values, input, depth).map_err(|error| error.in_field(key))
        })?;
        self.out.raw("}")
    }

    fn record(&mut self, record: &Record, input: &mut Input<'_>, depth: usize) -> Printed {
        self.out.raw("{")?;
        for field in &record.fields {
            self.out.key(&field.name)?;
            self.value(field.ty, input, depth).map_err(|error| error.in_field(&field.name))?;
        }
        self.out.raw("}")
    }
}
