//! Random calls, with compaction and restarts in between.

use std::collections::BTreeMap;

use super::*;
use crate::state::Record;

const SEEDS: u64 = 25;
const STEPS: usize = 120;
const SUBJECTS: [&str; 3] = ["a", "b", ":.c:a"];

/// Knuth's linear congruential generator from MMIX.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices[self.below(choices.len())]
    }
}

#[test]
fn compaction_never_changes_the_state_and_no_id_is_given_twice() {
    for seed in 0..SEEDS {
        let mut random = Random(seed);
        let mut registry = Registry::default();
        let mut given = BTreeMap::new();
        registry.json("PUT", "/config", &json!({"compatibility": "NONE"}));
        for step in 0..STEPS {
            if let Some((id, schema)) = act(&mut random, &mut registry) {
                let first = given.entry(id.clone()).or_insert_with(|| schema.clone());
                assert_eq!(*first, schema, "seed {seed}, step {step}: {id} was given twice");
            }
            registry.state.check();
            let mut restarted = Registry { log: registry.log.clone(), ..Registry::default() };
            restarted.compact_and_restart();
            assert_eq!(restarted.state, registry.state, "seed {seed}, step {step}");
            if random.below(10) == 0 {
                registry = restarted;
            }
        }
        assert!(given.len() > 3, "seed {seed} must register schemas");
    }
}

/// Takes one step. Returns the context and id, and the schema, if the registry has chosen an id.
fn act(random: &mut Random, registry: &mut Registry) -> Option<(String, Value)> {
    let subject = random.pick(&SUBJECTS);
    let permanent = random.pick(&["true", "false"]);
    let versions = format!("/subjects/{subject}/versions");
    let version = random.below(4) + 1;
    let schema = json!({"type": "fixed", "name": "F", "size": random.below(6) + 1}).to_string();
    match random.below(14) {
        0..5 => {
            let (status, body) = registry.json("POST", &versions, &json!({"schema": schema}));
            let id = format!("{} {}", Subject::parse(subject).context, body["id"]);
            return (status == 200).then(|| (id, body["schema"].clone()));
        }
        5..8 => _ = registry.call("DELETE", &format!("{versions}/{version}?permanent={permanent}"), ""),
        8..11 => _ = registry.call("DELETE", &format!("/subjects/{subject}?permanent={permanent}"), ""),
        11 => {
            let id = registry.state.id_max(&Subject::parse(subject).context).0 + 2;
            registry.json("PUT", &format!("/mode/{subject}?force=true"), &json!({"mode": "IMPORT"}));
            registry.json("POST", &versions, &json!({"schema": "\"int\"", "id": id, "version": version}));
            registry.call("DELETE", &format!("/mode/{subject}"), "");
        }
        12 => _ = registry.json("PUT", &format!("/config/{subject}"), &json!({"normalize": permanent == "true"})),
        _ => {
            let scope = Subject::parse(random.pick(&["", subject]));
            let (key, value) = Record::ClearSubject(scope).encode();
            registry.append(&key, Some(&value)).unwrap();
        }
    }
    None
}
