//! Plans the queries of a queries file so that every server and every start finds the same state.
//!
//! A file is planned again at each start. What a plan depends on besides the file is therefore chosen once, and stored:
//!
//! | Key | Value |
//! |---|---|
//! | `layout/QUERY` | The [`Layout`] that the query starts from |
//! | `source/QUERY/SOURCE/HASH` | The [`Shape`] that the registry first gave to a source with these statements |
//! | `sink/QUERY/TOPIC/N` | The hash of the query's Nth definition of a table. The topic had no rows of another one, or the user has accepted them |

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_sql_syntax::{Error, Result, fail};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::OLD_ROWS_PROPERTY;
use super::context::StatementContext;
use super::define::Definition;
use crate::catalog::REVERT_ADVICE;
use crate::codec::debezium;
use crate::plan::{Layout, Sink};
use crate::source::{Column, Format};
use crate::{Catalog, Change, FileChoices, PersistentQuery, Platform, Source, topics};

/// Plans one statement's query in a context, without any effect.
pub(super) type Planning<'a> = &'a dyn Fn(StatementContext<'_>) -> Result<Definition>;

/// What a source may take from the latest schemas in the registry.
#[derive(Serialize, Deserialize)]
struct Shape {
    columns: Vec<Column>,
    key: Format,
    value: Format,
}

/// Plans a query with its stored choices, and makes those that are missing.
pub(super) fn define(context: StatementContext<'_>, plan: Planning<'_>) -> Result<Definition> {
    // The id of an `INSERT` follows from its plan.
    let oldest = Layout::oldest_of_file();
    let mut definition = plan(StatementContext { file_layout: Some(&oldest), ..context })?;
    let Some(choices) = context.platform.file_choices() else { return Ok(definition) };

    let layout = layout_of(context.platform, choices, query_of(&definition))?;
    let context = StatementContext { file_layout: Some(&layout), ..context };
    if layout != oldest {
        definition = plan(context)?;
    }

    let mut definition = with_first_columns(context, choices, plan, definition)?;
    let obstacle = check_sink(context, choices, &definition)?;
    for change in &mut definition.changes {
        if let Change::PutQuery(query) = change {
            query.obstacle.clone_from(&obstacle);
        }
    }
    Ok(definition)
}

/// Plans a query again if the registry has changed the columns of its sources since its first start.
fn with_first_columns(
    context: StatementContext<'_>,
    choices: &dyn FileChoices,
    plan: Planning<'_>,
    definition: Definition,
) -> Result<Definition> {
    // A stream's query without state can follow the latest schemas.
    let latest = query_of(&definition).plan()?;
    if latest.state_hash().is_none() && latest.result_hash().is_none() {
        return Ok(definition);
    }
    let first = with_first_shapes(context.catalog, choices, query_of(&definition))?;
    if first.sources == context.catalog.sources {
        return Ok(definition);
    }

    // An edited statement may need a newer column. The hashes then decide whether its query continues.
    Ok(plan(StatementContext { catalog: &first, ..context }).unwrap_or(definition))
}

fn query_of(definition: &Definition) -> &PersistentQuery {
    let mut changes = definition.changes.iter();
    let query = changes.find_map(|change| if let Change::PutQuery(query) = change { Some(query) } else { None });
    query.expect("the statement creates a query")
}

/// Fails if a query that starts anew would add its rows to those of another definition, unless that is accepted. For
/// one that has run before, it returns the error instead, so that the file's other queries keep running.
fn check_sink(
    context: StatementContext<'_>,
    choices: &dyn FileChoices,
    definition: &Definition,
) -> Result<Option<String>> {
    let query = query_of(definition);
    let plan = query.plan()?;
    let Some((hash, Sink { source: sink, .. })) = plan.result_hash().zip(plan.sink.as_ref()) else { return Ok(None) };
    let hash = format!("{hash:08x}");

    let key = |number: usize| format!("sink/{}/{}/{number}", query.id, sink.topic);
    let mut earlier = Vec::new();
    while let Some(hash) = choices.find(&key(earlier.len()))? {
        earlier.push(hash);
    }
    if earlier.last() == Some(&hash) {
        return Ok(None);
    }

    // The rows are checked first, since another server may start the query meanwhile.
    let is_accepted = context.session.flag(OLD_ROWS_PROPERTY) == Some(true);
    let has_rows = definition.new_topic.is_none()
        && !topics::filled_partitions(context.platform, &sink.topic, sink.partitions)?.is_empty();
    if has_rows && !is_accepted {
        let problem = format!(
            "the table would mix the rows of two definitions, since {} is new or was edited, and the topic {} has \
             records",
            query.id, sink.topic
        );
        if !choices.has_started(&query.id)? {
            fail!(
                "{problem}. To compute all rows again, set another KAFKA_TOPIC. To keep the old ones, put SET \
                 '{OLD_ROWS_PROPERTY}' = 'true'; before the statement"
            );
        }

        // It writes no row, so its hash is not kept.
        if !earlier.is_empty() {
            return Ok(Some(format!("{problem}: {REVERT_ADVICE}")));
        }
    }

    choices.choose(&key(earlier.len()), &hash)?;
    Ok(None)
}

/// A server stores a query's layout before it starts it. So one that has started without it has the oldest.
fn layout_of(platform: &dyn Platform, choices: &dyn FileChoices, query: &PersistentQuery) -> Result<Layout> {
    choose(choices, &format!("layout/{}", query.id), || {
        if choices.has_started(&query.id)? {
            return Ok(Layout::oldest_of_file());
        }
        let checked_events = debezium::check_newest_events(&query.plan()?, platform)?;
        Ok(Layout { checked_events, ..Layout::newest_of_file() })
    })
}

/// The catalog in which a query's sources have the columns that the registry gave them at the query's first start.
fn with_first_shapes(catalog: &Catalog, choices: &dyn FileChoices, query: &PersistentQuery) -> Result<Catalog> {
    let mut first = catalog.clone();
    for source in query.sources.iter().filter_map(|name| catalog.sources.get(name)) {
        let lineage = lineage(catalog, source);
        if lineage.iter().all(|source| source.key.schema_id.is_none() && source.value.schema_id.is_none()) {
            continue;
        }

        // An edit of a declaration is meant to take effect.
        let statements: Vec<_> = lineage.iter().flat_map(|source| source.statement.split_whitespace()).collect();
        let hash = crc32fast::hash(statements.join(" ").as_bytes());
        let latest =
            || Ok(Shape { columns: source.columns.clone(), key: source.key.clone(), value: source.value.clone() });
        let Shape { columns, key, value } =
            choose(choices, &format!("source/{}/{}/{hash:08x}", query.id, source.name), latest)?;
        first.sources.insert(source.name.clone(), Arc::new(Source { columns, key, value, ..Source::clone(source) }));
    }
    Ok(first)
}

/// A source, and all that its columns are derived from.
fn lineage<'a>(catalog: &'a Catalog, source: &'a Source) -> Vec<&'a Source> {
    let mut lineage = Vec::new();
    let mut seen = BTreeSet::new();
    let mut pending = vec![source];
    while let Some(next) = pending.pop() {
        if !seen.insert(&next.name) {
            continue;
        }
        lineage.push(next);

        let inputs = catalog.creating_query(&next.name).into_iter().flat_map(|query| &query.sources);
        pending.extend(inputs.filter_map(|name| catalog.sources.get(name)).map(|input| &**input));
    }
    lineage
}

fn choose<T: Serialize + DeserializeOwned>(
    choices: &dyn FileChoices,
    key: &str,
    propose: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let chosen = match choices.find(key)? {
        Some(chosen) => chosen,
        None => choices.choose(key, &serde_json::to_string(&propose()?).map_err(Error::new)?)?,
    };
    serde_json::from_str(&chosen)
        .map_err(|error| Error::new(format_args!("the stored choice {key} cannot be read: {error}")))
}
