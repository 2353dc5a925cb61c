//! Explains a violation to a reader who does not know the code.

use highwater_jepsen::timeline::{Lane, LaneId, Timeline, Violation as Verdict, Who};

use super::names::Names;
use crate::oracle::Violation;

/// The meaning of each property's violation.
const PROPERTIES: &str = include_str!("properties.txt");

/// Explains a violation that ended a run.
pub fn explain(violation: &Violation, timeline: &Timeline, names: &Names) -> Verdict {
    let told = names.replace_ids(&violation.witness);
    let witness = first_sentence(&told);
    let is_named = |lane: &Lane| lane.of != Who::World && names_it(witness, &lane.name);
    Verdict {
        at: timeline.ends_at(),
        property: format!("{} is violated", violation.property),
        meaning: meaning_of(violation.property).unwrap_or("A guarantee of the broker is violated.").to_owned(),
        lanes: timeline.lanes().filter(|(_, lane)| is_named(lane)).map(|(id, _)| id).collect::<Vec<LaneId>>(),
        subjects: names.all_partitions_in(&told),
        details: if witness == told { String::new() } else { told.clone() },
        witness: witness.to_owned(),
    }
}

fn meaning_of(property: &str) -> Option<&'static str> {
    PROPERTIES.lines().find_map(|line| line.strip_prefix(property)?.strip_prefix(": "))
}

/// The part of a violation's message before its dump of a structure.
fn first_sentence(witness: &str) -> &str {
    let Some(structure) = witness.find(" {") else { return witness };
    let before = &witness[..structure];
    before.rfind([':', ',']).map_or(witness, |end| &witness[..end])
}

/// Whether a text has a name in it, and not only one that begins alike.
fn names_it(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| !text[at + name.len()..].starts_with(|next: char| next.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;

    fn sources(folder: &Path) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        entries.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
    }

    #[test]
    fn every_property_of_the_oracle_is_explained_in_properties_txt() {
        let mut unexplained = Vec::new();
        for path in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/oracle")) {
            let source = std::fs::read_to_string(path).unwrap();
            let heads = source.lines().filter_map(|line| line.strip_prefix("//! * **")?.split_once("**"));
            unexplained.extend(heads.map(|(name, _)| name.to_owned()).filter(|name| meaning_of(name).is_none()));
        }
        assert_eq!(unexplained, Vec::<String>::new());
    }

    #[test]
    fn a_witness_ends_where_only_its_details_follow() {
        let check = |witness, expected| assert_eq!(first_sentence(witness), expected);
        check(
            "broker 2, partition orders/0: it ends at 3, and lacks up to 5: Partition { leader: 1 }",
            "broker 2, partition orders/0: it ends at 3, and lacks up to 5",
        );
        check("orders/0 offset 3: it is gone", "orders/0 offset 3: it is gone");
        check("Partition { leader: 1 }", "Partition { leader: 1 }");
    }

    #[test]
    fn who_is_named_is_marked_and_nobody_who_is_called_alike() {
        assert!(names_it("broker 1 and broker 12", "broker 12"));
        assert!(names_it("broker 12, then broker 1.", "broker 1"));
        assert!(!names_it("broker 12", "broker 1"));
    }
}
