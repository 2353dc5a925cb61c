//! Checks the records of topics that validate schemas.
//!
//! A [`Validator`] is the set of schemas that each topic has accepted so far. Shards judge batches by a copy of it.
//! What it lacks is looked up in the registry's state, and added.
//!
//! Invariants:
//! * A schema is called unknown only by a state that has every write from before the batch arrived.
//! * A shard never runs a JSON Schema check, since that library may backtrack or panic. Nor does it check large payloads.

mod json_size;
mod lookup;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_base::limits::{RECORD_ERRORS_MAX, VALIDATED_BATCH_BYTES_MAX};
use highwater_formats::SchemaType;
use highwater_formats::framing::{Framed, KEY_HEADER, SchemaRef, VALUE_HEADER};
use highwater_formats::model::{Codec, CodecError};
use highwater_metadata::config::{SchemaValidation, SubjectNameStrategy};
use highwater_metadata::validation::{ProducedBatch, RecordValidator, Verdict};
use highwater_storage::log::RecordError;
use highwater_wire::records::{RecordView, records};

use self::lookup::Lookup;
use crate::api::{Cache, Loader};
use crate::state::State;

/// The most schemas and messages that a validator holds, and the most text that their codecs were built from. When it
/// is full it starts again, empty.
const ACCEPTED_MAX: usize = 10_000;
const TEXT_BYTES_MAX: usize = 16 << 20;
/// The largest payload that a shard checks itself, and the most bytes of one batch. Its other topics wait meanwhile.
const SHARD_PAYLOAD_BYTES_MAX: usize = 64 << 10;
const SHARD_BATCH_BYTES_MAX: usize = 2 << 20;

/// The schemas that each topic has accepted so far. A copy shares the tables of the topics.
#[derive(Clone, Debug, Default)]
pub struct Validator {
    topics: BTreeMap<(Arc<str>, SchemaValidation), Arc<Table>>,
    accepted: usize,
    text_bytes: usize,
}

type Table = BTreeMap<(Part, SchemaRef), Accepted>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Key,
    Value,
}

#[derive(Clone, Debug)]
enum Accepted {
    Schema(Payload),
    /// These messages of a Protobuf schema, by their indexes.
    Messages(BTreeMap<Vec<usize>, Payload>),
}

/// How the payload is checked.
#[derive(Clone, Debug)]
enum Payload {
    Unchecked,
    Checked(Arc<dyn Codec>),
    CheckedByRegistry(Arc<dyn Codec>),
}

/// A key or value that names a schema.
#[derive(Clone, Copy)]
struct Field<'a> {
    part: Part,
    strategy: SubjectNameStrategy,
    framed: Framed<'a>,
}

enum Problem {
    Invalid(String),
    /// No verdict yet: a shard leaves the batch to the registry, and the registry waits for a newer state.
    Unknown,
}

impl Validator {
    /// Judges a batch by the registry's state, and remembers the schemas that it accepts. Unless the state is
    /// confirmed, a schema that it lacks makes the verdict unknown.
    pub(crate) fn learn(
        &mut self,
        batch: &ProducedBatch,
        state: &State,
        cache: &mut Cache,
        is_confirmed: bool,
    ) -> Verdict {
        if self.accepted > ACCEPTED_MAX || self.text_bytes > TEXT_BYTES_MAX {
            *self = Self::default();
        }

        let mut lookup = Lookup { batch, state, loader: Loader::new(state, cache) };
        let key = (Arc::clone(&batch.topic), batch.rules);
        let mut table = self.topics.remove(&key).unwrap_or_default();
        let verdict = judge(batch, |field| {
            if matches!(field.find(&table), Err(Problem::Unknown)) {
                let (accepted, text_bytes) = lookup.accept(field).map_err(|problem| problem.unless(is_confirmed))?;
                add(Arc::make_mut(&mut table), field, accepted);
                self.accepted += 1;
                self.text_bytes += text_bytes;
            }
            match field.find(&table)? {
                (Payload::Unchecked, _) => Ok(()),
                (Payload::Checked(codec), payload) => field.check(&**codec, payload),
                (Payload::CheckedByRegistry(codec), payload) => {
                    json_size::check(payload).map_err(|error| Problem::Invalid(error.to_string()))?;
                    field.check(&**codec, payload)
                }
            }
        });

        if !table.is_empty() {
            self.topics.insert(key, table);
        }
        verdict
    }

    /// The number of schemas and messages that it holds.
    pub(crate) fn len(&self) -> usize {
        self.accepted
    }
}

impl RecordValidator for Validator {
    fn validate(&self, batch: &ProducedBatch) -> Verdict {
        let empty = Table::new();
        let table = self.topics.get(&(Arc::clone(&batch.topic), batch.rules)).map_or(&empty, |table| table);

        // Nearly all records of a batch have the same schemas.
        let mut passed = [None; 2];
        let mut checked_bytes = 0;
        judge(batch, |field| {
            if passed[field.part as usize] == Some(field.framed.schema) {
                return Ok(());
            }
            if let Some(Accepted::Schema(Payload::Unchecked)) = table.get(&(field.part, field.framed.schema)) {
                passed[field.part as usize] = Some(field.framed.schema);
            }

            match field.find(table)? {
                (Payload::Unchecked, _) => Ok(()),
                (Payload::Checked(codec), payload) => {
                    checked_bytes += payload.len();
                    let is_small = payload.len() <= SHARD_PAYLOAD_BYTES_MAX && checked_bytes <= SHARD_BATCH_BYTES_MAX;
                    if is_small { field.check(&**codec, payload) } else { Err(Problem::Unknown) }
                }
                (Payload::CheckedByRegistry(_), _) => Err(Problem::Unknown),
            }
        })
    }
}

impl Part {
    fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }
}

impl<'a> Field<'a> {
    /// `None` for a null key or value, which has no schema.
    #[inline]
    fn of(record: &RecordView<'a>, part: Part, strategy: SubjectNameStrategy) -> Result<Option<Self>, Problem> {
        let (data, header) = if part == Part::Key { (record.key, KEY_HEADER) } else { (record.value, VALUE_HEADER) };
        let Some(data) = data else { return Ok(None) };
        Ok(Some(Self { part, strategy, framed: Framed::with_header(record.header(header), data)? }))
    }

    /// How its payload is checked, and that payload.
    fn find<'t>(&self, table: &'t Table) -> Result<(&'t Payload, &'a [u8]), Problem> {
        match table.get(&(self.part, self.framed.schema)).ok_or(Problem::Unknown)? {
            Accepted::Schema(check) => Ok((check, self.framed.payload(SchemaType::Avro)?.1)),
            Accepted::Messages(messages) => {
                let (indexes, payload) = self.framed.payload(SchemaType::Protobuf)?;
                Ok((messages.get(&indexes).ok_or(Problem::Unknown)?, payload))
            }
        }
    }

    fn check(&self, codec: &dyn Codec, payload: &[u8]) -> Result<(), Problem> {
        let invalid =
            |error| Problem::Invalid(format!("the payload does not fit the schema {}: {error}", self.framed.schema));
        codec.validate(payload).map_err(invalid)
    }
}

impl Problem {
    /// Turns a rejection into `Unknown` unless the state is confirmed as up to date: a newer one may have the schema.
    fn unless(self, is_confirmed: bool) -> Self {
        if is_confirmed { self } else { Self::Unknown }
    }
}

impl From<CodecError> for Problem {
    fn from(error: CodecError) -> Self {
        Self::Invalid(error.to_string())
    }
}

fn add(table: &mut Table, field: Field<'_>, accepted: Accepted) {
    let key = (field.part, field.framed.schema);
    match (table.get_mut(&key), accepted) {
        (Some(Accepted::Messages(known)), Accepted::Messages(mut more)) => known.append(&mut more),
        (_, accepted) => _ = table.insert(key, accepted),
    }
}

/// Passes every key and value that the topic validates to `check`.
fn judge(batch: &ProducedBatch, mut check: impl FnMut(Field<'_>) -> Result<(), Problem>) -> Verdict {
    let malformed = |index, message| Verdict::Invalid(vec![RecordError { index, message }]);
    let records = match records(&batch.bytes, VALIDATED_BATCH_BYTES_MAX) {
        Ok(records) => records,
        Err(error) => return malformed(0, error.to_string()),
    };

    let mut errors = Vec::new();
    for (index, record) in (0..).zip(records.views()) {
        let Some(record) = record else { return malformed(index, "the record is malformed".to_owned()) };
        for (part, strategy) in [(Part::Key, batch.rules.key), (Part::Value, batch.rules.value)] {
            let Some(strategy) = strategy else { continue };
            match Field::of(&record, part, strategy).and_then(|field| field.map_or(Ok(()), &mut check)) {
                Ok(()) => {}
                Err(Problem::Unknown) => return Verdict::Unknown,
                Err(Problem::Invalid(why)) => {
                    errors.push(RecordError { index, message: format!("{}: {why}", part.name()) });
                    // A record gets at most one error.
                    break;
                }
            }
        }
        if errors.len() == RECORD_ERRORS_MAX {
            break;
        }
    }
    if errors.is_empty() { Verdict::Valid } else { Verdict::Invalid(errors) }
}
