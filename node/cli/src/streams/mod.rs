//! `streams reset`: makes a Streams application start over, or restores its offsets.
//!
//! Invariants:
//! * Only topics that the application has recorded as its own are deleted. A prefix is no proof: `shop-eu-x-changelog`
//!   may belong to `shop` or to `shop-eu`.
//! * Those records are deleted last, so a reset that was interrupted can be repeated.

mod footprint;

use std::collections::BTreeMap;

use clap::Subcommand;
use highwater_client::Session;
use highwater_client_machine::{Target, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::{ErrorCode, Uuid};
use serde::Serialize;

use self::footprint::{Footprint, LOG_SUFFIX};
use crate::coordinator::call_with_retries;
use crate::error::{CliError, error_of};
use crate::group::{self, rejected};
use crate::json;
use crate::options::ClientOptions;
use crate::topic::metadata;

/// Reset Streams applications.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Delete the group and the internal topics of a stopped application, so that it starts like a new one.
    Reset(ResetArgs),
}

/// The flags of `streams reset`.
#[derive(Debug, clap::Args)]
pub struct ResetArgs {
    /// Its `application.id`.
    application: String,
    /// Delete nothing. Set offsets that were deleted or rewound to those of the application's last commit.
    #[arg(long)]
    keep_state: bool,
    /// Keep the `-ticks` topics, so that idle windows close at the same places as before.
    #[arg(long, conflicts_with = "keep_state")]
    keep_ticks: bool,
    /// Show the changes without making them.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientOptions,
}

struct Reset {
    args: ResetArgs,
    session: Session,
    coordinator: Target,
    /// The ids of the cluster's topics, by name.
    topics: BTreeMap<String, Uuid>,
}

#[derive(Serialize)]
struct DeletedRow<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    name: &'a str,
    deleted: bool,
}

/// Runs a subcommand.
pub async fn run(Command::Reset(args): Command) -> Result<(), CliError> {
    let mut session = args.client.session();
    let coordinator = group::find_coordinator(&mut session, &args.client, &args.application).await?;
    let topics = metadata(&mut session, None).await?;
    let topics = topics.into_iter().filter_map(|topic| Some((topic.name?, topic.topic_id))).collect();
    let mut reset = Reset { args, session, coordinator, topics };

    let has_group = reset.require_stopped().await?;
    let footprint = reset.read_footprint().await?;
    if reset.args.keep_state {
        reset.restore_offsets(&footprint).await
    } else {
        reset.delete_all(&footprint, has_group).await
    }
}

impl Reset {
    /// Fails if the application is unknown or, unless this is a dry run, running. Returns whether its group exists.
    async fn require_stopped(&mut self) -> Result<bool, CliError> {
        let ResetArgs { application, client, dry_run, .. } = &self.args;
        let request = admin::groups::describe_classic([application]);
        let response = call_with_retries(&mut self.session, client, self.coordinator.clone(), request, |response| {
            response.groups.first().map(|group| group.error_code)
        })
        .await?;
        let Some(group) = response.groups.first() else {
            return Err(CliError::Failed(format!("the broker's response omits group {application}")));
        };

        let has_group = match error_of(group.error_code) {
            None => group.group_state != "Dead",
            Some(ErrorCode::GroupIdNotFound) => false,
            Some(code) => return Err(rejected(&format!("describe group {application}"), code)),
        };
        if !has_group && !self.topics.contains_key(&self.log_topic()) {
            return Err(CliError::NotFound(format!(
                "there is no application {application}; see `highwater group list`"
            )));
        }
        if !group.members.is_empty() && !dry_run {
            return Err(CliError::Failed(format!(
                "application {application} is running: stop all its instances first. One that was killed stays in the \
                 group for its session.timeout.ms"
            )));
        }
        Ok(has_group)
    }

    async fn read_footprint(&mut self) -> Result<Footprint, CliError> {
        let ResetArgs { application, client, .. } = &self.args;
        let mut footprint = Footprint::new(application);
        for (partition, row) in group::commits(&mut self.session, client, &self.coordinator, application).await? {
            footprint.add_commit(partition, row.committed_offset, row.metadata.as_deref().unwrap_or_default());
        }

        let log = self.log_topic();
        if self.topics.contains_key(&log) {
            footprint.read_log(&mut self.session, client, &log).await?;
        }
        Ok(footprint)
    }

    async fn restore_offsets(&mut self, footprint: &Footprint) -> Result<(), CliError> {
        let ResetArgs { application, client, dry_run, .. } = &self.args;
        let Some(targets) = footprint.offsets_to_restore(&self.topics) else {
            return Err(CliError::NotFound(format!(
                "topic {} has no commit to restore; set the offsets with `highwater group reset-offsets`",
                self.log_topic()
            )));
        };
        if !dry_run && !targets.is_empty() {
            group::reset::commit(&mut self.session, &self.coordinator, application, &self.topics, &targets).await?;
        }
        group::reset::report(client, application, &footprint.committed, targets, *dry_run)
    }

    async fn delete_all(&mut self, footprint: &Footprint, has_group: bool) -> Result<(), CliError> {
        for topic in self.topics.keys().filter(|topic| footprint.is_lookalike(topic)) {
            eprintln!("Topic {topic} is kept: {} has not recorded it as its own", self.args.application);
        }

        for topic in &footprint.topics {
            if !(self.args.keep_ticks && topic.ends_with("-ticks")) {
                self.delete_topic(topic).await?;
            }
        }
        if has_group {
            self.delete_group().await?;
        }
        self.delete_topic(&self.log_topic()).await
    }

    async fn delete_topic(&mut self, topic: &str) -> Result<(), CliError> {
        if !self.topics.contains_key(topic) {
            return Ok(());
        }
        if !self.args.dry_run {
            let request = admin::topics::delete([topic], self.args.client.timeout_ms());
            for result in self.session.call(Target::Controller, request).await?.responses {
                crate::error::check(&format!("delete topic {topic}"), result.error_code, &result.error_message)?;
            }
        }
        self.print_deleted("topic", topic)
    }

    async fn delete_group(&mut self) -> Result<(), CliError> {
        let group = &self.args.application;
        if !self.args.dry_run {
            let request = admin::groups::delete(group);
            let response = self.session.call(self.coordinator.clone(), request).await?;
            let error = response.results.first().and_then(|result| error_of(result.error_code));
            if let Some(code) = error.filter(|code| *code != ErrorCode::GroupIdNotFound) {
                return Err(rejected(&format!("delete group {group}"), code));
            }
        }
        self.print_deleted("group", group)
    }

    fn print_deleted(&self, kind: &str, name: &str) -> Result<(), CliError> {
        let deleted = !self.args.dry_run;
        if self.args.client.json {
            return Ok(json::print(&DeletedRow { kind, name, deleted })?);
        }
        Ok(print_line(&format!("{} {kind} {name}", if deleted { "Deleted" } else { "Would delete" }))?)
    }

    fn log_topic(&self) -> String {
        format!("{}{LOG_SUFFIX}", self.args.application)
    }
}
