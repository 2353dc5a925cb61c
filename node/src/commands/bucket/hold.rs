//! `bucket hold` and `bucket release`.

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::format_timestamp;
use highwater_core::metadata::remote::PointId;
use highwater_core::remote::names;
use highwater_core::remote::store::Operation;
use highwater_core::restore::{self, Generations, Selection};
use highwater_program::terminal::table::print_line;

use super::{StoreArgs, failed, parse_generation};

/// The arguments of both.
#[derive(Debug, Args)]
pub struct HoldArgs {
    /// The number of the restore point, as `bucket list` prints it.
    point: u64,
    /// Its generation, if that is not production's.
    #[arg(long, value_name = "HEX", value_parser = parse_generation)]
    generation: Option<u64>,
    #[command(flatten)]
    store: StoreArgs,
}

pub(super) fn hold(args: &HoldArgs) -> Result<(), CliError> {
    let (config, mut store) = args.store.open()?;
    let selection = Selection { generation: args.generation, number: Some(args.point) };
    let point = restore::find_point(&mut store, &config.encryption.master_keys, selection).map_err(failed)?;
    let generation = point.generation;
    if !Generations::read(&mut store).map_err(failed)?.leases.0.contains_key(&generation) {
        eprintln!("highwater: generation {generation:016x} ignores holds until its cluster is upgraded");
    }

    restore::hold(&mut store, &point).map_err(failed)?;
    let taken = format_timestamp(point.taken_ms);
    Ok(print_line(&format!(
        "Restore point {} of generation {generation:016x}, taken at {taken}, is held.",
        args.point
    ))?)
}

pub(super) fn release(args: &HoldArgs) -> Result<(), CliError> {
    let (_, mut store) = args.store.open()?;
    let generation = match args.generation {
        Some(generation) => generation,
        None => Generations::read(&mut store).and_then(|all| all.to_restore(&mut store)).map_err(failed)?,
    };
    let number = args.point;
    if !restore::held_numbers(&mut store, generation).map_err(failed)?.contains(&number) {
        return Err(CliError::NotFound(format!("generation {generation:016x} has no held restore point {number}")));
    }

    let deletion = Operation::Delete(vec![names::hold(PointId { generation, number })]);
    store.execute(deletion).map_err(|error| CliError::Failed(format!("cannot delete the hold: {error}")))?;
    Ok(print_line(&format!("Restore point {number} of generation {generation:016x} is released."))?)
}
