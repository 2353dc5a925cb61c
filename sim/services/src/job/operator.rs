//! The queries of `sql-operators`, which only SQL has.

use highwater_sim::rng::Stream;

/// A record's *score* is its number modulo 7, so that there are ties.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    /// The aggregate of `a` and `b` together, in final tumbling windows.
    Union,
    /// `a` joined with itself.
    SelfJoin,
    /// The first record of each key in `a`, and the first after each pause that exceeds the job's size.
    FirstRow,
    /// For each record of `a`, the number two records earlier, and the sum of the last four.
    Rows,
    /// For each record of `a`, the count and the highest score within the job's size before it.
    Range,
    LastRow,
    /// The three records of each key in `a` with the highest scores.
    TopOfStream,
    /// The two rows of `t` with the highest scores, for each parity of their numbers.
    TopOfTable,
    /// The two keys with the most records in each tumbling window of `a`.
    TopOfWindows,
    /// The least number and the highest score in `t`, for each parity.
    Extremes,
    /// The sums of `a` and of `b`, for each key and tumbling window that both have.
    JoinOfWindows,
    /// The number of tumbling windows that each key has in `a`, and their least sum.
    AggregateOfWindows,
}

impl Operator {
    pub fn draw(rng: &mut Stream) -> Self {
        *rng.pick(&[
            Self::Union,
            Self::SelfJoin,
            Self::FirstRow,
            Self::Rows,
            Self::Range,
            Self::LastRow,
            Self::TopOfStream,
            Self::TopOfTable,
            Self::TopOfWindows,
            Self::Extremes,
            Self::JoinOfWindows,
            Self::AggregateOfWindows,
        ])
    }

    pub fn inputs(self) -> &'static [&'static str] {
        match self {
            Self::Union | Self::JoinOfWindows => &["a", "b"],
            Self::TopOfTable | Self::Extremes => &["t"],
            Self::SelfJoin
            | Self::FirstRow
            | Self::Rows
            | Self::Range
            | Self::LastRow
            | Self::TopOfStream
            | Self::TopOfWindows
            | Self::AggregateOfWindows => &["a"],
        }
    }

    pub fn yields_stream(self) -> bool {
        matches!(self, Self::SelfJoin | Self::FirstRow | Self::Rows | Self::Range)
    }
}
