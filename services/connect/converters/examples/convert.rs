//! Highwater's side of the suite `connect-converters`: decodes bytes with one converter, and encodes them with another.
//!
//! Each line of the input is a case. Each line of the output describes the value and has the new bytes, with `!` for a
//! step that fails. `tests/connect/converters/Judge.java` does the same with Java's converters.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_connect_api::model::Value;
use highwater_connect_api::{Access, Config, HeaderConverter, Properties, Setup, Side, Warnings, find_plugin};

#[derive(serde::Deserialize)]
struct Case {
    reader: Properties,
    writer: Properties,
    input: Option<String>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut converters = Converters::default();
    for line in std::io::stdin().lines() {
        let Case { reader, writer, input } = serde_json::from_str(&line?)?;
        let input = input.map(|text| STANDARD.decode(text).map(Bytes::from)).transpose()?;
        let Ok(data) = converters.of(reader).and_then(|reader| reader.decode(input.as_ref())) else {
            println!("!\t!");
            continue;
        };
        let output = converters.of(writer).and_then(|writer| writer.encode(&data));
        let output =
            output.map_or("!".to_owned(), |bytes| bytes.map_or("-".to_owned(), |bytes| STANDARD.encode(bytes)));
        println!("{}\t{output}", describe(&data.value));
    }
    Ok(())
}

/// They are kept, so that their caches take part.
#[derive(Default)]
struct Converters(BTreeMap<Properties, Box<dyn HeaderConverter>>);

impl Converters {
    fn of(&mut self, keys: Properties) -> highwater_connect_api::Result<&mut Box<dyn HeaderConverter>> {
        if !self.0.contains_key(&keys) {
            let plugins = highwater_connect_converters::header_converters();
            let plugin = find_plugin(&plugins, &keys["class"], |plugin| &plugin.description).expect("the class exists");
            let config = Config::new(keys.clone(), plugin.description.keys)?;
            let setup = Setup {
                config,
                side: Side::Value,
                access: Arc::new(Access::OPERATOR),
                permit: Default::default(),
                is_trial: false,
                warnings: Warnings::default(),
            };
            self.0.insert(keys.clone(), (plugin.create)(&setup)?);
        }
        Ok(self.0.get_mut(&keys).expect("it was inserted"))
    }
}

fn describe(value: &Value) -> String {
    let instant = |ms: i64| format!("Date:{ms}");
    match value {
        Value::Null => "null".to_owned(),
        Value::Boolean(value) => format!("Boolean:{value}"),
        Value::Int8(number) => format!("Byte:{number}"),
        Value::Int16(number) => format!("Short:{number}"),
        Value::Int32(number) => format!("Integer:{number}"),
        Value::Int64(number) => format!("Long:{number}"),
        Value::Float32(number) => format!("Float:{:x}", number.to_bits()),
        Value::Float64(number) => format!("Double:{:x}", number.to_bits()),
        Value::String(text) => format!("String:{}", STANDARD.encode(text)),
        Value::Bytes(bytes) => format!("Bytes:{}", STANDARD.encode(bytes)),
        Value::Decimal(number) => format!("Decimal:{}:{}", STANDARD.encode(number.to_be_bytes()), number.scale()),
        Value::Date(days) => instant(i64::from(*days) * 86_400_000),
        Value::Time(ms) => instant((*ms).into()),
        Value::Timestamp(ms) => instant(*ms),
        Value::Array(items) => format!("[{}]", items.iter().map(describe).collect::<Vec<_>>().join(",")),
        Value::Struct(values) => format!("({})", values.iter().map(describe).collect::<Vec<_>>().join(",")),
        Value::Map(entries) => {
            let mut entries: Vec<_> = entries.iter().map(|(k, v)| format!("{}={}", describe(k), describe(v))).collect();
            entries.sort();
            format!("{{{}}}", entries.join(","))
        }
        Value::Enum(_) | Value::Union(..) => unreachable!("Kafka's converters read only Connect's types"),
    }
}
