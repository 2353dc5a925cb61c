//! The steps of the demo, each of which prints what it does.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;
use std::time::Instant;

use highwater_sim::case::Case;
use highwater_sim::options::Variation;
use highwater_sim::report::{Outcome, command, how_to_replay, ordinary_command};
use highwater_sim::runner::{Plan, run_many};
use highwater_sim::shrink::shrink;
use highwater_sim::trace::{EventLog, print_line};

use super::Demo;
use crate::commands::planted::variation_of;
use crate::commands::silence_panics;

/// Runs the demo.
///
/// # Errors
/// No seed exposes the bug, the failure does not depend on it, or a file cannot be written.
pub fn run(demo: &Demo) -> Result<(), String> {
    silence_panics();
    let bug = demo.plant;
    let cannot_write = |error: io::Error| format!("cannot write to {}: {error}", demo.out.display());
    std::fs::create_dir_all(&demo.out).map_err(cannot_write)?;
    print_line(format_args!("\n1. Planting the bug {bug}\n   {}", bug.description()));

    let found = search(demo)?;
    require_pass_without_bug(&found)?;
    let case = reduce(&found)?;
    require_pass_without_bug(&case)?;

    let (case_path, page_path) = (demo.out.join(format!("{bug}.case")), demo.out.join(format!("{bug}.html")));
    std::fs::write(&case_path, format!("# {}\n{case}", bug.description())).map_err(cannot_write)?;
    let event_log = EventLog::recorded();
    let outcome = case.run(Some(&event_log));
    File::create(&page_path)
        .and_then(|file| event_log.write_html(BufWriter::new(file), &outcome, command("replay", case_path.display())))
        .map_err(cannot_write)?;
    explain(&case, &outcome, &event_log);
    print_next_steps(&case_path, &page_path);
    Ok(())
}

/// Finds the first seed that fails with the bug planted.
fn search(demo: &Demo) -> Result<Case, String> {
    print_line("\n2. Searching: each seed is one simulated cluster, with its own workload and faults");
    let began = Instant::now();
    let variation = Variation { plant: Some(demo.plant), ..variation_of(demo.plant) };
    let plan = Plan { from: 0, seeds: demo.seeds, at_most: None, stop_at_failure: true, variation };
    let summary = run_many(&plan, |_, _| {});
    let Some(&seed) = summary.failed.first() else {
        return Err(format!("none of {} seeds exposes {}; --seeds searches further", demo.seeds, demo.plant));
    };
    print_line(format_args!("   seed {seed} fails (found in {:.1} s)", began.elapsed().as_secs_f64()));
    Ok(Case::of_seed(seed, &plan.variation))
}

/// A case that also fails without the bug shows a real one, which the demo must not claim as its own.
fn require_pass_without_bug(case: &Case) -> Result<(), String> {
    let control = Case { variation: Variation { plant: None, ..case.variation.clone() }, ..case.clone() };
    let Some(violation) = control.run(None).violation else { return Ok(()) };
    let (property, witness) = (violation.property, violation.witness);
    let replay = how_to_replay("FILE");
    Err(format!(
        "this case violates {property} without the planted bug: {witness}\n\n{control}\nSave it as FILE.\n{replay}"
    ))
}

fn reduce(case: &Case) -> Result<Case, String> {
    print_line("\n3. Shrinking: removing faults, clients and brokers while the same property is violated");
    let began = Instant::now();
    let smallest = shrink(case, |progress| print_line(format_args!("   {progress}")));
    let smallest = smallest.ok_or_else(|| format!("seed {} passes when rerun: it is not deterministic", case.seed))?;
    print_line(format_args!("   done in {:.1} s", began.elapsed().as_secs_f64()));
    Ok(smallest)
}

fn explain(case: &Case, outcome: &Outcome, event_log: &EventLog) {
    print_line("\n4. The result");
    if case.schedule.is_empty() {
        print_line("   The bug shows without any fault.");
    } else {
        print_line("   These faults are enough:");
        case.schedule.iter().for_each(|fault| print_line(format_args!("     {fault}")));
    }
    if let Some(verdict) = event_log.verdict(outcome) {
        let seconds = outcome.simulated.as_secs_f64();
        print_line(format_args!("   After {seconds:.3} simulated seconds, {}:", verdict.property));
        print_line(format_args!("     {}\n     {}", verdict.meaning, verdict.witness));
    }
    print_line("   Without the bug, the same case passes.");
}

fn print_next_steps(case: &Path, page: &Path) {
    print_line(format_args!("\nOpen the timeline in a browser:\n  {}", page.display()));
    print_line(format_args!("Replay the case with the bug:\n  {}", command("replay", case.display())));
    print_line(format_args!("Replay it without the bug:\n  {}", ordinary_command("replay", case.display())));
}
