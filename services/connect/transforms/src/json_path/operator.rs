//! The comparisons of a filter.

use std::cmp::Ordering;

use highwater_connect_api::model::Decimal;
use highwater_formats::json::Json;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    NotEqual,
    LessOrEqual,
    Less,
    GreaterOrEqual,
    Greater,
    In,
    NotIn,
    SubsetOf,
    AnyOf,
    NoneOf,
    Contains,
    Size,
    Empty,
}

impl Operator {
    /// A token comes before those that it starts with.
    pub const TOKENS: [(&str, Self); 14] = [
        ("==", Self::Equal),
        ("!=", Self::NotEqual),
        ("<=", Self::LessOrEqual),
        ("<", Self::Less),
        (">=", Self::GreaterOrEqual),
        (">", Self::Greater),
        ("in", Self::In),
        ("nin", Self::NotIn),
        ("subsetof", Self::SubsetOf),
        ("anyof", Self::AnyOf),
        ("noneof", Self::NoneOf),
        ("contains", Self::Contains),
        ("size", Self::Size),
        ("empty", Self::Empty),
    ];

    pub fn holds(self, left: &Json, right: &Json) -> bool {
        let is_listed = |item| has_item(right, item);
        match self {
            Self::Equal => is_equal(left, right),
            Self::NotEqual => !is_equal(left, right),
            Self::LessOrEqual => compare(left, right).is_some_and(Ordering::is_le),
            Self::Less => compare(left, right).is_some_and(Ordering::is_lt),
            Self::GreaterOrEqual => compare(left, right).is_some_and(Ordering::is_ge),
            Self::Greater => compare(left, right).is_some_and(Ordering::is_gt),
            Self::In => is_listed(left),
            Self::NotIn => !is_listed(left),
            Self::SubsetOf => left.as_array().is_some_and(|items| items.iter().all(is_listed)),
            Self::AnyOf => left.as_array().is_some_and(|items| items.iter().any(is_listed)),
            Self::NoneOf => left.as_array().is_some_and(|items| !items.iter().any(is_listed)),
            Self::Contains => match (left, right) {
                (Json::String(text), Json::String(part)) => text.contains(part),
                _ => has_item(left, right),
            },
            Self::Size => length(left).is_some_and(|length| Some(length) == right.as_i64()),
            Self::Empty => length(left).is_some_and(|length| Some(length == 0) == right.as_bool()),
        }
    }
}

pub(super) fn length(json: &Json) -> Option<i64> {
    let length = match json {
        Json::String(text) => text.encode_utf16().count(),
        Json::Array(items) => items.len(),
        Json::Object(object) => object.iter().count(),
        Json::Null | Json::Bool(_) | Json::Number(_) => return None,
    };
    length.try_into().ok()
}

fn has_item(list: &Json, wanted: &Json) -> bool {
    list.as_array().is_some_and(|items| items.iter().any(|item| is_equal(item, wanted)))
}

fn is_equal(left: &Json, right: &Json) -> bool {
    compare(left, right).map_or_else(|| left == right, Ordering::is_eq)
}

/// A string that is compared with a number is read as one.
fn compare(left: &Json, right: &Json) -> Option<Ordering> {
    match (left, right) {
        (Json::String(left), Json::String(right)) => Some(left.cmp(right)),
        (Json::Number(left), Json::Number(right)) => compare_numbers(left.as_str(), right.as_str()),
        (Json::String(left), Json::Number(right)) => compare_numbers(left, right.as_str()),
        (Json::Number(left), Json::String(right)) => compare_numbers(left.as_str(), right),
        _ => None,
    }
}

/// Exact up to 38 digits, since a float cannot tell large ids apart.
fn compare_numbers(left: &str, right: &str) -> Option<Ordering> {
    let exact = || {
        let left: Decimal = left.parse().ok()?;
        let right: Decimal = right.parse().ok()?;
        let unscaled = |number: &Decimal| number.fit(None, left.scale().max(right.scale())).ok()?.unscaled();
        Some(unscaled(&left)?.cmp(&unscaled(&right)?))
    };
    exact().or_else(|| left.parse::<f64>().ok()?.partial_cmp(&right.parse().ok()?))
}
