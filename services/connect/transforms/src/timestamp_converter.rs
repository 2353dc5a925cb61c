//! `TimestampConverter`. Every conversion goes through milliseconds, in UTC.

use std::sync::Arc;

use highwater_calendar::DAY_MS;
use highwater_calendar_zoned::{DateFormat, Purpose};
use highwater_connect_api::model::{Kind, Schema, Type, Value};
use highwater_connect_api::{
    Config, Data, Description, Error, Key, KeyType, Plugin, Problem, Record, Result, SchemaCache, Setup, Side,
    Transform,
};
use highwater_connect_converters::dates::StrictPattern;

use crate::fields::{Entries, Layout, Nulls, REPLACE_NULL, declared, in_field, needs_fields, part, struct_schema};
use crate::keys::date_format;

pub(crate) const TIMESTAMP_CONVERTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: key_and_value!("TimestampConverter"),
        summary: "Converts a point in time between text, a number, and the types Date, Time and Timestamp.",
        keys: &[
            Key::new(
                "field",
                KeyType::String,
                "The field to convert. Without it, the whole key or value is converted.",
            ),
            Key::new(
                "target.type",
                KeyType::Choice(&["string", "unix", "Date", "Time", "Timestamp"]),
                "The type to convert to.",
            )
            .required(),
            Key::new(
                "format",
                KeyType::String,
                "A pattern of Java's SimpleDateFormat, by which text is read and written.",
            ),
            Key::new(
                "unix.precision",
                KeyType::Choice(&["seconds", "milliseconds", "microseconds", "nanoseconds"]),
                "The unit in which numbers are read and written.",
            )
            .default("milliseconds"),
            REPLACE_NULL,
        ],
    },
    create: TimestampConverter::create,
};

const MILLISECOND_NS: i128 = 1_000_000;
/// The characters of an ending that does not change an instant, such as `.000Z` or `T00:00:00+00:00`.
const NEUTRAL_CHARACTERS: &str = " .:+-0TZUCGM";
/// The longest such ending.
const NEUTRAL_BYTES_MAX: usize = 32;

struct TimestampConverter {
    side: Side,
    conversion: Conversion,
    schemas: SchemaCache<Arc<Schema>>,
}

struct Conversion {
    /// Empty for the whole key or value.
    field: String,
    target: Kind,
    format: Option<Format>,
    unit_ns: i128,
    nulls: Nulls,
}

/// The key `format`.
struct Format {
    /// As Java prints and reads it.
    lenient: DateFormat,
    strict: StrictPattern,
}

impl TimestampConverter {
    fn create(Setup { config, side, .. }: &Setup) -> Result<Box<dyn Transform>> {
        let target = match config.string("target.type") {
            "string" => Kind::String,
            "unix" => Kind::Int64,
            "Date" => Kind::Date,
            "Time" => Kind::Time,
            _ => Kind::Timestamp,
        };
        let unit_ns = match config.string("unix.precision") {
            "seconds" => 1000 * MILLISECOND_NS,
            "milliseconds" => MILLISECOND_NS,
            "microseconds" => 1000,
            _ => 1,
        };

        let has_format = config.optional("format").is_some_and(|format| !format.is_empty());
        if target == Kind::String && !has_format {
            return Err(Problem::new("format", "is required if target.type is string").into());
        }
        let purpose = if target == Kind::String { Purpose::Print } else { Purpose::Parse };
        let format = has_format.then(|| Format::new(config, purpose)).transpose()?;

        let field = config.optional("field").unwrap_or_default().to_owned();
        let conversion = Conversion { field, target, format, unit_ns, nulls: Nulls::new(config) };
        Ok(Box::new(Self { side: *side, conversion, schemas: SchemaCache::default() }))
    }
}

impl Transform for TimestampConverter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let Data { schema, value } = part(&mut record, self.side);
        let conversion = &self.conversion;
        let field = conversion.field.as_str();
        let old = declared(schema.as_ref());

        match (old, &mut *value) {
            _ if field.is_empty() => conversion.convert(value, old.map_or(&Kind::Any, |schema| &schema.root().kind))?,
            (_, Value::Null) => {}
            (Some(old), value) => conversion.convert_struct(Layout::root(old)?, value)?,
            (None, Value::Map(entries)) => {
                conversion.convert(Entries(entries).slot(field), &Kind::Any).map_err(in_field(field))?
            }
            (None, other) => return Err(needs_fields(other)),
        }

        *schema = match old {
            Some(old) => Some(self.schemas.get(old, || conversion.schema(old))?.clone()),
            None => None,
        };
        Ok(Some(record))
    }
}

impl Conversion {
    fn schema(&self, old: &Arc<Schema>) -> Result<Arc<Schema>> {
        let converted = |ty: &Type| Type { optional: ty.optional, ..self.target.clone().into() };
        if self.field.is_empty() {
            return Ok(Arc::new(Schema::new(converted(old.root()))));
        }

        let layout = Layout::root(old)?;
        let mut root = layout.ty.clone();
        let mut fields = layout.fields().to_vec();
        if let Some(position) = layout.find(&self.field) {
            fields[position].ty = converted(&fields[position].ty);
        }
        if let Some(default) = root.default.as_mut().filter(|default| **default != Value::Null) {
            self.convert_struct(layout, default)?;
        }
        struct_schema(old, layout.name(), root, fields)
    }

    fn convert_struct(&self, layout: Layout<'_>, value: &mut Value) -> Result<()> {
        let mut row = layout.row(value)?;
        row.resolve_nulls(self.nulls);
        let Some(position) = layout.find(&self.field) else { return Ok(()) };
        self.convert(&mut row.values[position], &layout.fields()[position].ty.kind).map_err(in_field(&self.field))
    }

    fn convert(&self, value: &mut Value, kind: &Kind) -> Result<()> {
        let is_time =
            matches!(kind, Kind::Any | Kind::String | Kind::Int64 | Kind::Date | Kind::Time | Kind::Timestamp);
        let epoch_ms = match &*value {
            Value::Null if is_time => return Ok(()),
            Value::String(text) => self.format()?.parse(text, &self.target)?,
            Value::Int64(number) => rescale(*number, self.unit_ns, MILLISECOND_NS)?,
            Value::Date(days) => i64::from(*days) * DAY_MS,
            Value::Time(time_ms) => i64::from(*time_ms),
            Value::Timestamp(epoch_ms) => *epoch_ms,
            _ => return Err(Error::data("expected a string, an int64, a date, a time or a timestamp")),
        };

        *value = match self.target {
            Kind::String => Value::String(self.format()?.lenient.format(epoch_ms).map_err(Error::data)?),
            Kind::Int64 => Value::Int64(rescale(epoch_ms, MILLISECOND_NS, self.unit_ns)?),
            Kind::Date => Value::Date(epoch_ms.div_euclid(DAY_MS).try_into().map_err(|_| too_far())?),
            Kind::Time => Value::Time(epoch_ms.rem_euclid(DAY_MS) as i32),
            _ => Value::Timestamp(epoch_ms),
        };
        Ok(())
    }

    fn format(&self) -> Result<&Format> {
        self.format
            .as_ref()
            .ok_or_else(|| Error::data("text cannot be read without a pattern").with_remedy("Set format."))
    }
}

impl Format {
    fn new(config: &Config, purpose: Purpose) -> Result<Self> {
        let lenient = date_format(config, "format", purpose)?;
        let strict = StrictPattern::new(config.string("format"), "UTC").map_err(|error| error.about("format"))?;
        Ok(Self { lenient, strict })
    }

    /// The milliseconds since the Unix epoch. Text after the pattern is ignored if it cannot change the `target`.
    fn parse(&self, text: &str, target: &Kind) -> Result<i64> {
        let epoch_ms = self.lenient.parse(text).map_err(Error::data)?;
        let neutral_bytes = text.len() - text.trim_end_matches(|letter| NEUTRAL_CHARACTERS.contains(letter)).len();
        let is_exact = match target {
            Kind::Date => self.strict.wall_clock_ms(text).is_some(),
            _ => (0..=neutral_bytes.min(NEUTRAL_BYTES_MAX)).any(|ignored| {
                self.strict.parse(&text[..text.len() - ignored]).is_some_and(|time| time.epoch_ms == epoch_ms)
            }),
        };
        if is_exact {
            return Ok(epoch_ms);
        }
        Err(Error::data("the date has a field that is out of range, or goes on after the pattern")
            .with_remedy("Correct format, or skip such records with errors.tolerance=all."))
    }
}

/// Rounds towards zero, as Java's `TimeUnit.convert` does.
fn rescale(number: i64, from_ns: i128, to_ns: i128) -> Result<i64> {
    (i128::from(number) * from_ns / to_ns).try_into().map_err(|_| too_far())
}

fn too_far() -> Error {
    Error::data("the date is out of range").with_remedy("Check unix.precision.")
}
