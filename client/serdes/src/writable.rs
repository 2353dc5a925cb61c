//! The types that can be written, though not all of them can be read.

use crate::{Data, Form, SerdeError};

/// A key or value that is only written: any [`Data`], and borrowed strings and bytes. Implement `Data` to get it.
///
/// # Examples
/// ```
/// # use highwater_serdes::Topic;
/// let images = Topic::<str, [u8]>::new("images");
///
/// let mut bytes = Vec::new();
/// images.encode_key("logo", &mut bytes)?;
/// assert_eq!(bytes, b"logo");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[diagnostic::on_unimplemented(
    note = "add `impl Json for …` to a type of your own, or wrap any serde type in `AsJson`"
)]
pub trait Writable: Sync {
    /// See [`Data::UNPARTITIONED_BYTES`].
    #[doc(hidden)]
    const UNPARTITIONED_SUFFIX: usize = 0;

    /// Appends its bytes. It is not called for null.
    #[doc(hidden)]
    fn write_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError>;

    /// See [`Data::is_null`].
    #[doc(hidden)]
    fn is_written_as_null(&self) -> bool {
        false
    }
}

impl<T: Data> Writable for T {
    const UNPARTITIONED_SUFFIX: usize = T::UNPARTITIONED_BYTES;

    #[inline]
    fn write_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.encode_in_form(form, out)
    }

    #[inline]
    fn is_written_as_null(&self) -> bool {
        self.is_null()
    }
}

macro_rules! borrowed {
    ($($slice:ty),*) => {$(
        impl Writable for $slice {
            fn write_in_form(&self, _: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
                out.extend_from_slice(self.as_ref());
                Ok(())
            }
        }

        impl Writable for &$slice {
            fn write_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
                (**self).write_in_form(form, out)
            }
        }

        impl Writable for Option<&$slice> {
            fn write_in_form(&self, form: Form, out: &mut Vec<u8>) -> Result<(), SerdeError> {
                self.map_or(Ok(()), |slice| slice.write_in_form(form, out))
            }

            fn is_written_as_null(&self) -> bool {
                self.is_none()
            }
        }
    )*};
}

borrowed!(str, [u8]);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Topic;

    fn check<V: Writable + ?Sized>(value: &V, expected: Option<&[u8]>) {
        let mut bytes = Vec::new();
        let has_bytes = Topic::<(), V>::from("topic").encode_value(value, &mut bytes).unwrap();
        assert_eq!(has_bytes.then_some(&bytes[..]), expected);
    }

    #[test]
    fn borrowed_strings_and_bytes_are_written_like_owned_ones() {
        let text = "ab".to_owned();
        check(text.as_str(), Some(b"ab"));
        check(&text.as_str(), Some(b"ab"));
        check(&Some(text.as_str()), Some(b"ab"));
        check(text.as_bytes(), Some(b"ab"));
        check(&vec![97, 98], Some(b"ab"));
        check(&None::<&str>, None);
    }
}
