//! What a type's `Serialize` produces, before a schema gives it a meaning.

use std::borrow::Cow;

use highwater_formats::json::{Json, Shape};
use highwater_serdes::json::is_hash_container;
use serde::ser::{self, Error as _, Serialize, Serializer};

use super::{Error, RAW_PREFIX};

type Result<T = Datum> = std::result::Result<T, Error>;

/// Its order is that in which hash maps and sets are written, so that equal keys have equal bytes.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Datum {
    Null,
    Boolean(bool),
    Integer(i128),
    Float32 {
        bits: u32,
    },
    Float64 {
        bits: u64,
    },
    /// A number of any size, as text.
    Digits(String),
    Text(Cow<'static, str>),
    /// Bytes, or any sequence of integers from 0 to 255.
    Bytes(Vec<u8>),
    Sequence(Vec<Datum>),
    Object(Origin, Vec<(Datum, Datum)>),
}

/// What an object is in Rust.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Origin {
    Map,
    Struct(&'static str),
    /// The one entry has the variant's name and content.
    Variant,
}

impl Datum {
    /// What it would be in JSON. `None` for null.
    pub fn shape(&self) -> Option<Shape> {
        match self {
            Self::Null => None,
            Self::Boolean(_) => Some(Shape::Boolean),
            Self::Integer(_) | Self::Float32 { .. } | Self::Float64 { .. } | Self::Digits(_) => Some(Shape::Number),
            Self::Text(_) => Some(Shape::String),
            Self::Bytes(_) | Self::Sequence(_) => Some(Shape::Array),
            Self::Object(..) => Some(Shape::Object),
        }
    }

    /// A scalar as text. That of a float is the shortest that identifies it.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        match self {
            Self::Boolean(truth) => Some(truth.to_string().into()),
            Self::Integer(number) => Some(number.to_string().into()),
            Self::Float32 { bits } => Some(format!("{:?}", f32::from_bits(*bits)).replace("inf", "Infinity").into()),
            Self::Float64 { bits } => Some(format!("{:?}", f64::from_bits(*bits)).replace("inf", "Infinity").into()),
            Self::Digits(digits) => Some(digits.into()),
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Null | Self::Bytes(_) | Self::Sequence(_) | Self::Object(..) => None,
        }
    }

    pub fn integers(bytes: &[u8]) -> Vec<Self> {
        bytes.iter().map(|byte| Self::Integer((*byte).into())).collect()
    }

    fn string(text: &str) -> Self {
        Self::Text(text.to_owned().into())
    }

    fn in_variant(self, variant: Option<&'static str>) -> Self {
        match variant {
            Some(name) => Self::Object(Origin::Variant, vec![(Self::Text(name.into()), self)]),
            None => self,
        }
    }

    fn of_json(json: &Json) -> Self {
        match json {
            Json::Null => Self::Null,
            Json::Bool(truth) => Self::Boolean(*truth),
            Json::Number(number) => Self::Digits(number.as_str().to_owned()),
            Json::String(text) => Self::string(text),
            Json::Array(elements) => Self::Sequence(elements.iter().map(Self::of_json).collect()),
            Json::Object(object) => {
                let entries = object.iter().map(|(name, value)| (Self::string(name), Self::of_json(value)));
                Self::Object(Origin::Map, entries.collect())
            }
        }
    }
}

/// The serializer whose result is a [`Datum`].
pub(super) struct Recorder;

macro_rules! scalars {
    ($($method:ident($value:ident: $ty:ty) => $datum:expr,)*) => {$(
        fn $method(self, $value: $ty) -> Result {
            Ok($datum)
        }
    )*};
}

impl Serializer for Recorder {
    type Ok = Datum;
    type Error = Error;
    type SerializeSeq = Elements;
    type SerializeTuple = Elements;
    type SerializeTupleStruct = Elements;
    type SerializeTupleVariant = Elements;
    type SerializeMap = Entries;
    type SerializeStruct = Entries;
    type SerializeStructVariant = Entries;

    scalars! {
        serialize_bool(truth: bool) => Datum::Boolean(truth),
        serialize_i8(number: i8) => Datum::Integer(number.into()),
        serialize_i16(number: i16) => Datum::Integer(number.into()),
        serialize_i32(number: i32) => Datum::Integer(number.into()),
        serialize_i64(number: i64) => Datum::Integer(number.into()),
        serialize_i128(number: i128) => Datum::Integer(number),
        serialize_u8(number: u8) => Datum::Integer(number.into()),
        serialize_u16(number: u16) => Datum::Integer(number.into()),
        serialize_u32(number: u32) => Datum::Integer(number.into()),
        serialize_u64(number: u64) => Datum::Integer(number.into()),
        serialize_u128(number: u128) => Datum::Digits(number.to_string()),
        serialize_f32(number: f32) => Datum::Float32 { bits: number.to_bits() },
        serialize_f64(number: f64) => Datum::Float64 { bits: number.to_bits() },
        serialize_char(letter: char) => Datum::Text(letter.to_string().into()),
        serialize_str(text: &str) => Datum::string(text),
        serialize_bytes(bytes: &[u8]) => Datum::Bytes(bytes.to_vec()),
        serialize_unit_struct(_name: &str) => Datum::Null,
    }

    fn serialize_unit(self) -> Result {
        Ok(Datum::Null)
    }

    fn serialize_none(self) -> Result {
        Ok(Datum::Null)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: &str, _: u32, variant: &'static str) -> Result {
        Ok(Datum::Text(variant.into()))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result {
        Ok(value.serialize(self)?.in_variant(Some(name)))
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple(self, _: usize) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Elements> {
        Ok(Elements::default())
    }

    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &'static str, _: usize) -> Result<Elements> {
        Ok(Elements { variant: Some(variant), ..Elements::default() })
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Entries> {
        Ok(Entries { origin: Origin::Map, variant: None, entries: Vec::new() })
    }

    fn serialize_struct(self, name: &'static str, len: usize) -> Result<Entries> {
        Ok(Entries { origin: Origin::Struct(name), variant: None, entries: Vec::with_capacity(len) })
    }

    fn serialize_struct_variant(self, _: &str, _: u32, variant: &'static str, len: usize) -> Result<Entries> {
        Ok(Entries { variant: Some(variant), ..self.serialize_struct(variant, len)? })
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, source: I) -> Result {
        let mut elements = Elements::default();
        for element in source {
            elements.push(element.serialize(Self)?);
        }
        if is_hash_container::<I>() {
            elements.bytes.sort_unstable();
            elements.others.sort_unstable();
        }
        elements.finish()
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, source: I) -> Result {
        let mut entries = Vec::new();
        for (key, value) in source {
            entries.push((key.serialize(Self)?, value.serialize(Self)?));
        }
        if is_hash_container::<I>() {
            entries.sort_unstable();
        }
        Ok(Datum::Object(Origin::Map, entries))
    }
}

/// Serde passes a `Vec<u8>` element by element, so elements stay bytes until one is something else.
#[derive(Default)]
pub(super) struct Elements {
    variant: Option<&'static str>,
    bytes: Vec<u8>,
    others: Vec<Datum>,
}

impl Elements {
    fn push(&mut self, element: Datum) {
        if self.others.is_empty() {
            if let Datum::Integer(byte @ 0..=255) = element {
                self.bytes.push(byte as u8);
                return;
            }
            self.others = Datum::integers(&self.bytes);
            self.bytes.clear();
        }
        self.others.push(element);
    }

    fn finish(self) -> Result {
        let sequence = if self.others.is_empty() { Datum::Bytes(self.bytes) } else { Datum::Sequence(self.others) };
        Ok(sequence.in_variant(self.variant))
    }
}

pub(super) struct Entries {
    origin: Origin,
    variant: Option<&'static str>,
    entries: Vec<(Datum, Datum)>,
}

impl Entries {
    fn push(&mut self, name: &'static str, value: Datum) {
        self.entries.push((Datum::Text(name.into()), value));
    }

    fn finish(self) -> Result {
        if let (Origin::Struct(name), [(_, Datum::Text(json))]) = (self.origin, &self.entries[..])
            && name.starts_with(RAW_PREFIX)
        {
            return Ok(Datum::of_json(&Json::parse(json).map_err(Error::custom)?));
        }
        Ok(Datum::Object(self.origin, self.entries).in_variant(self.variant))
    }
}

impl ser::SerializeMap for Entries {
    type Ok = Datum;
    type Error = Error;

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result<()> {
        self.entries.push((key.serialize(Recorder)?, Datum::Null));
        Ok(())
    }

    fn serialize_value<V: Serialize + ?Sized>(&mut self, value: &V) -> Result<()> {
        let (_, slot) = self.entries.last_mut().expect("serde passes a key before its value");
        *slot = value.serialize(Recorder)?;
        Ok(())
    }

    fn end(self) -> Result {
        self.finish()
    }
}

macro_rules! compounds {
    ($($kind:ident::$method:ident($($name:ident)?) for $builder:ty,)*) => {$(
        impl ser::$kind for $builder {
            type Ok = Datum;
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.push($($name,)? value.serialize(Recorder)?);
                Ok(())
            }

            fn end(self) -> Result {
                self.finish()
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element() for Elements,
    SerializeTuple::serialize_element() for Elements,
    SerializeTupleStruct::serialize_field() for Elements,
    SerializeTupleVariant::serialize_field() for Elements,
    SerializeStruct::serialize_field(name) for Entries,
    SerializeStructVariant::serialize_field(name) for Entries,
}
