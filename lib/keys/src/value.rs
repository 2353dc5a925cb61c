//! The types of configuration keys, and how a text becomes a value of one.

use crate::amount::not_a_number;

/// The largest `int`.
pub const INT_MAX: i64 = i32::MAX as i64;
/// The largest `short`.
pub const SHORT_MAX: i64 = i16::MAX as i64;

/// Which values a [`Key`](crate::Key) takes. Bounds are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    /// Any text.
    String,
    /// Text that is never shown.
    Password,
    /// The name of a Java class.
    Class,
    /// `true` or `false`, in any case.
    Boolean,
    /// An integer that Kafka describes as a `short`.
    Short(i64, i64),
    /// An integer that Kafka describes as an `int`, or as a `long` if its bounds need 64 bits.
    Integer(i64, i64),
    /// An integer that Kafka describes as a `long`.
    Long(i64, i64),
    /// Any finite number.
    Double,
    /// A number from 0 to 1.
    Fraction,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// Items separated by commas.
    List,
    /// A list of these words.
    Choices(&'static [&'static str]),
}

/// The type of Kafka's `ConfigDef` by which clients know a key, with DescribeConfigs' code for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they are Kafka's names")]
pub enum KafkaType {
    Boolean = 1,
    String = 2,
    Int = 3,
    Short = 4,
    Long = 5,
    Double = 6,
    List = 7,
    Class = 8,
    Password = 9,
}

/// A valid value.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Of [`KeyType::Boolean`].
    Boolean(bool),
    /// Of an integer type.
    Integer(i64),
    /// Of [`KeyType::Double`] and [`KeyType::Fraction`].
    Double(f64),
    /// Of [`KeyType::List`] and [`KeyType::Choices`].
    List(Vec<String>),
    /// Of any other type.
    Text(String),
}

impl KeyType {
    /// Any `int`.
    pub const INT: Self = Self::Integer(i32::MIN as i64, INT_MAX);
    /// Any `long`.
    pub const LONG: Self = Self::Long(i64::MIN, i64::MAX);

    /// How DescribeConfigs and Connect's REST API name it.
    pub fn in_kafka(self) -> KafkaType {
        match self {
            Self::String | Self::Choice(_) => KafkaType::String,
            Self::Password => KafkaType::Password,
            Self::Class => KafkaType::Class,
            Self::Boolean => KafkaType::Boolean,
            Self::Short(..) => KafkaType::Short,
            Self::Integer(min, max) if i32::try_from(min).is_ok() && i32::try_from(max).is_ok() => KafkaType::Int,
            Self::Integer(..) | Self::Long(..) => KafkaType::Long,
            Self::Double | Self::Fraction => KafkaType::Double,
            Self::List | Self::Choices(_) => KafkaType::List,
        }
    }

    /// Whether it has no upper bound but that of its width.
    pub(crate) fn is_open_ended(self) -> bool {
        matches!(self, Self::Short(_, SHORT_MAX) | Self::Integer(_, INT_MAX | i64::MAX) | Self::Long(_, i64::MAX))
    }

    /// Parses a trimmed text. The key's `name` gives the unit for an error's hint.
    pub(crate) fn parse(self, name: &str, text: &str) -> Result<Value, String> {
        match self {
            Self::String | Self::Password | Self::Class => Ok(Value::Text(text.to_owned())),
            Self::Boolean if text.eq_ignore_ascii_case("true") => Ok(Value::Boolean(true)),
            Self::Boolean if text.eq_ignore_ascii_case("false") => Ok(Value::Boolean(false)),
            Self::Boolean => Err("must be true or false".into()),
            Self::Short(min, max) | Self::Integer(min, max) | Self::Long(min, max) => match text.parse() {
                Ok(number) if (min..=max).contains(&number) => Ok(Value::Integer(number)),
                Ok(number) if number < min && self.is_open_ended() => Err(format!("must be at least {min}")),
                Ok(_) => Err(format!("must be between {min} and {max}")),
                Err(_) => Err(not_a_number(name, text)),
            },
            Self::Double => finite(text).map(Value::Double),
            Self::Fraction => match finite(text)? {
                number @ 0.0..=1.0 => Ok(Value::Double(number)),
                _ => Err("must be between 0 and 1".into()),
            },
            Self::Choice(words) => check_word(words, text).map(|()| Value::Text(text.to_owned())),
            Self::List => list(text).map(Value::List),
            Self::Choices(words) => {
                let elements = list(text)?;
                for element in &elements {
                    check_word(words, element)?;
                }
                Ok(Value::List(elements))
            }
        }
    }
}

impl KafkaType {
    /// Its name, in lower case.
    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

fn finite(text: &str) -> Result<f64, String> {
    text.parse::<f64>().ok().filter(|number| number.is_finite()).ok_or_else(|| "must be a number".into())
}

fn list(text: &str) -> Result<Vec<String>, String> {
    let mut elements: Vec<String> = Vec::new();
    if text.is_empty() {
        return Ok(elements);
    }

    for element in text.split(',').map(str::trim) {
        if element.is_empty() {
            return Err("must not have an empty element".into());
        }
        if elements.iter().all(|other| other != element) {
            elements.push(element.to_owned());
        }
    }
    Ok(elements)
}

/// Requires `text` to be one of `words`.
///
/// # Errors
/// The reason, as the end of a sentence that starts with the value.
pub fn check_word(words: &[&str], text: &str) -> Result<(), String> {
    if words.contains(&text) { Ok(()) } else { Err(format!("must be one of {}", words.join(", "))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(ty: KeyType, text: &str, expected: Result<Value, &str>) {
        assert_eq!(ty.parse("key", text), expected.map_err(str::to_owned), "{text:?}");
    }

    #[test]
    fn every_type_parses_its_values_and_rejects_others() {
        check(KeyType::Boolean, "TRUE", Ok(Value::Boolean(true)));
        check(KeyType::Boolean, "yes", Err("must be true or false"));
        check(KeyType::INT, "2147483648", Err("must be between -2147483648 and 2147483647"));
        check(KeyType::LONG, "9223372036854775807", Ok(Value::Integer(i64::MAX)));
        check(KeyType::LONG, "9223372036854775808", Err("must be a whole number"));
        check(KeyType::Double, "NaN", Err("must be a number"));
        check(KeyType::List, "", Ok(Value::List(vec![])));
        check(KeyType::List, "a, b", Ok(Value::List(vec!["a".into(), "b".into()])));
        check(KeyType::List, "a,,b", Err("must not have an empty element"));
        check(KeyType::List, "a,b,a", Ok(Value::List(vec!["a".into(), "b".into()])));
    }

    #[test]
    fn a_value_outside_the_range_is_rejected() {
        check(KeyType::Short(1, SHORT_MAX), "32768", Err("must be between 1 and 32767"));
        check(KeyType::Integer(1, INT_MAX), "0", Err("must be at least 1"));
        check(KeyType::Integer(1, 17), "18", Err("must be between 1 and 17"));
        check(KeyType::Fraction, "1.1", Err("must be between 0 and 1"));
        check(KeyType::Choice(&["a", "b"]), "c", Err("must be one of a, b"));
        check(KeyType::Choices(&["a", "b"]), "a,c", Err("must be one of a, b"));
    }

    #[test]
    fn an_integer_with_wide_bounds_is_a_long_to_clients() {
        assert_eq!(KeyType::Integer(0, INT_MAX).in_kafka(), KafkaType::Int);
        assert_eq!(KeyType::Integer(0, INT_MAX + 1).in_kafka(), KafkaType::Long);
        assert_eq!(KeyType::Long(0, 1).in_kafka(), KafkaType::Long);
    }
}
