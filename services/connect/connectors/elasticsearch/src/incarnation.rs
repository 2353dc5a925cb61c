//! Tells a target from a later one with its name. A write creates a missing index, so only UUIDs show a deletion.
//!
//! | Target | Incarnation, as positions store it |
//! |---|---|
//! | An index | Its UUID |
//! | A data stream | `GENERATION/UUID` of its newest index |
//! | An alias | `alias` |
//!
//! Deliberately absent: an alias's indices, and a data stream's older ones. Retention and reindexing remove them.

use std::collections::BTreeMap;

const ALIAS: &str = "alias";

/// `indices` has the UUID of each index that the name resolves to. `None` if there is none.
pub(crate) fn of(name: &str, indices: &BTreeMap<&str, &str>) -> Option<String> {
    if let Some(uuid) = indices.get(name) {
        return Some((*uuid).to_owned());
    }

    let generations = indices.iter().filter_map(|(index, uuid)| Some((generation_in_name(name, index)?, uuid)));
    match generations.max() {
        Some((generation, uuid)) => Some(format!("{generation}/{uuid}")),
        None => (!indices.is_empty()).then(|| ALIAS.to_owned()),
    }
}

/// Whether the target was deleted between two of its incarnations.
pub(crate) fn is_deleted(earlier: &str, later: &str) -> bool {
    // A reindex ends with an alias or a data stream in the place of the index.
    if earlier == later || later == ALIAS {
        return false;
    }

    match generation(later) {
        // The newest index of a data stream cannot be removed until a rollover has raised the generation.
        Some(later) => generation(earlier).is_some_and(|earlier| later <= earlier),
        // An alias is deleted with its last index, and the next write creates a plain index of that name.
        None => true,
    }
}

fn generation(incarnation: &str) -> Option<u64> {
    incarnation.split_once('/')?.0.parse().ok()
}

/// The indices of a data stream are named `.ds-NAME-[DATE-]GENERATION`.
fn generation_in_name(stream: &str, index: &str) -> Option<u64> {
    let suffix = index.strip_prefix(".ds-")?.strip_prefix(stream)?.strip_prefix('-')?;
    let dated = suffix.split_once('-').filter(|(date, _)| date.split('.').map(str::len).eq([4, 2, 2]));
    dated.map_or(suffix, |(_, number)| number).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// That of the target `t`, from `index=uuid` pairs between spaces.
    fn incarnation(pairs: &str) -> String {
        of("t", &pairs.split(' ').filter_map(|pair| pair.split_once('=')).collect()).unwrap()
    }

    #[test]
    fn a_deletion_is_distinguished_from_a_rollover_and_a_moved_alias() {
        for (before, after, expected) in [
            ("t=a", "t=a", false),
            ("t=a", "t=b", true),
            ("t=a", ".ds-t-000001=b", false),
            ("v1=a", "t=b", true),
            ("v1=a", "v2=b", false),
            (".ds-t-000001=a", ".ds-t-000001=a", false),
            (".ds-t-000001=a", ".ds-t-000001=b", true),
            (".ds-t-000001=a", ".ds-t-000002=b", false),
            (".ds-t-000001=a .ds-t-000002=b", ".ds-t-000002=b", false),
            (".ds-t-2030.01.01-000003=a", ".ds-t-2030.01.02-000001=b", true),
            (".ds-t-old-000003=a", ".ds-t-new-000001=b", false),
        ] {
            assert_eq!(is_deleted(&incarnation(before), &incarnation(after)), expected, "{before} to {after}");
        }
    }
}
