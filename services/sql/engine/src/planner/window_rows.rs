//! A windowed table as the input of a join, an aggregation or a Top-N.

use highwater_sql_syntax::ast::{Shape, SourceKind};

use super::{Placement, Planner, Relation};
use crate::plan::{Aggregation, Join, Operation, Step, WindowRows};
use crate::source::KeyWindow;
use crate::topology::DEFAULT_GRACE_MS;

/// How long a window's rows are kept by default after its grace period.
const RETENTION_MS: i64 = 86_400_000;

impl Planner<'_> {
    /// Makes a windowed table a plain one, whose key ends in the window's start, and in its end if sizes vary.
    pub(super) fn maybe_window_rows(&self, mut rows: Relation) -> Relation {
        let Some(window) = rows.window.filter(|_| self.is_streaming() && rows.kind == SourceKind::Table) else {
            return rows;
        };
        let retention_ms = self.ttl_ms.unwrap_or_else(|| self.grace_ms(&rows.step) + RETENTION_MS);
        let size_ms = match window {
            KeyWindow::Tumbling { size } | KeyWindow::Hopping { size } => Some(size),
            KeyWindow::Session => None,
        };

        let end = rows.key.len() - 1;
        rows.window_bounds = rows.key[end].iter().map(|bound| (bound.clone(), retention_ms)).collect();
        if let Some(size_ms) = size_ms {
            let after_start = size_ms.saturating_add(retention_ms);
            rows.window_bounds.extend(rows.key[end - 1].iter().map(|bound| (bound.clone(), after_start)));
            rows.key.truncate(end);
        }

        let step = rows.step.then(Operation::WindowRows(WindowRows { size_ms, retention_ms }));
        Relation { step, placement: Placement::Repartitioned, window: None, ..rows }
    }

    /// How long after its end a window can change, by the aggregation in this query or in the one that writes it.
    fn grace_ms(&self, rows: &Step) -> i64 {
        let of_writer = || {
            let writer = self.catalog.creating_query(&rows.sources().first()?.name)?;
            own_grace_ms(&writer.plan().ok()?.root)
        };
        own_grace_ms(rows).or_else(of_writer).unwrap_or(DEFAULT_GRACE_MS).min(i64::MAX - RETENTION_MS)
    }
}

/// Makes sure that no row of two joined tables can change after its partner has expired.
///
/// Equal windows expire together. Otherwise all rows are kept, also for the responses of a join by foreign key, which
/// may be any amount of event time behind.
pub(super) fn align_expiry(mut tables: [&mut Relation; 2], is_foreign: bool) {
    let stores: Option<Vec<_>> =
        tables.iter_mut().flat_map(|table| stores_of(&mut table.step)).map(window_rows).collect();
    if let Some(stores) = stores.filter(|_| !is_foreign)
        && stores.iter().all(|store| store.size_ms == stores[0].size_ms)
    {
        let longest = stores.iter().map(|store| store.retention_ms).max().unwrap_or(0);
        for store in stores {
            store.retention_ms = longest;
        }
        return;
    }

    for table in tables {
        if stores_of(&mut table.step).iter().any(|store| store.forgets_windows()) {
            // The repartition has a store without expiry.
            table.placement = Placement::Elsewhere;
        }
    }
}

/// The operations whose state a lookup in a table reads.
fn stores_of(table: &mut Step) -> Vec<&mut Operation> {
    let is_computed = matches!(
        table.operation,
        Operation::Filter(_) | Operation::Project(_) | Operation::Join(Join { is_foreign: false, .. })
    );
    if is_computed { table.inputs.iter_mut().flat_map(stores_of).collect() } else { vec![&mut table.operation] }
}

fn window_rows(operation: &mut Operation) -> Option<&mut WindowRows> {
    if let Operation::WindowRows(windows) = operation { Some(windows) } else { None }
}

fn own_grace_ms(rows: &Step) -> Option<i64> {
    let Operation::Aggregate(Aggregation { window: Some(window), is_final, .. }) = &rows.operation else {
        return own_grace_ms(rows.inputs.first()?);
    };
    let gap = if let Shape::Session { gap } = window.shape { gap } else { 0 };
    Some(gap.saturating_add(window.grace.unwrap_or(if *is_final { 0 } else { DEFAULT_GRACE_MS })))
}
