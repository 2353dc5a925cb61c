//! Reads what the groups of persistent queries have committed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_sql_engine::{Catalog, Error, Result};
use highwater_sql_syntax::fail;
use highwater_streams_engine::Deviations;
use highwater_wire::ErrorCode;
use highwater_wire::offset_fetch::{OffsetFetchResponseGroup, OffsetFetchResponseTopics};

use super::session::{Attempt, retry};
use super::{Brokers, topics};

/// A list of queries is needed most while the brokers are down, so it waits this long, and only once.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Fails if a new `INSERT` of a queries file would repeat an earlier one, whose id has the former name of its source.
pub(crate) fn check_renamed_inserts(brokers: &Brokers, catalog: &Catalog, service_id: &str) -> Result<()> {
    let inserts: Vec<_> = catalog.queries.values().filter(|query| query.id.starts_with("INSERT_")).collect();
    if inserts.is_empty() {
        return Ok(());
    }
    // The server must also start while a broker is down.
    let Some(groups) = list(brokers) else { return Ok(()) };
    let group_of = |id: &str| highwater_sql_cluster::application(service_id, id);

    for query in inserts.into_iter().filter(|query| !groups.contains(&group_of(&query.id))) {
        // Newer brokers give a topic's id in place of its name.
        let is_source = |read: &OffsetFetchResponseTopics| {
            let mut names = query.sources.iter().map(|name| &catalog.sources[name].topic);
            names.any(|name| *name == read.name || topics::id(brokers, name).is_ok_and(|id| id == read.topic_id.0))
        };
        for group in &groups {
            if let Some(id) = group.strip_prefix(&group_of(""))
                && id.starts_with(&format!("INSERT_{}_", query.sink))
                && !catalog.queries.contains_key(id)
                && offsets(brokers, group).is_some_and(|read| read.topics.iter().any(is_source))
            {
                fail!(
                    "{} would insert again what {id} has inserted. To continue that query, write INSERT INTO {} WITH \
                     (QUERY_ID = '{id}'). To start over, delete the group {group}",
                    query.id,
                    query.sink
                );
            }
        }
    }
    Ok(())
}

/// Whether a group has committed an offset.
pub(super) fn has_offsets(brokers: &Brokers, group: &str) -> Result<bool> {
    retry(&format!("cannot read the offsets of the group {group}"), || {
        Ok(match offsets(brokers, group) {
            Some(read) => Attempt::Done(read.topics.iter().any(|topic| !topic.partitions.is_empty())),
            None => Attempt::Rejected(ErrorCode::CoordinatorNotAvailable, None),
        })
    })
}

/// How many records a query has dropped.
pub(super) fn deviations(brokers: &Brokers, group: &str) -> Option<Deviations> {
    let offsets = offsets(brokers, group)?;
    let rows = offsets.topics.iter().flat_map(|topic| &topic.partitions);
    Some(Deviations::of_offsets(rows.filter_map(|row| row.metadata.as_deref())))
}

/// The ids of all groups, unless a coordinator fails to give its own.
fn list(brokers: &Brokers) -> Option<BTreeSet<String>> {
    let mut lists = Vec::new();
    for broker in brokers.call(Target::Any, admin::cluster::metadata()).ok()?.brokers {
        let list = brokers.call(Target::Broker(BrokerId(broker.node_id)), admin::groups::list()).ok()?;
        if admin::error_of(list.error_code).is_some() {
            return None;
        }
        lists.push(list);
    }

    admin::coordinators::check_coverage(lists.iter().map(|list| &list.coverage)).ok()?;
    Some(lists.into_iter().flat_map(|list| list.groups).map(|group| group.group_id).collect())
}

fn offsets(brokers: &Brokers, group: &str) -> Option<OffsetFetchResponseGroup> {
    if brokers.timed_out_at.get().is_some_and(|at| at.elapsed() < TIMEOUT) {
        return None;
    }
    let outcome = brokers
        .with_session(async |session| tokio::time::timeout(TIMEOUT, ask(session, group)).await.map_err(Error::new));
    outcome.inspect_err(|_| brokers.timed_out_at.set(Some(Instant::now()))).ok()?
}

async fn ask(session: &mut Session, group: &str) -> Option<OffsetFetchResponseGroup> {
    let response = session.call(Target::Any, admin::coordinators::of_group(group)).await.ok()?;
    let coordinator = Target::Broker(admin::coordinators::found(response).ok()?);

    let offsets = session.call(coordinator, admin::group_offsets::fetch_all(group)).await.ok()?.groups.pop()?;
    admin::error_of(offsets.error_code).is_none_or(|code| code == ErrorCode::GroupIdNotFound).then_some(offsets)
}
