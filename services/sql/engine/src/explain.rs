//! A plan as text, with what each step has counted.

use std::fmt::{self, Write as _};

use highwater_sql_expr::Expr;
use highwater_sql_syntax::ast::{JoinKind, Shape, SourceKind};
use highwater_streams_engine::DropReason;

use crate::Counts;
use crate::plan::{Aggregation, Call, Operation, Step};

impl Step {
    /// A line for each step, above those of its inputs.
    pub fn explain(&self, counts: Option<&Counts>) -> String {
        let mut text = String::new();
        self.print(self, 0, counts, &mut text);
        text
    }

    /// What its state means here, if it has any, and the rows that it stores or repartitions. A new version of a query
    /// keeps the state only if these are equal for all steps.
    pub fn state_signature(&self) -> Option<String> {
        let reads_table = self.sources().iter().any(|it| it.kind == SourceKind::Table);
        let is_rekeyed = self.steps().iter().any(|it| matches!(it.operation, Operation::Rekey { .. }));
        let rows = list(self.inputs.iter().flat_map(Self::column_names));
        match &self.operation {
            Operation::Scan(source, _) => Some(format!("the position in {}", source.topic)),
            Operation::Aggregate(_) if !reads_table && !is_rekeyed => Some(self.to_string()),
            Operation::Aggregate(_) | Operation::Join(_) | Operation::Repartition => {
                Some(format!("{self}, over rows of ({rows})"))
            }
            Operation::Filter(_) if self.inputs[0].is_unstored_table() => {
                Some(format!("a filtered table with rows of ({rows})"))
            }
            _ => None,
        }
    }

    fn is_unstored_table(&self) -> bool {
        match &self.operation {
            Operation::Scan(source, _) => source.kind == SourceKind::Table,
            Operation::Project(_) => self.inputs[0].is_unstored_table(),
            _ => false,
        }
    }

    fn column_names(&self) -> Vec<String> {
        let inherited = self.inputs.iter().flat_map(Self::column_names);
        match &self.operation {
            Operation::Scan(source, columns) => {
                let layout = source.layout();
                columns.iter().filter_map(|at| layout.get(*at)).map(|(name, ty, _)| format!("{name} {ty}")).collect()
            }
            Operation::Project(columns) => columns.iter().map(Expr::to_string).collect(),
            Operation::Explode { arrays, kept } => inherited
                .zip(0..)
                .filter(|(_, at)| kept.contains(at))
                .map(|it| it.0)
                .chain(arrays.iter().map(Expr::to_string))
                .collect(),
            Operation::Aggregate(_) => vec![self.to_string()],
            _ => inherited.collect(),
        }
    }

    fn print(&self, root: &Self, depth: usize, counts: Option<&Counts>, out: &mut String) {
        let counted = counts.map(|counts| self.counted(root, counts)).unwrap_or_default();
        _ = writeln!(out, "{}{self}{counted}", "  ".repeat(depth));
        self.inputs.iter().for_each(|input| input.print(root, depth + 1, counts, out));
    }

    /// A step that passes every row on does not count them in a streaming query.
    fn rows(&self, counts: &Counts) -> u64 {
        match self.operation {
            Operation::Project(_) | Operation::Rekey { .. } | Operation::Repartition => self.inputs[0].rows(counts),
            _ => counts.steps.get(self.id).map_or(0, |[rows, _]| *rows),
        }
    }

    fn counted(&self, root: &Self, counts: &Counts) -> String {
        let (left, errors) = (self.rows(counts), counts.steps.get(self.id).map_or(0, |[_, errors]| *errors));
        let (name, mut dropped) = (format!(" {}", self.store_name(root)), Vec::new());
        let has_store = matches!(
            self.operation,
            Operation::Scan(..) | Operation::Aggregate(_) | Operation::Join(_) | Operation::Repartition
        );
        for ((_, reason), count) in
            counts.dropped.iter().filter(|((operator, _), _)| has_store && operator.ends_with(&name))
        {
            let why = match reason {
                DropReason::Late => "late",
                DropReason::NullKey => "null key",
                _ => "null value",
            };
            dropped.push((why, *count));
        }
        let mut came: Vec<_> = self.inputs.iter().map(|input| input.rows(counts)).collect();
        let missing = |came: u64| came.saturating_sub(left + dropped.iter().map(|(_, count)| count).sum::<u64>());
        match &self.operation {
            Operation::Scan(..) => (came, _) = (vec![left + errors], dropped.push(("unreadable", errors))),
            Operation::Filter(_) => dropped.push(("filtered", missing(came[0]))),
            Operation::Join(join) if join.kind == JoinKind::Inner && (left == 0 || self.looks_up()) => {
                dropped.push(("no partner", missing(came[0])))
            }
            _ => {}
        }
        let came: Vec<_> = came.iter().map(u64::to_string).collect();
        let mut text =
            format!("  [in {}, out {left}", if came.is_empty() { left.to_string() } else { came.join(" + ") });
        dropped.iter().filter(|(_, count)| *count > 0).for_each(|(why, count)| _ = write!(text, ", {why} {count}"));
        if errors > 0 && !self.inputs.is_empty() {
            _ = write!(text, ", errors {errors}");
        }
        text + "]"
    }

    /// Whether it joins a stream with a table, so that a row has at most one partner.
    fn looks_up(&self) -> bool {
        let kinds = |side: usize| self.inputs[side].sources().iter().map(|it| it.kind).collect::<Vec<_>>();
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
            Operation::Aggregate(Aggregation { group, calls, window, is_final, .. }) => {
                write!(
                    f,
                    "Aggregate {} by {}",
                    list(calls),
                    if group.is_empty() { "nothing".to_owned() } else { list(group) }
                )?;
                match window.map(|it| it.shape) {
                    Some(Shape::Hopping { size, advance }) => write!(f, " in windows of {size} ms every {advance} ms")?,
                    Some(Shape::Session { gap }) => write!(f, " in sessions with a gap of {gap} ms")?,
                    None => {}
                }
                f.write_str(if *is_final { ", final" } else { "" })
            }
            Operation::Join(join) => {
                let equalities = join.keys[0].iter().zip(&join.keys[1]).map(|(a, b)| format!("{a} = {b}"));
                write!(
                    f,
                    "{:?} join on {}",
                    join.kind,
                    list(equalities.chain(join.tests.iter().map(Expr::to_string)))
                )?;
                join.within.map_or(Ok(()), |it| write!(f, " from {} ms before to {} ms after", it.before, it.after))
            }
            Operation::Values(rows) => write!(f, "Values, {} rows", rows.len()),
            Operation::Sort { keys, .. } => {
                write!(
                    f,
                    "Sort by column {}",
                    list(keys.iter().map(|(at, down, _)| format!("{}{}", at + 1, if *down { " DESC" } else { "" })))
                )
            }
            Operation::Limit { offset, count } => {
                write!(f, "Limit {} from row {}", count.map_or("all".to_owned(), |it| it.to_string()), offset + 1)
            }
            Operation::Distinct => f.write_str("Distinct"),
            Operation::Union => f.write_str("Union"),
        }
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args = if self.args.is_empty() { "*".to_owned() } else { list(&self.args) };
        write!(f, "{}({}{args})", self.name, if self.is_distinct { "DISTINCT " } else { "" })
    }
}

pub(crate) fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    items.into_iter().map(|it| it.to_string()).collect::<Vec<_>>().join(", ")
}
