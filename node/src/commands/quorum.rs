//! `quorum recover|rejoin`, which work on the data directory of a stopped node.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use highwater_cli::error::CliError;
use highwater_cli::{json, quorum, wait_for};
use highwater_client::Clock;
use highwater_core::controller::quorum::Member;
use highwater_core::controller::{METADATA_LOG, RecoveredQuorum, recover_quorum, reset_quorum};
use highwater_core::disk::LogPath;
use highwater_core::log::Dirty;
use highwater_core::outbox::Halt;
use highwater_program::terminal::table::print_line;
use serde::Serialize;

use crate::data_dir::{DataDir, DataDirError};
use crate::disk::{DirectoryDisk, FileIds};

/// Inspect the metadata quorum, change its voters, or recover it.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// The subcommands for a running cluster.
    #[command(flatten)]
    Online(Box<quorum::Command>),
    /// Make a stopped node the only voter, after a majority of the voters is permanently lost.
    ///
    /// The latest metadata changes may be lost: topic creations and deletions, configuration and ISR changes. Choose
    /// the surviving node with the longest metadata log (`highwater log dump DIR/cluster-metadata`). Then run
    /// `highwater quorum rejoin` on every other remaining node. Never restart a former voter before that: a majority of
    /// the old voters would form a second cluster (split brain).
    Recover {
        /// The node's data directory.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Confirm that the other voters are permanently lost.
        #[arg(long)]
        yes: bool,
        /// Print one JSON object per line.
        #[arg(long)]
        json: bool,
    },
    /// Delete a stopped node's metadata log so that it rejoins the quorum. Its partitions are kept.
    ///
    /// Run this on the remaining nodes after `quorum recover`. Before starting the node, set
    /// controller.quorum.bootstrap.servers to the recovered node.
    Rejoin {
        /// The node's data directory.
        #[arg(long, value_name = "DIR")]
        data: PathBuf,
        /// Confirm the deletion of the metadata log.
        #[arg(long)]
        yes: bool,
    },
}

/// Runs a subcommand.
pub fn run(command: Command) -> Result<(), CliError> {
    match command {
        Command::Online(command) => wait_for(quorum::run(*command)),
        Command::Recover { data, yes, json } => recover(&data, yes, json),
        Command::Rejoin { data, yes } => rejoin(&data, yes),
    }
}

#[derive(Serialize)]
struct Row<'a> {
    cluster_id: &'a str,
    node: i32,
    lost: Vec<MemberRow>,
    uncertain_decisions: u64,
}

#[derive(Serialize)]
struct MemberRow {
    node: i32,
    host: String,
    port: u32,
}

fn recover(data: &Path, yes: bool, json: bool) -> Result<(), CliError> {
    if !yes {
        let message = "recovery may lose the latest metadata changes, and causes a split brain if the other \
             voters come back; add --yes if they are permanently lost";
        return Err(CliError::Usage(message.into()));
    }
    let (_locked, mut files) = open(data)?;
    let recovered = recover_quorum(&mut files, Clock::start().now()).map_err(|halt| rejected(data, halt))?;
    if let Some(unsynced) = &recovered.unsynced {
        sync(&files, unsynced).map_err(|error| failed(data, error))?;
    }
    if json { print_json(&recovered) } else { print_text(&recovered) }
}

fn rejoin(data: &Path, yes: bool) -> Result<(), CliError> {
    if !yes {
        let message = "rejoining deletes this node's metadata log; add --yes if other nodes have the metadata";
        return Err(CliError::Usage(message.into()));
    }
    let (directory, mut files) = open(data)?;
    let unsynced = reset_quorum(&mut files).map_err(|halt| rejected(data, halt))?;
    sync(&files, &unsynced).map_err(|error| failed(data, error))?;
    match fs::remove_dir_all(directory.path().join(METADATA_LOG)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(data, error)),
        _ => {}
    }
    let root = BTreeSet::from([LogPath::root()]);
    files.syncer().sync(&[], &root).map_err(|error| failed(data, error))
}

/// A data directory that no broker uses.
fn open(data: &Path) -> Result<(DataDir, DirectoryDisk), CliError> {
    if !data.is_dir() {
        return Err(CliError::NotFound(format!("there is no data directory {}", data.display())));
    }
    let directory = DataDir::open(data).map_err(|error| match error {
        DataDirError::Unusable { halt, .. } => rejected(data, halt),
        error => CliError::Failed(error.to_string()),
    })?;
    let files = DirectoryDisk::new(directory.path().to_owned(), FileIds::default());
    Ok((directory, files))
}

fn rejected(data: &Path, halt: Halt) -> CliError {
    match halt {
        Halt::Damaged(reason) => CliError::Damaged(reason),
        Halt::Refused(reason) => failed(data, reason),
        halt => failed(data, halt),
    }
}

fn failed(data: &Path, reason: impl Display) -> CliError {
    CliError::Failed(format!("cannot change the quorum of {}: {reason}", data.display()))
}

fn sync(disk: &DirectoryDisk, unsynced: &Dirty) -> io::Result<()> {
    disk.syncer().sync(&unsynced.files, &unsynced.directories.iter().cloned().collect())
}

fn print_json(recovered: &RecoveredQuorum) -> Result<(), CliError> {
    let member = |member: &Member| MemberRow { node: member.node_id, host: member.host.clone(), port: member.port };
    json::print(&Row {
        cluster_id: &recovered.cluster_id,
        node: recovered.node.0,
        lost: recovered.lost.iter().map(member).collect(),
        uncertain_decisions: recovered.uncertain_entries,
    })?;
    Ok(())
}

fn print_text(recovered: &RecoveredQuorum) -> Result<(), CliError> {
    let RecoveredQuorum { node, cluster_id, lost, uncertain_entries, .. } = recovered;
    print_line(&format!("Node {node} will be the only voter of cluster {cluster_id} after its next start."))?;
    for member in lost {
        print_line(&format!("Removed from the quorum: node {} at {}:{}", member.node_id, member.host, member.port))?;
    }
    match uncertain_entries {
        0 => print_line(
            "All entries of its log were known to be committed. Entries that only the other voters \
             had are lost.",
        )?,
        count => print_line(&format!(
            "The last {count} entries of its log may have been uncommitted, and now count as committed. Entries \
             that only the other voters had are lost."
        ))?,
    }
    Ok(())
}
