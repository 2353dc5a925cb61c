//! Reads from a query's group how many records it has dropped or altered.

use std::time::{Duration, Instant};

use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_sql_engine::Error;
use highwater_streams_engine::Deviations;
use highwater_wire::ErrorCode;

use super::Brokers;

/// A list of queries is needed most while the brokers are down, so it waits this long, and only once.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn fetch(brokers: &Brokers, group: &str) -> Option<Deviations> {
    if brokers.timed_out_at.get().is_some_and(|at| at.elapsed() < TIMEOUT) {
        return None;
    }
    let outcome = brokers
        .with_session(async |session| tokio::time::timeout(TIMEOUT, ask(session, group)).await.map_err(Error::new));
    outcome.inspect_err(|_| brokers.timed_out_at.set(Some(Instant::now()))).ok()?
}

async fn ask(session: &mut Session, group: &str) -> Option<Deviations> {
    let response = session.call(Target::Any, admin::coordinators::of_group(group)).await.ok()?;
    let coordinator = Target::Broker(admin::coordinators::found(response).ok()?);

    let offsets = session.call(coordinator, admin::group_offsets::fetch_all(group)).await.ok()?.groups.pop()?;
    if admin::error_of(offsets.error_code).is_some_and(|code| code != ErrorCode::GroupIdNotFound) {
        return None;
    }
    let rows = offsets.topics.iter().flat_map(|topic| &topic.partitions);
    Some(Deviations::of_offsets(rows.filter_map(|row| row.metadata.as_deref())))
}
