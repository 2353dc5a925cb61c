//! `bucket promote`.

use clap::Args;
use highwater_cli::error::CliError;
use highwater_core::config::BrokerConfig;
use highwater_core::restore::{self, Generations, RestoreError, Selection};
use highwater_object_store::Store;
use highwater_program::terminal::table::print_line;

use super::{StoreArgs, failed, parse_generation};

/// The arguments of `bucket promote`.
#[derive(Debug, Args)]
pub struct PromoteArgs {
    /// The generation of the cluster, as its `cluster health` prints it.
    #[arg(value_parser = parse_generation)]
    generation: u64,
    /// Skip the checks that production has stopped, which takes up to 90 s, and that this cluster has all its records.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) fn run(args: &PromoteArgs) -> Result<(), CliError> {
    let (config, mut store) = args.store.open()?;
    let generations = Generations::read(&mut store).map_err(failed)?;
    let former = generations.leases.production().filter(|former| *former != args.generation);
    if !args.force {
        check_records(&mut store, &config, args.generation)?;
        if let Some(former) = former
            && generations.is_running(&mut store, former).map_err(failed)?
        {
            return Err(CliError::Failed(format!(
                "generation {former:016x} is production, and is running; stop it, or add --force"
            )));
        }
    }

    Generations::promote(&mut store, args.generation).map_err(failed)?;
    print_line(&format!("Generation {:016x} is production.", args.generation))?;
    if let Some(former) = former {
        print_line(&format!("What only generation {former:016x} has stays in the bucket until that is pruned."))?;
    }
    Ok(())
}

/// Production deletes the old records of a drill that is stopped for long, and of a copy before its start.
fn check_records(store: &mut Store, config: &BrokerConfig, generation: u64) -> Result<(), CliError> {
    let selection = Selection { generation: Some(generation), number: None };
    let point = restore::find_point(store, &config.encryption.master_keys, selection);
    match point.and_then(|point| restore::check_complete(store, &point)) {
        Err(RestoreError::NoPoint) => Err(CliError::NotFound(format!(
            "generation {generation:016x} has no restore point that shows it to be complete; wait for one, or add --force"
        ))),
        Err(error @ RestoreError::Incomplete { .. }) => {
            Err(CliError::Damaged(format!("{error}; use `highwater cluster restore` instead, or add --force")))
        }
        outcome => outcome.map_err(failed),
    }
}
