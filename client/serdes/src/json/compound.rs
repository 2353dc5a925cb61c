//! The arrays and objects that a [`Writer`] has opened.

use std::any::type_name;
use std::ops::Range;

use serde::ser::{self, Serialize, Serializer};
use serde_json::{Error, Result};

use super::RAW_PREFIX;
use super::order::{self, Member};
use super::writer::Writer;
use crate::Form;

/// An array or object whose members keep their order.
pub(super) struct Compound<'w, 'a> {
    writer: &'w mut Writer<'a>,
    closing_brackets: &'static str,
    is_empty: bool,
}

/// An object whose entries may need sorting.
pub(super) struct Map<'w, 'a> {
    object: Compound<'w, 'a>,
    /// Whether serde merges a map into this object, for `flatten` or `tag`. It hides the type of that map.
    is_merged: bool,
    /// The latest entries, as far as they have no order of their own.
    unordered: Vec<Member>,
}

impl<'w, 'a> Compound<'w, 'a> {
    #[inline]
    pub fn new(writer: &'w mut Writer<'a>, closing_brackets: &'static str) -> Self {
        Self { writer, closing_brackets, is_empty: true }
    }

    /// Writes an element, and returns its place in the output.
    #[inline]
    pub fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<Range<usize>> {
        let start = self.begin_member();
        value.serialize(&mut *self.writer)?;
        Ok(start..self.writer.out.len())
    }

    #[inline]
    pub fn close(self) {
        self.writer.close(self.closing_brackets);
    }

    #[inline]
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<()> {
        if name.starts_with(RAW_PREFIX) {
            return self.raw(name, value);
        }
        self.begin_member();
        self.writer.name(name)?;
        value.serialize(&mut *self.writer)
    }

    #[cold]
    fn raw<T: Serialize + ?Sized>(&mut self, name: &'static str, text: &T) -> Result<()> {
        let mut plain = self.writer.plain();
        let mut raw = plain.serialize_struct(name, 1)?;
        ser::SerializeStruct::serialize_field(&mut raw, name, text)?;
        ser::SerializeStruct::end(raw)
    }

    /// Returns where the member starts.
    #[inline]
    fn begin_member(&mut self) -> usize {
        if !self.is_empty {
            self.writer.out.push(b',');
        }
        self.is_empty = false;
        self.writer.out.len()
    }
}

impl<'w, 'a> Map<'w, 'a> {
    #[inline]
    pub fn new(writer: &'w mut Writer<'a>, len: Option<usize>) -> Self {
        Self { object: Compound::new(writer, "}"), is_merged: len.is_none(), unordered: Vec::new() }
    }

    pub fn entry<K, V>(&mut self, key: &K, value: &V, is_unordered: bool) -> Result<()>
    where
        K: Serialize + ?Sized,
        V: Serialize + ?Sized,
    {
        let start = self.object.begin_member();
        let writer = &mut *self.object.writer;
        let key = writer.key(key)?;
        value.serialize(&mut *writer)?;

        if is_unordered {
            self.unordered.push(Member { bytes: start..writer.out.len(), key });
        } else {
            self.sort_unordered();
        }
        Ok(())
    }

    #[inline]
    pub fn close(mut self) {
        self.sort_unordered();
        self.object.close();
    }

    #[inline]
    fn sort_unordered(&mut self) {
        if !self.unordered.is_empty() {
            order::sort(self.object.writer.out, &self.unordered);
            self.unordered.clear();
        }
    }
}

impl ser::SerializeMap for Map<'_, '_> {
    type Ok = ();
    type Error = Error;

    /// Serde passes the names of fields and tags as `str`, and the keys of a merged map by reference. Sorting the latter
    /// leaves a `BTreeMap` as it is, provided that they are strings.
    fn serialize_entry<K: Serialize + ?Sized, V: Serialize + ?Sized>(&mut self, key: &K, value: &V) -> Result<()> {
        self.is_merged |= type_name::<K>() == type_name::<str>();
        let is_of_merged_map = self.is_merged && type_name::<K>() == type_name::<&String>();
        self.entry(key, value, is_of_merged_map && self.object.writer.form == Form::Key)
    }

    fn serialize_key<K: Serialize + ?Sized>(&mut self, key: &K) -> Result<()> {
        self.sort_unordered();
        self.object.begin_member();
        self.object.writer.key(key).map(drop)
    }

    fn serialize_value<V: Serialize + ?Sized>(&mut self, value: &V) -> Result<()> {
        value.serialize(&mut *self.object.writer)
    }

    #[inline]
    fn end(self) -> Result<()> {
        self.close();
        Ok(())
    }
}

macro_rules! compounds {
    ($($kind:ident::$method:ident($($name:ident)?) => $write:ident,)*) => {$(
        impl ser::$kind for Compound<'_, '_> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, $($name: &'static str,)? value: &T) -> Result<()> {
                self.$write($($name,)? value).map(drop)
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.close();
                Ok(())
            }
        }
    )*};
}

compounds! {
    SerializeSeq::serialize_element() => element,
    SerializeTuple::serialize_element() => element,
    SerializeTupleStruct::serialize_field() => element,
    SerializeTupleVariant::serialize_field() => element,
    SerializeStruct::serialize_field(name) => field,
    SerializeStructVariant::serialize_field(name) => field,
}
