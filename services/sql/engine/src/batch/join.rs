//! A join in a plain SELECT. The right input is held in a hash table, by the keys that must be equal if there are any.

use std::collections::HashMap;

use highwater_sql_expr::value::is_null;
use highwater_sql_expr::{Compiled, Expr, Value};

use super::{Execution, Flow, MORE, ROW_BYTES, Row, Sink, each, evaluate, identity, weight_of};
use crate::plan::{Join, Step};

impl Execution<'_> {
    pub(super) fn join(&self, join: &Join, inputs: &[Step], sink: Sink<'_>) -> Flow {
        let (left_key, right_key) =
            (Compiled::all(&join.keys[0], &self.context)?, Compiled::all(&join.keys[1], &self.context)?);
        let test = Expr::all(join.tests.clone()).map(|it| Compiled::new(&it, &self.context)).transpose()?;
        let key_of =
            |key, row: &Row| evaluate(key, row).map(|parts| (!parts.iter().any(is_null)).then(|| identity(&parts)));
        let (mut rights, mut by_key, mut held) = (Vec::new(), HashMap::<_, Vec<usize>>::new(), self.hold());
        _ = self.run(&inputs[1], &mut |row| {
            let key = key_of(&right_key, &row)?;
            held.add(weight_of(&row) + key.as_ref().map_or(0, |key| ROW_BYTES + key.len()))?;
            key.into_iter().for_each(|key| by_key.entry(key).or_default().push(rights.len()));
            rights.push(row);
            MORE
        })?;
        let ([keeps_left, keeps_right], mut is_matched) = (join.kind.preserved(), vec![false; rights.len()]);
        let nulls = |side: usize| vec![Value::Null; inputs[side].width];
        let outcome = self.run(&inputs[0], &mut |left| {
            let (partners, mut has_partner) = (key_of(&left_key, &left)?.and_then(|key| by_key.get(&key)), false);
            let outcome = each(partners.into_iter().flatten(), |at| {
                let row = self.tick().map(|()| [&left[..], &rights[*at]].concat())?;
                if !test.as_ref().map_or(Ok(true), |test| test.holds(&row))? {
                    return MORE;
                }
                (has_partner, is_matched[*at]) = (true, true);
                sink(row)
            });
            if outcome.is_ok() && keeps_left && !has_partner { sink([left, nulls(1)].concat()) } else { outcome }
        })?;
        if outcome.is_break() || !keeps_right {
            return Ok(outcome);
        }
        each(rights.into_iter().zip(is_matched).filter(|(_, is_matched)| !is_matched), |(right, _)| {
            sink([nulls(0), right].concat())
        })
    }
}
