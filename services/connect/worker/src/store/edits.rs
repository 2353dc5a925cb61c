//! The changes that a standalone worker has received over REST, so that they outlast it.
//!
//! An *edit* is how a connector differs from its file, or all of it if it has none. Each is one record in the
//! configuration topic. Only the first edit creates that topic, and a file's secrets reach it only with new keys.
//!
//! Invariants:
//! * An edit is stored before the worker's copy has it.
//! * A file that is new or has changed since an edit takes precedence, and only the target state stays.
//! * A connector that has a file exists after a start if, and only if, that file is given.

use std::collections::BTreeSet;
use std::rc::Rc;

use highwater_connect_api::{Error, ErrorKind, Properties, Result};
use highwater_security::sasl::Hash;
use serde::{Deserialize, Serialize};

use super::scan::latest_values;
use super::{Configs, Entry, Store, keep_in_memory, topics};
use crate::admin::Admin;
use crate::node::Node;
use crate::{Level, Ownership, Target};

const KEY_PREFIX: &str = "standalone-";
/// A file may have a password, so its digest is as slow to guess as a stored credential.
const DIGEST_ITERATIONS: u32 = 4096;

/// What a standalone worker knows about the configuration topic.
#[derive(Default)]
pub(crate) struct Edits {
    /// The connectors that may have a record there.
    names: BTreeSet<String>,
    /// Why the topic could not be read. An edit would then be lost at the next start.
    denial: Option<Error>,
}

#[derive(Serialize, Deserialize)]
struct Edit {
    /// The digest of the connector's file, if it has one.
    file: Option<String>,
    /// Unless they are the file's.
    properties: Option<Properties>,
    ownership: Option<Ownership>,
    target: Target,
}

/// Gives the copy the connectors that have been edited.
pub(super) async fn load(node: &Node) -> Result<()> {
    let topic = &node.settings.config_topic.name;
    let edits = match read(node).await.map_err(|error| error.about(format_args!("topic {topic}"))) {
        Ok(edits) => edits,
        // A worker that runs only its files needs no ACL on the topic.
        Err(error) if error.kind == ErrorKind::Config => {
            node.log(Level::Warn, None, format_args!("changes over REST are rejected: {error}"));
            let error = error.with_remedy("Let the worker's user create, read and write it, and restart the worker.");
            node.change(|shared| shared.stores.edits.denial = Some(error));
            return Ok(());
        }
        Err(error) => return Err(error),
    };

    for (name, edit) in edits {
        node.change(|shared| shared.stores.edits.names.insert(name.clone()));
        let file = node.settings.operator_connectors.get(&name);
        let is_current = edit.file == file.map(|config| digest(&name, config));
        let Edit { properties, ownership, target, .. } = edit;
        let Some(config) = properties.as_ref().filter(|_| is_current).or(file) else { continue };

        let ownership = ownership.filter(|_| is_current);
        let entries = vec![Entry::target(&name, target), Entry::connector(&name, config, ownership.as_ref())];
        if !is_current {
            node.log(Level::Info, Some(&name), format_args!("the new file of {name} replaces its changes over REST"));
            save(node, &entries).await?;
        }
        keep_in_memory(node, entries);
    }
    Ok(())
}

async fn read(node: &Node) -> Result<Vec<(String, Edit)>> {
    let topic = &node.settings.config_topic.name;
    let admin = Admin { host: Rc::clone(&node.host), session: node.session.clone() };
    let Some(layout) = admin.layout(topic).await? else { return Ok(Vec::new()) };

    let barrier = Entry::tombstone(Store::Configs, Store::Configs.barrier_key().to_owned());
    let ends = node.producer.produce(vec![barrier.into_record(&node.settings)]).await?;

    let mut edits = Vec::new();
    for (key, value) in latest_values(node, topic, layout, &ends).await? {
        let Some(name) = str::from_utf8(&key).ok().and_then(|key| key.strip_prefix(KEY_PREFIX)) else { continue };
        match serde_json::from_slice(&value) {
            Ok(edit) => edits.push((name.to_owned(), edit)),
            // The parser's message could quote a secret.
            Err(_) => node.log(Level::Warn, None, format_args!("skipped the malformed record of {name} in {topic}")),
        }
    }
    Ok(edits)
}

/// Stores the edits that result from `entries`, which the copy does not have yet.
pub(super) async fn save(node: &Node, entries: &[Entry]) -> Result<()> {
    let names: BTreeSet<_> = entries.iter().filter_map(edited_connector).collect();
    for name in names {
        let key = format!("{KEY_PREFIX}{name}");
        let record = match edit_after(node, name, entries) {
            Some(edit) => Entry::json(Store::Configs, key, &edit),
            None if node.read().stores.edits.names.contains(name) => Entry::tombstone(Store::Configs, key),
            None => continue,
        };

        if let Some(denial) = node.read().stores.edits.denial.clone() {
            return Err(denial);
        }
        topics::create(node, Store::Configs).await?;

        // A write that fails may have been stored.
        node.change(|shared| shared.stores.edits.names.insert(name.to_owned()));
        node.producer.produce(vec![record.into_record(&node.settings)]).await?;
    }
    Ok(())
}

/// The connector whose configuration or target state an entry sets.
fn edited_connector(entry: &Entry) -> Option<&str> {
    let key = str::from_utf8(&entry.key).ok().filter(|_| entry.store == Store::Configs)?;
    key.strip_prefix("connector-").or_else(|| key.strip_prefix("target-state-"))
}

/// `None` if the connector is deleted, or runs as its file says.
fn edit_after(node: &Node, name: &str, entries: &[Entry]) -> Option<Edit> {
    let mut before = Vec::new();
    if let Some(stored) = node.read().stores.configs.connector(name) {
        before.push(Entry::target(name, stored.target));
        before.push(Entry::connector(name, &stored.config, stored.ownership.as_ref()));
    }

    let mut after = Configs::default();
    for entry in before.iter().chain(entries).filter(|entry| edited_connector(entry) == Some(name)) {
        let key = String::from_utf8_lossy(&entry.key);
        after.apply(0, 0, &key, entry.value.as_deref()).expect("a worker reads what it writes");
    }

    let stored = after.connector(name)?.clone();
    let file = node.settings.operator_connectors.get(name);
    let properties = Some(stored.config).filter(|config| Some(config) != file);
    let is_edited = properties.is_some() || stored.ownership.is_some() || stored.target != Target::Started;
    is_edited.then(|| Edit {
        file: file.map(|config| digest(name, config)),
        properties,
        ownership: stored.ownership,
        target: stored.target,
    })
}

fn digest(name: &str, config: &Properties) -> String {
    let text = serde_json::to_vec(config).expect("its keys are strings");
    let bytes = Hash::Sha256.salted(&text, name.as_bytes(), DIGEST_ITERATIONS);
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
