//! The converter of text.

use std::sync::Arc;

use bytes::Bytes;
use encoding_rs::{UTF_16BE, UTF_16LE};
use highwater_connect_api::model::{Kind, Schema, Type, Value};
use highwater_connect_api::{Data, Description, HeaderConverter, Key, KeyType, Result, Setup};

use crate::{Local, java};

const KEYS: &[Key] = &[Key::new(
    "converter.encoding",
    KeyType::Choice(&["UTF-8", "UTF8", "US-ASCII", "ISO-8859-1", "UTF-16", "UTF-16BE", "UTF-16LE"]),
    "The character set. Invalid bytes are read as U+FFFD, and characters that it lacks are written as `?`.",
)
.default("UTF-8")];

pub(crate) struct StringConverter {
    schema: Arc<Schema>,
    encoding: Encoding,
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
        Ok(Self { schema: Arc::new(Schema::new(Type::optional(Kind::String))), encoding })
    }
}

impl HeaderConverter for StringConverter {
    fn encode(&mut self, data: &Data) -> Result<Option<Bytes>> {
        Ok((!data.is_null()).then(|| self.encoding.encode(java::to_string(data).into_owned()).into()))
    }

    fn decode(&mut self, bytes: Option<&Bytes>) -> Result<Data> {
        Ok(Data::new(&self.schema, bytes.map_or(Value::Null, |bytes| Value::String(self.encoding.decode(bytes)))))
    }
}

impl Encoding {
    fn encode(self, text: String) -> Vec<u8> {
        match self {
            Self::Utf8 => text.into_bytes(),
            Self::Byte(last) => text
                .chars()
                .map(|character| u8::try_from(character).ok().filter(|&byte| byte <= last).unwrap_or(b'?'))
                .collect(),
            Self::Utf16 if !text.is_empty() => Self::Utf16Be.encode(format!("\u{feff}{text}")),
            Self::Utf16 | Self::Utf16Be => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Self::Utf16Le => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        }
    }

    fn decode(self, bytes: &[u8]) -> String {
        match (self, bytes) {
            (Self::Utf8, _) => String::from_utf8_lossy(bytes).into_owned(),
            (Self::Byte(last), _) => {
                bytes.iter().map(|&byte| if byte <= last { byte.into() } else { char::REPLACEMENT_CHARACTER }).collect()
            }
            (Self::Utf16, [0xff, 0xfe, rest @ ..]) | (Self::Utf16Le, rest) => {
                UTF_16LE.decode_without_bom_handling(rest).0.into_owned()
            }
            (Self::Utf16, [0xfe, 0xff, rest @ ..]) | (Self::Utf16 | Self::Utf16Be, rest) => {
                UTF_16BE.decode_without_bom_handling(rest).0.into_owned()
            }
        }
    }
}
