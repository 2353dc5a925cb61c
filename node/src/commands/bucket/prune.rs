//! `bucket prune`.

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::json;
use highwater_cli::progress::Progress;
use highwater_core::restore::{Prune, Pruned, point_numbers};
use highwater_program::terminal::table::{counted, print_line};
use serde::Serialize;

use super::{StoreArgs, failed, parse_generation};

/// The arguments of `bucket prune`.
#[derive(Debug, Args)]
pub struct PruneArgs {
    /// The generation of the cluster that is gone, as `bucket list` prints it. Checking that takes up to 90 s.
    #[arg(value_parser = parse_generation)]
    generation: u64,
    /// Confirm that the cluster is gone, and delete.
    #[arg(long)]
    yes: bool,
    /// Allow the newest generation, such as a drill's. All that its cluster has written is lost.
    #[arg(long)]
    discard_newest: bool,
    /// Print the result as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Serialize)]
struct Row {
    unused: usize,
    kept: usize,
    is_deleted: bool,
}

pub(super) fn run(args: &PruneArgs) -> Result<(), CliError> {
    let (config, mut store) = args.store.open()?;
    let prune = Prune::plan(&mut store, &config, args.generation).map_err(failed)?;
    if !prune.has_successor() && !args.discard_newest {
        return Err(CliError::Failed(format!(
            "generation {:016x} is the newest, so its cluster may be in use, and nothing else has its records; if it \
             was a drill, add --discard-newest",
            args.generation
        )));
    }

    let points = point_numbers(&mut store, args.generation).map_err(failed)?.len();
    let mut progress = Progress::alone();
    let mut show = |counts: Pruned| progress.show(|_| format!("{} objects", counts.unused + counts.kept));
    let Pruned { unused, kept } = prune.run(&mut store, args.yes, &mut show).map_err(failed)?;
    progress.clear();

    if args.json {
        return Ok(json::print(&Row { unused, kept, is_deleted: args.yes })?);
    }
    let outcome = if args.yes { "were deleted" } else { "would be deleted with --yes" };
    print_line(&format!("{unused} objects {outcome}; later generations still use {kept}."))?;
    Ok(print_line(&format!("The deletion includes {}.", counted(points, "restore point")))?)
}
