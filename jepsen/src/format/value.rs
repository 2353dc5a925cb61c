//! The JSON forms of an event's value, and their meaning.

use std::borrow::Cow;
use std::fmt;
use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::{self, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::history::{Name, Polled, Step, Value};

/// A name in a file: a string, or a number in its place.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Named<'a>(pub Name<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for Named<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let name = match from.deserialize_any(ScalarVisitor("a name: a string or an integer"))? {
            Value::Number(number) => Cow::Owned(number.to_string()),
            Value::Text(text) => text,
        };
        Ok(Named(name))
    }
}

/// What a record holds.
struct Scalar<'a>(Value<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for Scalar<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(ScalarVisitor("a value: a string or an integer")).map(Scalar)
    }
}

struct ScalarVisitor(&'static str);

impl<'de> Visitor<'de> for ScalarVisitor {
    type Value = Value<'de>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.0)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Value<'de>, E> {
        Ok(Value::Number(number))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Value<'de>, E> {
        i64::try_from(number)
            .map(Value::Number)
            .map_err(|_| E::custom(format!("{number} is too large: integers have 64 bits")))
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Value<'de>, E> {
        Ok(Value::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value<'de>, E> {
        Ok(Value::Text(Cow::Owned(text.to_owned())))
    }
}

/// An object whose members may have any names, in the order of the file.
#[derive(Debug)]
pub struct Members<'a, V>(pub Vec<(Name<'a>, V)>);

impl<V> Default for Members<'_, V> {
    fn default() -> Self {
        Members(Vec::new())
    }
}

impl<'de: 'a, 'a, V: Deserialize<'de>> Deserialize<'de> for Members<'a, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(MembersVisitor(PhantomData)).map(Members)
    }
}

struct MembersVisitor<V>(PhantomData<V>);

impl<'de, V: Deserialize<'de>> Visitor<'de> for MembersVisitor<V> {
    type Value = Vec<(Name<'de>, V)>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object with a member for each partition or setting")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((Named(name), value)) = map.next_entry()? {
            members.push((name, value));
        }
        Ok(members)
    }
}

/// `["send", key, value]`, `["send", key, [offset, value]]`, `["poll"]` or `["poll", {key: [[offset, value], …]}]`.
pub struct FileStep<'a>(pub Step<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for FileStep<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_seq(StepVisitor).map(FileStep)
    }
}

struct StepVisitor;

impl<'de> Visitor<'de> for StepVisitor {
    type Value = Step<'de>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(r#"["send", partition, value] or ["poll", {partition: [[offset, value], …]}]"#)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Step<'de>, A::Error> {
        let Some(Named(verb)) = parts.next_element()? else { return Err(de::Error::invalid_length(0, &self)) };
        let step = match &*verb {
            "send" => {
                let Some(Named(key)) = parts.next_element()? else { return Err(de::Error::invalid_length(1, &self)) };
                let Some(Payload(offset, value)) = parts.next_element()? else {
                    return Err(de::Error::invalid_length(2, &self));
                };
                Step::Send { key, value, offset }
            }
            "poll" => {
                let polled = parts.next_element::<Option<Members<'de, Vec<PolledRecord<'de>>>>>()?.flatten();
                let records = |(key, records): (_, Vec<PolledRecord<'de>>)| {
                    (key, records.into_iter().map(|PolledRecord(record)| record).collect())
                };
                Step::Poll(polled.unwrap_or_default().0.into_iter().map(records).collect())
            }
            other => return Err(de::Error::custom(format!("{other:?} is neither \"send\" nor \"poll\""))),
        };
        if parts.next_element::<IgnoredAny>()?.is_some() {
            return Err(de::Error::custom(format!("something follows a complete \"{verb}\"")));
        }
        Ok(step)
    }
}

struct PolledRecord<'a>(Polled<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for PolledRecord<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (offset, Scalar(value)) = Deserialize::deserialize(from)?;
        Ok(PolledRecord((offset, value)))
    }
}

/// What is sent: a value, or its offset and the value.
struct Payload<'a>(Option<i64>, Value<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for Payload<'a> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(PayloadVisitor)
    }
}

struct PayloadVisitor;

const PAYLOAD: ScalarVisitor = ScalarVisitor("a value, or its offset and the value");

impl<'de> Visitor<'de> for PayloadVisitor {
    type Value = Payload<'de>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        PAYLOAD.expecting(out)
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Payload<'de>, E> {
        PAYLOAD.visit_i64(number).map(|value| Payload(None, value))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Payload<'de>, E> {
        PAYLOAD.visit_u64(number).map(|value| Payload(None, value))
    }

    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Payload<'de>, E> {
        PAYLOAD.visit_borrowed_str(text).map(|value| Payload(None, value))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Payload<'de>, E> {
        PAYLOAD.visit_str(text).map(|value| Payload(None, value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, parts: A) -> Result<Payload<'de>, A::Error> {
        let (offset, Scalar(value)) = Deserialize::deserialize(de::value::SeqAccessDeserializer::new(parts))?;
        Ok(Payload(offset, value))
    }
}
