//! `group list|describe|alter|reset-offsets|delete-offsets|redrive|delete`.

mod delete_offsets;
mod describe;
mod redrive;
pub mod reset;
mod share;

use std::collections::{BTreeMap, BTreeSet};

use clap::Subcommand;
use highwater_client::Session;
use highwater_client_machine::admin::configs::Resource;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::{Table, print_line};
use highwater_wire::find_coordinator::FindCoordinatorRequest;
use highwater_wire::metadata::MetadataResponsePartition;
use highwater_wire::offset_fetch::OffsetFetchResponsePartitions;
use highwater_wire::{ErrorCode, Uuid};
use serde::Serialize;

use super::configs::{ChangedRow, Changes};
use super::coordinator::{self, call_with_retries};
use super::error::{CliError, error_of};
use super::json;
use super::options::{ClientOptions, usage};
use super::topic::metadata;

/// List, describe, configure and delete consumer and share groups, and reset their offsets.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List groups.
    #[command(after_help = "Example: highwater group list --state Empty")]
    List {
        /// Only groups in these states, such as `Stable,Empty`.
        #[arg(long, value_name = "STATE", value_delimiter = ',')]
        state: Vec<String>,
        /// Only groups of these types: `classic`, `consumer` or `share`.
        #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
        types: Vec<String>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Show a group's state, its members and the lag of each partition.
    #[command(after_help = "Example: highwater group describe billing")]
    Describe {
        /// The groups to describe.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Set or delete group configuration. The group need not exist yet.
    Alter {
        /// The group to configure.
        group: String,
        #[command(flatten)]
        changes: Changes,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Reset the offsets of a group that has no active members.
    #[command(after_help = "Example: highwater group reset-offsets billing --topic orders --to earliest")]
    ResetOffsets {
        /// The group to reset. It need not exist yet.
        group: String,
        /// A topic, or some of its partitions as in `orders:0,3`; repeatable.
        #[arg(long, short, required = true, value_name = "TOPIC[:N,...]", value_parser = reset::parse_scope)]
        topic: Vec<reset::Scope>,
        /// New position: `earliest`, `latest`, an offset, or `@` followed by a time, as milliseconds since 1970 or like
        /// 2026-01-31T12:00:00Z. An offset outside the log is clamped to its start or end. `available` moves only the
        /// committed offsets that are outside their logs, to the start.
        #[arg(long, value_name = "WHERE", value_parser = reset::parse_destination)]
        to: reset::Destination,
        /// Create a share group if the group does not exist. An existing group's type is detected.
        #[arg(long)]
        share: bool,
        /// Show the new offsets without committing them.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Delete a group's offsets in some topics. A share group must have no active members.
    DeleteOffsets {
        /// The group whose offsets to delete.
        group: String,
        /// A topic that no member subscribes to; repeatable.
        #[arg(long, short, required = true, value_name = "TOPIC")]
        topic: Vec<String>,
        #[command(flatten)]
        client: ClientOptions,
    },
    /// Deliver a share group's dead-lettered records again, to that group only.
    ///
    /// A run continues where the last one ended. That position is stored in the share group GROUP.redrive.
    Redrive(redrive::Args),
    /// Delete groups that have no active members, with their offsets.
    Delete {
        /// The groups to delete.
        #[arg(required = true, value_name = "GROUP")]
        groups: Vec<String>,
        /// Succeed if a group does not exist.
        #[arg(long)]
        if_exists: bool,
        #[command(flatten)]
        client: ClientOptions,
    },
}

/// Runs a subcommand.
pub async fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::List { state, types, client } => list(&client, state, types).await,
        Command::Describe { groups, client } => describe::run(&client, &groups).await,
        Command::Alter { group, changes, client } => alter(&client, &group, &changes).await,
        Command::ResetOffsets { group, topic, to, share, dry_run, client } => {
            reset::run(&client, &group, topic, to, share, dry_run).await
        }
        Command::DeleteOffsets { group, topic, client } => delete_offsets::run(&client, &group, &topic).await,
        Command::Redrive(args) => redrive::run(&args).await,
        Command::Delete { groups, if_exists, client } => delete(&client, &groups, if_exists).await,
    }
}

#[derive(Serialize)]
struct ListRow {
    group: String,
    state: String,
    #[serde(rename = "type")]
    kind: String,
    protocol_type: String,
    coordinator: i32,
    lag: Option<i64>,
}

async fn list(options: &ClientOptions, states: Vec<String>, types: Vec<String>) -> Result<(), CliError> {
    let mut request = admin::groups::list();
    request.states_filter = states;
    request.types_filter = types;
    let mut session = options.session();
    let responses =
        coordinator::call_all(&mut session, options, request, |list| Some(list.error_code), |list| &list.coverage)
            .await?;

    let samples = crate::admin::Samples::for_list(options).await;
    let lags = samples.group_lags();

    let mut rows = Vec::new();
    for (broker, response) in responses {
        if let Some(code) = error_of(response.error_code) {
            return Err(CliError::rejected("list groups", code, None));
        }
        rows.extend(response.groups.into_iter().map(|group| ListRow {
            lag: lags.get(&(broker.0, &group.group_id)).copied(),
            group: group.group_id,
            state: group.group_state,
            kind: group.group_type,
            protocol_type: group.protocol_type,
            coordinator: broker.0,
        }));
    }
    rows.sort_by(|a, b| a.group.cmp(&b.group));
    rows.dedup_by(|a, b| a.group == b.group);
    if options.json {
        return Ok(rows.iter().try_for_each(json::print)?);
    }
    let mut table = Table::new(&["GROUP", "STATE", "TYPE", "PROTOCOL", "COORDINATOR", "LAG"]);
    for row in rows {
        let lag = row.lag.map_or("-".to_owned(), |lag| lag.to_string());
        table.row(vec![row.group, row.state, row.kind, row.protocol_type, row.coordinator.to_string(), lag]);
    }
    Ok(table.print("")?)
}

#[derive(Serialize)]
struct AlteredRow<'a> {
    group: &'a str,
    #[serde(flatten)]
    changes: ChangedRow<'a>,
}

async fn alter(options: &ClientOptions, group: &str, changes: &Changes) -> Result<(), CliError> {
    if changes.is_empty() {
        return Err(usage("nothing to change: give --config or --delete-config"));
    }
    changes.apply(&mut options.session(), Resource::Group(group)).await?;
    if options.json {
        json::print(&AlteredRow { group, changes: changes.row() })?;
    } else {
        print_line(&format!("Changed group {group}"))?;
    }
    Ok(())
}

#[derive(Serialize)]
struct DeletedRow<'a> {
    group: &'a str,
    deleted: bool,
}

async fn delete(options: &ClientOptions, groups: &[String], if_exists: bool) -> Result<(), CliError> {
    let mut session = options.session();
    let mut first_error = None;
    for group in groups {
        let coordinator = find_coordinator(&mut session, options, group).await?;
        let request = admin::groups::delete(group);
        let response = session.call(coordinator, request).await?;
        let deleted = match response.results.first().and_then(|result| error_of(result.error_code)) {
            None => true,
            Some(ErrorCode::GroupIdNotFound) if if_exists => false,
            Some(code) => {
                first_error.get_or_insert(rejected(&format!("delete group {group}"), code));
                continue;
            }
        };
        if options.json {
            json::print(&DeletedRow { group, deleted })?;
        } else {
            print_line(&format!("{} {group}", if deleted { "Deleted group" } else { "There is no group" }))?;
        }
    }
    first_error.map_or(Ok(()), Err)
}

/// The broker that coordinates a group, once there is one.
pub async fn find_coordinator(session: &mut Session, options: &ClientOptions, group: &str) -> Result<Target, CliError> {
    coordinator::find(session, options, FindCoordinatorRequest::GROUPS, group).await
}

/// A group's committed offsets, by topic and partition. Retries while the coordinator is loading.
async fn committed(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
) -> Result<BTreeMap<(String, i32), i64>, CliError> {
    let commits = commits(session, options, coordinator, group).await?;
    Ok(commits.into_iter().map(|(partition, row)| (partition, row.committed_offset)).collect())
}

/// As [`committed`], with each offset's metadata.
pub async fn commits(
    session: &mut Session,
    options: &ClientOptions,
    coordinator: &Target,
    group: &str,
) -> Result<BTreeMap<(String, i32), OffsetFetchResponsePartitions>, CliError> {
    let request = admin::group_offsets::fetch_all(group);
    let response = call_with_retries(session, options, coordinator.clone(), request, |response| {
        response.groups.first().map(|row| row.error_code)
    })
    .await?;

    let Some(group_row) = response.groups.into_iter().next() else {
        return Err(CliError::Failed(format!("the broker's response omits group {group}")));
    };
    if let Some(code) = error_of(group_row.error_code) {
        return Err(rejected(&format!("read the offsets of group {group}"), code));
    }

    let by_id = group_row.topics.iter().any(|topic| topic.name.is_empty());
    let names = if by_id { admin::topics::names_by_id(&metadata(session, None).await?) } else { BTreeMap::new() };
    let rows = admin::group_offsets::rows(&group_row.topics, &names);
    let committed = rows.filter(|(_, row)| row.error_code == 0 && row.committed_offset >= 0);
    Ok(committed.map(|(topic, row)| ((topic.to_owned(), row.partition_index), row.clone())).collect())
}

/// The ids and partitions of those of the topics that exist, by name.
async fn partitions_of(
    session: &mut Session,
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, (Uuid, Vec<MetadataResponsePartition>)>, CliError> {
    let all = metadata(session, None).await?;
    let named = all.into_iter().filter_map(|topic| Some((topic.name?, (topic.topic_id, topic.partitions))));
    Ok(named.filter(|(name, _)| topics.contains(name)).collect())
}

/// Translates a group error code into an error with a hint.
pub fn rejected(what: &str, code: ErrorCode) -> CliError {
    match code {
        ErrorCode::GroupIdNotFound => {
            CliError::NotFound(format!("cannot {what}: there is no such group; see `highwater group list`"))
        }
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::StaleMemberEpoch => {
            CliError::Failed(format!(
                "cannot {what}: the group has active members ({}); stop its consumers first, see `highwater group \
                 describe`",
                code.name()
            ))
        }
        code => CliError::rejected(what, code, None),
    }
}
