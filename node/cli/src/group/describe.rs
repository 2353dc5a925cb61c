//! `group describe`: the members and lag of a group.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::{Session, SessionError};
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{CallError, Target, admin};
use highwater_metadata::lag::{self, GapSearch, RECORDS_END};
use highwater_program::terminal::table::{Table, counted, print_line};
use highwater_wire::consumer_group_describe::Member;
use highwater_wire::describe_groups::{DescribedGroupMember, LastRebalance};
use highwater_wire::{ConsumerProtocolAssignment, ErrorCode, share_group_describe};
use serde::Serialize;

use super::{committed, find_coordinator, partitions_of, rejected, share};
use crate::configs::{self, Configured};
use crate::error::{CliError, error_of};
use crate::json;
use crate::offsets::offsets;
use crate::options::ClientOptions;
use crate::timestamp::format_timestamp;

/// The protocol type of groups of consumers, whose assignments can be read.
const CONSUMER_PROTOCOL: &str = "consumer";

/// Describes groups one after the other.
pub async fn run(options: &ClientOptions, groups: &[String]) -> Result<(), CliError> {
    let mut session = options.session();
    for group in groups {
        let coordinator = find_coordinator(&mut session, options, group).await?;
        let (described, partitions) = match share::find(&mut session, options, &coordinator, group).await? {
            Some(found) => {
                let offsets = share::offsets(&mut session, options, &coordinator, group).await?;
                (Described::from(found), Partitions::Share(share::partition_rows(&offsets)))
            }
            None => {
                let described = describe(&mut session, &coordinator, group).await?;
                let rows = lag(&mut session, options, &coordinator, group, &described.members).await?;
                (described, Partitions::Committed(rows))
            }
        };
        let config = configs::visible_of_group(&mut session, group).await?;
        let row = GroupRow { group, described, config, partitions };
        if options.json { json::print(&row)? } else { print_text(&row)? }
    }
    Ok(())
}

#[derive(Serialize)]
struct GroupRow<'a> {
    group: &'a str,
    #[serde(flatten)]
    described: Described,
    config: Configured,
    partitions: Partitions,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Partitions {
    Committed(Vec<PartitionRow>),
    Share(Vec<share::PartitionRow>),
}

#[derive(Serialize)]
struct Described {
    state: String,
    #[serde(rename = "type")]
    kind: &'static str,
    /// The protocol of a classic group, the assignor of any other.
    assignor: String,
    /// Classic groups have none.
    epoch: Option<i32>,
    /// The latest rebalance since the coordinator loaded the group. Only Highwater reports it.
    last_rebalance: Option<RebalanceRow>,
    members: Vec<MemberRow>,
}

impl From<share_group_describe::DescribedGroup> for Described {
    fn from(group: share_group_describe::DescribedGroup) -> Self {
        Self {
            state: group.group_state,
            kind: admin::share_groups::PROTOCOL,
            assignor: group.assignor_name,
            epoch: Some(group.group_epoch),
            last_rebalance: None,
            members: group.members.into_iter().map(MemberRow::share).collect(),
        }
    }
}

#[derive(Serialize)]
struct RebalanceRow {
    began: String,
    reason: String,
}

impl From<LastRebalance> for RebalanceRow {
    fn from(LastRebalance { began_ms, reason }: LastRebalance) -> Self {
        Self { began: format_timestamp(began_ms), reason }
    }
}

#[derive(Serialize)]
struct MemberRow {
    member: String,
    instance: Option<String>,
    client: String,
    host: String,
    /// By topic; empty where the group's protocol is not that of consumers.
    assignment: BTreeMap<String, Vec<i32>>,
}

#[derive(Serialize)]
struct PartitionRow {
    topic: String,
    partition: i32,
    committed_offset: Option<i64>,
    end_offset: Option<i64>,
    lag: Option<i64>,
    member: Option<String>,
}

/// Tries the new protocol (KIP-848) first, and falls back to the classic one if the broker or the group requires it.
async fn describe(session: &mut Session, coordinator: &Target, group: &str) -> Result<Described, CliError> {
    let request = admin::groups::describe([group]);
    let described = match session.call(coordinator.clone(), request).await {
        Err(SessionError::Call(CallError::Unsupported(_))) => None,
        response => response?.groups.into_iter().next(),
    };
    match described {
        Some(row) if row.error_code == ErrorCode::GroupIdNotFound.code() => {}
        None => {}
        Some(row) => {
            if let Some(code) = error_of(row.error_code) {
                return Err(rejected(&format!("describe group {group}"), code));
            }
            return Ok(Described {
                state: row.group_state,
                kind: "consumer",
                assignor: row.assignor_name,
                epoch: Some(row.group_epoch),
                last_rebalance: row.last_rebalance.map(RebalanceRow::from),
                members: row.members.into_iter().map(MemberRow::consumer).collect(),
            });
        }
    }
    describe_classic(session, coordinator, group).await
}

async fn describe_classic(session: &mut Session, coordinator: &Target, group: &str) -> Result<Described, CliError> {
    let request = admin::groups::describe_classic([group]);
    let row = session.call(coordinator.clone(), request).await?.groups.into_iter().next();
    let row = row.ok_or_else(|| CliError::Failed(format!("the broker's response omits group {group}")))?;
    let code = error_of(row.error_code);
    // Before version 6, a missing group is reported as Dead.
    if let Some(code) = code.or((row.group_state == "Dead").then_some(ErrorCode::GroupIdNotFound)) {
        return Err(rejected(&format!("describe group {group}"), code));
    }
    let is_consumer = row.protocol_type == CONSUMER_PROTOCOL;
    Ok(Described {
        state: row.group_state,
        kind: "classic",
        assignor: row.protocol_data,
        epoch: None,
        last_rebalance: row.last_rebalance.map(RebalanceRow::from),
        members: row.members.into_iter().map(|member| MemberRow::classic(member, is_consumer)).collect(),
    })
}

impl MemberRow {
    fn consumer(member: Member) -> Self {
        let owned = member.assignment.topic_partitions.into_iter();
        Self {
            member: member.member_id,
            instance: member.instance_id,
            client: member.client_id,
            host: member.client_host,
            assignment: owned.map(|topic| (topic.topic_name, topic.partitions)).collect(),
        }
    }

    fn share(member: share_group_describe::Member) -> Self {
        let assigned = member.assignment.topic_partitions.into_iter();
        Self {
            member: member.member_id,
            instance: None,
            client: member.client_id,
            host: member.client_host,
            assignment: assigned.map(|topic| (topic.topic_name, topic.partitions)).collect(),
        }
    }

    fn classic(member: DescribedGroupMember, is_consumer: bool) -> Self {
        let readable = is_consumer && !member.member_assignment.is_empty();
        let assignment =
            readable.then(|| ConsumerProtocolAssignment::from_bytes(&member.member_assignment).ok()).flatten();
        let owned = assignment.into_iter().flat_map(|assignment| assignment.assigned_partitions);
        Self {
            member: member.member_id,
            instance: member.group_instance_id,
            client: member.client_id,
            host: member.client_host,
            assignment: owned.map(|topic| (topic.topic, topic.partitions)).collect(),
        }
    }

    fn partition_count(&self) -> usize {
        self.assignment.values().map(Vec::len).sum()
    }
}

/// The lag of every partition of the topics in which the group has an offset or an assignment.
async fn lag(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
    members: &[MemberRow],
) -> Result<Vec<PartitionRow>, CliError> {
    let committed = committed(session, options, coordinator, group).await?;
    let mut owners = BTreeMap::new();
    for member in members {
        for (topic, partitions) in &member.assignment {
            owners.extend(partitions.iter().map(|&index| ((topic.clone(), index), member.member.clone())));
        }
    }
    let topics: BTreeSet<_> = committed.keys().chain(owners.keys()).map(|(topic, _)| topic.clone()).collect();

    let mut rows = Vec::new();
    for (topic, (_, partitions)) in partitions_of(session, &topics).await? {
        let starts = offsets(session, &topic, &partitions, EARLIEST).await?;
        let ends = offsets(session, &topic, &partitions, LATEST).await?;
        let records_ends = offsets(session, &topic, &partitions, RECORDS_END).await?;

        let distant = ends.iter().filter(|(_, end)| lag::may_include_gap(**end));
        let mut search = GapSearch::new(distant.map(|(partition, _)| *partition));
        while let Some(timestamp) = search.next_timestamp() {
            search.add(offsets(session, &topic, &partitions, timestamp).await?);
        }

        for partition in partitions.iter().map(|partition| partition.partition_index).collect::<BTreeSet<_>>() {
            let key = (topic.clone(), partition);
            let committed_offset = committed.get(&key).copied();
            let position = committed_offset.or(starts.get(&partition).copied());
            let end_offset = ends.get(&partition).copied();
            let records_end = records_ends.get(&partition).copied();
            let gaps = search.gaps(&partition);

            let lag = position.zip(end_offset).map(|(position, end)| lag::records(position, end, records_end, &gaps));
            let member = owners.get(&key).cloned();
            rows.push(PartitionRow { topic: key.0, partition, committed_offset, end_offset, lag, member });
        }
    }
    Ok(rows)
}

fn print_text(row: &GroupRow) -> Result<(), CliError> {
    let described = &row.described;
    let assignor = if described.assignor.is_empty() { String::new() } else { format!(", {}", described.assignor) };
    let epoch = described.epoch.map(|epoch| format!(", epoch {epoch}")).unwrap_or_default();
    let lags: Vec<_> = match &row.partitions {
        Partitions::Committed(rows) => rows.iter().map(|partition| partition.lag).collect(),
        Partitions::Share(rows) => rows.iter().map(|partition| partition.lag).collect(),
    };
    print_line(&format!(
        "Group {} ({}, {}{assignor}{epoch}, {}, lag {})",
        row.group,
        described.kind,
        described.state,
        counted(described.members.len(), "member"),
        format_total_lag(&lags)
    ))?;
    configs::print(&row.config)?;
    if let Some(RebalanceRow { began, reason }) = &described.last_rebalance {
        print_line(&format!("  last rebalance at {began}: {reason}"))?;
    }
    if !described.members.is_empty() {
        let mut table = Table::new(&["MEMBER", "CLIENT", "HOST", "PARTITIONS"]);
        for member in &described.members {
            let name = member.instance.as_ref().map(|instance| format!("{} ({instance})", member.member));
            table.row(vec![
                name.unwrap_or_else(|| member.member.clone()),
                member.client.clone(),
                member.host.clone(),
                member.partition_count().to_string(),
            ]);
        }
        table.print("  ")?;
    }
    match &row.partitions {
        Partitions::Committed(rows) => print_partitions(rows),
        Partitions::Share(rows) => share::print_partitions(rows),
    }
}

/// A group without partitions may still lag: the broker omits the topics that the user may not describe.
fn format_total_lag(lags: &[Option<i64>]) -> String {
    match lags.iter().flatten().copied().reduce(|sum, lag| sum + lag) {
        None => "unknown".to_owned(),
        Some(sum) if lags.contains(&None) => format!("{sum} or more"),
        Some(sum) => sum.to_string(),
    }
}

fn print_partitions(rows: &[PartitionRow]) -> Result<(), CliError> {
    if !rows.is_empty() {
        let mut table = Table::new(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER"]);
        let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
        for partition in rows {
            table.row(vec![
                partition.topic.clone(),
                partition.partition.to_string(),
                number(partition.committed_offset),
                number(partition.end_offset),
                number(partition.lag),
                partition.member.clone().unwrap_or("-".to_owned()),
            ]);
        }
        table.print("  ")?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_unknown_unless_a_partition_has_one() {
        assert_eq!(format_total_lag(&[]), "unknown");
        assert_eq!(format_total_lag(&[None]), "unknown");
        assert_eq!(format_total_lag(&[Some(0)]), "0");
        assert_eq!(format_total_lag(&[Some(1), None, Some(2)]), "3 or more");
    }
}
