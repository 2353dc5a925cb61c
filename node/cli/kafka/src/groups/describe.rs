//! `kafka-consumer-groups --describe`.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use highwater_client_machine::admin::offsets::LATEST;

use super::columns::{Columns, or_dash};
use super::group::{Assignment, Group, Member, commits};
use super::{Partition, connect, selected_groups};
use crate::cluster::{Cluster, Topics};
use crate::error::{Result, note, usage};
use crate::flags::Arguments;
use crate::java::join;

struct OffsetRow<'a> {
    partition: Partition,
    owner: Option<&'a Member>,
    leader_epoch: Option<i32>,
    committed: Option<i64>,
    end: Option<i64>,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    let view = arguments.at_most_one(&["offsets", "members", "state"])?;
    let is_verbose = arguments.has("verbose");
    if arguments.value("state").is_some() {
        return Err(usage("--state takes a value only with --list"));
    }

    let mut cluster = connect(arguments).await?;
    let mut groups = Vec::new();
    for id in selected_groups(&mut cluster, arguments).await? {
        groups.push(Group::describe(&mut cluster, &id).await?);
    }

    let topics = cluster.topics().await?;
    for group in &groups {
        match group.state.as_str() {
            "Stable" => {}
            "Empty" | "Dead" => note(format_args!("Consumer group '{}' has no active members.", group.id)),
            _ => note(format_args!("Warning: Consumer group '{}' is rebalancing.", group.id)),
        }
        match view {
            Some("members") => print_members(group, is_verbose)?,
            Some("state") => print_state(&mut cluster, group, is_verbose).await?,
            _ => print_offsets(group, &offset_rows(&mut cluster, group, &topics).await?, is_verbose)?,
        }
    }
    Ok(())
}

/// The partitions of each member, from the member with the most on, and then those that only have an offset.
async fn offset_rows<'a>(cluster: &mut Cluster, group: &'a Group, topics: &Topics) -> Result<Vec<OffsetRow<'a>>> {
    let commits = commits(cluster, &group.id, topics).await?;
    let mut members: Vec<_> = group.members.iter().collect();
    members.sort_by_cached_key(|member| Reverse(member.partitions().count()));

    let mut partitions = Vec::new();
    for member in members {
        partitions.extend(member.partitions().map(|partition| (partition, Some(member))));
    }
    let owned: BTreeSet<_> = group.members.iter().flat_map(Member::partitions).collect();
    let unowned = commits.keys().filter(|partition| !owned.contains(partition));
    partitions.extend(unowned.map(|partition| (partition.clone(), None)));

    let mut ends = BTreeMap::new();
    let names: BTreeSet<_> = partitions.iter().map(|((topic, _), _)| topic).collect();
    for (name, topic) in topics.iter().filter(|(name, _)| names.contains(name)) {
        let found = highwater_cli::offsets(&mut cluster.session, name, &topic.partitions, LATEST).await?;
        ends.extend(found.into_iter().map(|(index, end)| ((name.clone(), index), end)));
    }

    let row = |(partition, owner)| {
        let commit = commits.get(&partition);
        OffsetRow {
            leader_epoch: commit.map(|commit| commit.committed_leader_epoch).filter(|epoch| *epoch >= 0),
            committed: commit.map(|commit| commit.committed_offset),
            end: ends.get(&partition).copied(),
            partition,
            owner,
        }
    };
    Ok(partitions.into_iter().map(row).collect())
}

fn print_offsets(group: &Group, rows: &[OffsetRow], is_verbose: bool) -> Result<()> {
    if rows.is_empty() {
        return Ok(());
    }

    let mut table = Columns::new(rows);
    table.fitted("GROUP", 15, |_| group.id.clone());
    table.fitted("TOPIC", 15, |row| row.partition.0.clone());
    table.fixed("PARTITION", 10, |row| row.partition.1.to_string());
    if is_verbose {
        table.fixed("LEADER-EPOCH", 15, |row| or_dash(row.leader_epoch));
    }
    table.fixed("CURRENT-OFFSET", 15, |row| or_dash(row.committed));
    table.fixed("LOG-END-OFFSET", 15, |row| or_dash(row.end));
    table.fixed("LAG", 15, |row| or_dash(row.end.and_then(|end| end.checked_sub(row.committed?))));
    table.fitted("CONSUMER-ID", 15, |row| or_dash(row.owner.map(|member| &member.id)));
    table.fitted("HOST", 15, |row| or_dash(row.owner.map(|member| &member.host)));
    table.fixed("CLIENT-ID", 0, |row| or_dash(row.owner.map(|member| &member.client_id)));
    table.print_after_blank_line()
}

fn print_members(group: &Group, is_verbose: bool) -> Result<()> {
    let mut table = Columns::new(&group.members);
    table.fitted("GROUP", 15, |_| group.id.clone());
    table.fitted("CONSUMER-ID", 15, |member| member.id.clone());
    if group.members.iter().any(|member| member.instance_id.is_some()) {
        table.fitted("GROUP-INSTANCE-ID", 17, |member| member.instance_id.clone().unwrap_or_default());
    }
    table.fitted("HOST", 15, |member| member.host.clone());
    table.fitted("CLIENT-ID", 15, |member| member.client_id.clone());
    table.fixed("#PARTITIONS", if is_verbose { 15 } else { 16 }, |member| member.partitions().count().to_string());

    if is_verbose {
        table.fixed("CURRENT-EPOCH", 15, |member| or_dash(member.epoch));
        table.fitted("CURRENT-ASSIGNMENT", 20, |member| assignment_text(&member.assignment));
        table.fixed("TARGET-EPOCH", 15, |_| or_dash(group.target_epoch));
        table.fitted("TARGET-ASSIGNMENT", 20, |member| assignment_text(&member.target_assignment));

        let protocols: BTreeSet<_> = group.members.iter().filter_map(|member| member.is_upgraded).collect();
        if protocols.len() > 1 {
            table.fixed("UPGRADED", 0, |member| or_dash(member.is_upgraded));
        }
    }
    table.print_after_blank_line()
}

fn assignment_text(assignment: &Assignment) -> String {
    let topics = assignment.iter().filter(|(_, indexes)| !indexes.is_empty());
    let topics: BTreeSet<_> = topics.map(|(topic, indexes)| format!("{topic}:{}", join(indexes, ","))).collect();
    or_dash((!topics.is_empty()).then(|| join(topics, ";")))
}

async fn print_state(cluster: &mut Cluster, group: &Group, is_verbose: bool) -> Result<()> {
    let (coordinator, address) = cluster.coordinator(&group.id).await?;

    let mut table = Columns::new(std::slice::from_ref(group));
    table.fitted("GROUP", 15, |group| group.id.clone());
    table.fitted("COORDINATOR (ID)", 25, |_| format!("{address}  ({})", coordinator.0));
    table.fixed("ASSIGNMENT-STRATEGY", 20, |group| or_dash(Some(&group.assignor).filter(|name| !name.is_empty())));
    table.fixed("STATE", 20, |group| group.state.clone());
    if is_verbose {
        table.fixed("GROUP-EPOCH", 15, |group| or_dash(group.epoch));
        table.fixed("TARGET-ASSIGNMENT-EPOCH", 25, |group| or_dash(group.target_epoch));
    }
    table.fixed("#MEMBERS", 0, |group| group.members.len().to_string());
    table.print_after_blank_line()
}
