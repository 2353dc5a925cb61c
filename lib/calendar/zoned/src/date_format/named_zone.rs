//! A time zone as Java sees it: with an id, with names, and with rules for every year.

use highwater_calendar::DAY_MS;
use jiff::Timestamp;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::Dialect;
use super::offset::OffsetStyle;
use super::part::Length;
use super::zone_names::Names;
use crate::{UnknownZone, time_zone};

/// After 400 years, dates fall on the same days of the week, and so clocks change on the same dates.
const CYCLE_MS: i64 = 146_097 * DAY_MS;
/// The start of the year 9000. The rules of `jiff` end with 9999.
const REPEAT_FROM_MS: i64 = 221_845_392_000_000;
/// The start of 1900. Before it, `java.util.TimeZone` has today's standard offset.
const HISTORY_START_MS: i64 = -2_208_988_800_000;
/// A day in January and one in July of 2036, when all of today's rules apply.
const SEASONS_MS: [i64; 2] = [2_083_968_000_000, 2_099_692_800_000];

#[derive(Clone, Debug)]
pub(super) struct NamedZone {
    rules: TimeZone,
    /// The id of a zone that is only an offset, such as `GMT+02:00`.
    offset_id: Option<String>,
}

impl NamedZone {
    pub fn new(name: &str) -> Result<Self, UnknownZone> {
        let rules = time_zone(name)?;
        let Some((prefix @ ("" | "GMT" | "UTC"), _)) = name.split_once(['+', '-']) else { return Ok(rules.into()) };

        let offset_s = rules.to_offset(Timestamp::UNIX_EPOCH).seconds();
        let mut id = prefix.to_owned();
        if offset_s != 0 || prefix.is_empty() {
            OffsetStyle::ID.write(&mut id, offset_s.into());
        }
        Ok(Self { rules, offset_id: Some(id) })
    }

    pub fn id(&self) -> &str {
        self.offset_id.as_deref().or(self.rules.iana_name()).unwrap_or("UTC")
    }

    pub fn names(&self) -> Option<Names> {
        Names::of(self.id())
    }

    /// Whether it is an offset, such as `GMT+2` or `Etc/GMT-2`, rather than a region.
    pub fn is_offset(&self) -> bool {
        self.offset_id.is_some() || self.id().starts_with("Etc/GMT")
    }

    /// Appends its name at an instant. Returns `None` for a region whose names we lack.
    pub fn write_name(&self, text: &mut String, epoch_ms: i64, length: Length, dialect: Dialect) -> Option<()> {
        if let Some(names) = self.names() {
            text.push_str(names.get(self.is_daylight(epoch_ms), length));
        } else if let Some(id) = &self.offset_id {
            text.push_str(id);
        } else {
            let offset_s =
                Some(self.offset_s(epoch_ms, dialect)).filter(|offset_s| self.is_offset() && *offset_s != 0)?;
            text.push_str(if dialect == Dialect::Joda { "" } else { "GMT" });
            OffsetStyle::ID.write(text, offset_s);
        }
        Some(())
    }

    pub fn offset_s(&self, epoch_ms: i64, dialect: Dialect) -> i64 {
        if dialect == Dialect::SimpleDateFormat && epoch_ms < HISTORY_START_MS {
            return self.standard_offset_s();
        }
        self.rules.to_offset(equivalent_instant(epoch_ms)).seconds().into()
    }

    /// The offset at a time on the wall clock. Where the clock skips that time, the offset before counts. Where it shows
    /// it twice, `DateTimeFormatter` takes the first, and `SimpleDateFormat` the second.
    pub fn offset_at_local_s(&self, local_ms: i64, dialect: Dialect) -> i64 {
        let is_simple = dialect == Dialect::SimpleDateFormat;
        if is_simple && local_ms < HISTORY_START_MS + self.standard_offset_s() * 1000 {
            return self.standard_offset_s();
        }

        let local = Offset::UTC.to_datetime(equivalent_instant(local_ms));
        let offset = match self.rules.to_ambiguous_timestamp(local).offset() {
            AmbiguousOffset::Unambiguous { offset } => offset,
            AmbiguousOffset::Fold { after, .. } if is_simple => after,
            AmbiguousOffset::Gap { before, .. } | AmbiguousOffset::Fold { before, .. } => before,
        };
        offset.seconds().into()
    }

    /// The offset of its standard time or its daylight saving time today, if it has that.
    pub fn named_offset_s(&self, is_daylight: bool) -> Option<i64> {
        let [standard, daylight] = self.offsets_today_s();
        if is_daylight { (daylight > standard).then_some(daylight) } else { Some(standard) }
    }

    /// Whether its offset at an instant is one of today's, so that its names meant then what they mean today.
    pub fn has_todays_offset(&self, epoch_ms: i64) -> bool {
        let today = self.named_offset_s(self.is_daylight(epoch_ms));
        epoch_ms < HISTORY_START_MS || today == Some(self.offset_s(epoch_ms, Dialect::SimpleDateFormat))
    }

    fn standard_offset_s(&self) -> i64 {
        self.offsets_today_s()[0]
    }

    /// The offsets of winter and of summer.
    fn offsets_today_s(&self) -> [i64; 2] {
        let [january, july] = SEASONS_MS.map(|ms| self.rules.to_offset(equivalent_instant(ms)).seconds().into());
        [i64::min(january, july), i64::max(january, july)]
    }

    /// Whether clocks are set ahead. Some builds of the database instead mark Ireland's winter, when they are set back.
    fn is_daylight(&self, epoch_ms: i64) -> bool {
        let instant = equivalent_instant(epoch_ms);
        let now = self.rules.to_offset_info(instant);
        let next = self.rules.following(instant).next();
        if now.dst().is_dst() {
            next.is_none_or(|next| next.dst().is_dst() || next.offset() <= now.offset())
        } else {
            next.is_some_and(|next| next.dst().is_dst() && next.offset() < now.offset())
        }
    }
}

impl From<TimeZone> for NamedZone {
    fn from(rules: TimeZone) -> Self {
        Self { rules, offset_id: None }
    }
}

/// An instant that `jiff` can represent, at which every zone has the same offset.
fn equivalent_instant(epoch_ms: i64) -> Timestamp {
    let ms = if epoch_ms > REPEAT_FROM_MS { REPEAT_FROM_MS + (epoch_ms - REPEAT_FROM_MS) % CYCLE_MS } else { epoch_ms };

    // Offsets change at whole seconds.
    Timestamp::from_second(ms.div_euclid(1000)).unwrap_or(Timestamp::MIN)
}
