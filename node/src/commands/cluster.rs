//! `cluster restore`, which creates the first node of a cluster from a bucket.

pub(crate) mod journal;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use highwater_cli::error::CliError;
use highwater_cli::{cluster, format_size, format_timestamp, json, wait_for};
use highwater_client::Clock;
use highwater_core::config::{BrokerConfig, Configs};
use highwater_core::remote::point::{LogCopy, RestorePoint};
use highwater_core::restore::{self, Founder, Plan, RestoreError, RestoreOptions, Restored, Selection};
use highwater_object_store::Store;
use highwater_program::terminal::table::{counted, print_line};
use serde::Serialize;

use self::journal::{Entries, Journal};
use super::backup::Failure;
use super::backup::files::{PlainDisk, at};
use super::bucket::{self, parse_generation};
use crate::args::ServeArgs;
use crate::config::Loaded;
use crate::{administrator, serve};

/// The subcommands of `cluster`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// The subcommands for a running or a local cluster.
    #[command(flatten)]
    Online(Box<cluster::Command>),
    /// Create the first node of a new cluster from the newest restore point in a bucket.
    ///
    /// Pass the flags and the configuration with which the node will serve: they name its data directory, which must be
    /// new or empty, the bucket and the master keys. Then start it, and let the other nodes join with empty
    /// directories. Nothing of the old cluster is changed in the bucket. After an interruption, the same
    /// command continues.
    Restore(Box<RestoreArgs>),
}

/// The arguments of `cluster restore`.
#[derive(Debug, Args)]
#[command(mut_arg("check", |arg| arg.help("Only show what would be restored").visible_alias("dry-run")))]
#[command(mut_arg("join", |arg| arg.hide(true)))]
pub struct RestoreArgs {
    /// Restore this generation of the bucket instead of production's.
    #[arg(long, value_name = "HEX", value_parser = parse_generation)]
    generation: Option<u64>,
    /// Restore this point instead of the newest, if it has not expired.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
    /// Never become production in the bucket, even if the old cluster has stopped.
    #[arg(long)]
    drill: bool,
    /// Restore although tiered records are missing from the bucket. Their readers get errors.
    #[arg(long)]
    allow_missing: bool,
    /// Restore although the point does not cover some topics. They come back empty.
    #[arg(long)]
    allow_uncovered: bool,
    /// Set retention.ms=-1 on the covered topics, so that nothing of an old point expires.
    #[arg(long)]
    keep_expired: bool,
    /// Keep the password of the user `admin`, instead of writing a new one to admin.properties.
    #[arg(long)]
    keep_admin_password: bool,
    /// Print the result as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: ServeArgs,
}

/// What is printed. The optional fields are absent with `--check`.
#[derive(Serialize)]
struct Summary {
    from_generation: String,
    /// The generation from which that one was restored, if any.
    origin_generation: Option<String>,
    point: u64,
    taken_ms: i64,
    is_encrypted: bool,
    partitions: usize,
    local_bytes: u64,
    tiered_bytes: u64,
    uncovered: Vec<String>,
    truncated: Vec<String>,
    expiring: Vec<String>,
    overrides: BTreeMap<String, Configs>,
    generation: Option<String>,
    aborted_transactions: Option<usize>,
    missing_objects: Option<usize>,
    admin_file: Option<String>,
}

/// Runs a subcommand.
pub fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Online(command) => wait_for(cluster::run(*command)),
        Command::Restore(args) => restore(&args).map_err(|Failure(error)| error)?.print(args.json),
    }
}

fn restore(args: &RestoreArgs) -> Result<Summary, Failure> {
    if args.node.join.is_some() {
        return Err(CliError::Usage("a restored node is the first of its cluster, so it takes no --join".into()).into());
    }
    let (loaded, mut store) = bucket::open(&args.node)?;
    let point = find_point(args, &loaded.config, &mut store)?;
    let summary = Summary::of(Plan::new(&point, &args.founder(loaded.config.clone())?)?);
    if args.node.check {
        if !args.allow_missing {
            restore::check_complete(&mut store, &point)?;
        }
        return Ok(summary);
    }

    if !summary.uncovered.is_empty() && !args.allow_uncovered {
        return Err(Failure::failed(format!(
            "the restore point does not cover these topics, which would come back empty: {}. Accept that with \
             --allow-uncovered",
            summary.uncovered.join(", ")
        )));
    }

    let data = PathBuf::from(&loaded.config.log_dir);
    let restored = fill(&data, args, loaded, &mut store, &point)?;
    let admin_file = data.join(administrator::FILE);
    Ok(Summary {
        generation: Some(format!("{:016x}", restored.generation)),
        aborted_transactions: Some(restored.aborted_transactions),
        missing_objects: Some(restored.missing_objects),
        admin_file: admin_file.exists().then(|| admin_file.display().to_string()),
        ..summary
    })
}

/// The selected point. An interrupted drill continues with its own, unless that has expired.
fn find_point(args: &RestoreArgs, config: &BrokerConfig, store: &mut Store) -> Result<RestorePoint, RestoreError> {
    let masters = &config.encryption.master_keys;
    let selected = restore::find_point(store, masters, Selection { generation: args.generation, number: args.point })?;
    let begun = Entries::read(config.log_dir.as_ref()).map(|entries| entries.point());

    if let Some(begun) =
        begun.filter(|begun| args.drill && args.point.is_none() && begun.generation == selected.generation)
        && restore::point_numbers(store, begun.generation)?.contains(&begun.number)
    {
        return restore::find_point(
            store,
            masters,
            Selection { generation: Some(begun.generation), number: Some(begun.number) },
        );
    }
    Ok(selected)
}

fn fill(
    data: &Path,
    args: &RestoreArgs,
    loaded: Loaded,
    store: &mut Store,
    point: &RestorePoint,
) -> Result<Restored, Failure> {
    if let Some(parent) = data.parent() {
        fs::create_dir_all(parent).map_err(at("create", parent))?;
    }
    let (mut journal, mut target) = Journal::open(data, point)?;

    // The first start of a new cluster does the same: it checks the listeners, and creates certificates and a password.
    let quiet = slog::Logger::root(slog::Discard, slog::o!());
    let prepared = target.while_unmarked(journal::UNFINISHED, || serve::prepare(loaded, &args.node, &quiet))?;
    let (setup, _locked) = prepared.map_err(Failure::failed)?;
    let mut config = BrokerConfig::clone(&setup.config);
    drop(setup);
    if args.keep_admin_password && config.access.administrator.take().is_some() {
        let file = data.join(administrator::FILE);
        fs::remove_file(&file).map_err(at("remove", &file))?;
    }

    let outcome = restore::restore(&mut PlainDisk::writable(data), store, point, &args.founder(config)?, &mut journal);
    let restored = match outcome {
        Err(error @ RestoreError::Store { .. }) if journal.has_logs() => {
            journal.save()?;
            target.keep();
            return Err(Failure::failed(format!("{error}; run the command again to continue")));
        }
        Err(error @ RestoreError::Incomplete { .. }) => {
            let remedy = "choose an earlier one with --point, or accept that with --allow-missing";
            return Err(CliError::Damaged(format!("{error}; {remedy}")).into());
        }
        outcome => outcome?,
    };

    journal.finish()?;
    target.release()?;
    Ok(restored)
}

impl RestoreArgs {
    fn founder(&self, config: BrokerConfig) -> Result<Founder, Failure> {
        let options = RestoreOptions {
            is_drill: self.drill,
            allows_missing: self.allow_missing,
            keeps_expired: self.keep_expired,
        };
        Ok(Founder { config: Arc::new(config), seed: highwater_os::seed()?, now: Clock::start().now(), options })
    }
}

impl Summary {
    fn of(Plan { point, uncovered, truncated, expiring, overrides, .. }: Plan) -> Self {
        let pointers = point.logs.iter().filter_map(|log| log.pointer.as_ref());
        Self {
            from_generation: format!("{:016x}", point.generation),
            origin_generation: point.origin.map(|origin| format!("{:016x}", origin.generation)),
            point: point.number,
            taken_ms: point.taken_ms,
            is_encrypted: point.cluster.master_key.is_some(),
            partitions: point.logs.len(),
            local_bytes: point.logs.iter().map(LogCopy::piece_bytes).sum(),
            tiered_bytes: pointers.map(|pointer| pointer.manifest.total.bytes).sum(),
            uncovered,
            truncated,
            expiring,
            overrides,
            missing_objects: None,
            generation: None,
            aborted_transactions: None,
            admin_file: None,
        }
    }

    fn print(&self, as_json: bool) -> Result<(), CliError> {
        if as_json {
            return Ok(json::print(self)?);
        }
        let Self { from_generation, point, partitions, .. } = self;
        let taken = format_timestamp(self.taken_ms);
        let protection = if self.is_encrypted { "encrypted" } else { "not encrypted" };
        print_line(&format!("Restore point {point} of generation {from_generation}, taken at {taken}, {protection}."))?;
        if let Some(origin) = &self.origin_generation {
            print_line(&format!("That cluster was itself restored, from generation {origin}."))?;
        }

        let local = format_size(self.local_bytes);
        let tiered = format_size(self.tiered_bytes);
        let partitions = counted(*partitions, "partition");
        print_line(&format!("It covers {partitions}: {local} go to the disk, {tiered} stay in the bucket."))?;
        self.print_topics()?;

        let Some((generation, aborted)) = self.generation.as_ref().zip(self.aborted_transactions) else {
            return Ok(());
        };
        print_line(&format!("Restored as generation {generation}. Open transactions aborted: {aborted}."))?;
        if let Some(missing @ 1..) = self.missing_objects {
            print_line(&format!(
                "It lacks {}; `highwater bucket verify` names the offsets.",
                counted(missing, "object")
            ))?;
        }
        if let Some(file) = &self.admin_file {
            print_line(&format!("The user admin has a new password, in {file}."))?;
        }
        Ok(print_line("Start this node with the same flags, and let the other nodes join with empty directories.")?)
    }

    fn print_topics(&self) -> std::io::Result<()> {
        for topic in &self.uncovered {
            print_line(&format!("Not covered, so empty and without offsets: {topic}"))?;
        }
        for topic in &self.truncated {
            print_line(&format!("Its uploads were paused or delayed, so it ends with the last one: {topic}"))?;
        }
        for (topic, overrides) in &self.overrides {
            let settings: Vec<_> = overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
            print_line(&format!("Set on {topic}, instead of this node's defaults: {}", settings.join(", ")))?;
        }
        for topic in &self.expiring {
            print_line(&format!("Its oldest records have expired since, and stay only with --keep-expired: {topic}"))?;
        }
        Ok(())
    }
}

impl From<RestoreError> for Failure {
    fn from(error: RestoreError) -> Self {
        Self(bucket::failed(error))
    }
}
