//! `kafka-consumer-groups --reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_cli::{Scope, Targets, commit_request, required_offsets};
use highwater_client_machine::Isolation;
use highwater_client_machine::admin::group_offsets::commit_errors;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_formats::csv;
use highwater_program::terminal::table::print_line;
use highwater_wire::ErrorCode;

use super::columns::Columns;
use super::destination::Destination;
use super::group::{Commits, Group, commits};
use super::{Partition, announce, connect, partitions_of, scopes, selected_groups};
use crate::cluster::{Cluster, Topics};
use crate::error::{Result, ToolError, failed, note, usage};
use crate::flags::Arguments;

struct Reset {
    cluster: Cluster,
    topics: Topics,
    /// Empty stands for all partitions in which a group has an offset.
    scopes: Vec<Scope>,
    destination: Destination,
}

pub async fn run(arguments: &Arguments) -> Result<()> {
    let destination = Destination::parse(arguments)?;
    let scopes = scopes(arguments)?;
    if arguments.at_most_one(&["topic", "all-topics"])?.is_none() && !arguments.has("from-file") {
        return Err(usage("--reset-offsets needs --topic or --all-topics"));
    }
    if arguments.at_most_one(&["dry-run", "execute"])?.is_none() {
        note("warning: this is a dry run; add --execute to commit the offsets");
    }

    let mut cluster = connect(arguments).await?;
    let groups = selected_groups(&mut cluster, arguments).await?;
    let mut reset = Reset { topics: cluster.topics().await?, cluster, scopes, destination };

    // All groups are planned first, so that a mistake changes none.
    let mut plan = BTreeMap::new();
    for group in groups {
        let targets = if reset.is_inactive(&group).await? { reset.targets(&group).await? } else { Targets::new() };
        plan.insert(group, targets);
    }
    if arguments.has("execute") {
        for (group, targets) in plan.iter().filter(|(_, targets)| !targets.is_empty()) {
            reset.commit(group, targets).await?;
        }
    }

    if arguments.has("export") { print_csv(&plan, arguments.values("group").len() != 1) } else { print_table(&plan) }
}

impl Reset {
    async fn is_inactive(&mut self, group: &str) -> Result<bool> {
        let state = match Group::describe(&mut self.cluster, group).await {
            Err(ToolError::Rejected(ErrorCode::GroupIdNotFound, _)) => return Ok(true),
            described => described?.state,
        };
        let is_inactive = matches!(state.as_str(), "Empty" | "Dead");
        if !is_inactive {
            let rule = format!("Assignments can only be reset if the group '{group}' is inactive");
            announce("Error", &format!("{rule}, but the current state is {state}."));
        }
        Ok(is_inactive)
    }

    async fn targets(&mut self, group: &str) -> Result<Targets> {
        let commits = commits(&mut self.cluster, group, &self.topics).await?;
        let partitions = self.partitions(group, &commits)?;
        let starts = self.look_up(&partitions, EARLIEST).await?;
        let ends = self.look_up(&partitions, LATEST).await?;
        let at_time = if let Destination::Time(ms) = self.destination {
            self.look_up(&partitions, ms).await?
        } else {
            Targets::new()
        };

        let mut targets = Targets::new();
        for partition @ (topic, index) in &partitions {
            let committed = commits.get(partition).map(|commit| commit.committed_offset);
            let within_log = |wanted: i64| {
                let offset = wanted.max(starts[partition]).min(ends[partition]);
                if offset != wanted {
                    note(format_args!("warning: offset {wanted} is outside {topic}-{index}; using {offset}"));
                }
                offset
            };

            let offset = match &self.destination {
                Destination::Earliest => starts[partition],
                Destination::Latest => ends[partition],
                Destination::Current => committed.unwrap_or(ends[partition]),
                Destination::Offset(offset) => within_log(*offset),
                Destination::Plan(plan) => within_log(plan[group][partition]),
                Destination::Shift(distance) => {
                    let missing = || failed(format!("group {group} has no offset to shift in {topic}-{index}"));
                    within_log(committed.ok_or_else(missing)?.saturating_add(*distance))
                }
                Destination::Time(_) if at_time[partition] >= 0 => at_time[partition],
                Destination::Time(_) => {
                    let finding = format!("Partition {index} from topic {topic} is empty");
                    announce("Warn", &format!("{finding}. Falling back to latest known offset."));
                    ends[partition]
                }
            };
            targets.insert(partition.clone(), offset);
        }
        Ok(targets)
    }

    fn partitions(&self, group: &str, commits: &Commits) -> Result<BTreeSet<Partition>> {
        if let Destination::Plan(plan) = &self.destination {
            if !plan.contains_key(group) {
                announce("Error", &format!("No reset plan for group {group} found."));
            }
            return Ok(plan.get(group).into_iter().flat_map(Targets::keys).cloned().collect());
        }
        if self.scopes.is_empty() {
            return Ok(commits.keys().cloned().collect());
        }

        let mut partitions = BTreeSet::new();
        for scope in &self.scopes {
            let named = partitions_of(scope, &self.topics);
            partitions.extend(named.ok_or_else(|| ToolError::of(ErrorCode::UnknownTopicOrPartition))?);
        }
        Ok(partitions)
    }

    /// The offset at a timestamp in every one of `partitions`.
    async fn look_up(&mut self, partitions: &BTreeSet<Partition>, timestamp: i64) -> Result<Targets> {
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for (name, index) in partitions {
            let existing = self.topics.get(name).map_or(&[][..], |topic| &topic.partitions);
            let Some(metadata) = existing.iter().find(|partition| partition.partition_index == *index) else {
                let message = format!("The partitions \"{name}-{index}\" do not exist");
                return Err(ToolError::Rejected(ErrorCode::UnknownTopicOrPartition, message));
            };
            by_topic.entry(name).or_default().push(metadata.clone());
        }

        let session = &mut self.cluster.session;
        let mut offsets = Targets::new();
        for (name, metadata) in by_topic {
            let found = required_offsets(session, name, &metadata, timestamp, Isolation::ReadUncommitted).await?;
            offsets.extend(found.into_iter().map(|(index, offset)| ((name.clone(), index), offset)));
        }
        Ok(offsets)
    }

    async fn commit(&mut self, group: &str, targets: &Targets) -> Result<()> {
        let ids = self.topics.iter().map(|(name, topic)| (name.clone(), topic.topic_id)).collect();
        let request = commit_request(group, &ids, targets);
        let response = self
            .cluster
            .call_coordinator(group, request, |done| commit_errors(done).next().map(ErrorCode::code))
            .await?;
        commit_errors(&response).next().map_or(Ok(()), |code| Err(ToolError::of(code)))
    }
}

fn print_table(plan: &BTreeMap<String, Targets>) -> Result<()> {
    if plan.is_empty() {
        return Ok(print_line("")?);
    }
    let mut rows = Vec::new();
    for (group, targets) in plan {
        rows.extend(targets.iter().map(|((topic, index), offset)| (group, topic, index, offset)));
    }

    let group_width = plan.keys().map(|group| group.chars().count()).fold(15, usize::max);
    let mut table = Columns::new(&rows);
    table.fixed("GROUP", group_width, |(group, ..)| group.to_string());
    table.fitted("TOPIC", 15, |(_, topic, ..)| topic.to_string());
    table.fixed("PARTITION", 10, |(.., index, _)| index.to_string());
    table.fixed("NEW-OFFSET", 0, |(.., offset)| offset.to_string());
    table.print_after_blank_line()
}

fn print_csv(plan: &BTreeMap<String, Targets>, names_groups: bool) -> Result<()> {
    for (group, targets) in plan {
        let prefix = if names_groups { format!("{},", csv::quote(group, &[',', ' '])) } else { String::new() };
        for ((topic, index), offset) in targets {
            print_line(&format!("{prefix}{topic},{index},{offset}"))?;
        }
    }
    Ok(print_line("")?)
}
