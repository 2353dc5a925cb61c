//! The invariants of a streaming plan. A stored plan comes from outside, so a violation is an error of its query.

use highwater_sql_expr::{Expr, Op};
use highwater_sql_syntax::ast::Role;
use highwater_sql_syntax::{Result, fail};

use super::{Operation, OverFunction, Plan, Step};

/// The longest path from a scan to the sink. The planner stays below it by its limit on sources.
const STEPS_DEPTH_MAX: usize = 256;

impl Plan {
    /// Checks that the depth is bounded, that steps are numbered inputs first, and that every column exists.
    pub(crate) fn check(&self) -> Result<()> {
        self.root.check(1, &mut 0)?;

        let width = self.root.width;
        let values = self.sink.iter().flat_map(|sink| &sink.values);
        let has_columns = self.columns.len() == width && self.key.iter().flatten().chain(values).all(|at| *at < width);
        let fills_sink = self.sink.iter().all(|sink| sink.values.len() == sink.source.columns_in(&Role::Value).len());
        if !has_columns || !fills_sink {
            fail!("the result of the plan is malformed");
        }
        Ok(())
    }
}

impl Step {
    fn check(&self, depth: usize, next_id: &mut usize) -> Result<()> {
        if depth > STEPS_DEPTH_MAX {
            fail!("the plan has more than {STEPS_DEPTH_MAX} levels");
        }
        for input in &self.inputs {
            input.check(depth + 1, next_id)?;
        }

        if self.id != *next_id || self.checked_width() != Some(self.width) {
            fail!("step {next_id} of the plan is malformed");
        }
        *next_id += 1;
        Ok(())
    }

    /// The number of columns that the operation yields, if it fits its inputs.
    fn checked_width(&self) -> Option<usize> {
        let (fits, width) = match (&self.operation, &self.inputs[..]) {
            (Operation::Scan(source, columns), []) => (are_below(columns, source.layout().len()), columns.len()),
            (Operation::Filter(test), [input]) => (read_within([test], input.width), input.width),
            (Operation::Project(columns), [input]) => (read_within(columns, input.width), columns.len()),
            (Operation::Rekey { key, .. }, [input]) => (read_within(key, input.width), input.width),
            (Operation::Repartition | Operation::WindowRows(_), [input]) => (true, input.width),
            (Operation::Explode { arrays, kept }, [input]) => {
                (read_within(arrays, input.width) && are_below(kept, input.width), kept.len() + arrays.len())
            }
            (Operation::Aggregate(aggregation), [input]) => {
                let args = aggregation.calls.iter().flat_map(|call| &call.args);
                (read_within(args.chain(&aggregation.group), input.width), aggregation.width())
            }
            (Operation::Join(join), [left, right]) => {
                let width = left.width + right.width;
                let has_keys = read_within(&join.keys[0], left.width) && read_within(&join.keys[1], right.width);
                (has_keys && read_within(&join.tests, width), width)
            }
            (Operation::UnionAll { .. }, [first, others @ ..]) => {
                (others.iter().all(|other| other.width == first.width), first.width)
            }
            (Operation::TopN(top), [input]) => {
                let has_columns =
                    read_within(top.ordering.clone().exprs_mut().into_iter().map(|expr| &*expr), input.width);
                (has_columns && top.is_valid(), input.width + 1)
            }
            (Operation::Over(over), [input]) => {
                let has_columns = read_within(over.clone().exprs_mut().into_iter().map(|expr| &*expr), input.width);
                (has_columns && over.functions.iter().all(OverFunction::is_valid), input.width + over.functions.len())
            }
            _ => return None,
        };
        fits.then_some(width)
    }
}

fn are_below(columns: &[usize], width: usize) -> bool {
    columns.iter().all(|at| *at < width)
}

fn read_within<'a>(exprs: impl IntoIterator<Item = &'a Expr>, width: usize) -> bool {
    let mut is_beyond = |expr: &Expr| matches!(expr.op, Op::Column(at, _) if at >= width);
    !exprs.into_iter().any(|expr| expr.any(&mut is_beyond))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::PersistentQuery;
    use crate::fixture::Fixture;

    fn stored_query() -> PersistentQuery {
        let mut fixture = Fixture::default();
        fixture.run("CREATE STREAM a (n INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);");
        fixture.run("CREATE STREAM b AS SELECT n FROM a;");
        fixture.query_of("B")
    }

    #[test]
    fn a_damaged_plan_is_an_error() {
        let damages = [
            ("/root/id", json!(u64::MAX), "step 1"),
            ("/root/inputs", json!([]), "step 0"),
            ("/root/inputs/0/width", json!(7), "step 0"),
            ("/root/operation/project/0/0/0/column/0", json!(1), "step 1"),
            ("/sink/values/0", json!(1), "the result"),
        ];
        for (pointer, value, part) in damages {
            let mut query = stored_query();
            *query.plan.pointer_mut(pointer).unwrap() = value;
            assert_eq!(query.plan().unwrap_err().message, format!("{part} of the plan is malformed"), "{pointer}");
        }
    }

    #[test]
    fn a_plan_that_is_too_deep_is_an_error() {
        let mut plan = stored_query().plan().unwrap();
        for _ in 0..STEPS_DEPTH_MAX {
            plan.root = plan.root.then(Operation::Repartition);
        }
        assert_eq!(plan.check().unwrap_err().message, "the plan has more than 256 levels");
    }
}
