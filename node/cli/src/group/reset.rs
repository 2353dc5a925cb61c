//! `group reset-offsets`: changes a consumer group's committed offsets, or a share group's start offsets.

use std::collections::{BTreeMap, BTreeSet};

use highwater_client::Session;
use highwater_client_machine::admin::offsets::{EARLIEST, LATEST};
use highwater_client_machine::{Position, Target, admin};
use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::{ErrorCode, OffsetCommitRequest, Uuid};
use serde::Serialize;

use super::{committed, find_coordinator, partitions_of, rejected, share};
use crate::consume::parse_position;
use crate::error::CliError;
use crate::json;
use crate::offsets::offsets;
use crate::options::{ClientOptions, usage};

/// A topic, or some of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The topic's name.
    pub topic: String,
    /// Empty means all.
    pub partitions: BTreeSet<i32>,
}

/// `TOPIC` or `TOPIC:N,N`.
pub fn parse_scope(text: &str) -> Result<Scope, String> {
    let (topic, partitions) = text.split_once(':').map_or((text, None), |(topic, rest)| (topic, Some(rest)));
    if topic.is_empty() {
        return Err("the topic name is missing: expected `TOPIC` or `TOPIC:N,...`".to_owned());
    }
    let index = |text: &str| match text.parse() {
        Ok(index) if index >= 0 => Ok(index),
        _ => Err(format!("{text:?} is not a partition number")),
    };
    let partitions = partitions.map(|rest| rest.split(',').map(index).collect()).transpose()?.unwrap_or_default();
    Ok(Scope { topic: topic.to_owned(), partitions })
}

/// Where offsets go.
#[derive(Clone, Copy, Debug)]
pub enum Destination {
    Position(Position),
    /// To the log's start if they are outside the log, and else nowhere.
    Available,
}

/// `available`, or a position.
pub fn parse_destination(text: &str) -> Result<Destination, String> {
    if text == "available" { Ok(Destination::Available) } else { parse_position(text).map(Destination::Position) }
}

#[derive(Serialize)]
struct ResetRow {
    topic: String,
    partition: i32,
    old_offset: Option<i64>,
    new_offset: i64,
}

/// Commits new offsets for a group that has no members.
pub async fn run(
    options: &ClientOptions,
    group: &str,
    scopes: Vec<Scope>,
    to: Destination,
    creates_share_group: bool,
    dry_run: bool,
) -> Result<(), CliError> {
    let mut session = options.session();
    let position = match to {
        Destination::Position(position) => position,
        Destination::Available => Position::Earliest,
    };
    let (ids, mut new) = targets(&mut session, scopes.clone(), position).await?;
    let coordinator = find_coordinator(&mut session, options, group).await?;
    let is_share = creates_share_group || share::find(&mut session, options, &coordinator, group).await?.is_some();
    let old = if is_share {
        let offsets = share::offsets(&mut session, options, &coordinator, group).await?;
        if dry_run && matches!(to, Destination::Position(_)) {
            share::check_reset(&offsets, &new)?;
        }
        admin::share_groups::start_offsets(&offsets)
    } else {
        committed(&mut session, options, &coordinator, group).await?
    };

    if let Destination::Available = to {
        if is_share {
            // A reset would deliver the finished records after the log's start again.
            return Err(usage("--to available is for consumer groups: a share group skips deleted records by itself"));
        }
        let (_, ends) = targets(&mut session, scopes, Position::Latest).await?;
        new.retain(|partition, start| {
            old.get(partition).zip(ends.get(partition)).is_some_and(|(offset, end)| !(*start..=*end).contains(offset))
        });
    }

    if !dry_run {
        if is_share {
            share::reset(&mut session, options, &coordinator, group, &new).await?;
        } else {
            commit(&mut session, &coordinator, group, &ids, &new).await?;
        }
    }
    report(options, group, &old, new, dry_run)
}

/// Prints the old and the new offsets.
pub fn report(
    options: &ClientOptions,
    group: &str,
    old: &Targets,
    targets: Targets,
    dry_run: bool,
) -> Result<(), CliError> {
    let row = |((topic, partition), new_offset)| {
        let old_offset = old.get(&(String::clone(&topic), partition)).copied();
        ResetRow { topic, partition, old_offset, new_offset }
    };
    print(options, group, &targets.into_iter().map(row).collect::<Vec<_>>(), dry_run)
}

/// The offset of each partition.
pub type Targets = BTreeMap<(String, i32), i64>;

/// The ids of the topics, and the offset that each partition goes to.
async fn targets(
    session: &mut Session,
    scopes: Vec<Scope>,
    to: Position,
) -> Result<(BTreeMap<String, Uuid>, Targets), CliError> {
    let names = scopes.iter().map(|scope| scope.topic.clone()).collect();
    let existing = partitions_of(session, &names).await?;
    let mut targets = Targets::new();
    for Scope { topic, partitions: wanted } in scopes {
        let (_, partitions) = existing.get(&topic).ok_or_else(|| unknown(&topic))?;
        let count = partitions.len();
        if let Some(missing) = wanted.iter().find(|index| !partitions.iter().any(|row| row.partition_index == **index))
        {
            let message = format!("topic {topic} has no partition {missing}; its partitions are 0 to {}", count - 1);
            return Err(CliError::NotFound(message));
        }
        let starts = offsets(session, &topic, partitions, EARLIEST).await?;
        let ends = offsets(session, &topic, partitions, LATEST).await?;
        let found = match to {
            Position::Timestamp(time) => offsets(session, &topic, partitions, time.0).await?,
            Position::Earliest | Position::Latest | Position::Offset(_) => BTreeMap::new(),
        };
        for row in partitions.iter().filter(|row| wanted.is_empty() || wanted.contains(&row.partition_index)) {
            let index = row.partition_index;
            let (Some(&start), Some(&end)) = (starts.get(&index), ends.get(&index)) else {
                return Err(CliError::Failed(format!("cannot list the offsets of partition {index} of topic {topic}")));
            };
            let offset = match to {
                Position::Earliest => start,
                Position::Latest => end,
                Position::Offset(offset) => offset.0.clamp(start, end),
                // If every record is older, the group resumes at the end.
                Position::Timestamp(_) => found.get(&index).copied().filter(|offset| *offset >= 0).unwrap_or(end),
            };
            targets.insert((topic.clone(), index), offset);
        }
    }
    Ok((existing.into_iter().map(|(name, (id, _))| (name, id)).collect(), targets))
}

fn unknown(topic: &str) -> CliError {
    CliError::rejected(&format!("find topic {topic}"), ErrorCode::UnknownTopicOrPartition, None)
}

/// Commits offsets without metadata. `ids` has the topics' ids.
pub async fn commit(
    session: &mut Session,
    coordinator: &Target,
    group: &str,
    ids: &BTreeMap<String, Uuid>,
    targets: &Targets,
) -> Result<(), CliError> {
    let request = commit_request(group, ids, targets);
    let response = session.call(coordinator.clone(), request).await?;
    match admin::group_offsets::commit_errors(&response).next() {
        Some(code) => Err(rejected(&format!("reset the offsets of group {group}"), code)),
        None => Ok(()),
    }
}

/// The request that sets a group's offsets. `ids` has the topics' ids.
pub fn commit_request(group: &str, ids: &BTreeMap<String, Uuid>, targets: &Targets) -> OffsetCommitRequest {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for ((topic, index), offset) in targets {
        topics.entry(topic).or_default().push(admin::group_offsets::offset(*index, *offset, None));
    }
    let topics = topics.into_iter().map(|(name, offsets)| {
        let id = ids.get(name).copied().unwrap_or(Uuid::ZERO);
        (name.to_owned(), id, offsets)
    });

    admin::group_offsets::commit(group, topics)
}

fn print(options: &ClientOptions, group: &str, rows: &[ResetRow], dry_run: bool) -> Result<(), CliError> {
    if options.json {
        return Ok(rows.iter().try_for_each(json::print)?);
    }
    print_line(&format!(
        "{} {group}",
        if dry_run { "Would reset the offsets of group" } else { "Reset the offsets of group" }
    ))?;
    let mut table = Table::new(&["TOPIC", "PARTITION", "FROM", "TO"]);
    for row in rows {
        table.row(vec![
            row.topic.clone(),
            row.partition.to_string(),
            row.old_offset.map_or("-".to_owned(), |offset| offset.to_string()),
            row.new_offset.to_string(),
        ]);
    }
    Ok(table.print("  ")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_is_a_topic_or_some_of_its_partitions() {
        let scope = |topic: &str, partitions: &[i32]| {
            Ok(Scope { topic: topic.to_owned(), partitions: partitions.iter().copied().collect() })
        };
        assert_eq!(parse_scope("orders"), scope("orders", &[]));
        assert_eq!(parse_scope("orders:3"), scope("orders", &[3]));
        assert_eq!(parse_scope("orders:3,0"), scope("orders", &[0, 3]));
        for wrong in ["", ":1", "orders:", "orders:x", "orders:-1", "orders:1,,2"] {
            assert!(parse_scope(wrong).is_err(), "{wrong}");
        }
    }
}
