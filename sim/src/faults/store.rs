//! The faults of the object store. Each affects a share of one broker's requests for a while.

use std::time::Duration;

use super::Fault;
use crate::rng::Stream;

/// What happens to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// It takes up to its timeout, and succeeds.
    Slow,
    /// It times out without an effect.
    Hang,
    /// It gets status 503.
    Overload,
    /// It is rejected, since the credentials have expired.
    ExpiredCredentials,
    /// Its connection is refused.
    Outage,
    /// It takes effect, and its connection breaks.
    LostResponse,
    /// It times out, and takes effect seconds later.
    LateEffect,
    /// A read returns only the start of its bytes.
    ShortBody,
    /// A read returns a flipped bit.
    CorruptBody,
    /// A list omits new objects, and includes some that were just deleted.
    StaleList,
    /// A read does not find its object. The share is one of the objects, which are back when the fault ends.
    LostObject,
}

impl StoreFault {
    /// All of them.
    pub const ALL: [Self; 11] = [
        Self::Slow,
        Self::Hang,
        Self::Overload,
        Self::ExpiredCredentials,
        Self::Outage,
        Self::LostResponse,
        Self::LateEffect,
        Self::ShortBody,
        Self::CorruptBody,
        Self::StaleList,
        Self::LostObject,
    ];

    /// Draws one, with its share and duration.
    pub(crate) fn draw(rng: &mut Stream) -> Fault {
        let what = *rng.pick(&Self::ALL);
        let is_total = matches!(what, Self::Outage | Self::ExpiredCredentials | Self::StaleList);
        let per_mille = if is_total { 1_000 } else { *rng.pick(&[100, 400, 800, 1_000]) };
        Fault::Store(what, per_mille, Duration::from_millis(rng.skewed(300, 4_000)))
    }

    /// Its label on the timeline, and in the counts of a summary.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::Slow => "store: slow request",
            Self::Hang => "store: hung request",
            Self::Overload => "store: status 503",
            Self::ExpiredCredentials => "store: expired credentials",
            Self::Outage => "store: outage",
            Self::LostResponse => "store: lost response",
            Self::LateEffect => "store: late effect",
            Self::ShortBody => "store: short body",
            Self::CorruptBody => "store: corrupt body",
            Self::StaleList => "store: stale list",
            Self::LostObject => "store: lost object",
        }
    }
}
