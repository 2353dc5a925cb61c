//! A plan as text, with what each step has counted.

use std::fmt::{self, Write as _};

use highwater_sql_expr::Expr;
use highwater_sql_syntax::ast::{JoinKind, Shape, SourceKind};

use crate::Counts;
use crate::observer::{reason_name, step_name};
use crate::plan::{Aggregation, Call, Join, Operation, Step};

impl Step {
    /// A line for each step, above those of its inputs.
    pub fn explain(&self, counts: Option<&Counts>) -> String {
        let mut text = String::new();
        self.print(self, 0, counts, &mut text);
        text
    }

    fn print(&self, root: &Self, depth: usize, counts: Option<&Counts>, out: &mut String) {
        let counted = counts.map(|counts| self.counted(root, counts)).unwrap_or_default();
        _ = writeln!(out, "{}{self}{counted}", "  ".repeat(depth));
        for input in &self.inputs {
            input.print(root, depth + 1, counts, out);
        }
    }

    /// The rows that have left this step. A streaming query does not count them where a step passes every row on, so
    /// there they are derived from the input.
    fn rows(&self, counts: &Counts) -> u64 {
        match self.operation {
            Operation::Project(_) | Operation::Rekey { .. } | Operation::Repartition => {
                let name = step_name(self.id);
                let dropped = counts.dropped.iter().filter(|((operator, _), _)| *operator == name);
                self.inputs[0].rows(counts).saturating_sub(dropped.map(|(_, count)| count).sum())
            }
            _ => counts.steps.get(self.id).map_or(0, |[rows, _]| *rows),
        }
    }

    fn counted(&self, root: &Self, counts: &Counts) -> String {
        let rows_out = self.rows(counts);
        let errors = counts.steps.get(self.id).map_or(0, |[_, errors]| *errors);
        let mut rows_in: Vec<_> = self.inputs.iter().map(|input| input.rows(counts)).collect();
        if rows_in.is_empty() {
            rows_in.push(rows_out + errors);
        }

        let mut notes = self.dropped(root, counts);
        let unexplained = rows_in[0].saturating_sub(rows_out + notes.iter().map(|(_, count)| count).sum::<u64>());
        match &self.operation {
            Operation::Filter(_) => notes.push(("filtered".to_owned(), unexplained)),
            Operation::Join(join) if join.kind == JoinKind::Inner && (rows_out == 0 || self.looks_up()) => {
                notes.push(("no partner".to_owned(), unexplained));
            }
            _ => {}
        }
        notes.push((if self.inputs.is_empty() { "unreadable" } else { "errors" }.to_owned(), errors));

        let rows_in: Vec<_> = rows_in.iter().map(u64::to_string).collect();
        let mut text = format!("  [in {}, out {rows_out}", rows_in.join(" + "));
        for (what, count) in notes.iter().filter(|(_, count)| *count > 0) {
            _ = write!(text, ", {what} {count}");
        }
        text + "]"
    }

    /// The reasons and the numbers of its dropped records. The operators of Streams are named after their store.
    fn dropped(&self, root: &Self, counts: &Counts) -> Vec<(String, u64)> {
        let has_store = matches!(
            self.operation,
            Operation::Scan(..)
                | Operation::Aggregate(_)
                | Operation::Join(_)
                | Operation::Repartition
                | Operation::TopN(_)
                | Operation::Over(_)
                | Operation::WindowRows(_)
        );

        let mut dropped = Vec::new();
        for ((operator, reason), count) in &counts.dropped {
            let is_of_store = has_store && operator.ends_with(&format!(" {}", self.store_name(root)));
            if is_of_store || *operator == step_name(self.id) {
                dropped.push((reason_name(*reason).replace('_', " "), *count));
            }
        }
        dropped
    }

    /// Whether it joins a stream with a table, so that a row has at most one partner.
    fn looks_up(&self) -> bool {
        let kinds = |side: usize| self.inputs[side].sources().iter().map(|source| source.kind).collect::<Vec<_>>();
        kinds(0).first() == Some(&SourceKind::Stream) && kinds(1) == [SourceKind::Table]
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.operation {
            Operation::Scan(source, columns) => {
                let layout = source.layout();
                let names = list(columns.iter().filter_map(|at| Some(layout.get(*at)?.0)));
                write!(f, "Scan {} {} ({names})", source.kind.noun(), source.name)
            }
            Operation::Filter(test) => write!(f, "Filter {test}"),
            Operation::Project(columns) => write!(f, "Project {}", list(columns)),
            Operation::Explode { arrays, .. } => write!(f, "Explode {}", list(arrays)),
            Operation::Rekey { key, .. } => write!(f, "Rekey {}", list(key)),
            Operation::Repartition => f.write_str("Repartition"),
            Operation::Aggregate(aggregation) => aggregation.fmt(f),
            Operation::Join(join) => join.fmt(f),
            Operation::Values(rows) => write!(f, "Values, {} rows", rows.len()),
            Operation::Sort { keys, .. } => {
                let keys = keys
                    .iter()
                    .map(|(at, is_descending, _)| format!("{}{}", at + 1, if *is_descending { " DESC" } else { "" }));
                write!(f, "Sort by column {}", list(keys))
            }
            Operation::Limit { offset, count: Some(count) } => write!(f, "Limit {count} from row {}", offset + 1),
            Operation::Limit { offset, count: None } => write!(f, "Limit all from row {}", offset + 1),
            Operation::Distinct => f.write_str("Distinct"),
            Operation::Union => f.write_str("Union"),
            Operation::UnionAll { repartitions: false } => f.write_str("Union all"),
            Operation::UnionAll { repartitions: true } => f.write_str("Union all, repartitioned"),
            Operation::TopN(top) => top.fmt(f),
            Operation::Over(over) => over.fmt(f),
            Operation::WindowRows(windows) => write!(f, "Keep windows for {} ms after their end", windows.retention_ms),
        }
    }
}

impl fmt::Display for Aggregation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = if self.group.is_empty() { "nothing".to_owned() } else { list(&self.group) };
        write!(f, "Aggregate {} by {group}", list(&self.calls))?;

        match self.window.map(|window| window.shape) {
            Some(Shape::Hopping { size, advance }) => write!(f, " in windows of {size} ms every {advance} ms")?,
            Some(Shape::Session { gap }) => write!(f, " in sessions with a gap of {gap} ms")?,
            None => {}
        }
        if let Some(zone) = &self.time_zone {
            write!(f, " in {zone}")?;
        }
        f.write_str(if self.is_final { ", final" } else { "" })
    }
}

impl fmt::Display for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let equalities = self.keys[0].iter().zip(&self.keys[1]).map(|(left, right)| format!("{left} = {right}"));
        let tests = self.tests.iter().map(Expr::to_string);
        write!(f, "{:?} join on {}", self.kind, list(equalities.chain(tests)))?;

        if let Some(within) = self.within {
            write!(f, " from {} ms before to {} ms after", within.before, within.after)?;
        }
        Ok(())
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args = if self.args.is_empty() { "*".to_owned() } else { list(&self.args) };
        let limit = self.limit.map(|limit| format!(" LIMIT {limit}")).unwrap_or_default();
        write!(f, "{}({}{args}{limit})", self.name, if self.is_distinct { "DISTINCT " } else { "" })
    }
}

pub(crate) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
