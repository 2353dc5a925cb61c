//! The write model strategies, which decide the statement for a record.

use highwater_connect_api::{Config, Error, Problem, Record, Result};
use mongodb::bson::{Bson, DateTime, Document, doc};

use crate::convert::{Documents, Part};
use crate::envelope::{Envelopes, HANDLER, Placeholder};
use crate::id::{ID, IdStrategy};
use crate::keys::{Checked, given, simple_name, unknown_class};
use crate::processor::{CHAIN, Chain};
use crate::statement::{Filter, Statement};

const WRITE_STRATEGY: &str = "writemodel.strategy";
const DELETE_STRATEGY: &str = "delete.writemodel.strategy";
const DELETES: &str = "delete.on.null.values";

/// What the records of a topic are.
pub(crate) enum Model {
    Documents(Strategies),
    Changes(Envelopes),
}

/// How plain documents are identified, changed and written.
pub(crate) struct Strategies {
    id: IdStrategy,
    overwrites_id: bool,
    chain: Chain,
    write: Write,
    /// How a tombstone finds the document to delete; `None` if tombstones are rejected.
    tombstones: Option<Lookup>,
    placeholder: Placeholder,
}

#[derive(Clone, Copy)]
enum Write {
    Insert,
    Replace(Lookup),
    Update,
    UpdateWithTimestamps(Lookup),
    DeleteByKey,
    DeleteByBusinessKey,
}

/// What the generated id is compared with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lookup {
    /// The stored `_id`.
    Id,
    /// The stored fields with the names of the id's fields.
    BusinessKey,
}

impl Model {
    pub(crate) fn new(config: &Config) -> Checked<Self> {
        let chain = Chain::new(config)?;
        match given(config, HANDLER) {
            None => Strategies::new(config, chain).map(Self::Documents),
            Some(class) if chain.is_empty() => Envelopes::new(config, class).map(Self::Changes),
            Some(_) => Err(Problem::new(CHAIN, format_args!("would have no effect with {HANDLER}; use transforms"))),
        }
    }

    /// Whether documents stand for rows, and are deleted with them.
    pub(crate) fn mirrors_rows(&self) -> bool {
        match self {
            Self::Documents(strategies) => strategies.tombstones.is_some(),
            Self::Changes(_) => true,
        }
    }

    /// The statement for a record; `None` if the record changes no document.
    pub(crate) fn statement(&self, record: &Record, documents: Documents) -> Result<Option<Statement>> {
        match self {
            Self::Documents(strategies) => strategies.statement(record, documents).map(Some),
            Self::Changes(envelopes) => envelopes.statement(documents),
        }
    }
}

impl Strategies {
    fn new(config: &Config, chain: Chain) -> Checked<Self> {
        let id = IdStrategy::new(config)?;
        let write = Write::new(config)?;
        let tombstones = config.boolean(DELETES).then(|| tombstone_lookup(config, &id, write)).transpose()?;
        let overwrites_id = config.boolean("document.id.strategy.overwrite.existing");
        Ok(Self { id, overwrites_id, chain, write, tombstones, placeholder: Placeholder::new(config) })
    }

    fn statement(&self, record: &Record, mut documents: Documents) -> Result<Statement> {
        for processor in &self.chain.before_id {
            processor.apply(record, &mut documents)?;
        }

        let Some(value) = &documents.value else { return self.tombstone(record, &documents) };
        let generates_id = self.overwrites_id || !value.contains_key(ID);
        if generates_id {
            let id = self.generate_id(self.write.lookup(), record, &documents)?;
            documents.value.as_mut().expect("the record is no tombstone").insert(ID, id);
        }

        for processor in &self.chain.after_id {
            processor.apply(record, &mut documents)?;
        }

        let is_write_once = generates_id
            && matches!(self.id, IdStrategy::Position)
            && matches!(self.write, Write::Replace(Lookup::Id) | Write::Update);
        Ok(Statement { is_write_once, ..self.write(documents, is_write_once)? })
    }

    fn write(&self, mut documents: Documents, is_write_once: bool) -> Result<Statement> {
        let mut value = documents.value.take().expect("the record is no tombstone");
        let mut take_filter = |lookup| self.filter(lookup, value.remove(ID));
        match self.write {
            Write::Insert => Statement::insert(&value),
            Write::Replace(lookup) if is_write_once => {
                // A replacement counts as unmodified only if it has the stored bytes, which start with `_id`.
                let id = value.remove(ID);
                let mut whole = doc! { ID: id.clone() };
                whole.extend(value);
                Statement::replace(self.filter(lookup, id)?, whole, &self.placeholder)
            }
            Write::Replace(lookup) => Statement::replace(take_filter(lookup)?, value, &self.placeholder),
            Write::Update => Statement::update(take_filter(Lookup::Id)?, value, Document::new(), &self.placeholder),
            Write::UpdateWithTimestamps(lookup) => {
                let filter = take_filter(lookup)?;
                let now = DateTime::now();
                value.insert("_modifiedTS", now);
                Statement::update(filter, value, doc! { "_insertedTS": now }, &self.placeholder)
            }
            Write::DeleteByBusinessKey => Statement::delete(take_filter(Lookup::BusinessKey)?),
            Write::DeleteByKey => {
                let key = documents.required(Part::Key)?.clone();
                Statement::delete(if key.contains_key(ID) {
                    Filter::by_fields(key)?
                } else {
                    Filter::by_id(key.into())?
                })
            }
        }
    }

    fn tombstone(&self, record: &Record, documents: &Documents) -> Result<Statement> {
        let Some(lookup) = self.tombstones else {
            return Err(Error::data("the record is a tombstone").with_remedy(format_args!(
                "Set {DELETES}=true, or drop tombstones with the transform Filter and the predicate RecordIsTombstone."
            )));
        };
        Statement::delete(self.filter(lookup, Some(self.generate_id(lookup, record, documents)?))?)
    }

    fn generate_id(&self, lookup: Lookup, record: &Record, documents: &Documents) -> Result<Bson> {
        let id = self.id.generate(record, documents)?;
        if lookup == Lookup::BusinessKey
            && let IdStrategy::Partial(part, projection) = &self.id
            && let Some(path) = projection.missing_path(&id)
        {
            let cause = format!("the {part} lacks {path}, so its business key would match other records' documents");
            return Err(
                Error::data(cause).with_remedy("Send the field even if it is null, or skip with errors.tolerance=all.")
            );
        }
        Ok(id)
    }

    fn filter(&self, lookup: Lookup, id: Option<Bson>) -> Result<Filter> {
        let is_partial = matches!(self.id, IdStrategy::Partial(..));
        match (lookup, id) {
            (_, None) => Err(Error::data("a post processor has removed _id")
                .with_remedy(format_args!("List DocumentIdAdder last in {CHAIN}, or keep _id in the projection."))),
            (_, Some(Bson::Null)) => Err(Error::data("_id is null, so records would overwrite each other")
                .with_remedy("Set document.id.strategy.overwrite.existing=true.")),
            (Lookup::Id, Some(id)) => Filter::by_id(id),
            (Lookup::BusinessKey, Some(Bson::Document(key))) if is_partial => Filter::by_leaves(key),
            (Lookup::BusinessKey, Some(Bson::Document(key))) => Filter::by_fields(key),
            (Lookup::BusinessKey, Some(_)) => Err(Error::data("_id is not a document with the business key's fields")
                .with_remedy("Use PartialValueStrategy with document.id.strategy.overwrite.existing=true.")),
        }
    }
}

impl Write {
    fn new(config: &Config) -> Checked<Self> {
        Ok(match simple_name(config.string(WRITE_STRATEGY), "writemodel") {
            "DefaultWriteModelStrategy" | "ReplaceOneDefaultStrategy" => Self::Replace(Lookup::Id),
            "ReplaceOneBusinessKeyStrategy" => Self::Replace(Lookup::BusinessKey),
            "InsertOneDefaultStrategy" => Self::Insert,
            "UpdateOneDefaultStrategy" => Self::Update,
            "UpdateOneTimestampsStrategy" => Self::UpdateWithTimestamps(Lookup::Id),
            "UpdateOneBusinessKeyTimestampStrategy" => Self::UpdateWithTimestamps(Lookup::BusinessKey),
            "DeleteOneDefaultStrategy" => Self::DeleteByKey,
            "DeleteOneBusinessKeyStrategy" => Self::DeleteByBusinessKey,
            other => return Err(unknown_class(WRITE_STRATEGY, other, "ReplaceOneDefaultStrategy")),
        })
    }

    fn lookup(self) -> Lookup {
        match self {
            Self::Replace(lookup) | Self::UpdateWithTimestamps(lookup) => lookup,
            Self::Insert | Self::Update | Self::DeleteByKey => Lookup::Id,
            Self::DeleteByBusinessKey => Lookup::BusinessKey,
        }
    }
}

fn tombstone_lookup(config: &Config, id: &IdStrategy, write: Write) -> Checked<Lookup> {
    match simple_name(config.string(DELETE_STRATEGY), "writemodel") {
        // A document that is written by its business key has a random `_id`, by which no tombstone would find it.
        "DeleteOneDefaultStrategy" if id.is_from_key() => Ok(write.lookup()),
        "DeleteOneDefaultStrategy" => {
            Err(Problem::new(DELETES, "needs a document.id.strategy that reads the key, such as FullKeyStrategy"))
        }
        "DeleteOneTombstoneBusinessKeyStrategy" | "DeleteOneBusinessKeyStrategy" => Ok(Lookup::BusinessKey),
        other => Err(unknown_class(DELETE_STRATEGY, other, "DeleteOneTombstoneBusinessKeyStrategy")),
    }
}
