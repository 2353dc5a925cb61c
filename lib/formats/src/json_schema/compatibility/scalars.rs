//! The keywords that have no subschema: types, values, sizes, ranges and patterns.

use serde_json::Value;

use super::{Findings, Written};
use crate::json::excerpt;
use crate::json_schema::graph::{Graph, Node, NodeId, Role, Types};
use crate::model::Decimal;

/// A keyword, the values that it constrains, and the rules for adding it and for changing it.
type Rules = (&'static str, Types, &'static str, &'static str);

const RULES: [Rules; 14] = [
    ("maxLength", Types::STRING, "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("minLength", Types::STRING, "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("pattern", Types::STRING, "PATTERN_ADDED", "PATTERN_CHANGED"),
    ("format", Types::STRING, "FORMAT_ADDED", "FORMAT_CHANGED"),
    ("maximum", Types::NUMBER, "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("minimum", Types::NUMBER, "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("exclusiveMaximum", Types::NUMBER, "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("exclusiveMinimum", Types::NUMBER, "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("multipleOf", Types::NUMBER, "MULTIPLE_OF_ADDED", "MULTIPLE_OF_CHANGED"),
    ("maxProperties", Types::OBJECT, "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
    ("minProperties", Types::OBJECT, "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
    ("maxItems", Types::ARRAY, "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("minItems", Types::ARRAY, "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("uniqueItems", Types::ARRAY, "UNIQUE_ITEMS_ADDED", "UNIQUE_ITEMS_ADDED"),
];

/// `type`, `enum` and `const`.
pub(super) fn compare_types(readers: &Graph, reader: NodeId, writers: &Graph, written: &Written) -> Findings {
    let node = &readers[reader];
    let mut findings = Findings::default();
    let lost = written.types & !node.types;
    match (&node.values, written.values(writers)) {
        (Some(read), Some(values)) => {
            if let Some(missing) = values.keys().find(|text| !read.contains_key(**text)) {
                let is_subset = read.keys().all(|text| values.contains_key(text.as_str()));
                let rule = if is_subset { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
                findings.add(rule, reader, "/enum", format!("the reader lacks the value {}", excerpt(missing)));
            }
        }
        (Some(_), None) => findings.add("ENUM_ARRAY_ADDED", reader, "/enum", "only the reader lists its values"),
        (None, _) if lost != Types::NONE => {
            let rule = if node.types.overlaps(!written.types) { "TYPE_CHANGED" } else { "TYPE_NARROWED" };
            findings.add(
                rule,
                reader,
                "/type",
                format!("the reader does not accept every {}", lost.names().join(", ")),
            );
        }
        (None, _) => {}
    }
    findings
}

pub(super) fn compare_assertions(
    readers: &Graph,
    reader: NodeId,
    writers: &Graph,
    written: &Written,
    findings: &mut Findings,
) {
    let node = &readers[reader];
    for (keyword, types, added, changed) in RULES {
        let Some(read) = node.assertions.get(keyword) else { continue };
        if !written.types.overlaps(types) || is_implied(node, keyword, writers, written) {
            continue;
        }

        let (rule, theirs) = match written.assertions(writers, keyword).next() {
            None => (added, "none".to_owned()),
            Some(old) if keyword == "multipleOf" && is_multiple(read, old) => ("MULTIPLE_OF_EXPANDED", old.to_string()),
            Some(old) => (changed, excerpt(&old.to_string())),
        };
        let message = format!("the reader's {keyword} is {}, the writer's is {theirs}", excerpt(&read.to_string()));
        findings.add(rule, reader, format!("/{keyword}"), message);
    }
}

/// Whether all of `written` satisfy the reader's `keyword`.
fn is_implied(reader: &Node, keyword: &str, writers: &Graph, written: &Written) -> bool {
    let read = &reader.assertions[keyword];
    let integers = written.types & Types::NUMBER == Types::INTEGER;
    let counts = || written.nodes(writers).filter_map(|node| node.count(keyword));
    match keyword {
        "maxLength" | "maxProperties" => counts().any(|count| Some(count) <= reader.count(keyword)),
        "minLength" | "minProperties" | "minItems" => counts().chain([0]).max() >= reader.count(keyword),
        "maxItems" => Some(items_max(writers, written)) <= reader.count(keyword),
        "maximum" | "exclusiveMaximum" | "minimum" | "exclusiveMinimum" => {
            let Some(limit) = Limit::new(reader, keyword) else { return false };
            let side = if UPPER.contains(&keyword) { UPPER } else { LOWER };
            limits(written.nodes(writers), side)
                .any(|theirs| (if integers { theirs.inclusive() } else { theirs }) <= limit)
        }
        "multipleOf" => {
            (integers && is_multiple(&1.into(), read))
                || written.assertions(writers, keyword).any(|step| step == read || is_multiple(step, read))
        }
        _ => written.assertions(writers, keyword).any(|theirs| theirs == read),
    }
}

/// The length of the longest array, by `maxItems` or the end of a closed tuple.
pub(super) fn items_max(writers: &Graph, written: &Written) -> u64 {
    let closed = |node: &&Node| node.child(Role::Items).is_some_and(|rest| writers[rest].types == Types::NONE);
    let tuples = written.nodes(writers).filter(closed).map(|node| node.edges(Role::PrefixItems).len() as u64);
    written.nodes(writers).filter_map(|node| node.count("maxItems")).chain(tuples).min().unwrap_or(u64::MAX)
}

/// Whether no number is in the range of both sides.
pub(super) fn ranges_are_disjoint(reader: &Node, writers: &Graph, written: &Written) -> bool {
    [(UPPER, LOWER), (LOWER, UPPER)].into_iter().any(|(ours, theirs)| {
        limits([reader], ours).any(|ours| limits(written.nodes(writers), theirs).any(|theirs| ours.ends_before(theirs)))
    })
}

/// Whether `step` divides `value` as decimals: in binary floating point, 0.3 is no multiple of 0.1.
fn is_multiple(value: &Value, step: &Value) -> bool {
    let remainder = || {
        let value: Decimal = value.to_string().parse().ok()?;
        let step: Decimal = step.to_string().parse().ok()?;
        let scale = value.scale().max(step.scale());
        let unscaled = |number: Decimal| number.fit(None, scale).ok()?.unscaled();
        unscaled(value)?.checked_rem(unscaled(step)?)
    };
    remainder() == Some(0)
}

const UPPER: [&str; 2] = ["maximum", "exclusiveMaximum"];
const LOWER: [&str; 2] = ["minimum", "exclusiveMinimum"];

fn limits<'a>(nodes: impl IntoIterator<Item = &'a Node>, side: [&str; 2]) -> impl Iterator<Item = Limit> {
    nodes.into_iter().flat_map(move |node| side.map(|keyword| Limit::new(node, keyword))).flatten()
}

/// An upper bound, or a negated lower bound: the smaller, the tighter.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Limit {
    nearest: f64,
    /// Orders the integers that share their nearest `f64`.
    whole: i128,
    is_inclusive: bool,
}

impl Limit {
    fn new(node: &Node, keyword: &str) -> Option<Self> {
        let number = node.assertions.get(keyword)?.as_number()?;
        let nearest = number.as_f64()?;
        let whole = number.as_i128().unwrap_or(nearest as i128);
        let limit = Self { nearest, whole, is_inclusive: !keyword.starts_with("exclusive") };
        Some(if UPPER.contains(&keyword) { limit } else { limit.negated() })
    }

    fn negated(self) -> Self {
        Self { nearest: -self.nearest, whole: self.whole.saturating_neg(), ..self }
    }

    /// The same limit for integers: less than 1 is at most 0.
    fn inclusive(self) -> Self {
        if self.is_inclusive || self.nearest.fract() != 0.0 || self.nearest.abs() > 1e15 {
            return self;
        }
        Self { nearest: self.nearest - 1.0, whole: self.whole - 1, is_inclusive: true }
    }

    /// Whether no number is within both this limit and one of the other side.
    fn ends_before(self, opposite: Self) -> bool {
        let start = opposite.negated();
        let end = (self.nearest, self.whole);
        let begin = (start.nearest, start.whole);
        end < begin || (end == begin && !(self.is_inclusive && start.is_inclusive))
    }
}
