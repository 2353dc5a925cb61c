//! The crate graph follows the layers of `ARCHITECTURE.md`, and that page's table describes it.
//!
//! A crate is identified by its directory. Dev-dependencies are no part of the graph, since tests may use any layer.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::repository::{files_ending_with, root};

/// The top-level folders. A crate may use its own and those before it.
const LAYERS: [&str; 9] = ["lib", "client", "core", "services", "node", "jepsen", "sim", "tests", "bench"];

/// The services that run in the broker's process. The others are plain Kafka clients.
const BROKER_SERVICES: [&str; 3] = ["services/console", "services/registry", "services/rest"];

#[test]
fn no_crate_uses_a_later_layer() {
    let found = Graph::of_workspace().backward_dependencies();
    assert!(found.is_empty(), "move what these share to an earlier layer: {found:#?}");
}

#[test]
fn only_the_services_inside_the_broker_use_core() {
    let graph = Graph::of_workspace();
    let found = graph.outside_services_using_core();
    assert!(found.is_empty(), "these depend on core, and `cargo tree` shows how: {found:#?}");
}

#[test]
fn violations_of_the_layers_are_found() {
    let mut graph = Graph::of_workspace();
    graph.crates.get_mut("services/sql").unwrap().uses.insert("services/registry".to_owned());
    assert!(graph.outside_services_using_core().contains(&"services/sql"), "it uses core through the registry");

    graph.crates.get_mut("client").unwrap().uses.insert("core/storage".to_owned());
    assert!(graph.backward_dependencies().contains(&"client uses core/storage".to_owned()));
}

/// Otherwise a crate that nothing depends on would be neither linted nor tested.
#[test]
fn every_crate_is_a_member_of_the_workspace() {
    let graph = Graph::of_workspace();
    for manifest in files_ending_with("Cargo.toml") {
        let directory = relative(manifest.parent().unwrap());
        let is_workspace_root = directory.is_empty() || directory == "fuzz";
        assert!(
            is_workspace_root || graph.crates.contains_key(&directory),
            "add {directory} to the workspace's members"
        );
    }
}

/// The README's `cargo test` must test all that its `cargo run` runs, and build neither Connect, Streams nor SQL.
#[test]
fn the_default_members_are_the_broker_its_simulator_and_the_history_checkers() {
    let graph = Graph::of_workspace();
    let mut expected = BTreeSet::from(["lib/features".to_owned(), "tests".to_owned()]);
    for program in ["node", "sim", "jepsen/live"] {
        expected.insert(program.to_owned());
        expected.extend(graph.reachable_from(program).into_iter().cloned());
    }
    assert_eq!(graph.default_members, expected, "correct default-members in Cargo.toml");
}

/// The quick profile turns the flag off for all crates that `Cargo.toml` does not list.
#[test]
fn crates_with_unsafe_code_or_debug_checks_have_debug_assertions() {
    let graph = Graph::of_workspace();
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    for file in files_ending_with(".rs") {
        let path = relative(&file);
        let Some((directory, _)) = path.split_once("/src/") else { continue };
        let text = fs::read_to_string(&file).unwrap();
        if !text.contains("debug_assert") && !text.contains("unsafe {") {
            continue;
        }

        let name = &graph.crates[directory].name;
        let setting = manifest.lines().rfind(|line| line.starts_with(&format!("{name} = {{")));
        let is_on = setting.is_some_and(|line| line.contains("debug-assertions = true"));
        assert!(is_on, "{path} needs debug-assertions for {name} in [profile.dev.package]");
    }
}

#[test]
fn no_crate_brings_the_pinned_features_to_its_users() {
    let graph = Graph::of_workspace();
    for (directory, member) in &graph.crates {
        assert!(!member.uses.contains("lib/features"), "make lib/features a dev-dependency of {directory}");
    }
}

#[test]
fn the_table_of_crates_is_what_the_manifests_say() {
    let graph = Graph::of_workspace();
    let mut directories: Vec<_> = graph.crates.keys().collect();
    directories.retain(|directory| layer_of(directory) < layer_of("tests"));
    directories.sort_by_key(|directory| layer_of(directory));

    let rows: String = directories.into_iter().map(|directory| graph.table_row(directory)).collect();
    crate::docs::check("../ARCHITECTURE.md", "| Directory | Crate | Contents | Uses |\n|---|---|---|---|\n", &rows);
}

/// The members of the workspace, by directory.
struct Graph {
    crates: BTreeMap<String, Crate>,
    default_members: BTreeSet<String>,
}

impl Graph {
    fn of_workspace() -> Self {
        let arguments = ["metadata", "--format-version=1", "--no-deps", "--offline"];
        let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();

        let mut crates = BTreeMap::new();
        let mut default_members = BTreeSet::new();
        for package in metadata["packages"].as_array().unwrap() {
            let manifest = Path::new(package["manifest_path"].as_str().unwrap());
            let directory = relative(manifest.parent().unwrap());
            if metadata["workspace_default_members"].as_array().unwrap().contains(&package["id"]) {
                default_members.insert(directory.clone());
            }
            crates.insert(directory, Crate::of_package(package));
        }
        Self { crates, default_members }
    }

    fn backward_dependencies(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (directory, member) in &self.crates {
            let later = member.uses.iter().filter(|used| layer_of(used) > layer_of(directory));
            found.extend(later.map(|used| format!("{directory} uses {used}")));
        }
        found
    }

    fn outside_services_using_core(&self) -> Vec<&str> {
        self.crates
            .keys()
            .map(String::as_str)
            .filter(|directory| is_within(directory, "services"))
            .filter(|service| !BROKER_SERVICES.iter().any(|folder| is_within(service, folder)))
            .filter(|service| self.reachable_from(service).iter().any(|used| is_within(used, "core")))
            .collect()
    }

    /// A crate's row. To stay short, it omits each dependency that another one implies.
    fn table_row(&self, directory: &str) -> String {
        let Crate { name, description, uses } = &self.crates[directory];
        let implied: BTreeSet<_> = uses.iter().flat_map(|used| self.reachable_from(used)).collect();
        let shown = uses.iter().filter(|used| !implied.contains(used));
        let quoted: Vec<_> = shown.map(|used| format!("`{used}`")).collect();
        format!("| `{directory}` | `{name}` | {description} | {} |\n", quoted.join(", "))
    }

    /// A crate's direct and indirect dependencies.
    fn reachable_from(&self, directory: &str) -> BTreeSet<&String> {
        let mut reached = BTreeSet::new();
        let mut pending: Vec<_> = self.crates[directory].uses.iter().collect();
        while let Some(used) = pending.pop() {
            if reached.insert(used) {
                pending.extend(&self.crates[used].uses);
            }
        }
        reached
    }
}

struct Crate {
    name: String,
    description: String,
    /// The directories of its direct dependencies in the workspace.
    uses: BTreeSet<String>,
}

impl Crate {
    fn of_package(package: &Value) -> Self {
        let name = package["name"].as_str().unwrap();
        let description = package["description"].as_str().unwrap_or_else(|| panic!("{name} needs a description"));

        let dependencies = package["dependencies"].as_array().unwrap();
        let uses = dependencies
            .iter()
            .filter(|dependency| dependency["kind"] != "dev")
            .filter_map(|dependency| dependency["path"].as_str())
            .map(|path| relative(Path::new(path)))
            .collect();
        Self { name: name.to_owned(), description: description.to_owned(), uses }
    }
}

fn layer_of(directory: &str) -> usize {
    let layer = LAYERS.iter().position(|layer| is_within(directory, layer));
    layer.unwrap_or_else(|| panic!("{directory} is in none of the layers {LAYERS:?}"))
}

fn is_within(directory: &str, folder: &str) -> bool {
    Path::new(directory).starts_with(folder)
}

fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap().display().to_string()
}
