//! The order in which rows are read, and the position in it.
//!
//! Rows are sorted by timestamp, then by a counter or a digest, so that reading can resume between rows of one
//! timestamp. In timestamp mode the counter is an integer primary key; any other table has the digest of its primary
//! key, or of the whole row. Rows that are equal even then are counted.
//!
//! A finished poll leaves an offset in Java's format. The other fields exist only while a poll is under way.
//!
//! A bound is the upper limit of one poll's timestamps or counters.

use highwater_calendar::sql::{self, HOUR_US, SECOND_US};
use highwater_calendar_zoned::{instant_us, wall_clock_us};
use highwater_connect_api::{Error, Object, Result};
use jiff::tz::TimeZone;

use super::horizon::Bound;
use super::settings::Settings;
use crate::database::{Class, Column, Row, find_column};
use crate::dialect::Dialect;

/// A row's sort key. In a position, a missing counter or digest means that all rows of the timestamp are read.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Microseconds since the epoch.
    pub timestamp: Option<i64>,
    pub counter: Option<i64>,
    /// The number of columns that went into the digest, and its value.
    pub digest: Option<(usize, String)>,
}

/// How far a table is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub place: Place,
    /// If the place has more rows than were read: how many were.
    pub rows_read: Option<u64>,
}

/// The SQL expressions by which a table is sorted. Its alias is `t`.
pub struct Order {
    dialect: Dialect,
    /// The timestamp's expression, and the zone of its values.
    timestamp: Option<(String, TimeZone)>,
    /// Whether the timestamp's columns have no time zone.
    is_local: bool,
    is_keyed: bool,
    has_ties: bool,
    pub counter: Option<String>,
    digest: Option<(usize, String)>,
    /// The expression that tells apart rows with one place, or versions of a row, where late rows are looked for.
    version: Option<String>,
    /// Whether that or the digest is of all columns.
    identifies_by_values: bool,
    signature: Signature,
}

/// What an order goes by: its timestamp, and a hash and the columns of whatever identifies the rows of one timestamp.
pub type Signature = (String, String, Vec<String>);

impl Place {
    /// The place that stands for all rows of this one's timestamp.
    pub fn whole_timestamp(&self) -> Self {
        Self { timestamp: self.timestamp, ..Self::default() }
    }

    /// The first 64 bits of its digest, or 0.
    pub fn digest_prefix(&self) -> u64 {
        self.digest.as_ref().map_or(0, |(_, hex)| first_bits(hex))
    }
}

impl Position {
    pub fn parse(offset: &Object) -> Result<Self> {
        let invalid = |name| {
            Error::config(format_args!("the offset's {name} is not a valid integer"))
                .with_remedy("Stop the connector, and correct or reset its offsets.")
        };
        let integer = |name| {
            let value = offset.get(name).filter(|value| !value.is_null());
            value.map(|value| value.as_i64().ok_or_else(|| invalid(name))).transpose()
        };

        // The nanoseconds are those of the second, so they include the milliseconds.
        let micros = match (integer("timestamp")?, integer("timestamp_nanos")?) {
            (None, _) => None,
            (Some(millis), _) if millis.unsigned_abs() > 1 << 52 => return Err(invalid("timestamp")),
            (Some(millis), None) => Some(millis * 1000),
            (Some(millis), Some(nanos @ 0..1_000_000_000)) => Some(millis.div_euclid(1000) * SECOND_US + nanos / 1000),
            (Some(_), Some(_)) => return Err(invalid("timestamp_nanos")),
        };

        let digest = offset.get("row_digest").and_then(|digest| digest.as_str()?.split_once(':'));
        let digest = digest.and_then(|(columns, digest)| Some((columns.parse().ok()?, digest.to_owned())));
        let rows_read = integer("rows_read")?.map(i64::unsigned_abs);
        Ok(Self { place: Place { timestamp: micros, counter: integer("incrementing")?, digest }, rows_read })
    }

    /// The position before all rows of this one's timestamp.
    pub fn before_timestamp(&self) -> Self {
        let timestamp = self.place.timestamp.map(|micros| micros - 1);
        Self { place: Place { timestamp, ..Place::default() }, rows_read: None }
    }

    /// Whether all rows of a place are read.
    pub fn covers(&self, place: &Place) -> bool {
        match &self.place {
            Place { timestamp: Some(last), counter: None, digest: None } => place.timestamp <= Some(*last),
            own if self.rows_read.is_some() => place < own,
            own => place <= own,
        }
    }

    pub fn to_offset(&self) -> Object {
        let Place { timestamp, counter, digest } = &self.place;
        let fields = [
            ("incrementing", counter.map(Into::into)),
            ("timestamp", timestamp.map(|micros| micros.div_euclid(1000).into())),
            ("timestamp_nanos", timestamp.map(|micros| (micros.rem_euclid(SECOND_US) * 1000).into())),
            ("row_digest", digest.as_ref().map(|(columns, digest)| format!("{columns}:{digest}").into())),
            ("rows_read", self.rows_read.map(Into::into)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
    }
}

impl Order {
    /// Chooses and checks the columns to sort by. `names` are the table's qualified names; a query has none.
    pub fn new(settings: &Settings, names: &[String], columns: &[Column], finds_late_rows: bool) -> Result<Self> {
        let dialect = settings.dialect;
        let primary: Vec<_> = columns.iter().filter(|column| column.is_primary).collect();
        let counter = counter_column(settings, names, columns, &primary)?;
        let is_checked = settings.requires_not_null && settings.query.is_none();
        if let Some(column) = counter {
            check(&[column], "an integer", matches!(column.class, Class::Integer(_) | Class::Decimal(_)), is_checked)?;
        }
        let timestamp = settings.uses_timestamp.then(|| timestamp(settings, names, columns, is_checked)).transpose()?;

        // Without a counter, a digest orders the rows of one timestamp.
        let identity = if primary.is_empty() { columns.iter().collect() } else { primary.clone() };
        let digest = (timestamp.is_some() && counter.is_none()).then(|| (identity.len(), digest(dialect, &identity)));

        let first = settings.timestamp_columns.of(names)?.first().and_then(|name| find(columns, name).ok());
        let is_local = first.is_some_and(|column| matches!(column.class, Class::Timestamp { is_zoned: false, .. }));
        let is_keyed = counter.is_some() || !primary.is_empty();
        let has_ties = match counter {
            Some(column) => !column.is_primary || primary.len() > 1,
            None => digest.is_some() && !is_keyed,
        };

        // Two transactions can give one row the same second, and the later one may commit late.
        let is_coarse = first.is_some_and(|column| matches!(column.class, Class::Timestamp { digits: ..3, .. }));
        let identifies_by_values = timestamp.is_some() && (is_coarse || !is_keyed);
        let identity = if identifies_by_values { columns.iter().collect() } else { primary };
        let has_versions = finds_late_rows && is_keyed && (identifies_by_values || has_ties) && !identity.is_empty();
        let version = has_versions.then(|| self::digest(dialect, &identity));

        let counter = counter.map(|column| reference(dialect, column));
        let query = settings.query.as_deref().filter(|_| identifies_by_values);
        let time = timestamp.as_ref().map(|(expression, _)| expression.clone()).unwrap_or_default();
        let identity_names = identity.iter().map(|column| column.name.clone()).collect();
        let signature = (time, signature(counter.as_deref(), &identity, query), identity_names);
        Ok(Self {
            dialect,
            timestamp,
            is_local,
            is_keyed,
            has_ties,
            counter,
            digest,
            version,
            identifies_by_values,
            signature,
        })
    }

    pub fn signature(&self) -> &Signature {
        &self.signature
    }

    /// Whether a row with other values counts as another one.
    pub fn identifies_by_values(&self) -> bool {
        self.identifies_by_values
    }

    /// Whether rows with one place and one version can differ.
    pub fn has_unequal_ties(&self) -> bool {
        self.has_ties && self.counter.is_some() && self.version.is_none()
    }

    /// Whether two rows can have one place.
    pub fn has_ties(&self) -> bool {
        self.has_ties
    }

    /// Whether a digest of all columns orders the rows of a timestamp. A query can give another one at each execution,
    /// so reading avoids a position between such rows.
    pub fn digests_whole_rows(&self) -> bool {
        self.digest.is_some() && !self.is_keyed
    }

    /// A position without its timestamp, if that is left from another mode.
    pub fn own_part_of(&self, position: &Position) -> Position {
        let timestamp = position.place.timestamp.filter(|_| self.timestamp.is_some());
        Position { place: Place { timestamp, ..position.place.clone() }, ..*position }
    }

    /// Whether a place's digest is of other columns than this order's.
    pub fn has_other_digest(&self, place: &Place) -> bool {
        let width = |digest: &Option<(usize, String)>| digest.as_ref().map(|(width, _)| *width);
        place.digest.is_some() && width(&place.digest) != width(&self.digest)
    }

    /// The expression of the timestamp, if it is a reading of a wall clock.
    pub fn local_timestamp(&self) -> Option<&str> {
        self.timestamp.as_ref().filter(|_| self.is_local).map(|(expression, _)| expression.as_str())
    }

    /// The query for the rows after `position` and within `bound`. Its last columns are the row's place and version.
    pub fn query(&self, relation: &str, columns: &[Column], position: &Position, bound: Bound) -> String {
        self.select(relation, columns, position, self.below(bound))
    }

    /// The same for the rows up to the timestamp of `last` or, if there is no timestamp, up to its counter.
    pub fn query_up_to(&self, relation: &str, columns: &[Column], position: &Position, last: &Place) -> String {
        let limits = match &self.timestamp {
            Some((timestamp, zone)) => {
                let time = last.timestamp.map(|instant| sql::print_timestamp(wall_clock_us(instant, zone)));
                let limit = time.map_or("NULL".to_owned(), |time| format!("'{time}'"));
                [format!("{timestamp} <= {limit}")].into_iter().chain(self.counted()).collect()
            }
            None => self.below(Bound { counter: last.counter, ..Bound::default() }),
        };
        self.select(relation, columns, position, limits)
    }

    fn select(&self, relation: &str, columns: &[Column], position: &Position, limits: Vec<String>) -> String {
        let list: Vec<_> = columns.iter().map(|column| selection(self.dialect, column)).collect();
        if self.expressions().next().is_none() {
            return format!("SELECT {} FROM {relation}", list.join(", "));
        }

        let conditions: Vec<_> = limits.into_iter().chain(self.after(position)).collect();
        // By number, since a name could be that of two selected columns.
        let numbers: Vec<_> = self.expressions().zip(list.len() + 1..).map(|(_, number)| number.to_string()).collect();
        let list: Vec<_> = list.iter().map(String::as_str).chain(self.expressions()).collect();
        let list: Vec<_> = list.into_iter().chain(self.version.as_deref()).collect();
        let conditions = conditions.join(" AND ");
        format!("SELECT {} FROM {relation} WHERE {conditions} ORDER BY {}", list.join(", "), numbers.join(", "))
    }

    /// The place of a row of the [`query`](Self::query), which has `width` columns before it.
    pub fn place(&self, row: &Row, width: usize) -> Result<Place> {
        let mut parts = (width..).map(|index| row.text(index).unwrap_or_default());
        let mut next = || parts.next().unwrap_or_default();
        let invalid = |text: &str| {
            Error::config(format_args!("the value {text:?} cannot be stored in an offset"))
                .with_remedy("Correct the row, or exclude it with a view or a query.")
        };

        let mut place = Place::default();
        if let Some((_, zone)) = &self.timestamp {
            let text = next();
            place.timestamp = Some(instant_us(sql::parse_timestamp(text).ok_or_else(|| invalid(text))?, zone));
        }
        if self.counter.is_some() {
            let text = next();
            place.counter = Some(text.parse().map_err(|_| invalid(text))?);
        }
        place.digest = self.digest.as_ref().map(|(columns, _)| (*columns, next().to_owned()));
        Ok(place)
    }

    /// The version of such a row, or 0.
    pub fn version(&self, row: &Row, width: usize) -> u64 {
        let text = self.version.as_ref().and_then(|_| row.text(width + self.expressions().count()));
        text.map_or(0, first_bits)
    }

    fn expressions(&self) -> impl Iterator<Item = &str> {
        let timestamp = self.timestamp.iter().map(|(expression, _)| expression);
        timestamp.chain(&self.counter).chain(self.digest.iter().map(|(_, expression)| expression)).map(String::as_str)
    }

    /// The conditions for the rows within `bound`.
    fn below(&self, bound: Bound) -> Vec<String> {
        let Some((timestamp, zone)) = &self.timestamp else {
            let limit = bound.counter.map_or("NULL".to_owned(), |limit| limit.to_string());
            return self.counter.iter().map(|counter| format!("{counter} <= {limit}")).collect();
        };

        // Before clocks are set back, rows are yet to come for the hour that will repeat.
        let ahead = wall_clock_us(bound.timestamp + 2 * HOUR_US, zone) - 2 * HOUR_US;
        let limit = sql::print_timestamp(wall_clock_us(bound.timestamp, zone).min(ahead));
        [format!("{timestamp} < '{limit}'")].into_iter().chain(self.counted()).collect()
    }

    /// The condition for the rows that have a counter, if the order needs one.
    fn counted(&self) -> Option<String> {
        self.counter.as_ref().map(|counter| format!("{counter} IS NOT NULL"))
    }

    /// The condition for the rows that are unread at `position`, unless all are.
    fn after(&self, position: &Position) -> Option<String> {
        let place = &position.place;
        let operator = if position.rows_read.is_some() { ">=" } else { ">" };
        let counter =
            self.counter.as_ref().zip(place.counter).map(|(column, value)| format!("{column} {operator} {value}"));
        let Some((timestamp, zone)) = &self.timestamp else { return counter };
        // Infinity and MySQL's zero date have no place.
        let Some(instant) = place.timestamp else { return Some(format!("{timestamp} >= '0001-01-01'")) };

        let time = sql::print_timestamp(wall_clock_us(instant, zone));
        let digest = match (&self.digest, &place.digest) {
            (Some((width, expression)), Some((stored_width, value))) if width == stored_width => {
                Some(format!("{expression} {operator} {}", self.dialect.text(value)))
            }
            _ => None,
        };
        Some(match counter.or(digest) {
            Some(tie) => format!("{timestamp} >= '{time}' AND ({timestamp} > '{time}' OR {tie})"),
            None if place.counter.is_none() && place.digest.is_none() => format!("{timestamp} > '{time}'"),
            // The table was altered in the middle of a timestamp's rows. Repeating them is better than losing some.
            None => format!("{timestamp} >= '{time}'"),
        })
    }
}

/// The incrementing column or, in timestamp mode, a primary key of one integer that breaks ties.
fn counter_column<'a>(
    settings: &Settings,
    names: &[String],
    columns: &'a [Column],
    primary: &[&'a Column],
) -> Result<Option<&'a Column>> {
    let integer_key = match *primary {
        [key] if matches!(key.class, Class::Integer(..=64)) => Some(key),
        _ => None,
    };
    if !settings.uses_counter {
        return Ok(integer_key.filter(|_| settings.uses_timestamp));
    }

    match settings.counter_column.of(names)?.first() {
        Some(name) => find(columns, name).map(Some),
        None if integer_key.is_some() => Ok(integer_key),
        None => Err(Error::config("it has no primary key of one integer").with_remedy("Set incrementing.column.name.")),
    }
}

/// The expression of a row's timestamp, and the zone of its values.
fn timestamp(
    settings: &Settings,
    names: &[String],
    columns: &[Column],
    is_checked: bool,
) -> Result<(String, TimeZone)> {
    let chosen =
        settings.timestamp_columns.of(names)?.iter().map(|name| find(columns, name)).collect::<Result<Vec<_>>>()?;
    let are_all = |zoned| {
        chosen.iter().all(|column| matches!(column.class, Class::Timestamp { is_zoned, .. } if is_zoned == zoned))
    };
    if chosen.is_empty() {
        return Err(Error::config("it has no timestamp column").with_remedy("Add it to timestamp.columns.mapping."));
    }
    check(&chosen, "a timestamp, with or without a zone in all of them", are_all(true) || are_all(false), is_checked)?;

    let references: Vec<_> = chosen.iter().map(|column| reference(settings.dialect, column)).collect();
    let expression = match references.as_slice() {
        [only] => only.clone(),
        several => format!("COALESCE({})", several.join(", ")),
    };
    Ok((expression, if are_all(true) { TimeZone::UTC } else { settings.zone.clone() }))
}

fn check(columns: &[&Column], expected: &str, fits: bool, requires_not_null: bool) -> Result<()> {
    let names = columns.iter().map(|column| column.name.as_str()).collect::<Vec<_>>().join(", ");
    if !fits {
        return Err(Error::config(format_args!("the type of {names} must be {expected}"))
            .with_remedy("Choose another column, or cast it in a query."));
    }
    if requires_not_null && columns.iter().all(|column| column.is_nullable) {
        return Err(Error::config(format_args!("{names} can be null, and such rows would never be read"))
            .with_remedy("Declare the column NOT NULL, or set validate.non.null=false."));
    }
    Ok(())
}

fn find<'a>(columns: &'a [Column], name: &str) -> Result<&'a Column> {
    find_column(columns, name).map(|position| &columns[position]).ok_or_else(|| {
        Error::config(format_args!("it has no column {name}"))
            .with_remedy("Correct incrementing.column.name or timestamp.column.name.")
    })
}

fn reference(dialect: Dialect, column: &Column) -> String {
    format!("t.{}", dialect.name(&column.name))
}

/// The expression that selects a column. MySQL prints only six digits of a float, but all those of a double.
fn selection(dialect: Dialect, column: &Column) -> String {
    let is_rounded = dialect == Dialect::MySql && column.class == Class::Float32;
    reference(dialect, column) + if is_rounded { " + 0e0" } else { "" }
}

fn digest(dialect: Dialect, columns: &[&Column]) -> String {
    let each = |wrap: fn(String) -> String| {
        columns.iter().map(|column| wrap(reference(dialect, column))).collect::<Vec<_>>().join(", ")
    };
    match dialect {
        Dialect::Postgres => {
            format!("encode(sha256(convert_to(ROW({})::text, 'UTF8')), 'hex') COLLATE \"C\"", each(|column| column))
        }
        Dialect::MySql => format!("SHA2(CONCAT({}), 256)", each(|column| format!("IFNULL(SHA2({column}, 256), '-')"))),
    }
}

fn first_bits(digest: &str) -> u64 {
    digest.get(..16).and_then(|hex| u64::from_str_radix(hex, 16).ok()).unwrap_or(0)
}

/// A hash of what identifies the rows of one timestamp.
fn signature(counter: Option<&str>, columns: &[&Column], query: Option<&str>) -> String {
    let types: Vec<_> = columns.iter().map(|column| (&column.name, &column.type_name, &column.class)).collect();
    let hash = ring::digest::digest(&ring::digest::SHA256, format!("{counter:?} {types:?} {query:?}").as_bytes());
    hex::encode(&hash.as_ref()[..8])
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::Access;
    use serde_json::json;

    use super::super::settings::KEYS;
    use super::*;
    use crate::keys::config;

    fn position(offset: &serde_json::Value) -> Result<Position> {
        Position::parse(offset.as_object().unwrap())
    }

    #[test]
    fn offsets_have_javas_fields() {
        for (offset, micros) in [
            (json!({"incrementing": 7, "timestamp": 1_234, "timestamp_nanos": 234_567_000}), 1_234_567),
            (json!({"timestamp": -1, "timestamp_nanos": 999_999_000, "row_digest": "2:ab", "rows_read": 3}), -1),
        ] {
            let parsed = position(&offset).unwrap();
            assert_eq!((parsed.place.timestamp, parsed.to_offset().into()), (Some(micros), offset));
        }
        assert!(position(&json!({"incrementing": "7"})).is_err() && position(&json!({"timestamp": i64::MAX})).is_err());
    }

    fn condition(pairs: &[(&str, &str)], offset: &serde_json::Value, bound: &str) -> String {
        let config = config(KEYS, &[&[("timestamp.column.name", "AT")], pairs].concat());
        let at = Column::new("at", Class::Timestamp { digits: 6, is_zoned: false });
        let id = Column { is_primary: true, ..Column::new("id", Class::Integer(32)) };
        let columns = [id, at].map(|column| Column { is_nullable: false, ..column });
        let order = Order::new(&Settings::new(&config, &Access::OPERATOR).unwrap(), &[], &columns, false).unwrap();
        let bound = Bound { timestamp: sql::parse_timestamp(bound).unwrap(), counter: Some(9) };
        let query = order.query("x t", &columns, &position(offset).unwrap(), bound);
        let noise = ["t.", "\"", ".000000", "1970-01-01 ", " AND id IS NOT NULL"];
        noise.iter().fold(query.split_once("WHERE ").unwrap().1.to_owned(), |text, noise| text.replace(noise, ""))
    }

    #[test]
    fn reading_resumes_between_rows_of_one_timestamp() {
        for (mode, offset, expected) in [
            ("incrementing", json!({"incrementing": 3}), "id <= 9 AND id > 3 ORDER BY 3"),
            ("incrementing", json!({"incrementing": 3, "rows_read": 1}), "id <= 9 AND id >= 3 ORDER BY 3"),
            ("timestamp", json!({"timestamp": 1000}), "at < '00:00:09' AND at > '00:00:01' ORDER BY 3, 4"),
            (
                "timestamp",
                json!({"timestamp": 1000, "incrementing": 3}),
                "at < '00:00:09' AND at >= '00:00:01' AND (at > '00:00:01' OR id > 3) ORDER BY 3, 4",
            ),
            (
                "timestamp",
                json!({"timestamp": 0, "row_digest": "2:a"}),
                "at < '00:00:09' AND at >= '00:00:00' ORDER BY 3, 4",
            ),
        ] {
            assert_eq!(condition(&[("mode", mode)], &offset, "1970-01-01 00:00:09"), expected);
        }
    }

    #[test]
    fn the_hour_that_will_repeat_is_not_read_the_first_time() {
        let pairs = [("mode", "timestamp"), ("db.timezone", "Europe/Paris")];
        assert!(condition(&pairs, &json!({}), "2024-10-27 00:40:00").starts_with("at < '2024-10-27 01:40:00'"));
        assert!(condition(&pairs, &json!({}), "2024-10-27 01:40:00").starts_with("at < '2024-10-27 02:40:00'"));
    }
}
