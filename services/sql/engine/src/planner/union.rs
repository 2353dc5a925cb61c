//! `UNION ALL` of streams.

use highwater_sql_syntax::ast::{Emit, Query, SourceKind};
use highwater_sql_syntax::{Result, Type, fail};

use super::{Planner, Relation, column_position};
use crate::plan::{Operation, Step};

impl<'a> Planner<'a> {
    /// The result has a key only if all queries select theirs in the same columns.
    pub(super) fn union_all(&mut self, query: &'a Query) -> Result<Relation> {
        let mut parts = Vec::new();
        for select in [&query.first].into_iter().chain(query.unions.iter().map(|(select, _)| select)) {
            let (part, _) = self.select(select, &[], query.emit == Some(Emit::Final))?;
            if part.kind == SourceKind::Table {
                fail!(select.span => "UNION ALL takes streams, since two tables may have the same key");
            }
            parts.push((part, select.span));
        }

        let first = &parts[0].0;
        let is_alike = |part: &Relation| key_columns(part) == key_columns(first) && part.window == first.window;
        let key = key_columns(first).filter(|_| parts.iter().all(|(part, _)| is_alike(part)));
        if key.is_none() {
            parts = parts.into_iter().map(|(part, span)| (part.rekeyed(&[], true), span)).collect();
        }

        let (first, _) = parts.remove(0);
        let window = first.window;
        let mut union = first.union(parts)?;

        // A task cannot wait for its own results, as it would if it read a topic both directly and after a repartition.
        let has_state = |step: &Step| matches!(step.operation, Operation::Join(_) | Operation::Over(_));
        let repartitions = union.step.steps().into_iter().any(has_state);
        union.step.operation = Operation::UnionAll { repartitions };

        let key = key.into_iter().flatten().map(|(at, _)| vec![union.columns[at].at(at)]).collect();
        Ok(Relation { key, window, ..union })
    }
}

/// The position and type of each part of the key, if all are selected.
fn key_columns(relation: &Relation) -> Option<Vec<(usize, Type)>> {
    relation.key.iter().map(|part| Some((column_position(&part[0])?, part[0].ty.clone()))).collect()
}
