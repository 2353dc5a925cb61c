//! The types under `google.protobuf` that have a JSON form of their own.

use std::ops::RangeInclusive;

use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

use crate::json::excerpt;
use crate::model::CodecError;
use crate::protobuf::edition::Features;

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years in both directions.
const DURATION_SECONDS: RangeInclusive<i64> = -315_576_000_000..=315_576_000_000;
const NANOS_MAX: i32 = 999_999_999;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WellKnown {
    Any,
    /// A string, for the seconds in field 1 and the nanoseconds in field 2.
    Time(Time),
    FieldMask,
    /// Whichever field is set.
    Value,
    /// A wrapper, `Struct` or `ListValue`, which has the form of its field 1.
    Transparent,
}

impl WellKnown {
    /// Checks the fields as well as the name, since a reference can replace a built-in file.
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        let known = match message.full_name().strip_prefix("google.protobuf.")? {
            "Any" => Self::Any,
            "Timestamp" => Self::Time(Time::Timestamp),
            "Duration" => Self::Time(Time::Duration),
            "FieldMask" => Self::FieldMask,
            "Value" => Self::Value,
            "Struct" | "ListValue" | "DoubleValue" | "FloatValue" | "Int64Value" | "UInt64Value" | "Int32Value"
            | "UInt32Value" | "BoolValue" | "StringValue" | "BytesValue" => Self::Transparent,
            _ => return None,
        };
        let original = DescriptorPool::global().get_message_by_name(message.full_name())?;
        let outline = |field: FieldDescriptor| {
            (field.number(), field.field_descriptor_proto().r#type, field.is_list(), field.has_presence())
        };
        message.fields().map(outline).eq(original.fields().map(outline)).then_some(known)
    }
}

/// A field of a message that [`WellKnown::of`] has recognized.
pub(super) fn field(message: &MessageDescriptor, number: u32) -> FieldDescriptor {
    message.get_field(number).expect("the fields of a well-known type were checked")
}

/// Whether `null` is a value of this type, rather than the absence of one.
pub(super) fn has_null(kind: &Kind) -> bool {
    kind.as_enum().is_some_and(|enumeration| enumeration.full_name() == "google.protobuf.NullValue")
        || kind.as_message().and_then(WellKnown::of) == Some(WellKnown::Value)
}

/// The message that the type URL of an `Any` names.
pub(super) fn packed_type(any: &MessageDescriptor, url: &str) -> Result<MessageDescriptor, CodecError> {
    let message = url.rsplit_once('/').and_then(|(_, name)| any.parent_pool().get_message_by_name(name));
    message.ok_or_else(|| CodecError::new(format!("the schema has no message for the type URL `{}`", excerpt(url))))
}

/// A path of a `FieldMask` as the payload has it.
pub(super) fn snake_case(path: &str) -> String {
    let mut snake = String::new();
    for letter in path.chars() {
        snake.extend(letter.is_ascii_uppercase().then_some('_'));
        snake.push(letter.to_ascii_lowercase());
    }
    snake
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Time {
    Timestamp,
    Duration,
}

impl Time {
    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Timestamp => "a timestamp such as \"2026-01-31T08:00:00Z\"",
            Self::Duration => "a duration such as \"1.5s\"",
        }
    }

    pub(super) fn print(self, seconds: i64, nanos: i32) -> Option<String> {
        self.is_valid(seconds, nanos).then(|| match self {
            Self::Timestamp => prost_types::Timestamp { seconds, nanos }.to_string(),
            Self::Duration => prost_types::Duration { seconds, nanos }.to_string(),
        })
    }

    pub(super) fn parse(self, text: &str) -> Option<(i64, i32)> {
        // The library also reads years of any length, and times without an offset.
        let has_year_and_offset = text.find('-') == Some(4) && text.rfind(['Z', 'z', '+', '-']) >= Some(19);
        let (seconds, nanos) = match self {
            Self::Timestamp if !has_year_and_offset => return None,
            Self::Timestamp => text.parse().map(|time: prost_types::Timestamp| (time.seconds, time.nanos)).ok()?,
            Self::Duration => text.parse().map(|span: prost_types::Duration| (span.seconds, span.nanos)).ok()?,
        };
        self.is_valid(seconds, nanos).then_some((seconds, nanos))
    }

    fn is_valid(self, seconds: i64, nanos: i32) -> bool {
        match self {
            Self::Timestamp => TIMESTAMP_SECONDS.contains(&seconds) && (0..=NANOS_MAX).contains(&nanos),
            Self::Duration => {
                let has_one_sign = seconds.signum() * i64::from(nanos.signum()) >= 0;
                DURATION_SECONDS.contains(&seconds) && (-NANOS_MAX..=NANOS_MAX).contains(&nanos) && has_one_sign
            }
        }
    }
}
