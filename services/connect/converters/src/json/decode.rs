//! JSON text to values, in one pass.

use std::collections::HashMap;

use highwater_connect_api::model::{CodecError, Kind, Struct, Type, Value};
use highwater_formats::DEPTH_MAX;

use super::Options;
use super::lexer::{Lexer, Token};
use super::scalar::{self, mismatch};

/// The bytes that missing fields and defaults may add to any record, and for each byte of its text.
pub(super) const FILLED_BYTES_FREE: usize = 16 << 20;
const FILLED_BYTES_PER_BYTE: usize = 64;

type Read<T> = Result<T, CodecError>;

pub(super) struct Decoder<'a, 's> {
    pub lexer: Lexer<'a>,
    structs: &'s [Struct],
    options: Options,
    /// Whether an optional value that is null stays null, whatever the options say.
    pub(super) keeps_nulls: bool,
    pub filled_bytes_left: usize,
    /// Whether a member that its struct lacks is skipped. Otherwise it is an error, unless it is null.
    pub drops_unknown_fields: bool,
    /// Whether the error is about such a member.
    pub has_unknown_field: bool,
}

impl<'a, 's> Decoder<'a, 's> {
    pub(super) fn new(mut lexer: Lexer<'a>, structs: &'s [Struct], options: Options) -> Self {
        let filled_bytes_left = FILLED_BYTES_FREE + FILLED_BYTES_PER_BYTE * lexer.rest().len();
        Self {
            lexer,
            structs,
            options,
            keeps_nulls: false,
            filled_bytes_left,
            drops_unknown_fields: false,
            has_unknown_field: false,
        }
    }

    pub(super) fn schemaless(&mut self, depth: usize) -> Read<Value> {
        Ok(match self.lexer.token()? {
            Token::Null => Value::Null,
            Token::Boolean(value) => Value::Boolean(value),
            Token::Integer(text) => scalar::schemaless_integer(text)?,
            Token::Real(text) => scalar::schemaless_real(text)?,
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
            (Kind::Map(key, item), Token::Object) if key.kind == Kind::String => {
                self.members(|decoder| decoder.value(item, depth + 1)).map(Value::Map)
            }
            (Kind::Map(key, item), Token::Array) if key.kind != Kind::String => {
                Ok(Value::Map(distinct(self.elements(|decoder| decoder.pair(key, item, depth + 1))?)))
            }
            _ => scalar::typed(&ty.kind, token),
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
        let fields = definition.fields();

        // Members usually come in the order of the fields. The others wait in `displaced`.
        let mut values = Vec::with_capacity(fields.len());
        let mut displaced = Vec::new();
        while let Some(name) = self.lexer.name()? {
            let is_next = fields.get(values.len()).is_some_and(|field| field.name == name);
            let Some(position) = is_next.then_some(values.len()).or_else(|| definition.position(&name)) else {
                self.skip_unknown_field(&name, depth)?;
                continue;
            };
            let value = self.value(&fields[position].ty, depth).map_err(|error| error.in_field(&name))?;
            if is_next && displaced.is_empty() { values.push(value) } else { displaced.push((position, value)) }
        }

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

    fn skip_unknown_field(&mut self, name: &str, depth: usize) -> Read<()> {
        if self.lexer.skip_value(depth)? == b"null" || self.drops_unknown_fields {
            return Ok(());
        }
        self.has_unknown_field = true;
        Err(CodecError::new("the schema lacks the member").in_field(format_args!("{name:.100}")))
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
            let value = read(self).map_err(|error| error.in_field(format_args!("{name:.100}")))?;
            entries.push((Value::String(name.into_owned()), value));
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
