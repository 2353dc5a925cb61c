//! A join in a plain SELECT. The right input is held in a hash table, by the keys that must be equal if there are any.

use std::collections::HashMap;

use highwater_sql_expr::value::is_null;
use highwater_sql_expr::{Compiled, Expr, Value};
use highwater_sql_syntax::Result;

use super::{Executor, Flow, Held, MORE, ROW_BYTES, Row, Sink, each, evaluate, identity, weight_of};
use crate::plan::{Join, Step};

/// The rows of the right input.
struct BuildSide<'a> {
    rows: Vec<Row>,
    /// Positions in `rows`.
    by_key: HashMap<Vec<u8>, Vec<usize>>,
    held: Held<'a>,
}

impl Executor<'_> {
    pub(super) fn join(&self, join: &Join, inputs: &[Step], sink: Sink<'_>) -> Flow {
        let left_key = Compiled::all(&join.keys[0], &self.context)?;
        let test = Expr::all(join.tests.clone()).map(|test| Compiled::new(&test, &self.context)).transpose()?;
        let [keeps_left, keeps_right] = join.kind.preserved();
        let nulls = |side: usize| vec![Value::Null; inputs[side].width];

        let right = self.build_side(&inputs[1], &join.keys[1])?;
        let mut is_matched = vec![false; right.rows.len()];
        let outcome = self.run(&inputs[0], &mut |left| {
            let candidates = key_of(&left_key, &left)?.and_then(|key| right.by_key.get(&key));
            let mut has_partner = false;
            let outcome = each(candidates.into_iter().flatten(), |at| {
                self.tick()?;
                let row = [&left[..], &right.rows[*at]].concat();
                if !test.as_ref().map_or(Ok(true), |test| test.holds(&row))? {
                    return MORE;
                }

                has_partner = true;
                is_matched[*at] = true;
                sink(row)
            })?;
            if keeps_left && !has_partner { sink([left, nulls(1)].concat()) } else { Ok(outcome) }
        })?;
        if outcome.is_break() || !keeps_right {
            return Ok(outcome);
        }

        let unmatched = right.rows.into_iter().zip(is_matched).filter(|(_, is_matched)| !is_matched);
        each(unmatched, |(row, _)| sink([nulls(0), row].concat()))
    }

    fn build_side(&self, input: &Step, key: &[Expr]) -> Result<BuildSide<'_>> {
        let key = Compiled::all(key, &self.context)?;
        let mut side = BuildSide { rows: Vec::new(), by_key: HashMap::new(), held: self.memory.hold() };

        _ = self.run(input, &mut |row| {
            if let Some(key) = key_of(&key, &row)? {
                side.held.add(ROW_BYTES + key.len())?;
                side.by_key.entry(key).or_default().push(side.rows.len());
            }
            side.held.add(weight_of(&row))?;
            side.rows.push(row);
            MORE
        })?;
        Ok(side)
    }
}

/// `None` if a part is NULL, which equals nothing.
fn key_of(key: &[Compiled], row: &Row) -> Result<Option<Vec<u8>>> {
    let parts = evaluate(key, row)?;
    Ok((!parts.iter().any(is_null)).then(|| identity(&parts)))
}
