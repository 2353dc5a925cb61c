//! The bodies of requests.

use highwater_connect_api::model::Value;
use highwater_connect_api::{Data, Result};
use highwater_connect_converters::json::{self, DecimalFormat};

/// How a value is written. Bytes are sent as they are, except within JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// A string as it is, and anything else as JSON.
    Plain(DecimalFormat),
    /// As Java's `toString` prints it.
    Text,
    /// As JSON. A string that is a JSON object or array is not quoted.
    Json,
}

/// How records make up a request.
pub(crate) struct Layout {
    pub records_max: u32,
    pub bytes_max: usize,
    pub prefix: String,
    pub separator: String,
    pub suffix: String,
}

pub(crate) struct ValueWriter {
    format: Format,
    json: json::Writer,
}

impl ValueWriter {
    pub(crate) fn new(format: Format) -> Self {
        let decimal_format = match format {
            Format::Plain(decimal_format) => decimal_format,
            Format::Text | Format::Json => DecimalFormat::Base64,
        };
        Self { format, json: json::Writer::new(json::Options { decimal_format, replaces_null_with_default: false }) }
    }

    pub(crate) fn write(&mut self, data: &Data) -> Result<Vec<u8>> {
        let is_document = |text: &str| text.trim_start().starts_with(['{', '[']) && json::is_valid(text.as_bytes());
        match (self.format, &data.value) {
            (Format::Plain(_) | Format::Text, Value::Bytes(bytes)) => Ok(bytes.to_vec()),
            (Format::Text, _) | (Format::Plain(_), Value::String(_)) => Ok(json::java_string(data).into_owned().into()),
            (Format::Json, Value::String(text)) if is_document(text) => Ok(text.clone().into()),
            (Format::Plain(_) | Format::Json, _) => {
                let mut out = Vec::new();
                self.json.write(data, &mut out).map(|()| out)
            }
        }
    }
}

impl Layout {
    pub(crate) fn join<'a>(&self, values: impl Iterator<Item = &'a [u8]>) -> Vec<u8> {
        let values = values.collect::<Vec<_>>().join(self.separator.as_bytes());
        [self.prefix.as_bytes(), &values, self.suffix.as_bytes()].concat()
    }
}
