//! Runs the golden scripts in `scripts/`. A line is a comment (`#`), a step, or the indented output of a step:
//!
//! * `METHOD TARGET [BODY]`: a request. A `schema` that is not a string is sent as its JSON text.
//! * `record KEY [VALUE]`: a record that someone else has written.
//! * `compact`: compaction and a restart.
//! * `allow USER OPERATION TOPIC`, `as USER`: an ACL, and the caller from here on.
//!
//! The output has the status (with `early` if a stale state may answer), the body, and after `+` each record written.

use std::fmt::Write;

use highwater_security::acl::{Acl, PatternType, Permission, ResourceType};

use super::*;

#[test]
fn every_script_has_its_recorded_output() {
    let scripts = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scripts")).unwrap();
    let paths: BTreeSet<_> = scripts.map(|entry| entry.unwrap().path()).collect();
    assert!(!paths.is_empty());
    for path in paths {
        let mut registry = Registry::default();
        let mut output = String::new();
        for line in std::fs::read_to_string(&path).unwrap().lines().filter(|line| !line.starts_with(' ')) {
            writeln!(output, "{line}").unwrap();
            for line in step(&mut registry, line) {
                writeln!(output, "  {}", line.trim_end()).unwrap();
            }
            registry.state.check();
        }
        check_file(&path, &output, "UPDATE_GOLDEN");
    }
}

fn step(registry: &mut Registry, line: &str) -> Vec<String> {
    let mut words = line.splitn(3, ' ');
    let [command, first, rest] = [(); 3].map(|()| words.next().unwrap_or_default());
    match command {
        "" | "#" => {}
        "compact" => registry.compact_and_restart(),
        "as" => registry.user = Some(Principal::user(first)),
        "allow" => registry.acls.set(&acl(first, rest), true),
        "record" => {
            let result = registry.append(first.as_bytes(), (!rest.is_empty()).then_some(rest.as_bytes()));
            return result.err().iter().map(|error| format!("skipped: {error}")).collect();
        }
        method => return request(registry, method, first, rest),
    }
    Vec::new()
}

fn request(registry: &mut Registry, method: &str, target: &str, body: &str) -> Vec<String> {
    let body = match serde_json::from_str::<Value>(body) {
        Ok(mut json) if json["schema"].is_object() || json["schema"].is_array() => {
            json["schema"] = json["schema"].to_string().into();
            json.to_string()
        }
        _ => body.to_owned(),
    };
    let (Decision { records, response }, is_early) = registry.call(method, target, &body);
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).replace('\n', "\\n");
    let head = format!("{}{} {}", response.status, if is_early { " early" } else { "" }, text(&response.body));
    let records =
        records.iter().map(|(key, value)| format!("+ {} {}", text(key), value.as_ref().map_or("null".into(), text)));
    std::iter::once(head).chain(records).collect()
}

fn acl(user: &str, operation_and_topic: &str) -> Acl {
    let (operation, topic) = operation_and_topic.split_once(' ').unwrap();
    Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: topic.into(),
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.parse().unwrap(),
        permission: Permission::Allow,
    }
}
