//! The types that have bytes of their own.

use std::borrow::Cow;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{SerdeError, json};

/// A type for keys and values.
///
/// Strings, numbers and bytes are encoded as by Java's serializers, and collections, tuples and other types that
/// implement [`Json`] as JSON.
/// `Option<T>` is `None` for null. `()` is written as null, and ignores what it is read from.
///
/// # Examples
/// ```
/// # use highwater_serdes::{Data, SerdeError};
/// #[derive(Clone, Debug, PartialEq)]
/// struct UserId(u32);
///
/// impl Data for UserId {
///     fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
///         self.0.encode(out)
///     }
///
///     fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
///         u32::decode(bytes).map(Self)
///     }
/// }
///
/// assert_eq!(UserId::decode(&[0, 0, 0, 7])?, UserId(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "add `impl Json for …` to a type of your own, or wrap any serde type in `AsJson`"
)]
pub trait Data: Clone + Send + Sync + 'static {
    /// How many bytes at the end of a key do not count for its partition, as the window of a windowed key does not.
    const UNPARTITIONED_BYTES: usize = 0;

    /// Appends its bytes. It is not called for null. Equal keys must have equal bytes.
    ///
    /// # Errors
    /// The value has no encoding.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError>;

    /// Reads a value that is not null.
    ///
    /// # Errors
    /// The bytes are not of this type.
    fn decode(bytes: &[u8]) -> Result<Self, SerdeError>;

    /// What null is read as. Without it, null is an error.
    fn null() -> Option<Self> {
        None
    }

    /// Whether it is written as null.
    fn is_null(&self) -> bool {
        false
    }

    /// Appends its bytes for a purpose. [`decode`](Self::decode) reads all forms.
    #[doc(hidden)]
    #[inline]
    fn encode_in_form(&self, _form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.encode(out)
    }

    /// Reads from a store or an internal topic, which may also have [`Form::Legacy`].
    #[doc(hidden)]
    #[inline]
    fn decode_internal_form(bytes: &[u8]) -> Result<Self, SerdeError> {
        Self::decode(bytes)
    }
}

/// What bytes are written for. The forms differ only for JSON, and only for unusual values.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A key or the input of a hash, which must be canonical. It is that of [`Data::encode`].
    Key,
    /// A value in a user's topic, which must be standard JSON.
    Value,
    /// A value in a store or an internal topic, which must be lossless.
    Internal,
    /// The output of `serde_json`, which earlier releases have stored and hashed.
    Legacy,
    /// A key of an application from version 0.1.0: [`Form::Legacy`], unless those bytes are random.
    LegacyKey,
}

impl Form {
    /// The form of a key within something of this form.
    #[must_use]
    pub fn of_key(self) -> Self {
        if self == Self::LegacyKey { self } else { Self::Key }
    }
}

/// Makes a type [`Data`], as JSON: `impl Json for Order {}`.
///
/// # Examples
/// ```
/// # use highwater_serdes::{Data, Json};
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Order {
///     cents: i64,
/// }
///
/// impl Json for Order {}
///
/// let mut bytes = Vec::new();
/// Data::encode(&Order { cents: 250 }, &mut bytes)?;
/// assert_eq!(bytes, br#"{"cents":250}"#);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Json: Serialize + DeserializeOwned + Clone + Send + Sync + 'static {}

impl Json for serde_json::Value {}

impl<T: Json> Data for T {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        json::encode(self, Form::Key, out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        json::decode(bytes)
    }

    fn encode_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        json::encode(self, form, out)
    }

    fn decode_internal_form(bytes: &[u8]) -> Result<Self, SerdeError> {
        json::decode_internal(bytes)
    }
}

impl<T: Data> Data for Option<T> {
    const UNPARTITIONED_BYTES: usize = T::UNPARTITIONED_BYTES;

    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.as_ref().map_or(Ok(()), |value| value.encode(out))
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        T::decode(bytes).map(Some)
    }

    fn null() -> Option<Self> {
        Some(None)
    }

    fn is_null(&self) -> bool {
        self.as_ref().is_none_or(T::is_null)
    }

    fn encode_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.as_ref().map_or(Ok(()), |value| value.encode_in_form(form, out))
    }

    fn decode_internal_form(bytes: &[u8]) -> Result<Self, SerdeError> {
        T::decode_internal_form(bytes).map(Some)
    }
}

impl Data for () {
    fn encode(&self, _: &mut Vec<u8>) -> Result<(), SerdeError> {
        Ok(())
    }

    fn decode(_: &[u8]) -> Result<Self, SerdeError> {
        Ok(())
    }

    fn null() -> Option<Self> {
        Some(())
    }

    fn is_null(&self) -> bool {
        true
    }
}

macro_rules! utf8 {
    ($($text:ty),*) => {$(
        impl Data for $text {
            fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
                out.extend_from_slice(self.as_bytes());
                Ok(())
            }

            fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
                str::from_utf8(bytes).map(|text| text.to_owned().into()).map_err(SerdeError::new)
            }
        }
    )*};
}

utf8!(String, Box<str>, Arc<str>, Cow<'static, str>);

impl Data for char {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.extend_from_slice(self.encode_utf8(&mut [0; 4]).as_bytes());
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        str::from_utf8(bytes).map_err(SerdeError::new)?.parse().map_err(SerdeError::new)
    }
}

impl<const N: usize> Data for [u8; N] {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.extend_from_slice(self);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        bytes.try_into().map_err(|_| SerdeError::new(format_args!("the array has {N} bytes, not {}", bytes.len())))
    }
}

impl Data for Vec<u8> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.extend_from_slice(self);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        Ok(bytes.to_vec())
    }
}

impl Data for bool {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        out.push(u8::from(*self));
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        let [byte @ (0 | 1)] = bytes else { return Err(SerdeError::new("a boolean is one byte, 0 or 1")) };
        Ok(*byte == 1)
    }
}

macro_rules! big_endian {
    ($($number:ty),*) => {$(
        impl Data for $number {
            #[inline]
            fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }

            #[inline]
            fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
                bytes.try_into().map(Self::from_be_bytes).map_err(|_| {
                    let name = stringify!($number);
                    let size = size_of::<Self>();
                    SerdeError::new(format_args!("{name} has {size} bytes, not {}", bytes.len()))
                })
            }
        }
    )*};
}

big_endian!(i8, i16, i32, i64, i128, u8, u16, u32, u64, u128, f32, f64);

/// It has eight bytes on every platform.
impl Data for usize {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        (*self as u64).encode(out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, SerdeError> {
        u64::decode(bytes)?.try_into().map_err(SerdeError::new)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashSet, VecDeque};

    use super::*;
    use crate::AsJson;

    fn check<T: Data + PartialEq + std::fmt::Debug>(value: &T, expected: &[u8]) {
        let mut bytes = Vec::new();
        value.encode(&mut bytes).unwrap();
        assert_eq!((&bytes[..], &T::decode(expected).unwrap()), (expected, value));
    }

    #[test]
    fn values_have_the_bytes_of_javas_serializers() {
        check(&-2_i32, b"\xff\xff\xff\xfe");
        check(&Some(258_i64), b"\0\0\0\0\0\0\x01\x02");
        check(&1.5_f64, b"\x3f\xf8\0\0\0\0\0\0");
        check(&"é".to_owned(), b"\xc3\xa9");
        check(&true, b"\x01");
        check(&(1, "a".to_owned()), br#"[1,"a"]"#);
    }

    #[test]
    fn the_types_of_the_standard_library_are_data() {
        check(&vec!["a".to_owned()], br#"["a"]"#);
        check(&vec![vec![Some(1.5), None]], b"[[1.5,null]]");
        check(&vec![(1, true, 'c')], br#"[[1,true,"c"]]"#);
        check(&VecDeque::from([2, 1]), b"[2,1]");
        check(&AsJson(vec![2_i64, 1]), b"[2,1]");
        check(&HashSet::from([10, 9]), b"[9,10]");
        check(&BTreeMap::from([(1, vec![2])]), br#"{"1":[2]}"#);
        check(&Arc::<str>::from("a"), b"a");
        check(&'é', b"\xc3\xa9");
        check(b"ab", b"ab");
        check(&1_usize, b"\0\0\0\0\0\0\0\x01");
    }

    #[test]
    fn a_vector_of_integer_literals_is_inferred_to_be_bytes() {
        check(&vec![1, 2], b"\x01\x02");
        check(&Some(vec![0; 2]), b"\0\0");
    }

    #[test]
    fn foreign_bytes_are_errors() {
        assert_eq!(i64::decode(b"12").unwrap_err().to_string(), "i64 has 8 bytes, not 2");
        assert!(String::decode(b"\xff").is_err() && bool::decode(b"\x02").is_err());
        assert!(serde_json::Value::decode(&[b'['; 100_000]).is_err());
    }
}
