//! A topic with the types of its records.

use std::fmt;
use std::sync::Arc;

use crate::{Data, Form, SerdeError, Writable};

/// Other bytes for a type than its own, such as Avro. Null never reaches it.
///
/// # Examples
/// ```
/// # use highwater_serdes::{Serde, SerdeError, Topic};
/// /// Numbers as decimal text.
/// struct Decimal;
///
/// impl Serde<i64> for Decimal {
///     fn encode(&self, value: &i64, out: &mut Vec<u8>) -> Result<(), SerdeError> {
///         out.extend_from_slice(value.to_string().as_bytes());
///         Ok(())
///     }
///
///     fn decode(&self, bytes: &[u8]) -> Result<i64, SerdeError> {
///         String::from_utf8_lossy(bytes).parse().map_err(SerdeError::new)
///     }
/// }
///
/// let prices = Topic::<String, i64>::new("prices").values(Decimal);
/// assert_eq!(prices.decode_value(Some(b"250"))?, 250);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait Serde<T>: Send + Sync + 'static {
    /// Appends a value's bytes.
    ///
    /// # Errors
    /// The value has no encoding.
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError>;

    /// Reads a value.
    ///
    /// # Errors
    /// The bytes are not of this format.
    fn decode(&self, bytes: &[u8]) -> Result<T, SerdeError>;
}

/// A [`Serde`] without the bounds that would rule out a topic of borrowed types.
trait Format<T: ?Sized>: Send + Sync {
    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError>;

    fn read(&self, bytes: &[u8]) -> Result<T, SerdeError>
    where
        T: Sized;
}

impl<T, S: Serde<T>> Format<T> for S {
    fn write(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        self.encode(value, out)
    }

    fn read(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        self.decode(bytes)
    }
}

type Timestamps<K, V> = Arc<dyn Fn(&K, &V) -> i64 + Send + Sync>;

/// A topic's name and the formats of its keys and values. A `&str` converts to one with the types' own formats.
///
/// # Examples
/// ```
/// # use highwater_serdes::Topic;
/// let prices = Topic::<String, Option<i64>>::new("prices");
///
/// let mut bytes = Vec::new();
/// prices.encode_value(&Some(250), &mut bytes)?;
/// assert_eq!(prices.decode_value(Some(&bytes))?, Some(250));
///
/// // A tombstone.
/// assert_eq!(prices.decode_value(None)?, None);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Topic<K: ?Sized, V: ?Sized> {
    name: Arc<str>,
    keys: Option<Arc<dyn Format<K>>>,
    values: Option<Arc<dyn Format<V>>>,
    timestamps: Option<Timestamps<K, V>>,
    value_form: Form,
}

impl<K: Writable + ?Sized, V: Writable + ?Sized> Topic<K, V> {
    /// The topic of this name.
    pub fn new(name: &str) -> Self {
        Self { name: name.into(), keys: None, values: None, timestamps: None, value_form: Form::Value }
    }

    /// The formats of a topic that only Streams reads, whose values are lossless. It has no name.
    #[doc(hidden)]
    pub fn internal() -> Self {
        Self { value_form: Form::Internal, ..Self::new("") }
    }

    /// Sets the format of the keys.
    #[must_use]
    pub fn keys(self, serde: impl Serde<K>) -> Self
    where
        K: Data,
    {
        Self { keys: Some(Arc::new(serde)), ..self }
    }

    /// Sets the format of the values.
    #[must_use]
    pub fn values(self, serde: impl Serde<V>) -> Self
    where
        V: Data,
    {
        Self { values: Some(Arc::new(serde)), ..self }
    }

    /// Takes each record's time from its content, in milliseconds since the Unix epoch.
    ///
    /// # Examples
    /// ```
    /// # use highwater_serdes::Topic;
    /// // Each value is the time of a visit, in seconds.
    /// let visits = Topic::<String, i64>::new("visits").timestamps(|_, seconds| seconds * 1_000);
    /// # assert_eq!(visits.timestamp_of(&"ann".to_owned(), &2), Some(2_000));
    /// ```
    #[must_use]
    pub fn timestamps(self, extract: impl Fn(&K, &V) -> i64 + Send + Sync + 'static) -> Self {
        Self { timestamps: Some(Arc::new(extract)), ..self }
    }

    /// Its name.
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// Whether [`keys`](Self::keys) was called.
    #[doc(hidden)]
    pub fn has_key_serde(&self) -> bool {
        self.keys.is_some()
    }

    /// The time in a record's content, if the topic has [`timestamps`](Self::timestamps).
    #[doc(hidden)]
    pub fn timestamp_of(&self, key: &K, value: &V) -> Option<i64> {
        self.timestamps.as_ref().map(|extract| extract(key, value))
    }

    /// Appends a key's bytes, and returns false for null.
    ///
    /// # Errors
    /// The key has no encoding.
    pub fn encode_key(&self, key: &K, out: &mut Vec<u8>) -> Result<bool, SerdeError> {
        self.encode_key_in_form(key, Form::Key, out)
    }

    /// The same in another form of keys.
    ///
    /// # Errors
    /// The key has no encoding.
    #[doc(hidden)]
    pub fn encode_key_in_form(&self, key: &K, form: Form, out: &mut Vec<u8>) -> Result<bool, SerdeError> {
        encode(self.keys.as_deref(), key, form, out).map_err(|error| about("key", &error))
    }

    /// Appends a value's bytes, and returns false for null.
    ///
    /// # Errors
    /// The value has no encoding.
    pub fn encode_value(&self, value: &V, out: &mut Vec<u8>) -> Result<bool, SerdeError> {
        encode(self.values.as_deref(), value, self.value_form, out).map_err(|error| about("value", &error))
    }
}

impl<K: Data, V: Data> Topic<K, V> {
    /// Reads a key.
    ///
    /// # Errors
    /// The bytes are not of the topic's format, or they are null and the type has no null.
    pub fn decode_key(&self, bytes: Option<&[u8]>) -> Result<K, SerdeError> {
        self.decode(self.keys.as_deref(), bytes).map_err(|error| about("key", &error))
    }

    /// Reads a value.
    ///
    /// # Errors
    /// As for [`decode_key`](Self::decode_key).
    pub fn decode_value(&self, bytes: Option<&[u8]>) -> Result<V, SerdeError> {
        self.decode(self.values.as_deref(), bytes).map_err(|error| about("value", &error))
    }

    fn decode<T: Data>(&self, serde: Option<&dyn Format<T>>, bytes: Option<&[u8]>) -> Result<T, SerdeError> {
        match (serde, bytes) {
            (_, None) => T::null().ok_or_else(|| SerdeError::new("it is null, and its type is not an Option")),
            (Some(serde), Some(bytes)) => serde.read(bytes),
            (None, Some(bytes)) if self.value_form == Form::Internal => T::decode_internal_form(bytes),
            (None, Some(bytes)) => T::decode(bytes),
        }
    }
}

impl<K: Writable + ?Sized, V: Writable + ?Sized> From<&str> for Topic<K, V> {
    fn from(name: &str) -> Self {
        Self::new(name)
    }
}

impl<K: Writable + ?Sized, V: Writable + ?Sized> From<&Self> for Topic<K, V> {
    fn from(topic: &Self) -> Self {
        topic.clone()
    }
}

impl<K: ?Sized, V: ?Sized> Clone for Topic<K, V> {
    fn clone(&self) -> Self {
        Self {
            name: Arc::clone(&self.name),
            keys: self.keys.clone(),
            values: self.values.clone(),
            timestamps: self.timestamps.clone(),
            value_form: self.value_form,
        }
    }
}

impl<K: ?Sized, V: ?Sized> fmt::Debug for Topic<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name).finish()
    }
}

fn encode<T: Writable + ?Sized>(
    serde: Option<&dyn Format<T>>,
    data: &T,
    form: Form,
    out: &mut Vec<u8>,
) -> Result<bool, SerdeError> {
    match serde {
        _ if data.is_written_as_null() => Ok(false),
        Some(serde) => serde.write(data, out).map(|()| true),
        None => data.write_in_form(form, out).map(|()| true),
    }
}

fn about(part: &str, error: &SerdeError) -> SerdeError {
    SerdeError { message: format!("the {part}: {error}"), ..*error }
}
