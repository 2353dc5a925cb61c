//! A registry on a log in memory, for the tests beside this file.

mod bad_input;
mod compaction;
mod docs;
mod karapace;
mod scripts;

use std::collections::BTreeSet;
use std::path::Path;

use highwater_http::Method;
use highwater_security::Principal;
use highwater_security::acl::{AclSet, Policy};
use serde_json::Value;

use super::*;

type Log = Vec<(Bytes, Option<Bytes>)>;

#[derive(Default)]
struct Registry {
    log: Log,
    state: State,
    cache: Cache,
    acls: AclSet,
    /// The caller. Without one, there is no authorizer.
    user: Option<Principal>,
    id_floor: i32,
}

impl Registry {
    /// Decides a call and applies its records. Also returns whether it was answered early.
    fn call(&mut self, method: &str, target: &str, body: &str) -> (Decision, bool) {
        let mut request = Request::new(Method::parse(method), target).with_body("application/json", body.to_owned());
        request.caller.principal = self.user.clone().unwrap_or(Principal::Node);
        let call = match Call::parse(request) {
            Ok(call) => call,
            Err(response) => return (Decision { records: Vec::new(), response }, false),
        };
        let policy = Policy::default();
        let context = Context {
            authorizer: self.user.as_ref().map(|_| Authorizer {
                policy: &policy,
                administrator: None,
                acls: &self.acls,
            }),
            cluster_id: "cluster",
            now: WallMs(7),
            default_compatibility: Compatibility::Backward,
            id_floor: self.id_floor,
        };
        let decision = call.decide(&self.state, &mut self.cache, &context);
        assert_eq!(decision, call.decide(&self.state, &mut Cache::default(), &context), "the cache changes nothing");
        assert!(decision.records.is_empty() || (call.is_write() && decision.response.is_success()));
        let is_early = call.is_answered_early(&self.state, &context);
        assert!(!is_early || decision.records.is_empty());
        for (key, value) in &decision.records {
            self.append(key, value.as_deref()).unwrap();
        }
        (decision, is_early)
    }

    /// The status and the body of the response.
    fn json(&mut self, method: &str, target: &str, body: &Value) -> (u16, Value) {
        let response = self.call(method, target, &body.to_string()).0.response;
        (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
    }

    fn append(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), crate::state::BadRecord> {
        self.log.push((Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice)));
        self.state.apply(Some(key), value)
    }

    /// Keeps the last record of each key unless it is a tombstone, and starts again from what remains.
    fn compact_and_restart(&mut self) {
        let mut seen = BTreeSet::new();
        let last = std::mem::take(&mut self.log).into_iter().rev().filter(|(key, _)| seen.insert(key.clone()));
        let kept: Log = last.filter(|(_, value)| value.is_some()).collect();
        self.state = State::default();
        for (key, value) in kept.iter().rev() {
            _ = self.append(key, value.as_deref());
        }
    }
}

/// Compares a file with what it should hold, or writes it if the environment has `variable`.
fn check_file(path: &Path, expected: &str, variable: &str) {
    let found = std::fs::read_to_string(path).unwrap();
    if std::env::var_os(variable).is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    let difference = found.lines().zip(expected.lines()).find(|(found, expected)| found != expected);
    let advice = format!("`{variable}=1 cargo test -p highwater-registry` writes it");
    assert!(found == expected, "{} is out of date; {advice}. First difference: {difference:#?}", path.display());
}

#[test]
fn a_restored_registry_assigns_no_id_of_the_lost_one() {
    let mut registry = Registry::default();
    let mut register = |id_floor, subject: &str, kind: &str| {
        registry.id_floor = id_floor;
        let body = serde_json::json!({"schema": format!("\"{kind}\"")});
        registry.json("POST", &format!("/subjects/{subject}/versions"), &body).1["id"].clone()
    };

    assert_eq!(register(0, "a", "int"), 1);
    assert_eq!(register(5000, "b", "int"), 1);
    assert_eq!(register(5000, "c", "long"), 5000);
    assert_eq!(register(5000, "d", "string"), 5001);
    assert_eq!(register(5000, ":.new:a", "int"), 5000);
}

#[test]
fn an_id_is_ambiguous_if_its_references_resolve_to_different_schemas() {
    use serde_json::json;

    let record = |name: &str, field: &str, kind: &str| {
        json!({"type": "record", "name": name, "fields": [{"name": field, "type": kind}]}).to_string()
    };
    let mut registry = Registry::default();
    for (context, unit, status) in [("a", "cents", 200), ("b", "cents", 200), ("c", "euros", 409)] {
        let money = json!({"schema": record("Money", unit, "long")});
        let references = json!([{"name": "Money", "subject": "money", "version": 1}]);
        let pay = json!({"schema": record("Pay", "amount", "Money"), "references": references});
        for (name, body) in [("money", money), ("pay-value", pay)] {
            assert_eq!(registry.json("POST", &format!("/subjects/:.{context}:{name}/versions"), &body).0, 200);
        }
        assert_eq!(registry.call("GET", "/schemas/ids/2?subject=pay-value", "").0.response.status, status);
    }
}
