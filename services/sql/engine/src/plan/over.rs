//! The steps that `OVER` becomes. Their texts are also the signatures by which `CREATE OR REPLACE` compares state.

use std::fmt;

use highwater_sql_expr::Expr;
use highwater_sql_syntax::ast::Frame;
use serde::{Deserialize, Serialize};

use super::Call;
use crate::explain::list;

/// The greatest N of a Top-N. One record may change that many rows.
pub(crate) const RANKS_MAX: usize = 1000;
/// How far `LAG` and `ROWS` may reach back.
pub(crate) const PRECEDING_ROWS_MAX: i64 = 100_000;

/// The table of each partition's first rows. It has the columns of its input, and the row number.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopN {
    pub ordering: Ordering,
    pub limit: usize,
    pub expiry: Option<Expiry>,
}

/// A stream in the order of event time. It has the columns of its input, and one for each function.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Over {
    pub ordering: Ordering,
    pub functions: Vec<OverFunction>,
    pub grace_ms: i64,
    /// Whether the statement gives a grace period.
    #[serde(default)]
    pub names_grace: bool,
    /// How long a partition is kept after its last row has left all `RANGE` frames.
    pub ttl_ms: Option<i64>,
}

/// `PARTITION BY` and `ORDER BY`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ordering {
    pub partition: Vec<Expr>,
    pub order: Vec<SortKey>,
    /// What the planner has added to order the rows that are equal in `order`.
    pub ties: Vec<SortKey>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SortKey {
    pub expr: Expr,
    pub is_descending: bool,
    pub has_nulls_first: bool,
}

/// When a partition of a Top-N leaves the state.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Expiry {
    /// This long after its last record. Its rows are deleted from the result.
    Idle { ttl_ms: i64 },
    /// At `unit_ms` times the value of a part of `PARTITION BY`, plus `after_ms`. Its rows stay in the result.
    Window { part: usize, unit_ms: i64, after_ms: i64 },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OverFunction {
    RowNumber,
    Lag { value: Expr, offset: i64, default: Expr },
    Aggregate { call: Call, frame: Frame },
}

impl TopN {
    /// Whether the row number follows the partition in the key of its rows.
    pub fn has_number_in_key(&self) -> bool {
        self.limit > 1 || self.ordering.partition.is_empty()
    }

    pub(super) fn is_valid(&self) -> bool {
        let lacks_part =
            matches!(self.expiry, Some(Expiry::Window { part, .. }) if part >= self.ordering.partition.len());
        (1..=RANKS_MAX).contains(&self.limit) && !lacks_part
    }
}

impl Over {
    pub(super) fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let mut exprs = self.ordering.exprs_mut();
        for function in &mut self.functions {
            match function {
                OverFunction::RowNumber => {}
                OverFunction::Lag { value, default, .. } => exprs.extend([value, default]),
                OverFunction::Aggregate { call, .. } => exprs.extend(&mut call.args),
            }
        }
        exprs
    }
}

impl Ordering {
    pub(super) fn exprs_mut(&mut self) -> Vec<&mut Expr> {
        let keys = self.order.iter_mut().chain(&mut self.ties).map(|key| &mut key.expr);
        self.partition.iter_mut().chain(keys).collect()
    }
}

impl OverFunction {
    /// How far it reaches back, if that is a time.
    pub fn range_ms(&self) -> Option<i64> {
        if let Self::Aggregate { frame: Frame::Range(reach), .. } = self { *reach } else { None }
    }

    pub fn is_valid(&self) -> bool {
        match self {
            Self::RowNumber => true,
            Self::Lag { offset, .. } => (1..=PRECEDING_ROWS_MAX).contains(offset),
            Self::Aggregate { frame: Frame::Rows(reach), .. } => (0..=PRECEDING_ROWS_MAX).contains(&reach.unwrap_or(0)),
            Self::Aggregate { frame: Frame::Range(reach), .. } => reach.unwrap_or(0) >= 0,
        }
    }
}

impl fmt::Display for TopN {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Top {} {}", self.limit, self.ordering)?;
        match self.expiry {
            Some(Expiry::Idle { ttl_ms }) => write!(f, ", time to live {ttl_ms} ms"),
            Some(Expiry::Window { after_ms, .. }) => write!(f, ", each window kept for {after_ms} ms"),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Over {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Over {} {}, grace period {} ms", list(&self.functions), self.ordering, self.grace_ms)?;
        self.ttl_ms.map_or(Ok(()), |ttl_ms| write!(f, ", time to live {ttl_ms} ms"))
    }
}

impl fmt::Display for Ordering {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.partition.is_empty() {
            write!(f, "for each {} ", list(&self.partition))?;
        }
        write!(f, "ordered by {}", list(&self.order))?;
        if self.ties.is_empty() { Ok(()) } else { write!(f, " and then {}", list(&self.ties)) }
    }
}

impl fmt::Display for SortKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let suffix = match (self.is_descending, self.has_nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        write!(f, "{}{suffix}", self.expr)
    }
}

impl fmt::Display for OverFunction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RowNumber => f.write_str("ROW_NUMBER()"),
            Self::Lag { value, offset, default } => write!(f, "LAG({value}, {offset}, {default})"),
            Self::Aggregate { call, frame: Frame::Rows(Some(rows)) } => write!(f, "{call} ROWS {rows}"),
            Self::Aggregate { call, frame: Frame::Rows(None) } => write!(f, "{call} ROWS UNBOUNDED"),
            Self::Aggregate { call, frame: Frame::Range(Some(ms)) } => write!(f, "{call} RANGE {ms} ms"),
            Self::Aggregate { call, frame: Frame::Range(None) } => write!(f, "{call} RANGE UNBOUNDED"),
        }
    }
}
