//! Allow lists and block lists of field paths, with the wildcards `*`, `**` and `prefix*`.

use mongodb::bson::{Bson, Document};

/// A path, split at its dots.
type Path = Vec<String>;

/// Selects fields of a document. A path applies to each document in an array.
pub(crate) enum Projection {
    Allow(Vec<Path>),
    Block(Vec<Path>),
}

impl Projection {
    pub(crate) fn allowing(paths: &[&str]) -> Self {
        Self::Allow(split(paths))
    }

    pub(crate) fn blocking(paths: &[&str]) -> Self {
        Self::Block(split(paths))
    }

    pub(crate) fn apply(&self, document: &mut Document) {
        match self {
            Self::Allow(paths) => allow(document, &paths.iter().map(Vec::as_slice).collect::<Vec<_>>()),
            Self::Block(paths) => {
                for path in paths {
                    block(document, path);
                }
            }
        }
    }

    /// The first path of an allow list that names a field which `value` lacks.
    pub(crate) fn missing_path(&self, value: &Bson) -> Option<String> {
        match self {
            Self::Allow(paths) => paths.iter().find(|path| lacks(value, path)).map(|path| path.join(".")),
            Self::Block(_) => None,
        }
    }
}

/// Removes the fields that are null, at every level.
pub(crate) fn remove_nulls(document: &mut Document) {
    retain(document, |_, value| *value != Bson::Null);
    for (_, value) in document.iter_mut() {
        visit_documents(value, &remove_nulls);
    }
}

fn allow(document: &mut Document, paths: &[&[String]]) {
    if paths.iter().any(|path| path.first().is_some_and(|step| step == "**")) {
        return;
    }

    for (name, mut value) in std::mem::take(document) {
        let mut rests = Vec::new();
        let mut is_whole = false;
        for (step, rest) in paths.iter().filter_map(|path| path.split_first()) {
            if *step == name || step == "*" {
                rests.push(rest);
            } else if has_prefix(&name, step) {
                rests.push(rest);
                is_whole |= rest.is_empty();
            }
        }

        if rests.is_empty() {
            continue;
        }
        if !is_whole {
            visit_documents(&mut value, &|inner| allow(inner, &rests));
        }
        document.insert(name, value);
    }
}

fn block(document: &mut Document, path: &[String]) {
    let Some((step, rest)) = path.split_first() else { return };
    match step.as_str() {
        "**" => document.clear(),
        "*" => {
            retain(document, |_, value| value.as_document().is_some());
            for (_, value) in document.iter_mut() {
                visit_documents(value, &|inner| block(inner, rest));
            }
        }
        _ if rest.is_empty() => retain(document, |name, _| name != step && !has_prefix(name, step)),
        _ => {
            if let Some(value) = document.get_mut(step) {
                visit_documents(value, &|inner| block(inner, rest));
            }
        }
    }
}

/// Follows a path up to its first wildcard, or to a value that is no document.
fn lacks(value: &Bson, path: &[String]) -> bool {
    let Some(document) = value.as_document() else { return false };
    let Some((step, rest)) = path.split_first() else { return false };
    !step.ends_with('*') && document.get(step).is_none_or(|inner| lacks(inner, rest))
}

fn has_prefix(name: &str, step: &str) -> bool {
    step.strip_suffix('*').is_some_and(|prefix| name.starts_with(prefix))
}

/// Visits a document, or the documents in an array.
fn visit_documents(value: &mut Bson, visit: &dyn Fn(&mut Document)) {
    match value {
        Bson::Document(document) => visit(document),
        Bson::Array(items) => {
            for item in items {
                visit_documents(item, visit);
            }
        }
        _ => {}
    }
}

fn retain(document: &mut Document, keeps: impl Fn(&str, &Bson) -> bool) {
    *document = std::mem::take(document).into_iter().filter(|(name, value)| keeps(name, value)).collect();
}

fn split(paths: &[&str]) -> Vec<Path> {
    paths.iter().map(|path| path.split('.').map(str::to_owned).collect()).collect()
}
