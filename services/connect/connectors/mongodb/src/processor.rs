//! The post processors, which change a record's documents before they are written.

use highwater_connect_api::{Config, Origin, Record, Result};
use mongodb::bson::Document;

use crate::convert::{Documents, Part};
use crate::id::origin;
use crate::keys::{Checked, simple_name, unknown_class};
use crate::projection::{Projection, remove_nulls};
use crate::rename::Renamer;

pub(crate) const CHAIN: &str = "post.processor.chain";

/// `post.processor.chain`, split at `DocumentIdAdder`, which comes first unless it is listed.
#[derive(Default)]
pub(crate) struct Chain {
    pub before_id: Vec<Processor>,
    pub after_id: Vec<Processor>,
}

/// One step of the chain.
pub(crate) enum Processor {
    Project(Part, Projection),
    Rename(Renamer),
    RemoveNulls,
    AddPosition,
}

impl Chain {
    pub(crate) fn new(config: &Config) -> Checked<Self> {
        let mut chain = Self::default();
        for class in config.list(CHAIN) {
            match simple_name(class, "processor") {
                "DocumentIdAdder" => chain.before_id.append(&mut chain.after_id),
                name => chain.after_id.push(Processor::new(config, name)?),
            }
        }
        Ok(chain)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.before_id.is_empty() && self.after_id.is_empty()
    }
}

impl Processor {
    fn new(config: &Config, name: &str) -> Checked<Self> {
        let paths = |part| config.list(&format!("{part}.projection.list"));
        let allow = |part| Self::Project(part, Projection::allowing(&paths(part)));
        let block = |part| Self::Project(part, Projection::blocking(&paths(part)));
        Ok(match name {
            "AllowListKeyProjector" | "WhitelistKeyProjector" => allow(Part::Key),
            "AllowListValueProjector" | "WhitelistValueProjector" => allow(Part::Value),
            "BlockListKeyProjector" | "BlacklistKeyProjector" => block(Part::Key),
            "BlockListValueProjector" | "BlacklistValueProjector" => block(Part::Value),
            "RenameByMapping" => Self::Rename(Renamer::by_mapping(config)?),
            "RenameByRegExp" => Self::Rename(Renamer::by_regexp(config)?),
            "NullFieldValueRemover" => Self::RemoveNulls,
            "KafkaMetaAdder" => Self::AddPosition,
            other => return Err(unknown_class(CHAIN, other, "BlockListValueProjector or RenameByMapping")),
        })
    }

    pub(crate) fn apply(&self, record: &Record, documents: &mut Documents) -> Result<()> {
        for part in [Part::Key, Part::Value] {
            let Some(document) = documents.part_mut(part) else { continue };
            match self {
                Self::Rename(renamer) => renamer.apply(&part.to_string(), document)?,
                Self::Project(target, projection) if part == *target => projection.apply(document),
                Self::RemoveNulls if part == Part::Value => remove_nulls(document),
                Self::AddPosition if part == Part::Value => add_position(record, document),
                Self::Project(..) | Self::RemoveNulls | Self::AddPosition => {}
            }
        }
        Ok(())
    }
}

fn add_position(record: &Record, document: &mut Document) {
    let Origin { partition, offset } = origin(record);
    document.insert("topic-partition-offset", format!("{}-{}-{offset}", record.topic, partition.index.0));
    if let Some(timestamp) = record.timestamp {
        document.insert("CREATE_TIME", timestamp);
    }
}
