//! The top-level modules of `core/src` import each other only in the directions of `ARCHITECTURE.md`.
//!
//! Tests and comments may name any module.

use std::fs;
use std::path::Path;

use crate::repository::{files_ending_with, root};

/// What all machines share. Every module may import these, and they import no other.
const BOUNDARY: [&str; 10] =
    ["event", "job", "measure", "message", "outbox", "rpc", "secret", "timeouts", "unconfirmed", "usage"];

/// Every other module, with what it may import besides the boundary.
const IMPORTS: [(&str, &[&str]); 11] = [
    ("route", &[]),
    ("peer", &[]),
    ("controller", &["peer", "route"]),
    ("restore", &["controller"]),
    ("gateway", &["controller", "peer", "route"]),
    ("partition", &["controller"]),
    ("coordinators", &["partition"]),
    ("share", &["partition"]),
    ("tiering", &["partition"]),
    ("restore_points", &["coordinators", "partition", "tiering"]),
    ("shard", &["coordinators", "gateway", "partition", "peer", "restore_points", "route", "share", "tiering"]),
];

#[test]
fn core_modules_import_only_what_the_table_allows() {
    let sources = root().join("core/src");
    let mut found = Vec::new();
    for file in files_ending_with(".rs") {
        if let Ok(path) = file.strip_prefix(&sources) {
            found.extend(forbidden_imports(path, &fs::read_to_string(&file).unwrap()));
        }
    }
    assert!(found.is_empty(), "move what these share to a module below both: {found:#?}");
}

#[test]
fn forbidden_imports_are_found() {
    let check = |path, source, expected: &[&str]| assert_eq!(forbidden_imports(Path::new(path), source), expected);
    check("partition/leader.rs", "use crate::share::Host;", &["partition/leader.rs imports share"]);
    check("partition/mod.rs", "use super::tiering::Tiering;", &["partition/mod.rs imports tiering"]);
    check("event/wait.rs", "    Used(super::super::gateway::Gateway),", &["event/wait.rs imports gateway"]);
    check("outbox.rs", "use crate::{ids, shard};", &["outbox.rs imports a group from the root"]);
    check("share/mod.rs", "use crate::partition::Leader;\n/// See [`crate::shard`].", &[]);
}

fn forbidden_imports(path: &Path, source: &str) -> Vec<String> {
    let without_extension = path.with_extension("");
    let names: Vec<&str> = without_extension.iter().map(|name| name.to_str().unwrap()).collect();
    if names == ["lib"] || names.contains(&"tests") {
        return Vec::new();
    }

    let module = names[0];
    let allowed = allowed_imports(module).unwrap_or_else(|| panic!("add the module {module} to the table"));
    let depth = names.iter().filter(|name| **name != "mod").count();

    let mut found = Vec::new();
    for name in names_from_root(source, depth) {
        let is_restricted = IMPORTS.iter().any(|(restricted, _)| *restricted == name);
        if name.is_empty() {
            found.push(format!("{} imports a group from the root", path.display()));
        } else if is_restricted && name != module && !allowed.contains(&name) {
            found.push(format!("{} imports {name}", path.display()));
        }
    }
    found
}

fn allowed_imports(module: &str) -> Option<&'static [&'static str]> {
    if BOUNDARY.contains(&module) {
        return Some(&[]);
    }
    IMPORTS.iter().find(|(name, _)| *name == module).map(|(_, allowed)| *allowed)
}

/// The first segment of each path that starts at the crate's root, in a module `depth` levels below it. It is empty
/// for `crate::{…}` and `crate::*`.
fn names_from_root(source: &str, depth: usize) -> Vec<&str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let paths = lines.flat_map(|line| line.split(|letter: char| !letter.is_alphanumeric() && !"_:".contains(letter)));

    let to_root = "super::".repeat(depth);
    let from_root = paths.filter_map(|path| path.strip_prefix("crate::").or_else(|| path.strip_prefix(&to_root)));
    from_root.map(|path| path.split("::").next().unwrap()).collect()
}
