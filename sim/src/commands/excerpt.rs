//! The short form of a run: its size, its faults and the end of its event log.

use highwater_sim::case::Case;
use highwater_sim::clock::SimTime;
use highwater_sim::report::Outcome;
use highwater_sim::trace::{EventLog, print_line};

use super::count;

/// Lines of the event log that are printed.
const LINES_MAX: usize = 40;
/// Faults that are printed; the earliest are left out.
const FAULTS_MAX: usize = 30;
/// Characters after which a line of the event log is abbreviated.
const LINE_CHARS_MAX: usize = 200;

/// Runs a case and prints the excerpt, without the verdict.
pub fn run_and_print(case: &Case) -> Outcome {
    let event_log = EventLog::tail(LINES_MAX);
    let outcome = case.run(Some(&event_log));
    print_line(format_args!(
        "seed {}{}: {}, {}, {:.3} simulated seconds",
        case.seed,
        case.variation,
        count(case.options().brokers.len(), "broker"),
        count(case.clients().len(), "client"),
        outcome.simulated.as_secs_f64(),
    ));
    print_faults(case, SimTime(0) + outcome.simulated);
    let (lines, total) = event_log.lines();
    print_line(format_args!("\nlast {} of {total} lines (`replay --full` prints all):", lines.len()));
    lines.iter().for_each(|line| print_line(abbreviate(line)));
    print_line("");
    outcome
}

fn print_faults(case: &Case, end: SimTime) {
    let mut due: Vec<_> = case.schedule.iter().filter(|fault| fault.at <= end).collect();
    due.sort_by_key(|fault| fault.at);
    let healed = match case.heal_at <= end {
        true => format!(", all healed at {:?}", case.heal_at.since(SimTime(0))),
        false => String::new(),
    };
    print_line(format_args!("\n{} scheduled before the end of the run{healed}", count(due.len(), "fault")));
    let omitted = due.len().saturating_sub(FAULTS_MAX);
    if omitted > 0 {
        print_line(format_args!("  ({omitted} earlier ones are not shown)"));
    }
    due[omitted..].iter().for_each(|fault| print_line(format_args!("  {fault}")));
}

fn abbreviate(line: &str) -> String {
    match line.char_indices().nth(LINE_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &line[..end]),
        None => line.to_owned(),
    }
}
