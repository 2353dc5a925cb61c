//! The serializer. It writes the structure, and leaves strings and numbers to `serde_json`.

use std::ops::Range;

use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::{Error, Result};

use super::compound::{Compound, Map};
use super::order::{self, Member, is_hash_container};
use super::{DEPTH_MAX, EXTENDED, INTERNAL_DEPTH_MAX, MARK, RAW_PREFIX, SOME, too_deep};
use crate::{Form, SerdeError};

pub(super) struct Writer<'a> {
    pub out: &'a mut Vec<u8>,
    pub form: Form,
    /// The brackets that are open.
    depth: usize,
    /// Where the latest key of a map starts.
    key_start: Option<usize>,
    marks_options: bool,
    marks: Marks,
}

/// The marks that were written.
#[derive(Clone, Copy, Default)]
pub(super) struct Marks {
    pub has_option: bool,
    /// Whether only the extended reader can read the value.
    is_extended: bool,
}

impl<'a> Writer<'a> {
    #[inline]
    pub fn new(out: &'a mut Vec<u8>, form: Form) -> Self {
        Self { out, form, depth: 0, key_start: None, marks_options: form == Form::Internal, marks: Marks::default() }
    }

    pub fn without_option_marks(self) -> Self {
        Self { marks_options: false, ..self }
    }

    /// Appends a whole value.
    pub fn write<T: Serialize>(mut self, value: &T) -> std::result::Result<Marks, SerdeError> {
        let start = self.out.len();
        value.serialize(&mut self).map_err(SerdeError::new)?;
        if self.marks.is_extended {
            self.out.insert(start, EXTENDED);
        }
        Ok(self.marks)
    }

    #[inline]
    pub fn plain(&mut self) -> serde_json::Serializer<&mut Vec<u8>> {
        serde_json::Serializer::new(self.out)
    }

    /// Writes the name of a field or variant, and its colon.
    #[inline]
    pub fn name(&mut self, name: &str) -> Result<()> {
        self.plain().serialize_str(name)?;
        self.out.push(b':');
        Ok(())
    }

    /// Writes a map's key as a string, and its colon. Returns the bytes to sort the entry by.
    pub fn key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result<Range<usize>> {
        let start = self.out.len();
        self.key_start = Some(start);
        key.serialize(&mut *self)?;
        let sort_key = if self.out.get(start) == Some(&b'"') { start..self.out.len() } else { self.quote_key(start)? };
        self.out.push(b':');
        Ok(sort_key)
    }

    #[inline]
    pub fn close(&mut self, brackets: &str) {
        self.depth -= brackets.len();
        for bracket in brackets.bytes() {
            self.out.push(bracket);
        }
    }

    #[inline]
    fn open(&mut self, bracket: u8) -> Result<()> {
        self.depth += 1;
        self.out.push(bracket);
        if self.depth > DEPTH_MAX { self.check_depth() } else { Ok(()) }
    }

    /// A value that is stored and cannot be read back would stop its task at every start.
    #[cold]
    fn check_depth(&mut self) -> Result<()> {
        if self.form != Form::Internal {
            return Ok(());
        }
        if self.depth > INTERNAL_DEPTH_MAX {
            return Err(too_deep());
        }
        self.marks.is_extended = true;
        Ok(())
    }

    #[inline]
    fn open_variant(&mut self, variant: &str) -> Result<()> {
        self.open(b'{')?;
        self.name(variant)
    }

    /// Turns the JSON from `start` on into a string.
    fn quote_key(&mut self, start: usize) -> Result<Range<usize>> {
        match self.out.get(start) {
            Some(b'n') if self.form != Form::Internal => Err(Error::custom("the key of a map cannot be null in JSON")),
            Some(b'[' | b'{' | b'n') => {
                let json = String::from_utf8(self.out.split_off(start)).expect("JSON is written in UTF-8");
                self.substitute(&json)?;
                Ok(start..self.out.len())
            }
            _ => {
                self.out.insert(start, b'"');
                self.out.push(b'"');
                Ok(start + 1..self.out.len() - 1)
            }
        }
    }

    #[cold]
    fn non_finite(&mut self, number: f64) -> Result<()> {
        self.substitute(match number {
            f64::INFINITY => "Infinity",
            f64::NEG_INFINITY => "-Infinity",
            _ => "NaN",
        })
    }

    /// Writes a string that stands for something else. In an internal value, it is a mark.
    fn substitute(&mut self, text: &str) -> Result<()> {
        let quote = self.out.len();
        self.plain().serialize_str(text)?;
        if self.form == Form::Internal {
            self.out.splice(quote..=quote, MARK.bytes());
            self.marks.is_extended = true;
        }
        Ok(())
    }

    #[cold]
    fn mark_some(&mut self, start: usize) {
        self.out.splice(start..start, SOME.bytes());
        self.out.push(b']');
        self.marks = Marks { has_option: true, is_extended: true };
    }
}

macro_rules! plain {
    ($($method:ident($ty:ty))*) => {$(
        #[inline]
        fn $method(self, value: $ty) -> Result<()> {
            self.plain().$method(value)
        }
    )*};
}

impl<'w, 'a> Serializer for &'w mut Writer<'a> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Compound<'w, 'a>;
    type SerializeTuple = Compound<'w, 'a>;
    type SerializeTupleStruct = Compound<'w, 'a>;
    type SerializeTupleVariant = Compound<'w, 'a>;
    type SerializeMap = Map<'w, 'a>;
    type SerializeStruct = Compound<'w, 'a>;
    type SerializeStructVariant = Compound<'w, 'a>;

    plain! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_unit_struct(&'static str)
    }

    #[inline]
    fn serialize_f32(self, number: f32) -> Result<()> {
        if number.is_finite() { self.plain().serialize_f32(number) } else { self.non_finite(number.into()) }
    }

    #[inline]
    fn serialize_f64(self, number: f64) -> Result<()> {
        if number.is_finite() { self.plain().serialize_f64(number) } else { self.non_finite(number) }
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<()> {
        // In a key, the array would be read back as the bytes of its text.
        if self.key_start == Some(self.out.len()) && self.form != Form::Internal {
            return Err(Error::custom("the key of a map cannot be a byte string in JSON"));
        }
        self.collect_seq(bytes)
    }

    #[inline]
    fn serialize_unit(self) -> Result<()> {
        self.plain().serialize_unit()
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        let start = self.out.len();
        value.serialize(&mut *self)?;

        let content = &self.out[start..];
        if self.marks_options && (content == b"null" || self.marks.has_option && content.starts_with(SOME.as_bytes())) {
            self.mark_some(start);
        }
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(self, _: &str, _: u32, variant: &str) -> Result<()> {
        self.serialize_str(variant)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(self, _: &str, _: u32, variant: &str, value: &T) -> Result<()> {
        self.open_variant(variant)?;
        value.serialize(&mut *self)?;
        self.close("}");
        Ok(())
    }

    #[inline]
    fn serialize_seq(self, _: Option<usize>) -> Result<Compound<'w, 'a>> {
        self.open(b'[')?;
        Ok(Compound::new(self, "]"))
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Compound<'w, 'a>> {
        self.serialize_seq(None)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &str, _: usize) -> Result<Compound<'w, 'a>> {
        self.serialize_seq(None)
    }

    #[inline]
    fn serialize_tuple_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Compound<'w, 'a>> {
        self.open_variant(variant)?;
        self.open(b'[')?;
        Ok(Compound::new(self, "]}"))
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Map<'w, 'a>> {
        self.open(b'{')?;
        Ok(Map::new(self, len))
    }

    #[inline]
    fn serialize_struct(self, name: &str, _: usize) -> Result<Compound<'w, 'a>> {
        if name.starts_with(RAW_PREFIX) {
            return Ok(Compound::new(self, ""));
        }
        self.open(b'{')?;
        Ok(Compound::new(self, "}"))
    }

    #[inline]
    fn serialize_struct_variant(self, _: &str, _: u32, variant: &str, _: usize) -> Result<Compound<'w, 'a>> {
        self.open_variant(variant)?;
        self.open(b'{')?;
        Ok(Compound::new(self, "}}"))
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, elements: I) -> Result<()> {
        let is_unordered = is_hash_container::<I>();
        let mut array = self.serialize_seq(None)?;
        let mut members = Vec::new();
        for element in elements {
            let bytes = array.element(&element)?;
            if is_unordered {
                members.push(Member { key: bytes.clone(), bytes });
            }
        }
        array.close();

        if is_unordered {
            order::sort(self.out, &members);
        }
        Ok(())
    }

    fn collect_map<K: Serialize, V: Serialize, I: IntoIterator<Item = (K, V)>>(self, entries: I) -> Result<()> {
        let is_unordered = is_hash_container::<I>();
        let mut map = self.serialize_map(None)?;
        for (key, value) in entries {
            map.entry(&key, &value, is_unordered)?;
        }
        map.close();
        Ok(())
    }

    fn collect_str<T: std::fmt::Display + ?Sized>(self, value: &T) -> Result<()> {
        self.plain().collect_str(value)
    }
}
