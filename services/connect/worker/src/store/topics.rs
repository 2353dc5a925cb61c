//! Creates the configuration, offsets and status topics, and keeps checking that they can hold the workers' state.
//!
//! Invariants:
//! * Only a starting worker creates a topic that it follows. One that is deleted, replaced or restored later is a
//!   [`Damage`].
//! * Every partition of the offsets and status topics is read, also one that is added later.

use std::rc::Rc;
use std::time::Duration;

use highwater_base::ids::PartitionIndex;
use highwater_client_machine::TopicPartition;
use highwater_connect_api::{Error, Result, restore};

use super::{Store, read_from};
use crate::Level;
use crate::admin::{Admin, Layout};
use crate::node::Node;
use crate::waiting::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Why a topic cannot hold the workers' state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    pub error: Error,
    /// Whether its records are gone, and not only at risk.
    pub is_lost: bool,
}

/// Creates a store's topic unless it exists, checks it, and gives each of its partitions a position.
pub(super) async fn ensure(node: &Node, store: Store) -> Result<()> {
    let layout = create(node, store).await?;
    node.change(|shared| shared.stores.layouts.insert(store, layout));
    add_partitions(node, store, layout);
    Ok(())
}

/// Creates a store's topic unless it exists, and checks it.
pub(super) async fn create(node: &Node, store: Store) -> Result<Layout> {
    let mut compacted = store.topic(&node.settings).clone();
    compacted.configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
    let layout = admin(node).ensure_topic(&compacted).await?;
    misconfiguration(node, store, layout).await?.map_or(Ok(layout), |damage| Err(damage.error))
}

/// Checks all topics for as long as it is polled.
pub(super) async fn keep_checking(node: &Node) {
    loop {
        sleep(&*node.host, CHECK_INTERVAL).await;
        for store in Store::ALL.into_iter().filter(|store| !store.is_in_memory(&node.settings)) {
            if let Err(error) = check(node, store).await {
                node.log(Level::Debug, None, format_args!("cannot check a storage topic: {error}"));
            }
        }
    }
}

/// Records whether a store's topic is damaged, and follows its new partitions. An error means that it is not known.
pub(crate) async fn check(node: &Node, store: Store) -> Result<()> {
    let name = &store.topic(&node.settings).name;
    let known = node.read().stores.layouts[&store];
    let Some(layout) = admin(node).layout(name).await?.filter(|layout| layout.id == known.id) else {
        let error = Error::unavailable(format_args!("topic {name} was deleted, and with it the workers' state"))
            .with_remedy("Restore its records if you can, and restart all workers.");
        note_damage(node, store, Some(Damage { error, is_lost: true }));
        return Ok(());
    };

    if known.leader_epoch.zip(layout.leader_epoch).is_some_and(|(known, current)| restore::is_between(known, current)) {
        let error =
            Error::unavailable(format_args!("the cluster was restored, so the copy of topic {name} is invalid"))
                .with_remedy("Restart all workers.");
        note_damage(node, store, Some(Damage { error, is_lost: true }));
        return Ok(());
    }
    if layout.leader_epoch > known.leader_epoch {
        node.change(|shared| shared.stores.layouts.insert(store, layout));
    }

    if store != Store::Configs {
        for partition in add_partitions(node, store, layout) {
            read_from(&node.reader, partition, 0);
        }
    }
    note_damage(node, store, misconfiguration(node, store, layout).await?);
    Ok(())
}

async fn misconfiguration(node: &Node, store: Store, Layout { partitions, .. }: Layout) -> Result<Option<Damage>> {
    let name = &store.topic(&node.settings).name;
    let error = if store == Store::Configs && partitions != 1 {
        Error::unavailable(format_args!("topic {name} has {partitions} partitions, so its order is undefined"))
            .with_remedy("Set config.storage.topic to a topic with one partition.")
    } else if let Some(policy) =
        admin(node).topic_config(name, "cleanup.policy").await?.filter(|policy| policy != "compact")
    {
        Error::unavailable(format_args!("topic {name} has cleanup.policy={policy}, which deletes the workers' state"))
            .with_remedy("Set it to compact.")
    } else {
        return Ok(None);
    };
    Ok(Some(Damage { error, is_lost: false }))
}

/// Gives a position to the partitions that have none, and returns them.
fn add_partitions(node: &Node, store: Store, layout: Layout) -> Vec<TopicPartition> {
    let name = &store.topic(&node.settings).name;
    let all = (0..).take(layout.partitions).map(|index| TopicPartition::new(name, PartitionIndex(index)));
    let added: Vec<_> = all.filter(|partition| !node.read().stores.positions.contains_key(partition)).collect();
    for partition in &added {
        node.change(|shared| shared.stores.positions.insert(partition.clone(), 0));
    }
    added
}

fn note_damage(node: &Node, store: Store, damage: Option<Damage>) {
    if node.read().stores.damage.get(&store) == damage.as_ref() {
        return;
    }
    if let Some(damage) = damage {
        node.log(Level::Error, None, format_args!("not ready: {}", damage.error));
        node.change(|shared| shared.stores.damage.insert(store, damage));
    } else {
        node.log(Level::Info, None, format_args!("topic {} is in order again", store.topic(&node.settings).name));
        node.change(|shared| shared.stores.damage.remove(&store));
    }
}

fn admin(node: &Node) -> Admin {
    Admin { host: Rc::clone(&node.host), session: node.session.clone() }
}
