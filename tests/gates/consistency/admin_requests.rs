//! Each admin request is built in one place: in the client's admin API, or in the only file that sends it.
//!
//! This searches the product's sources for struct literals, as rustfmt writes them. Tests, the core and the simulator's
//! clients build their own requests.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use highwater_wire::ApiKey;

use crate::repository::{files_ending_with, root};

const PRODUCT_FOLDERS: [&str; 4] = ["client", "services", "node", "jepsen"];
/// The files of this module count as one place.
const ADMIN_API: &str = "client/machine/src/admin";

/// The APIs of connections, records and group members that have more than one implementation.
const NOT_ADMIN: [ApiKey; 10] = [
    ApiKey::ApiVersions,
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareAcknowledge,
];

#[test]
fn each_admin_request_is_built_in_one_place() {
    let places = places_by_request();
    assert!(places["CreateTopics"].contains(Path::new(ADMIN_API)), "the search must find the admin API");

    let mut faults = Vec::new();
    for api in ApiKey::ALL.iter().filter(|api| !NOT_ADMIN.contains(api)) {
        if let Some(found) = places.get(api.name()).filter(|found| found.len() > 1) {
            faults.push(format!("{}Request is built in {found:?}", api.name()));
        }
    }
    assert!(faults.is_empty(), "use or add a function in {ADMIN_API}:\n{}", faults.join("\n"));
}

#[test]
fn only_literals_outside_comments_and_tests_count() {
    let check = |source, expected: &[&str]| assert_eq!(literals(source), expected, "{source}");

    check("call(MetadataRequest { topics }, wire::ListGroupsRequest {", &["Metadata", "ListGroups"]);
    check("Step::Commit => TxnOffsetCommitRequest {", &["TxnOffsetCommit"]);
    check("#[cfg(test)]\nmod tests;\nMetadataRequest { topics }", &["Metadata"]);

    check("fn request() -> MetadataRequest {", &[]);
    check("impl Routed for MetadataRequest {", &[]);
    check("let MetadataRequest { topics, .. } = request;", &[]);
    check("    /// MetadataRequest { topics }", &[]);
    check("#[cfg(test)]\nmod tests {\n    MetadataRequest { topics }", &[]);
}

/// The places with a literal of each request, by the name of its API.
fn places_by_request() -> BTreeMap<String, BTreeSet<PathBuf>> {
    let mut places: BTreeMap<String, BTreeSet<PathBuf>> = BTreeMap::new();

    for file in files_ending_with(".rs") {
        let path = file.strip_prefix(root()).unwrap();
        if !is_product(path) {
            continue;
        }

        let place = if path.starts_with(ADMIN_API) { Path::new(ADMIN_API) } else { path };
        for name in literals(&std::fs::read_to_string(&file).unwrap()) {
            places.entry(name.to_owned()).or_default().insert(place.to_owned());
        }
    }
    places
}

/// Whether a source file, given relative to the root, belongs to the product and not to its tests.
fn is_product(path: &Path) -> bool {
    let is_test =
        path.with_extension("").iter().any(|name| name == "tests" || name.to_string_lossy().ends_with("_tests"));
    !is_test && PRODUCT_FOLDERS.iter().any(|folder| path.starts_with(folder))
}

/// The `Name` of each literal `NameRequest { … }` above a file's tests.
fn literals(source: &str) -> Vec<&str> {
    let lines = source.lines().take_while(|line| !line.ends_with("mod tests {"));
    let mut names = Vec::new();

    for line in lines.filter(|line| !line.trim_start().starts_with("//")) {
        for (name_end, _) in line.match_indices("Request {") {
            let before = line[..name_end].trim_end_matches(char::is_alphanumeric);
            let is_type_or_pattern = matches!(before.split_whitespace().next_back(), Some("->" | "for" | "let"));
            if !is_type_or_pattern {
                names.push(&line[before.len()..name_end]);
            }
        }
    }
    names
}
