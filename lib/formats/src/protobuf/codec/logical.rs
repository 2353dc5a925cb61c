//! Messages that stand for one value: timestamps, decimals and wrappers.

use highwater_calendar::iso;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::connect::BELOW_MILLISECOND;
use crate::model::{self, CodecError, Decimal, Value};
use crate::protobuf::edition::Features;
use crate::protobuf::to_connect::params;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Logical {
    #[default]
    Timestamp,
    /// A timestamp that must be a whole number of milliseconds.
    WholeTimestamp,
    /// A timestamp as a string in ISO 8601.
    TimestampText,
    Decimal,
    Wrapper,
}

impl Logical {
    /// Checks the fields as well as the name, since a reference can replace a built-in file.
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        let (logical, kinds): (_, &[Kind]) = match message.full_name() {
            "google.protobuf.Timestamp" => (Self::Timestamp, &[Kind::Int64, Kind::Int32]),
            "confluent.type.Decimal" => (Self::Decimal, &[Kind::Bytes, Kind::Uint32, Kind::Int32]),
            "google.protobuf.DoubleValue" => (Self::Wrapper, &[Kind::Double]),
            "google.protobuf.FloatValue" => (Self::Wrapper, &[Kind::Float]),
            "google.protobuf.Int64Value" => (Self::Wrapper, &[Kind::Int64]),
            "google.protobuf.UInt64Value" => (Self::Wrapper, &[Kind::Uint64]),
            "google.protobuf.Int32Value" => (Self::Wrapper, &[Kind::Int32]),
            "google.protobuf.UInt32Value" => (Self::Wrapper, &[Kind::Uint32]),
            "google.protobuf.BoolValue" => (Self::Wrapper, &[Kind::Bool]),
            "google.protobuf.StringValue" => (Self::Wrapper, &[Kind::String]),
            "google.protobuf.BytesValue" => (Self::Wrapper, &[Kind::Bytes]),
            _ => return None,
        };

        let declared =
            message.descriptor_proto().field.iter().filter_map(|field| message.get_field(field.number() as u32));
        let plain = declared.map(|field| (!field.has_presence() && !field.is_list()).then(|| field.kind()));
        plain.eq(kinds.iter().cloned().map(Some)).then_some(logical)
    }

    /// The value that the fields of the message stand for.
    pub(super) fn value(self, mut fields: Vec<Value>) -> Result<Value, CodecError> {
        match (self, fields.as_slice()) {
            (
                Self::Timestamp | Self::WholeTimestamp | Self::TimestampText,
                &[Value::Int64(seconds), Value::Int32(nanos @ 0..1_000_000_000)],
            ) => {
                let millis = i64::try_from(i128::from(seconds) * 1000 + i128::from(nanos / 1_000_000));
                let millis = millis.map_err(|_| CodecError::new("the timestamp is out of range"))?;
                if self == Self::WholeTimestamp && nanos % 1_000_000 != 0 {
                    return Err(CodecError::new(BELOW_MILLISECOND));
                }
                if self != Self::TimestampText {
                    return Ok(Value::Timestamp(millis));
                }
                Ok(Value::String(iso::with_nanos(iso::print_timestamp(millis), (nanos % 1_000_000).into())))
            }
            (Self::Timestamp | Self::WholeTimestamp | Self::TimestampText, _) => {
                Err(CodecError::new("the nanoseconds of the timestamp are out of range"))
            }
            (Self::Decimal, [Value::Bytes(unscaled), _, Value::Int32(scale)]) => {
                Decimal::from_be_bytes(unscaled, *scale).map(Value::Decimal)
            }
            (Self::Decimal, _) => unreachable!("the fields of a decimal were checked"),
            (Self::Wrapper, _) => Ok(fields.swap_remove(0)),
        }
    }

    /// The fields of the message that stands for `value`.
    pub(super) fn fields(self, value: &Value) -> Result<Vec<Value>, CodecError> {
        match (self, value) {
            (Self::Timestamp | Self::WholeTimestamp, Value::Timestamp(millis)) => Ok(timestamp_fields(*millis, 0)),
            (Self::TimestampText, Value::String(text)) => {
                let mismatch = || CodecError::mismatch("timestamp", value);
                let (whole, nanos) = iso::split_nanos(text).ok_or_else(mismatch)?;
                Ok(timestamp_fields(iso::parse_timestamp(&whole).ok_or_else(mismatch)?, nanos))
            }
            (Self::Decimal, Value::Decimal(decimal)) => {
                let unscaled = Value::Bytes(decimal.to_be_bytes().into());
                Ok(vec![unscaled, Value::Int64(decimal.precision().into()), Value::Int32(decimal.scale())])
            }
            (Self::Wrapper, _) => Ok(vec![value.clone()]),
            (Self::Timestamp | Self::WholeTimestamp | Self::TimestampText, _) => {
                Err(CodecError::mismatch("timestamp", value))
            }
            (Self::Decimal, _) => Err(CodecError::mismatch("decimal", value)),
        }
    }
}

fn timestamp_fields(millis: i64, nanos: i64) -> Vec<Value> {
    vec![Value::Int64(millis.div_euclid(1000)), Value::Int32((millis.rem_euclid(1000) * 1_000_000 + nanos) as i32)]
}

/// The type of a decimal field. Confluent's converters give its precision and scale as `params` of `field_meta`.
pub(super) fn decimal_kind(field: &FieldDescriptor) -> model::Kind {
    // Asked of the proto first: most fields have no options to decode.
    let options = field.field_descriptor_proto().options.is_some().then(|| field.options());
    let params = options.map(|options| params(&options, "confluent.field_meta")).unwrap_or_default();
    model::Kind::Decimal {
        precision: params.get("precision").and_then(|text| text.parse().ok()),
        scale: params.get("scale").and_then(|text| text.parse().ok()).unwrap_or(0),
    }
}
