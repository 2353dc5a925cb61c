//! The `OVER` clause of a call.

use super::{DURATION_MS_MAX, Parser};
use crate::ast::{Expr, Frame, Name, Over, unit_ms};
use crate::{Result, fail};

impl Parser<'_> {
    /// What follows `OVER (`.
    pub(super) fn over(&mut self, name: Name, args: Vec<Expr>) -> Result<Over> {
        let partition_by = self.after("PARTITION BY", |parser| parser.list(Self::expr))?.unwrap_or_default();
        let order_by = self.after("ORDER BY", |parser| parser.list(Self::order))?.unwrap_or_default();
        let frame = self.frame()?;
        let grace = self.after("GRACE PERIOD", Self::duration)?;
        self.expect(")")?;
        Ok(Over { name, args, partition_by, order_by, frame, grace })
    }

    fn frame(&mut self) -> Result<Frame> {
        let Some(counts_rows) = self.choose(&[("ROWS", true), ("RANGE", false)]) else { return Ok(Frame::Range(None)) };
        let has_end = self.take("BETWEEN");

        let reach = if self.take("UNBOUNDED PRECEDING") {
            None
        } else if self.take("CURRENT ROW") {
            Some(0)
        } else {
            let reach = if counts_rows { self.count()?.try_into().unwrap_or(i64::MAX) } else { self.interval()? };
            self.expect("PRECEDING")?;
            Some(reach)
        };

        if has_end && !self.take("AND CURRENT ROW") {
            fail!(self.span() => "a frame must end with AND CURRENT ROW; PostgreSQL's dialect has the other frames");
        }
        Ok(if counts_rows { Frame::Rows(reach) } else { Frame::Range(reach) })
    }

    /// `5 MINUTES` or `INTERVAL '5' MINUTE`.
    fn interval(&mut self) -> Result<i64> {
        let start = self.span();
        if !self.take("INTERVAL") {
            return self.duration();
        }

        let count = self.literal()?.parse::<i64>().ok();
        let unit = unit_ms(&self.word()?.text);
        match count.zip(unit).and_then(|(count, unit)| count.checked_mul(unit)) {
            Some(ms @ 0..=DURATION_MS_MAX) => Ok(ms),
            _ => fail!(self.since(start) => "expected an interval of at most 1,000 years, such as INTERVAL '5' MINUTE"),
        }
    }
}
