//! Decides whether the input of a streaming join or aggregation needs a repartition.
//!
//! Rows are *in place* if equal keys are already in one partition, and for a join in the same partition as on the other
//! side, the *partner*. The *layout* is stored with the plan, and records what was assumed about each topic.

use highwater_sql_expr::Expr;
use highwater_sql_syntax::Result;
use highwater_sql_syntax::ast::SourceKind;

use super::{Placement, Planner, Relation};
use crate::partitioning::Partitioning;
use crate::plan::Operation;
use crate::{Access, Source};

/// How the planner learns where the keys of a source are.
#[derive(Clone, Copy)]
pub(crate) enum Evidence {
    /// From a sample of its records.
    Sample,
    /// From the layout that the query already has, and otherwise as if Java's producer had placed them.
    Layout,
    /// From the user, for all sources.
    Given(Partitioning),
}

impl Planner<'_> {
    /// The rows by `key`, in partitions that are at least as good as `needed`, and in as many as a partner has. A table
    /// keeps its own key.
    pub(super) fn place(
        &mut self,
        rows: Relation,
        key: &[Expr],
        needed: Partitioning,
        partner: Option<Placement>,
    ) -> Result<Relation> {
        let has_key = rows.kind == SourceKind::Table || rows.is_keyed_by(key);
        let is_in_place = has_key
            && match (rows.placement, partner) {
                (Placement::Elsewhere, _) => false,
                (Placement::Repartitioned, _) => true,
                (Placement::Fixed(own), Some(Placement::Fixed(other))) if own != other => false,
                (Placement::Fixed(_), _) => self.worst_partitioning(&rows)? <= needed,
            };
        if is_in_place {
            return Ok(rows);
        }

        Ok(match rows.kind {
            SourceKind::Stream => rows.rekeyed(key, false),
            SourceKind::Table => {
                Relation { step: rows.step.then(Operation::Repartition), placement: Placement::Repartitioned, ..rows }
            }
        })
    }

    fn worst_partitioning(&mut self, rows: &Relation) -> Result<Partitioning> {
        let mut worst = Partitioning::Trusted;
        for source in rows.step.origins().into_iter().flatten() {
            let partitioning = self.partitioning_of(source)?;
            self.layout.partitionings.insert(source.topic.clone(), partitioning);
            worst = worst.max(partitioning);
        }
        Ok(worst)
    }

    fn partitioning_of(&self, source: &Source) -> Result<Partitioning> {
        match (self.evidence, self.layout.partitionings.get(&source.topic)) {
            (Evidence::Given(given), _) => Ok(given),
            (Evidence::Sample | Evidence::Layout, Some(known)) => Ok(*known),
            (Evidence::Layout, None) => Ok(Partitioning::Java),
            (Evidence::Sample, None) => {
                self.platform.authorize(&source.topic, Access::Read)?;
                Partitioning::of(source, self.catalog, self.platform)
            }
        }
    }
}
