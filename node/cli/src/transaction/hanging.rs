//! Finds open and hanging transactions in partitions (KIP-664).
//!
//! A coordinator tracks a partition from before the transaction's first record until after its marker. So a transaction
//! hangs, whatever its age, if it is open both before and after its coordinator reports that it does not track it.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client::{Session, SessionError};
use highwater_client_machine::{CallError, Target, admin};
use highwater_metadata::TRANSACTIONS_TOPIC;
use highwater_program::terminal::table::{Table, counted, print_line};
use highwater_wire::WriteTxnMarkersRequest;
use highwater_wire::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use serde::Serialize;

use super::{described, listed, require};
use crate::error::CliError;
use crate::json;
use crate::options::ClientOptions;
use crate::timestamp::format_timestamp;
use crate::topic::metadata;

/// A transaction that is open in one partition.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub struct OpenTransaction {
    topic: String,
    /// The partition's index.
    pub partition: i32,
    /// Where it begins: `read_committed` readers get no further.
    pub first_offset: i64,
    /// Its producer.
    pub producer_id: i64,
    producer_epoch: i32,
    last_timestamp: i64,
    #[serde(skip)]
    coordinator_epoch: i32,
    #[serde(skip)]
    leader: BrokerId,
}

pub(super) async fn run(options: &ClientOptions, names: Vec<String>, aborts: bool) -> Result<(), CliError> {
    let mut session = options.session();
    let topics = metadata(&mut session, (!names.is_empty()).then_some(names)).await?;
    let hanging = find(&mut session, options, &topics).await?;
    for transaction in hanging.iter().filter(|_| aborts) {
        abort(&mut session, transaction).await?;
    }
    if options.json {
        return Ok(hanging.iter().try_for_each(json::print)?);
    }
    if hanging.is_empty() {
        return Ok(print_line("No hanging transactions")?);
    }
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "PRODUCER", "LAST-RECORD"]);
    for row in &hanging {
        table.row(vec![
            row.topic.clone(),
            row.partition.to_string(),
            row.first_offset.to_string(),
            row.producer_id.to_string(),
            format_timestamp(row.last_timestamp),
        ]);
    }
    table.print("")?;
    let count = counted(hanging.len(), "transaction");
    Ok(print_line(&if aborts { format!("Aborted {count}") } else { format!("--abort would abort {count}") })?)
}

/// The open transactions in a topic's partitions according to their leaders, oldest first within each partition.
pub async fn open_transactions(
    session: &mut Session,
    topic: &str,
    partitions: &[MetadataResponsePartition],
) -> Result<Vec<OpenTransaction>, CliError> {
    let mut leaders = BTreeMap::<_, Vec<i32>>::new();
    for partition in partitions.iter().filter(|partition| partition.leader_id >= 0) {
        leaders.entry(BrokerId(partition.leader_id)).or_default().push(partition.partition_index);
    }
    let mut open = Vec::new();
    for (leader, partition_indexes) in leaders {
        let request = admin::transactions::describe_producers(topic, partition_indexes);
        let response = match session.call(Target::Broker(leader), request).await {
            // An older broker has no transactions.
            Err(SessionError::Call(CallError::Unsupported(_))) => continue,
            response => response?,
        };
        for row in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            let producers = row.active_producers.into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
            open.extend(producers.map(|producer| OpenTransaction {
                topic: topic.to_owned(),
                partition: row.partition_index,
                first_offset: producer.current_txn_start_offset,
                producer_id: producer.producer_id,
                producer_epoch: producer.producer_epoch,
                last_timestamp: producer.last_timestamp,
                coordinator_epoch: producer.coordinator_epoch,
                leader,
            }));
        }
    }
    open.sort_by_key(|transaction| (transaction.partition, transaction.first_offset));
    Ok(open)
}

async fn find(
    session: &mut Session,
    options: &ClientOptions,
    topics: &[MetadataResponseTopic],
) -> Result<Vec<OpenTransaction>, CliError> {
    let coordinators = coordinator_epochs(session).await?;
    let mut hanging = Vec::new();
    for topic in topics {
        let name = topic.name.as_deref().unwrap_or_default();
        let mut denied = Vec::new();
        for transaction in open_transactions(session, name, &topic.partitions).await? {
            if !is_coordinated(session, options, &transaction).await? {
                denied.push((transaction.partition, transaction.first_offset));
            }
        }
        if !denied.is_empty() {
            let still_open = open_transactions(session, name, &topic.partitions).await?.into_iter();
            hanging.extend(still_open.filter(|open| denied.contains(&(open.partition, open.first_offset))));
        }
    }
    // Otherwise the one coordinator that knows a transaction may not have been asked.
    if coordinators.contains(&None) || coordinators != coordinator_epochs(session).await? {
        return Err(CliError::Failed(
            "cannot find hanging transactions while a coordinator is unavailable or failing over".to_owned(),
        ));
    }
    Ok(hanging)
}

/// The epoch of each coordinator; none where there is no leader.
async fn coordinator_epochs(session: &mut Session) -> Result<Vec<Option<i32>>, CliError> {
    let topics =
        metadata(session, None).await?.into_iter().filter(|topic| topic.name.as_deref() == Some(TRANSACTIONS_TOPIC));
    Ok(topics.flat_map(|topic| topic.partitions).map(|row| (row.leader_id >= 0).then_some(row.leader_epoch)).collect())
}

/// Whether a coordinator is going to send a marker.
async fn is_coordinated(
    session: &mut Session,
    options: &ClientOptions,
    open: &OpenTransaction,
) -> Result<bool, CliError> {
    let request = admin::transactions::list(Vec::new(), vec![open.producer_id]);
    let Some(row) = listed(session, options, request).await?.pop() else { return Ok(false) };
    let (_, state) = described(session, options, &row.transactional_id).await?;
    Ok(state.topics.iter().any(|topic| topic.topic == open.topic && topic.partitions.contains(&open.partition)))
}

async fn abort(session: &mut Session, open: &OpenTransaction) -> Result<(), CliError> {
    let topic = WritableTxnMarkerTopic {
        name: open.topic.clone(),
        partition_indexes: vec![open.partition],
        ..Default::default()
    };
    let marker = WritableTxnMarker {
        producer_id: open.producer_id,
        producer_epoch: i16::try_from(open.producer_epoch).unwrap_or(-1),
        transaction_result: false,
        topics: vec![topic],
        coordinator_epoch: open.coordinator_epoch.max(0),
        ..Default::default()
    };
    let response = session.call(Target::Broker(open.leader), WriteTxnMarkersRequest { markers: vec![marker] }).await?;
    let what = format!("abort the transaction at offset {} of {}-{}", open.first_offset, open.topic, open.partition);
    response
        .markers
        .iter()
        .flat_map(|marker| &marker.topics)
        .flat_map(|topic| &topic.partitions)
        .try_for_each(|row| require(&what, row.error_code))
}
