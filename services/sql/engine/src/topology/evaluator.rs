//! The expressions of one step of a streaming query. If one fails, so does the record.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_sql_expr::{Compiled, Value};

use super::{Key, KeyEncoding, Row};
use crate::observer::StepObserver;

#[derive(Clone)]
pub(super) struct Evaluator {
    pub exprs: Arc<[Compiled]>,
    pub key_encoding: KeyEncoding,
    pub observer: StepObserver,
}

impl Evaluator {
    pub fn values(&self, row: &Row) -> Vec<Value> {
        self.exprs.iter().map(|expr| self.evaluate(expr, row).into_owned()).collect()
    }

    /// Adds the values to the end of the row that they are computed from.
    pub fn append_values(&self, row: &mut Row) {
        row.0.reserve_exact(self.exprs.len());
        for expr in self.exprs.iter() {
            let value = self.evaluate(expr, row).into_owned();
            row.0.push(value);
        }
    }

    /// Whether all expressions are true.
    pub fn holds(&self, row: &Row) -> bool {
        self.exprs.iter().all(|test| self.observer.ok(test.holds(&row.0)).unwrap_or(false))
    }

    pub fn key(&self, row: &Row, keeps_nulls: bool) -> Key {
        match &self.exprs[..] {
            [only] => self.key_encoding.key_of(std::slice::from_ref(&*self.evaluate(only, row)), keeps_nulls),
            _ => self.key_encoding.key_of(&self.values(row), keeps_nulls),
        }
    }

    #[inline]
    fn evaluate<'a>(&self, expr: &'a Compiled, row: &'a Row) -> Cow<'a, Value> {
        self.observer.ok(expr.eval(&row.0)).unwrap_or(Cow::Owned(Value::Null))
    }
}
