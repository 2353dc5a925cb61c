//! `bucket list`.

use clap::Args;
use highwater_cli::error::CliError;
use highwater_cli::{format_timestamp, json};
use highwater_core::config::BrokerConfig;
use highwater_core::metadata::remote::{PointId, Role};
use highwater_core::restore::{self, Generations, RestoreError};
use highwater_object_store::Store;
use highwater_program::terminal::table::{Table, print_line};
use serde::Serialize;

use super::{StoreArgs, failed};

/// The arguments of `bucket list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Print one JSON object for each generation.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Serialize)]
struct GenerationRow {
    generation: String,
    role: &'static str,
    renewed_ms: Option<i64>,
    points: Vec<PointRow>,
}

#[derive(Serialize)]
struct PointRow {
    point: u64,
    /// `None` if the point cannot be read.
    taken_ms: Option<i64>,
    is_held: bool,
}

pub(super) fn run(args: &ListArgs) -> Result<(), CliError> {
    let (config, mut store) = args.store.open()?;
    let generations = Generations::read(&mut store).map_err(failed)?;
    if generations.claimed.is_empty() {
        return Err(CliError::NotFound("the bucket has no cluster's objects; check remote.storage.url".into()));
    }

    for &generation in &generations.claimed {
        let row = GenerationRow {
            generation: format!("{generation:016x}"),
            role: role_of(&mut store, &generations, generation).map_err(failed)?,
            renewed_ms: generations.leases.0.get(&generation).map(|lease| lease.renewed_ms).filter(|at| *at > 0),
            points: points_of(&mut store, &config, generation).map_err(failed)?,
        };
        if args.json { json::print(&row)? } else { row.print()? }
    }
    Ok(())
}

fn role_of(store: &mut Store, generations: &Generations, generation: u64) -> Result<&'static str, RestoreError> {
    let leases = &generations.leases;
    Ok(match leases.0.get(&generation).map(|lease| lease.role()) {
        None if restore::is_pruned(store, generation)? => "pruned",
        None => "unknown",
        Some(_) if leases.production() == Some(generation) => "production",
        Some(Role::Candidate) if leases.competes(generation) => "replaced",
        Some(Role::Production) => "replaced",
        Some(Role::Candidate | Role::Drill | Role::Displaced) => "drill",
        Some(Role::Pruned) => "pruned",
    })
}

fn points_of(store: &mut Store, config: &BrokerConfig, generation: u64) -> Result<Vec<PointRow>, RestoreError> {
    let held = restore::held_numbers(store, generation)?;
    let mut rows = Vec::new();
    for number in restore::point_numbers(store, generation)? {
        let taken_ms = match restore::read_header(store, PointId { generation, number }, &config.encryption.master_keys)
        {
            Err(RestoreError::Damaged { .. }) => None,
            header => Some(header?.taken_ms).filter(|at| *at > 0),
        };
        rows.push(PointRow { point: number, taken_ms, is_held: held.contains(&number) });
    }
    Ok(rows)
}

impl GenerationRow {
    fn print(&self) -> std::io::Result<()> {
        let seen =
            self.renewed_ms.map_or("no lease".to_owned(), |at| format!("last running at {}", format_timestamp(at)));
        print_line(&format!("Generation {}: {}, {seen}", self.generation, self.role))?;
        if self.points.is_empty() {
            return Ok(());
        }

        let mut table = Table::new(&["POINT", "TAKEN", "HELD"]);
        for PointRow { point, taken_ms, is_held } in &self.points {
            let taken = taken_ms.map_or("unreadable".to_owned(), format_timestamp);
            table.row(vec![point.to_string(), taken, if *is_held { "yes" } else { "no" }.to_owned()]);
        }
        table.print("  ")
    }
}
