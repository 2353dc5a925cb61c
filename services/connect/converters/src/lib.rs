//! Connect's converters between values and bytes.
//!
//! Kafka's own converters behave as Java's do, except that they never change a value: they keep it, or fail its
//! record. The modules [`json`] and [`dates`] also serve connectors and transforms.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod dates;
mod header;
mod java;
pub mod json;
mod primitive;
mod registry;
mod string;

use bytes::Bytes;
use highwater_connect_api::{
    Converter, Data, Description, HeaderConverter, Key, KeyType, Pending, Plugin, Result, Setup,
};

use self::header::SimpleHeaderConverter;
use self::json::JsonConverter;
use self::primitive::{Binary, ByteArrayConverter};
use self::string::StringConverter;

/// The key of converters and sources whose input can have more than its schema.
pub const DROP_UNKNOWN_FIELDS: Key = Key::new(
    "drop.unknown.fields",
    KeyType::Boolean,
    "Whether a field that the schema lacks is left out. Otherwise it is an error of its record, unless it is null.",
)
.default("false");

/// The converters of keys and values.
pub fn converters() -> Vec<Plugin<dyn Converter>> {
    let local = [
        converter::<JsonConverter>(),
        converter::<StringConverter>(),
        converter::<ByteArrayConverter>(),
        converter::<Binary<bool>>(),
        converter::<Binary<i16>>(),
        converter::<Binary<i32>>(),
        converter::<Binary<i64>>(),
        converter::<Binary<f32>>(),
        converter::<Binary<f64>>(),
    ];
    local.into_iter().chain(registry::PLUGINS).collect()
}

/// The converters of headers.
pub fn header_converters() -> Vec<Plugin<dyn HeaderConverter>> {
    vec![
        header_converter::<SimpleHeaderConverter>(),
        header_converter::<JsonConverter>(),
        header_converter::<StringConverter>(),
        header_converter::<ByteArrayConverter>(),
        header_converter::<Binary<bool>>(),
        header_converter::<Binary<i16>>(),
        header_converter::<Binary<i32>>(),
        header_converter::<Binary<i64>>(),
        header_converter::<Binary<f32>>(),
        header_converter::<Binary<f64>>(),
    ]
}

/// A converter that needs neither the topic nor a registry.
trait Local: HeaderConverter + Sized + 'static {
    const DESCRIPTION: Description;

    fn create(setup: &Setup) -> Result<Self>;

    fn create_for_headers(setup: &Setup) -> Result<Self> {
        Self::create(setup)
    }
}

fn converter<T: Local>() -> Plugin<dyn Converter> {
    Plugin { description: T::DESCRIPTION, create: |setup| Ok(Box::new(Immediate(T::create(setup)?))) }
}

fn header_converter<T: Local>() -> Plugin<dyn HeaderConverter> {
    Plugin { description: T::DESCRIPTION, create: |setup| Ok(Box::new(T::create_for_headers(setup)?)) }
}

/// A [`Local`] converter for keys and values.
struct Immediate<T>(T);

impl<T: Local> Converter for Immediate<T> {
    fn encode<'a>(&'a mut self, _: &'a str, data: &'a Data) -> Pending<'a, Result<Option<Bytes>>> {
        Box::pin(std::future::ready(self.0.encode(data)))
    }

    fn decode<'a>(&'a mut self, _: &'a str, bytes: Option<&'a Bytes>) -> Pending<'a, Result<Data>> {
        Box::pin(std::future::ready(self.0.decode(bytes)))
    }
}
