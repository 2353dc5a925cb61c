//! The deserializer for what `serde_json` rejects. It scans each level of a value again, so it is never tried first.

use std::fmt;
use std::str::FromStr;

use serde::de::value::{MapAccessDeserializer, MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, Error as _, IntoDeserializer, MapAccess, Visitor};
use serde::forward_to_deserialize_any;
use serde_json::value::RawValue;
use serde_json::{Error, Result};

use super::{DEPTH_MAX, INTERNAL_DEPTH_MAX, MARK, RAW_PREFIX, SOME, too_deep};

/// One value, as valid JSON text.
#[derive(Clone, Copy)]
pub(super) struct Reader<'a> {
    text: &'a str,
    dialect: Dialect,
    depth_left: usize,
    /// Whether it is the key of a map, and so a string that may contain the JSON of something else.
    is_key: bool,
}

/// How a text expresses what JSON lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// `"NaN"` and the infinities are floats where the type asks for a float.
    Typed,
    /// They are floats also where the type takes anything, as it does inside `flatten` and tagged enums.
    Untyped,
    /// The text has marks. Elsewhere an escaped slash means nothing, since other programs write it.
    Extended,
    /// Null is NaN where the type asks for a float: which of the three it stood for is lost.
    Legacy,
}

type Members<'a> = std::vec::IntoIter<(Reader<'a>, Reader<'a>)>;

impl<'a> Reader<'a> {
    #[cold]
    pub fn read<T: DeserializeOwned>(bytes: &'a [u8], dialect: Dialect) -> Result<T> {
        let depth_left = match dialect {
            Dialect::Typed | Dialect::Untyped => DEPTH_MAX,
            Dialect::Extended | Dialect::Legacy => INTERNAL_DEPTH_MAX,
        };
        let json: &RawValue = serde_json::from_slice(bytes)?;
        T::deserialize(Self { text: json.get(), dialect, depth_left, is_key: false })
    }

    fn is_marked(self) -> bool {
        self.dialect == Dialect::Extended && self.text.starts_with(MARK)
    }

    fn is_marked_some(self) -> bool {
        self.dialect == Dialect::Extended && self.text.starts_with(SOME)
    }

    fn string(self) -> Result<String> {
        serde_json::from_str(self.text)
    }

    fn non_finite(self) -> Option<f64> {
        let name = self.text.strip_prefix(if self.is_marked() { MARK } else { "\"" })?;
        match name.strip_suffix('"')? {
            "NaN" => Some(f64::NAN),
            "Infinity" => Some(f64::INFINITY),
            "-Infinity" => Some(f64::NEG_INFINITY),
            _ => None,
        }
    }

    /// The float that something other than a number stands for, where the type asks for one.
    fn substituted_float(self) -> Option<f64> {
        if self.dialect == Dialect::Legacy && self.text == "null" { Some(f64::NAN) } else { self.non_finite() }
    }

    fn number<N: FromStr>(self) -> Result<N> {
        let digits = if self.is_key { self.text.trim_matches('"') } else { self.text };
        digits.parse().map_err(|_| Error::custom(format_args!("expected a number, found {digits:.40}")))
    }

    fn finite<N: FromStr + Into<f64> + Copy>(self) -> Result<N> {
        let number: N = self.number()?;
        if number.into().is_finite() { Ok(number) } else { Err(Error::custom("a number is out of range")) }
    }

    /// Reads the JSON inside a key, and any other value as it is.
    fn unquoted<T>(self, read: impl FnOnce(Reader<'_>) -> Result<T>) -> Result<T> {
        if !self.is_key {
            return read(self);
        }
        let content = self.string()?;
        let json: &RawValue = serde_json::from_str(&content[usize::from(self.is_marked())..])?;
        read(Reader { text: json.get(), is_key: false, ..self })
    }

    fn is_marked_key(self) -> bool {
        self.is_key && self.is_marked() && self.non_finite().is_none()
    }

    fn inside(self) -> Result<Self> {
        let depth_left = self.depth_left.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Self { depth_left, ..self })
    }

    fn elements(self) -> Result<Vec<Self>> {
        let inside = self.inside()?;
        let elements: Vec<&RawValue> = serde_json::from_str(self.text)?;
        Ok(elements.into_iter().map(|element| Self { text: element.get(), ..inside }).collect())
    }

    fn members(self) -> Result<Members<'a>> {
        let inside = self.inside()?;
        let mut members = Vec::new();
        for (key, value) in serde_json::Deserializer::from_str(self.text).deserialize_map(RawMembers)? {
            members.push((Self { text: key.get(), is_key: true, ..inside }, Self { text: value.get(), ..inside }));
        }
        Ok(members.into_iter())
    }

    /// The content of a marked `Some`.
    fn some(self) -> Result<Self> {
        let [_mark, content] = self.elements()?[..] else { return Err(Error::custom("an option has one value")) };
        Ok(content)
    }

    fn visit_number<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if let Ok(number) = self.text.parse() {
            visitor.visit_u64(number)
        } else if let Ok(number) = self.text.parse() {
            visitor.visit_i64(number)
        } else {
            visitor.visit_f64(self.finite()?)
        }
    }
}

/// The types that are never strings, so that a key contains their JSON.
macro_rules! unquoted {
    ($($method:ident($($ignored:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $ignored,)* visitor: V) -> Result<V::Value> {
            self.unquoted(|reader| reader.deserialize_any(visitor))
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_marked_key() {
            return self.unquoted(|reader| reader.deserialize_any(visitor));
        }
        let may_be_float = self.is_marked() || self.dialect == Dialect::Untyped && !self.is_key;
        match self.text.as_bytes()[0] {
            b'n' => visitor.visit_unit(),
            b't' => visitor.visit_bool(true),
            b'f' => visitor.visit_bool(false),
            b'"' if may_be_float && let Some(number) = self.non_finite() => visitor.visit_f64(number),
            b'"' => visitor.visit_string(self.string()?),
            b'[' if self.is_marked_some() => visitor.visit_some(self.some()?),
            b'[' => SeqDeserializer::new(self.elements()?.into_iter()).deserialize_any(visitor),
            b'{' => MapDeserializer::new(self.members()?).deserialize_any(visitor),
            _ => self.visit_number(visitor),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.substituted_float() {
            Some(number) => visitor.visit_f32(number as f32),
            None => visitor.visit_f32(self.finite()?),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.substituted_float() {
            Some(number) => visitor.visit_f64(number),
            None => visitor.visit_f64(self.finite()?),
        }
    }

    fn deserialize_i128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_i128(self.number()?)
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_u128(self.number()?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_string(self.string()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        if self.is_marked_key() {
            self.unquoted(|reader| reader.deserialize_option(visitor))
        } else if self.text == "null" {
            visitor.visit_none()
        } else if self.is_marked_some() {
            visitor.visit_some(self.some()?)
        } else {
            visitor.visit_some(self)
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, name: &'static str, visitor: V) -> Result<V::Value> {
        if name.starts_with(RAW_PREFIX) {
            return visitor.visit_map(MapDeserializer::new([(name, self.text)].into_iter()));
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: &[&str], visitor: V) -> Result<V::Value> {
        let is_quoted_object = self.is_marked_key() || self.is_key && self.text.starts_with("\"{");
        if self.text.starts_with('"') && !is_quoted_object {
            return visitor.visit_enum(self.string()?.into_deserializer());
        }
        self.unquoted(|reader| {
            let members = reader.members()?;
            if members.len() != 1 {
                return Err(Error::invalid_length(members.len(), &"one variant"));
            }
            visitor.visit_enum(MapAccessDeserializer::new(MapDeserializer::new(members)))
        })
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        visitor.visit_unit()
    }

    unquoted! {
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64()
        deserialize_bool() deserialize_seq() deserialize_map()
        deserialize_tuple(usize) deserialize_tuple_struct(&str, usize) deserialize_struct(&str, &[&str])
    }

    forward_to_deserialize_any! { char bytes byte_buf unit unit_struct }
}

impl IntoDeserializer<'_, Error> for Reader<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

/// Splits an object into the texts of its keys and values.
struct RawMembers;

impl<'de> Visitor<'de> for RawMembers {
    type Value = Vec<(&'de RawValue, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> std::result::Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = object.next_entry()? {
            members.push(member);
        }
        Ok(members)
    }
}
