//! `ALTER QUERY ... ON ERROR` and `SKIP RECORD`, with which a query continues after a stop, and its dead letters.
//!
//! Both statements store the query again with another field. Servers of version 0.1.6 ignore that field, and skip as
//! they always do.

use highwater_sql_syntax::ast::{Control, Handling, Name};
use highwater_sql_syntax::{Result, fail};
use highwater_streams_engine::{RawRecord, RecordPlace};

use super::authorizer::Authorizer;
use super::context::StatementContext;
use super::define::Definition;
use crate::on_error::value_of;
use crate::{Access, Change, ON_ERROR, PersistentQuery, Platform, dead_letter_topic};

/// The most records that a query remembers to skip. It has committed past the older ones, or names them again.
const SKIPPED_MAX: usize = 100;

pub(super) fn define(context: StatementContext<'_>, id: &Name, handling: &Handling) -> Result<Definition> {
    let StatementContext { platform, catalog, .. } = context;
    let mut query = PersistentQuery::clone(catalog.visible_query(platform, id)?);
    Authorizer::new(platform, catalog).authorize_control(Control::Pause, &query)?;

    match handling {
        Handling::OnError(choice) => {
            query.properties.insert(ON_ERROR.to_owned(), value_of(*choice).to_owned());
        }
        Handling::SkipRecord { topic, partition, offset } => {
            let is_internal = topic.contains(&format!("{}-", query.id));
            if !is_internal && !query.plan()?.root.sources().iter().any(|source| source.topic == *topic) {
                fail!(id.span => "the query does not read the topic {topic}");
            }

            let place = RecordPlace { topic: topic.clone(), partition: *partition, offset: *offset };
            query.skipped_records.retain(|earlier| *earlier != place);
            query.skipped_records.push(place);
            if query.skipped_records.len() > SKIPPED_MAX {
                query.skipped_records.remove(0);
            }
        }
    }

    let id = query.id.clone();
    Ok(Definition::new(("query", &id, "alter"), "Query altered.", vec![Change::PutQuery(query)]))
}

/// The dead-letter topic of a query.
pub(super) fn letters_of(platform: &dyn Platform, query: &PersistentQuery) -> String {
    dead_letter_topic(&application_of(platform, query))
}

/// The topic of a dead letter's record, unless that is an internal one. The query may have stopped reading it since.
pub(super) fn source_of_letter(platform: &dyn Platform, query: &PersistentQuery, letter: &RawRecord) -> Option<String> {
    // The record's own headers come first.
    let (_, topic) = letter.headers.iter().rfind(|(name, _)| name == "__streams.errors.topic")?;
    let topic = String::from_utf8_lossy(topic.as_deref()?);
    let is_internal = topic.starts_with(&format!("{}-", application_of(platform, query)));
    (!is_internal).then(|| topic.into_owned())
}

fn application_of(platform: &dyn Platform, query: &PersistentQuery) -> String {
    // Without a server, a query's application has its id.
    platform.server().map_or_else(|| query.id.clone(), |server| server.application(&query.id))
}

/// Fails unless the caller may see the records that a query reads, as its errors and dead letters show them.
pub(super) fn authorize_inputs(platform: &dyn Platform, query: &PersistentQuery) -> Result<()> {
    for source in query.plan()?.root.sources() {
        platform.authorize(&source.topic, Access::Read)?;
    }
    Ok(())
}

/// Fails unless the caller may read a query's dead letters, which have its records and its results.
pub(super) fn authorize_letters(context: StatementContext<'_>, query: &PersistentQuery) -> Result<()> {
    if let Some(topic) = context.catalog.sink_topic(query) {
        context.platform.authorize(topic, Access::Read)?;
    }
    authorize_inputs(context.platform, query)
}
