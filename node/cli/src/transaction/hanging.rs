//! Finds open and hanging transactions in partitions (KIP-664).
//!
//! A coordinator tracks a partition from before the transaction's first record until after its marker. So a transaction
//! hangs, whatever its age, if it is open both before and after its coordinator reports that it does not track it.

use std::collections::BTreeMap;

use highwater_base::ids::BrokerId;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_metadata::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use highwater_program::terminal::table::{Table, counted, print_line};
use highwater_wire::metadata::{MetadataResponsePartition, MetadataResponseTopic};
use highwater_wire::write_txn_markers::{WritableTxnMarker, WritableTxnMarkerTopic};
use highwater_wire::{ErrorCode, WriteTxnMarkersRequest};
use serde::Serialize;

use super::{described, listed, require};
use crate::error::{CliError, error_of};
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

/// What the leaders of a topic's partitions report.
#[derive(Default)]
pub struct Inspection {
    /// Oldest first within each partition.
    pub open: Vec<OpenTransaction>,
    /// The partitions whose transactions are not known.
    failed: Vec<(i32, ErrorCode)>,
}

#[derive(Default)]
struct Findings {
    hanging: Vec<OpenTransaction>,
    /// The partitions that may have further ones, with the reason why that is not known.
    unchecked: BTreeMap<(String, i32), String>,
}

/// What the coordinators say about an open transaction.
enum Tracking {
    /// One of them is going to send a marker.
    Tracked,
    Untracked,
    /// The transactional id, if there is one, is hidden from the caller.
    Hidden,
}

pub(super) async fn run(options: &ClientOptions, names: Vec<String>, aborts: bool) -> Result<(), CliError> {
    let mut session = options.session();
    if names.is_empty() {
        warn_if_offsets_are_hidden(&mut session).await?;
    }
    let topics = metadata(&mut session, (!names.is_empty()).then_some(names)).await?;
    let Findings { hanging, unchecked } = find(&mut session, options, &topics).await?;
    for transaction in hanging.iter().filter(|_| aborts) {
        abort(&mut session, transaction).await?;
    }

    if options.json {
        hanging.iter().try_for_each(json::print)?;
    } else if !hanging.is_empty() {
        print_table(&hanging, aborts)?;
    } else if unchecked.is_empty() {
        print_line("No hanging transactions")?;
    }

    let Some(((topic, partition), reason)) = unchecked.first_key_value() else { return Ok(()) };
    let count = counted(unchecked.len(), "partition");
    Err(CliError::Failed(format!("cannot check {count} for hanging transactions; {topic}-{partition}: {reason}")))
}

/// The list of all topics silently lacks that one, although the offsets of a caller's own group can hang there.
async fn warn_if_offsets_are_hidden(session: &mut Session) -> Result<(), CliError> {
    let topics = session.call(Target::Any, admin::topics::describe([OFFSETS_TOPIC])).await?.topics;
    if topics.iter().any(|topic| error_of(topic.error_code) == Some(ErrorCode::TopicAuthorizationFailed)) {
        eprintln!("warning: topics that you may not describe are not checked, and {OFFSETS_TOPIC} is one of them");
    }
    Ok(())
}

fn print_table(hanging: &[OpenTransaction], are_aborted: bool) -> Result<(), CliError> {
    let mut table = Table::new(&["TOPIC", "PARTITION", "OFFSET", "PRODUCER", "LAST-RECORD"]);
    for row in hanging {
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
    Ok(print_line(&if are_aborted { format!("Aborted {count}") } else { format!("--abort would abort {count}") })?)
}

/// The open transactions in a topic's partitions according to their leaders.
pub async fn open_transactions(
    session: &mut Session,
    topic: &str,
    partitions: &[MetadataResponsePartition],
) -> Result<Inspection, CliError> {
    let mut found = Inspection::default();
    let mut leaders = BTreeMap::<_, Vec<i32>>::new();
    for partition in partitions {
        if partition.leader_id < 0 {
            found.failed.push((partition.partition_index, ErrorCode::LeaderNotAvailable));
        } else {
            leaders.entry(BrokerId(partition.leader_id)).or_default().push(partition.partition_index);
        }
    }

    for (leader, partition_indexes) in leaders {
        let request = admin::transactions::describe_producers(topic, partition_indexes);
        let response = session.call(Target::Broker(leader), request).await?;
        for row in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            found.failed.extend(error_of(row.error_code).map(|code| (row.partition_index, code)));
            let producers = row.active_producers.into_iter().filter(|producer| producer.current_txn_start_offset >= 0);
            found.open.extend(producers.map(|producer| OpenTransaction {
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

    found.open.sort_by_key(|transaction| (transaction.partition, transaction.first_offset));
    Ok(found)
}

async fn find(
    session: &mut Session,
    options: &ClientOptions,
    topics: &[MetadataResponseTopic],
) -> Result<Findings, CliError> {
    let coordinators = coordinator_epochs(session).await?;
    let mut findings = Findings::default();
    for topic in topics {
        findings.search(session, options, topic).await?;
    }

    // Otherwise the one coordinator that knows a transaction may not have been asked.
    if coordinators.contains(&None) || coordinators != coordinator_epochs(session).await? {
        return Err(CliError::Failed(
            "cannot find hanging transactions while a coordinator is unavailable or failing over".to_owned(),
        ));
    }
    Ok(findings)
}

impl Findings {
    async fn search(
        &mut self,
        session: &mut Session,
        options: &ClientOptions,
        topic: &MetadataResponseTopic,
    ) -> Result<(), CliError> {
        let name = topic.name.as_deref().unwrap_or_default();
        let mut untracked = Vec::new();
        for open in self.inspect(session, name, &topic.partitions).await? {
            match tracking(session, options, &open).await? {
                Tracking::Tracked => {}
                Tracking::Untracked => untracked.push((open.partition, open.first_offset)),
                Tracking::Hidden => {
                    let reason = "that needs Describe on the cluster and on the open transaction's transactional id";
                    self.unchecked.insert((open.topic, open.partition), reason.to_owned());
                }
            }
        }

        if !untracked.is_empty() {
            let still_open = self.inspect(session, name, &topic.partitions).await?.into_iter();
            self.hanging.extend(still_open.filter(|open| untracked.contains(&(open.partition, open.first_offset))));
        }
        Ok(())
    }

    /// Like [`open_transactions`], and records the partitions that have failed.
    async fn inspect(
        &mut self,
        session: &mut Session,
        topic: &str,
        partitions: &[MetadataResponsePartition],
    ) -> Result<Vec<OpenTransaction>, CliError> {
        let Inspection { open, failed } = open_transactions(session, topic, partitions).await?;
        for (partition, code) in failed {
            self.unchecked.insert((topic.to_owned(), partition), code.to_string());
        }
        Ok(open)
    }
}

/// The epoch of each coordinator; none where there is no leader.
async fn coordinator_epochs(session: &mut Session) -> Result<Vec<Option<i32>>, CliError> {
    let topics =
        metadata(session, None).await?.into_iter().filter(|topic| topic.name.as_deref() == Some(TRANSACTIONS_TOPIC));
    Ok(topics.flat_map(|topic| topic.partitions).map(|row| (row.leader_id >= 0).then_some(row.leader_epoch)).collect())
}

async fn tracking(
    session: &mut Session,
    options: &ClientOptions,
    open: &OpenTransaction,
) -> Result<Tracking, CliError> {
    let request = admin::transactions::list(Vec::new(), vec![open.producer_id]);
    let listing = listed(session, options, request).await?;
    let Some(row) = listing.rows.last() else {
        return Ok(if listing.may_omit_producers { Tracking::Hidden } else { Tracking::Untracked });
    };

    let (_, state) = described(session, options, &row.transactional_id).await?;
    let is_tracked =
        state.topics.iter().any(|topic| topic.topic == open.topic && topic.partitions.contains(&open.partition));
    Ok(if is_tracked { Tracking::Tracked } else { Tracking::Untracked })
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
