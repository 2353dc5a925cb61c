//! The converter of text.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use encoding_rs::{UTF_16BE, UTF_16LE};
use highwater_connect_api::model::{Kind, Schema, Type, Value};
use highwater_connect_api::{Data, Description, Error, HeaderConverter, Key, KeyType, Result, Setup, Side};

use crate::{Local, java};

const KEYS: &[Key] = &[Key::new(
    "converter.encoding",
    KeyType::Choice(&["UTF-8", "UTF8", "US-ASCII", "ISO-8859-1", "UTF-16", "UTF-16BE", "UTF-16LE"]),
    "The character set. A key or a header that is not valid in it is read as bytes, and such a value is an error.",
)
.default("UTF-8")];

pub(crate) struct StringConverter {
    schema: Arc<Schema>,
    encoding: Encoding,
    /// The schema of a key or a header that is not text. Many sinks ignore those, so they must not fail their record.
    binary_schema: Option<Arc<Schema>>,
}

#[derive(Clone, Copy)]
enum Encoding {
    Utf8,
    /// One byte for each character up to this one.
    Byte(u8),
    /// With a byte order mark, and big-endian without one.
    Utf16,
    Utf16Be,
    Utf16Le,
}

impl Local for StringConverter {
    const DESCRIPTION: Description = Description {
        classes: &["org.apache.kafka.connect.storage.StringConverter"],
        summary: "Reads text, and writes any value as the text that Java's `toString` gives it.",
        keys: KEYS,
    };

    fn create(setup: &Setup) -> Result<Self> {
        let encoding = match setup.config.string("converter.encoding") {
            "US-ASCII" => Encoding::Byte(0x7f),
            "ISO-8859-1" => Encoding::Byte(0xff),
            "UTF-16" => Encoding::Utf16,
            "UTF-16BE" => Encoding::Utf16Be,
            "UTF-16LE" => Encoding::Utf16Le,
            _ => Encoding::Utf8,
        };
        let binary_schema = (setup.side == Side::Key).then(|| optional(Kind::Bytes));
        Ok(Self { schema: optional(Kind::String), encoding, binary_schema })
    }

    fn create_for_headers(setup: &Setup) -> Result<Self> {
        Ok(Self { binary_schema: Some(optional(Kind::Bytes)), ..Self::create(setup)? })
    }
}

impl HeaderConverter for StringConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        if data.is_null() {
            return Ok(None);
        }
        let bytes = self.encoding.encode(java::to_string(data).into_owned()).ok_or_else(|| {
            Error::data("the text has a character that converter.encoding lacks").with_remedy("Set it to UTF-8.")
        })?;
        Ok(Some(bytes.into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        let Some(bytes) = bytes else { return Ok(Data::new(&self.schema, Value::Null)) };
        match (self.encoding.decode(bytes), &self.binary_schema) {
            (Some(text), _) => Ok(Data::new(&self.schema, Value::String(text))),
            (None, Some(schema)) => Ok(Data::new(schema, Value::Bytes(bytes.clone()))),
            (None, None) => Err(Error::data("the value is not text in the converter's encoding").with_remedy(
                "Set converter.encoding, use ByteArrayConverter, or skip such records with errors.tolerance=all.",
            )),
        }
    }
}

impl Encoding {
    /// `None` if it lacks a character.
    fn encode(self, text: String) -> Option<Vec<u8>> {
        match self {
            Self::Utf8 => Some(text.into_bytes()),
            Self::Byte(last) => {
                text.chars().map(|character| u8::try_from(character).ok().filter(|&byte| byte <= last)).collect()
            }
            Self::Utf16 if !text.is_empty() => Self::Utf16Be.encode(format!("\u{feff}{text}")),
            Self::Utf16 | Self::Utf16Be => Some(text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
            Self::Utf16Le => Some(text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        }
    }

    /// `None` if the bytes are invalid.
    fn decode(self, bytes: &[u8]) -> Option<String> {
        match (self, bytes) {
            (Self::Utf8, _) => str::from_utf8(bytes).ok().map(str::to_owned),
            (Self::Byte(last), _) => bytes.iter().map(|&byte| (byte <= last).then_some(char::from(byte))).collect(),
            (Self::Utf16, [0xff, 0xfe, rest @ ..]) | (Self::Utf16Le, rest) => {
                UTF_16LE.decode_without_bom_handling_and_without_replacement(rest).map(Cow::into_owned)
            }
            (Self::Utf16, [0xfe, 0xff, rest @ ..]) | (Self::Utf16 | Self::Utf16Be, rest) => {
                UTF_16BE.decode_without_bom_handling_and_without_replacement(rest).map(Cow::into_owned)
            }
        }
    }
}

fn optional(kind: Kind) -> Arc<Schema> {
    Arc::new(Schema::new(Type::optional(kind)))
}

#[cfg(test)]
mod tests {
    use highwater_connect_api::{Access, Config, ErrorKind, Warnings};

    use super::*;

    fn setup(side: Side, encoding: &str) -> Setup {
        Setup {
            config: Config::new([("converter.encoding".into(), encoding.into())].into(), KEYS).unwrap(),
            side,
            access: Arc::new(Access::OPERATOR),
            permit: Default::default(),
            is_trial: false,
            warnings: Warnings::default(),
        }
    }

    #[test]
    fn invalid_bytes_fail_a_value_and_stay_bytes_in_a_key_or_a_header() {
        let bytes = Bytes::from_static(b"caf\xe9!");
        for encoding in ["UTF-8", "US-ASCII", "UTF-16"] {
            let mut value = StringConverter::create(&setup(Side::Value, encoding)).unwrap();
            assert_eq!(value.decode(Some(&bytes)).unwrap_err().kind, ErrorKind::Data);

            let key = StringConverter::create(&setup(Side::Key, encoding)).unwrap();
            let header = StringConverter::create_for_headers(&setup(Side::Value, encoding)).unwrap();
            for mut converter in [key, header] {
                assert_eq!(converter.decode(Some(&bytes)).unwrap().value, Value::Bytes(bytes.clone()));
            }
        }
    }

    #[test]
    fn a_character_that_the_encoding_lacks_is_an_error() {
        let mut converter = StringConverter::create(&setup(Side::Value, "ISO-8859-1")).unwrap();
        let mut encode = |text: &str| converter.encode(&Data::schemaless(Value::String(text.into())));
        assert_eq!(encode("é").unwrap().unwrap(), b"\xe9"[..]);
        assert_eq!(encode("€").unwrap_err().kind, ErrorKind::Data);
    }
}
