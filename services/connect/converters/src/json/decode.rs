//! JSON text to values, in one pass.
//!
//! Where a value does not have its schema's type, the result is Java's: false for a boolean, 0 for a number, null for a
//! string or bytes, and the low bits of an integer that is too large. The decoder notes that as a [`Loss`].

use std::collections::HashMap;

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use highwater_calendar::DAY_MS;
use highwater_connect_api::model::{CodecError, Decimal, Kind, Struct, Type, Value};
use highwater_formats::DEPTH_MAX;

use super::Options;
use super::lexer::{Lexer, Token};

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));

/// The bytes that missing fields and defaults may add to any record, and for each byte of its text.
pub(super) const FILLED_BYTES_FREE: usize = 16 << 20;
const FILLED_BYTES_PER_BYTE: usize = 64;

const CHANGED_VALUE: &str = "changed a value that has the wrong type or is out of range";

type Read<T> = Result<T, CodecError>;

pub(super) struct Decoder<'a, 's> {
    pub lexer: Lexer<'a>,
    structs: &'s [Struct],
    /// Whether an integer without a schema that exceeds 64 bits is an error.
    pub is_exact: bool,
    options: Options,
    /// Whether an optional value that is null stays null, whatever the options say.
    pub(super) keeps_nulls: bool,
    pub filled_bytes_left: usize,
    /// Whether a required string or bytes of another type are an error. In Java they are only in a struct or a default.
    pub is_validating: bool,
    /// The first loss so far.
    pub loss: Option<Loss>,
}

/// A part of the text that the value lacks or misrepresents.
#[derive(Debug)]
pub(super) struct Loss {
    /// What the converter has done, as in "has dropped a member".
    pub action: &'static str,
    /// The innermost field of a struct that it is in.
    pub field: Option<String>,
}

impl<'a, 's> Decoder<'a, 's> {
    pub(super) fn new(mut lexer: Lexer<'a>, structs: &'s [Struct], options: Options) -> Self {
        let filled_bytes_left = FILLED_BYTES_FREE + FILLED_BYTES_PER_BYTE * lexer.rest().len();
        Self {
            lexer,
            structs,
            is_exact: false,
            options,
            keeps_nulls: false,
            filled_bytes_left,
            is_validating: false,
            loss: None,
        }
    }

    pub(super) fn schemaless(&mut self, depth: usize) -> Read<Value> {
        Ok(match self.lexer.token()? {
            Token::Null => Value::Null,
            Token::Boolean(value) => Value::Boolean(value),
            Token::Integer(text) if self.is_exact => {
                Value::Int64(text.parse().map_err(|_| CodecError::new("an integer has more than 64 bits"))?)
            }
            token @ Token::Integer(_) => self.scalar(&Kind::Int64, token)?,
            token @ Token::Real(_) => self.scalar(&Kind::Float64, token)?,
            Token::String(text) => Value::String(text.into_owned()),
            Token::Array | Token::Object if depth >= DEPTH_MAX => return Err(CodecError::too_deep()),
            Token::Array => Value::Array(self.elements(|decoder| decoder.schemaless(depth + 1))?),
            Token::Object => Value::Map(self.members(|decoder| decoder.schemaless(depth + 1))?),
        })
    }

    pub(super) fn value(&mut self, ty: &Type, depth: usize) -> Read<Value> {
        let token = self.lexer.token()?;
        match (&ty.kind, &token) {
            (_, Token::Null) => self.null(ty),
            (_, Token::Array | Token::Object) if depth >= DEPTH_MAX => Err(CodecError::too_deep()),
            (Kind::Struct(id), Token::Object) => self.fields(&self.structs[id.index()], depth + 1),
            (Kind::Array(item), Token::Array) => {
                self.elements(|decoder| decoder.value(item, depth + 1)).map(Value::Array)
            }
            (Kind::Array(item), Token::Object) => {
                self.note_loss(CHANGED_VALUE);
                let entries = self.members(|decoder| decoder.value(item, depth + 1))?;
                Ok(Value::Array(entries.into_iter().map(|(_, value)| value).collect()))
            }
            (Kind::Map(key, item), Token::Object) if key.kind == Kind::String => {
                self.members(|decoder| decoder.value(item, depth + 1)).map(Value::Map)
            }
            (Kind::Map(key, item), Token::Array) if key.kind != Kind::String => {
                Ok(Value::Map(distinct(self.elements(|decoder| decoder.pair(key, item, depth + 1))?)))
            }
            _ => {
                self.lexer.skip_parts(&token, depth)?;
                match self.scalar(&ty.kind, token)? {
                    Value::Null if self.is_validating && !ty.optional => Err(mismatch("a string")),
                    value => Ok(value),
                }
            }
        }
    }

    #[inline]
    fn scalar(&mut self, kind: &Kind, token: Token<'_>) -> Read<Value> {
        if !fits(kind, &token) {
            self.note_loss(CHANGED_VALUE);
        }

        let is_number = matches!(token, Token::Integer(_) | Token::Real(_));
        let value = scalar(kind, token)?;
        if is_number && is_infinite(&value) {
            self.note_loss(CHANGED_VALUE);
        }
        Ok(value)
    }

    #[cold]
    fn note_loss(&mut self, action: &'static str) {
        self.loss.get_or_insert(Loss { action, field: None });
    }

    /// Attributes a loss that has no field yet.
    fn locate_loss(&mut self, field: &str) {
        if let Some(loss) = &mut self.loss {
            loss.field.get_or_insert_with(|| field.to_owned());
        }
    }

    fn null(&mut self, ty: &Type) -> Read<Value> {
        self.fill(ty, self.keeps_nulls && ty.optional)
    }

    /// What a value that is null or missing is read as.
    fn fill(&mut self, ty: &Type, stays_null: bool) -> Read<Value> {
        let value = match &ty.default {
            Some(default) if self.options.replaces_null_with_default && !stays_null => default,
            _ if ty.optional => &Value::Null,
            _ => return Err(CodecError::new("a required value is null or missing")),
        };

        let left = self.filled_bytes_left.checked_sub(size(value));
        self.filled_bytes_left = left.ok_or_else(|| CodecError::new("the value is too large with its defaults"))?;
        Ok(value.clone())
    }

    fn fields(&mut self, definition: &Struct, depth: usize) -> Read<Value> {
        let was_validating = std::mem::replace(&mut self.is_validating, true);
        let fields = definition.fields();

        // Members usually come in the order of the fields. The others wait in `displaced`.
        let mut values = Vec::with_capacity(fields.len());
        let mut displaced = Vec::new();
        while let Some(name) = self.lexer.name()? {
            let is_next = fields.get(values.len()).is_some_and(|field| field.name == name);
            let Some(position) = is_next.then_some(values.len()).or_else(|| definition.position(&name)) else {
                self.lexer.skip_value(depth)?;
                self.note_loss("dropped a member that the schema lacks");
                self.locate_loss(&name);
                continue;
            };
            let value = self.value(&fields[position].ty, depth).map_err(|error| error.in_field(&name))?;
            self.locate_loss(&name);
            if is_next && displaced.is_empty() { values.push(value) } else { displaced.push((position, value)) }
        }

        self.is_validating = was_validating;
        if values.len() == fields.len() && displaced.is_empty() {
            return Ok(Value::Struct(values));
        }

        let mut found: Vec<_> = values.into_iter().map(Some).collect();
        found.resize(fields.len(), None);
        for (position, value) in displaced {
            found[position] = Some(value);
        }
        self.fill_missing(definition, found)
    }

    /// Completes a struct. `found` has the value of each field that the text has.
    fn fill_missing(&mut self, definition: &Struct, found: Vec<Option<Value>>) -> Read<Value> {
        let mut values = Vec::with_capacity(found.len());
        for (value, field) in found.into_iter().zip(definition.fields()) {
            let value = match value {
                Some(value) => value,
                None => self.fill(&field.ty, false).map_err(|error| error.in_field(&field.name))?,
            };
            values.push(value);
        }
        Ok(Value::Struct(values))
    }

    fn elements<T>(&mut self, read: impl Fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let mut items = Vec::new();
        while self.lexer.has_element()? {
            items.push(read(self).map_err(|error| error.in_element(items.len()))?);
        }
        Ok(items)
    }

    fn members(&mut self, read: impl Fn(&mut Self) -> Read<Value>) -> Read<Vec<(Value, Value)>> {
        let mut entries = Vec::new();
        while let Some(name) = self.lexer.name()? {
            entries.push((Value::String(name.into_owned()), read(self)?));
        }
        Ok(distinct(entries))
    }

    fn pair(&mut self, key: &Type, item: &Type, depth: usize) -> Read<(Value, Value)> {
        let not_a_pair = || mismatch("an array of a key and a value");
        if !matches!(self.lexer.token()?, Token::Array) || !self.lexer.has_element()? {
            return Err(not_a_pair());
        }
        let key = self.value(key, depth)?;
        if !self.lexer.has_element()? {
            return Err(not_a_pair());
        }
        let value = self.value(item, depth)?;
        if self.lexer.has_element()? { Err(not_a_pair()) } else { Ok((key, value)) }
    }
}

fn scalar(kind: &Kind, token: Token<'_>) -> Read<Value> {
    Ok(match (kind, token) {
        (Kind::String, Token::String(text)) => Value::String(text.into_owned()),
        (Kind::Bytes, Token::String(text)) => Value::Bytes(base64(&text)?.into()),
        (Kind::String | Kind::Bytes, _) => Value::Null,
        (Kind::Boolean, token) => Value::Boolean(matches!(token, Token::Boolean(true))),
        (Kind::Int8, token) => Value::Int8(integer(&token)? as i8),
        (Kind::Int16, token) => Value::Int16(integer(&token)? as i16),
        (Kind::Int32, token) => Value::Int32(integer(&token)? as i32),
        (Kind::Int64, token) => Value::Int64(integer(&token)?),
        // Java reads a number as a decimal, which has no negative zero.
        (Kind::Float32, token) => Value::Float32(float::<f32>(&token) + 0.0),
        (Kind::Float64, token) => Value::Float64(float::<f64>(&token) + 0.0),
        (Kind::Decimal { .. }, Token::Integer(text) | Token::Real(text)) => Value::Decimal(text.parse()?),
        (Kind::Decimal { scale, .. }, Token::String(text)) if !text.trim().is_empty() => {
            Value::Decimal(Decimal::from_be_bytes(&base64(&text)?, *scale)?)
        }
        (Kind::Decimal { .. }, _) => return Err(mismatch("a decimal")),
        (Kind::Date, Token::Integer(text)) => Value::Date(text.parse().map_err(|_| mismatch("days in 32 bits"))?),
        (Kind::Time, Token::Integer(text)) => {
            let ms = text.parse().ok().filter(|&ms| (0..=DAY_MS).contains(&i64::from(ms)));
            Value::Time(ms.ok_or_else(|| mismatch("the milliseconds of one day"))?)
        }
        (Kind::Timestamp, Token::Integer(text)) => Value::Timestamp(low_bits(text)),
        (Kind::Date | Kind::Time | Kind::Timestamp, _) => return Err(mismatch("an integer")),
        (Kind::Array(_), _) => Value::Array(Vec::new()),
        (Kind::Map(key, _), _) if key.kind != Kind::String => return Err(mismatch("an array of pairs")),
        (Kind::Map(..) | Kind::Struct(_), _) => return Err(mismatch("an object")),
        (Kind::Any | Kind::Enum(_) | Kind::Union(_), _) => unreachable!("Connect's JSON schemas have no such type"),
    })
}

/// Whether a token has the type and the range of `kind`, as far as [`scalar`] does not check that.
fn fits(kind: &Kind, token: &Token<'_>) -> bool {
    match (kind, token) {
        (Kind::String | Kind::Bytes, _) => matches!(token, Token::String(_)),
        (Kind::Boolean, _) => matches!(token, Token::Boolean(_)),
        (Kind::Int8, _) => is_integer::<i8>(token, 2),
        (Kind::Int16, _) => is_integer::<i16>(token, 4),
        (Kind::Int32, _) => is_integer::<i32>(token, 9),
        (Kind::Int64 | Kind::Timestamp, _) => is_integer::<i64>(token, 18),
        (Kind::Float32 | Kind::Float64, Token::String(text)) => matches!(&**text, "NaN" | "Infinity" | "-Infinity"),
        (Kind::Float32 | Kind::Float64, _) => matches!(token, Token::Integer(_) | Token::Real(_)),
        (Kind::Array(_), _) => false,
        _ => true,
    }
}

/// Whether a token is a number that `I` holds exactly. One of up to `safe_digits` need not be parsed for that.
fn is_integer<I: TryFrom<i128>>(token: &Token<'_>, safe_digits: usize) -> bool {
    let number: Option<i128> = match token {
        Token::Integer(text) if text.len() <= safe_digits => return true,
        Token::Integer(text) => text.parse().ok(),
        Token::Real(text) => text.parse::<Decimal>().ok().and_then(|number| number.fit(None, 0).ok()?.unscaled()),
        Token::Null | Token::Boolean(_) | Token::String(_) | Token::Array | Token::Object => None,
    };
    number.is_some_and(|number| I::try_from(number).is_ok())
}

fn is_infinite(value: &Value) -> bool {
    matches!(value, Value::Float32(number) if number.is_infinite())
        || matches!(value, Value::Float64(number) if number.is_infinite())
}

fn mismatch(expected: &str) -> CodecError {
    CodecError::new(format!("the schema requires {expected}"))
}

/// `longValue` of a Jackson node.
fn integer(token: &Token<'_>) -> Read<i64> {
    Ok(match token {
        Token::Integer(text) => low_bits(text),
        Token::Real(text) => low_bits(text.parse::<Decimal>()?.to_string().split('.').next().unwrap_or_default()),
        Token::Null | Token::Boolean(_) | Token::String(_) | Token::Array | Token::Object => 0,
    })
}

/// The low 64 bits of an integer of any length.
fn low_bits(integer: &str) -> i64 {
    let digits = integer.trim_start_matches('-').bytes();
    let magnitude = digits.fold(0_i64, |sum, digit| sum.wrapping_mul(10).wrapping_add((digit - b'0').into()));
    if integer.starts_with('-') { magnitude.wrapping_neg() } else { magnitude }
}

/// Unlike Java, which reads them as 0, this reads the strings that are written for floats that are not finite.
fn float<F: std::str::FromStr + Default>(token: &Token<'_>) -> F {
    match token {
        Token::Integer(text) | Token::Real(text) => text.parse().unwrap_or_default(),
        Token::String(text) if matches!(&**text, "NaN" | "Infinity" | "-Infinity") => text.parse().unwrap_or_default(),
        Token::Null | Token::Boolean(_) | Token::String(_) | Token::Array | Token::Object => F::default(),
    }
}

/// White space may separate groups of four characters.
fn base64(text: &str) -> Read<Vec<u8>> {
    let mut bytes = Vec::new();
    for line in text.split(|character| character <= ' ') {
        BASE64.decode_vec(line, &mut bytes).map_err(|_| mismatch("bytes in Base64"))?;
    }
    Ok(bytes)
}

/// The entries of a map. A repeated key has its first position and its last value.
pub(crate) fn distinct(entries: Vec<(Value, Value)>) -> Vec<(Value, Value)> {
    /// Up to here, comparing all pairs is faster than hashing.
    const SMALL: usize = 24;
    let is_new = |(index, (key, _)): (usize, &(Value, Value))| entries[..index].iter().all(|(other, _)| other != key);
    if entries.len() <= SMALL && entries.iter().enumerate().all(is_new) {
        return entries;
    }

    // A value has no hash, so a key that is not a string is identified by its debug text.
    let mut positions = HashMap::new();
    let mut targets = Vec::with_capacity(entries.len());
    for (key, _) in &entries {
        let identity = if let Value::String(text) = key { Ok(text) } else { Err(format!("{key:?}")) };
        let next = positions.len();
        targets.push(*positions.entry(identity).or_insert(next));
    }

    let mut unique = Vec::with_capacity(positions.len());
    for (entry, target) in entries.into_iter().zip(targets) {
        if target < unique.len() { unique[target] = entry } else { unique.push(entry) }
    }
    unique
}

/// About the memory that a copy of `value` takes.
fn size(value: &Value) -> usize {
    let owned = match value {
        Value::String(text) => text.len(),
        Value::Array(values) | Value::Struct(values) => values.iter().map(size).sum(),
        Value::Map(entries) => entries.iter().map(|(key, value)| size(key) + size(value)).sum(),
        _ => 0,
    };
    size_of::<Value>() + owned
}
