//! The subcommands that work on the bucket of tiered storage, without a running cluster.

mod catalog;
mod hold;
mod list;
mod log_check;
mod promote;
mod prune;
mod verify;

use std::path::PathBuf;
use std::sync::Arc;

use clap::builder::BoolishValueParser;
use clap::{Args, Subcommand};
use highwater_cli::error::CliError;
use highwater_core::config::BrokerConfig;
use highwater_core::restore::RestoreError;
use highwater_object_store::Store;

use crate::args::ServeArgs;
use crate::config::Loaded;
use crate::master_keys;

/// The subcommands of `bucket`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the clusters that have used the bucket, with their roles and their restore points.
    List(list::ListArgs),
    /// Keep a restore point until it is released. No record that is deleted meanwhile leaves the bucket.
    Hold(hold::HoldArgs),
    /// Let a held restore point expire.
    Release(hold::HoldArgs),
    /// Make a drill or a copy production, after the cluster that was production is lost.
    Promote(promote::PromoteArgs),
    /// Read every object that the newest restore point needs, and name those that are missing or corrupt.
    ///
    /// Without a restore point, it checks the newest manifest of each tiered partition. It changes nothing, and may run
    /// while the cluster serves. Exits 3 if it finds damage.
    Verify(verify::VerifyArgs),
    /// Delete the objects of a cluster that is gone, except the records that a cluster restored from it still has.
    ///
    /// It refuses a cluster that runs, and watches the lease of one that has just stopped for up to 90 s. Repeat the command as
    /// the restored cluster's retention passes. Without --yes it only counts.
    Prune(prune::PruneArgs),
}

/// The flags that name the bucket and the master keys, as for `serve`.
#[derive(Debug, Args)]
struct StoreArgs {
    /// A node's configuration file.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a configuration key, such as remote.storage.url; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Apply `KAFKA_*` environment variables as Kafka's container images do.
    #[arg(long, env = "HIGHWATER_KAFKA_ENV", value_parser = BoolishValueParser::new())]
    kafka_env: bool,
}

/// Runs a subcommand.
pub fn run(command: &Command) -> Result<(), CliError> {
    match command {
        Command::List(args) => list::run(args),
        Command::Hold(args) => hold::hold(args),
        Command::Release(args) => hold::release(args),
        Command::Promote(args) => promote::run(args),
        Command::Verify(args) => verify::run(args),
        Command::Prune(args) => prune::run(args),
    }
}

/// Loads a node's configuration with its master keys, and opens its store.
pub(super) fn open(args: &ServeArgs) -> Result<(Loaded, Store), CliError> {
    let loaded = Loaded::from_sources(args, std::env::vars_os());
    let mut loaded = loaded.map_err(|error| CliError::Usage(error.to_string()))?;
    if let Some(source) = loaded.config.encryption.source.take() {
        loaded.config.encryption.master_keys = master_keys::load(&source).map_err(CliError::Failed)?;
    }
    let store = Store::open(&loaded.config).map_err(|error| CliError::Usage(error.to_string()))?;
    Ok((loaded, store))
}

/// Parses a generation as the names in a bucket have it.
pub(super) fn parse_generation(text: &str) -> Result<u64, String> {
    u64::from_str_radix(text, 16).map_err(|_| "a generation has 16 hexadecimal digits".to_owned())
}

/// Gives an error its exit code.
pub(super) fn failed(error: RestoreError) -> CliError {
    match error {
        RestoreError::NoPoint => CliError::NotFound(error.to_string()),
        RestoreError::Damaged { .. } | RestoreError::Incomplete { .. } => CliError::Damaged(error.to_string()),
        RestoreError::Refused(reason) => CliError::Failed(reason),
        RestoreError::Store { .. } | RestoreError::Locked { .. } | RestoreError::Disk(_) => {
            CliError::Failed(error.to_string())
        }
    }
}

impl StoreArgs {
    fn open(&self) -> Result<(Arc<BrokerConfig>, Store), CliError> {
        let args = ServeArgs {
            config: self.config.clone(),
            set: self.set.clone(),
            kafka_env: self.kafka_env,
            ..ServeArgs::default()
        };
        let (loaded, store) = open(&args)?;
        Ok((Arc::new(loaded.config), store))
    }
}
