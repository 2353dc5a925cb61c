//! Compares a document with what a time series index returns for it.
//!
//! Such an index rebuilds `_source` from the indexed values: it nests dotted names, sorts arrays, drops nulls, rounds
//! numbers to their field's type, and prints dates in UTC.

use std::collections::BTreeMap;

use serde_json::Value as Json;

/// The scalars of a document by their dotted paths.
type Leaves<'a> = BTreeMap<String, Vec<&'a Json>>;

/// Whether `stored` has every value of `sent`. Dates are not compared.
pub(crate) fn contains(stored: &Json, sent: &Json) -> bool {
    let stored = leaves(stored);
    leaves(sent).iter().all(|(path, values)| {
        let Some(candidates) = stored.get(path) else { return false };
        values.iter().all(|value| candidates.iter().any(|candidate| is_stored_form(candidate, value)))
    })
}

fn leaves(document: &Json) -> Leaves<'_> {
    let mut leaves = Leaves::new();
    let mut pending = vec![(String::new(), document)];
    while let Some((path, value)) = pending.pop() {
        match value {
            Json::Null => {}
            Json::Array(elements) => pending.extend(elements.iter().map(|element| (path.clone(), element))),
            Json::Object(fields) => {
                pending.extend(fields.iter().map(|(name, field)| (format!("{path}.{name}"), field)))
            }
            scalar => leaves.entry(path).or_default().push(scalar),
        }
    }
    leaves
}

fn is_stored_form(stored: &Json, sent: &Json) -> bool {
    let text = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    if stored.is_f64() || sent.is_f64() {
        return text(stored).parse::<f32>() == text(sent).parse::<f32>();
    }

    let stored = text(stored);
    let is_date = stored.get(4..5) == Some("-") && stored.get(10..11) == Some("T") && stored.ends_with('Z');
    is_date || stored == text(sent)
}
