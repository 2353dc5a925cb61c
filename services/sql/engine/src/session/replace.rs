//! What `CREATE OR REPLACE` may change. A new version of a query continues from the state and offsets of the old one.
//!
//! A *signature* describes one piece of a plan's state as text. The old and the new plan must have the same signatures.

use highwater_sql_expr::Expr;
use highwater_sql_syntax::ast::{Role, SourceKind};
use highwater_sql_syntax::{Result, fail};

use crate::explain::list;
use crate::plan::{Operation, OverFunction, Step};
use crate::source::{Column, Encoding, Part};
use crate::{PersistentQuery, Plan, Source};

impl Plan {
    /// A hash of its signatures, if it has state besides offsets. A query of a queries file commits it, so the texts of
    /// the signatures are a stored format.
    pub fn state_hash(&self) -> Option<u32> {
        let mut signatures = state_signatures(self);
        signatures.extend(self.root.recomputed().into_iter().map(Expr::to_string));
        let scans = self.root.steps().into_iter().filter(|step| step.inputs.is_empty()).count();
        if signatures.len() <= scans {
            return None;
        }

        // A server that plans the same statement with the oldest layout must not continue from this state.
        if self.layout.traces_sources {
            signatures.push("rows that name their sources".to_owned());
        }
        Some(crc32fast::hash(signatures.join("\n").as_bytes()))
    }

    /// A hash of how the rows of its sink are computed and written, if that is a table. It is stored like the hash of
    /// its state.
    pub(crate) fn result_hash(&self) -> Option<u32> {
        let sink = self.sink.as_ref().filter(|sink| sink.source.kind == SourceKind::Table)?;
        let steps = self.root.steps().into_iter().filter(|step| step.operation != Operation::Repartition);
        let columns = self.columns.iter().map(|(name, ty)| format!("{name} {ty}"));

        // A source that is only renamed gives the same rows.
        let describe = |step: &Step| match &step.operation {
            Operation::Scan(source, _) => {
                let time = time_column(source);
                format!("Scan {} {} ({}) at ({time})", source.kind.noun(), source.topic, list(column_names(step)))
            }
            _ => step.to_string(),
        };
        let texts = steps.map(describe).chain(columns).chain([destination(&sink.source)]);
        Some(crc32fast::hash(list(texts).as_bytes()))
    }
}

impl PersistentQuery {
    /// A hash of what its results depend on besides the state's signatures: for a table how its rows are computed,
    /// unless it may have rows of another definition, and for a stream the event times in its state.
    pub fn result_hash(&self, plan: &Plan) -> Option<u32> {
        let times = time_signatures(plan);
        if times.is_empty() {
            return plan.result_hash().filter(|_| !self.has_older_results);
        }
        Some(crc32fast::hash(list(times).as_bytes()))
    }
}

/// The records that the topic has must stay readable.
pub(super) fn check_source(old: &Source, new: &Source) -> Result<()> {
    maybe_reject(old, obstacle(old, new))
}

/// A query's sink must also keep its delimiters and wrapping. A declaration may change them, to correct a mistake.
pub(super) fn check_sink(old: &Source, new: &Source) -> Result<()> {
    check_source(old, new)?;
    maybe_reject(old, sink_obstacle(old, new))
}

/// The state that the query has must keep its meaning.
pub(super) fn check_state(old: &Plan, new: &Plan) -> Result<()> {
    let old = [state_signatures(old), time_signatures(old)].concat();
    let new = [state_signatures(new), time_signatures(new)].concat();
    let Some(at) = (0..old.len().max(new.len())).find(|at| old.get(*at) != new.get(*at)) else { return Ok(()) };

    let old = old.get(at).map_or("nothing", String::as_str);
    let new = new.get(at).map_or("nothing", String::as_str);
    fail!("the query's state cannot be kept. It has {old}; the new query needs {new}. Drop it, or use another name")
}

/// A warning, or for a query that ranks an error, if the new plan may not take out the rows that the old one has added.
pub(super) fn check_old_rows(old: &Plan, new: &Plan) -> Result<Option<String>> {
    let texts = |plan: &Plan| plan.root.recomputed().into_iter().map(Expr::to_string).collect::<Vec<_>>();
    if texts(old) == texts(new) {
        return Ok(None);
    }

    let problem = "a table's rows are filtered differently, so old ones may stay in the result even after they change";
    if new.root.has_ranking() {
        fail!("{problem}. Drop the query, or use another name");
    }
    Ok(Some(format!("From now on {problem}")))
}

fn maybe_reject(old: &Source, obstacle: Option<String>) -> Result<()> {
    match obstacle {
        Some(obstacle) => fail!("{} cannot be replaced: {obstacle}. Drop it, or use another name", old.name),
        None => Ok(()),
    }
}

fn obstacle(old: &Source, new: &Source) -> Option<String> {
    if old.topic != new.topic {
        return Some(format!("its topic is {}", old.topic));
    }
    if old.columns_in(&Role::Key) != new.columns_in(&Role::Key) || old.window != new.window {
        return Some("its key would change".to_owned());
    }
    if old.key.encoding != new.key.encoding || old.value.encoding != new.value.encoding {
        return Some("its format would change".to_owned());
    }

    let encoding = old.value.encoding;
    let is_positional =
        matches!(encoding, Encoding::Delimited | Encoding::Kafka | Encoding::Protobuf | Encoding::ProtobufNosr);
    if is_positional && !new.columns_in(&Role::Value).starts_with(&old.columns_in(&Role::Value)) {
        return Some(format!("{} has its columns by position, so new ones must come last", encoding.name()));
    }

    let is_retyped = |old: &&Column| new.columns.iter().any(|new| new.name == old.name && new.ty != old.ty);
    old.columns.iter().find(is_retyped).map(|column| format!("the column {} is {}", column.name, column.ty))
}

fn sink_obstacle(old: &Source, new: &Source) -> Option<String> {
    for (property, old, new) in [("KEY_DELIMITER", &old.key, &new.key), ("VALUE_DELIMITER", &old.value, &new.value)] {
        if old.encoding == Encoding::Delimited && old.delimiter != new.delimiter {
            return Some(format!("its {property} is {:?}", old.delimiter));
        }
    }

    let is_wrapped = |source: &Source| source.value.is_wrapped(source.columns_in(&Role::Value).len());
    match (is_wrapped(old), is_wrapped(new)) {
        (true, false) => Some("its values are wrapped in records".to_owned()),
        (false, true) => Some("its values are one unwrapped column".to_owned()),
        (true, true) | (false, false) => None,
    }
}

/// Where a sink's rows are, and in which formats.
fn destination(sink: &Source) -> String {
    let formats = [Part::Key, Part::Value].map(|part| {
        let format = sink.format(part);
        let is_wrapped = format.is_wrapped(sink.columns_in(&part.role()).len());
        let delimiter = if format.encoding == Encoding::Delimited { format.delimiter } else { ' ' };
        format!("{} {is_wrapped} {delimiter}", format.encoding.name())
    });
    format!("Sink {} ({})", sink.topic, list(formats))
}

fn state_signatures(plan: &Plan) -> Vec<String> {
    let mut signatures: Vec<_> = plan.root.steps().into_iter().filter_map(state_signature).collect();
    for step in plan.root.steps().into_iter().filter(|_| plan.layout.keeps_captured_rows) {
        if matches!(&step.operation, Operation::Scan(source, _) if source.value.encoding.is_debezium()) {
            signatures.push(format!("captured rows of ({})", list(column_names(step))));
        }
    }
    if plan.sink.as_ref().is_some_and(|sink| sink.is_materialized) {
        let columns = list(plan.columns.iter().map(|(name, ty)| format!("{name} {ty}")));
        signatures.push(format!("a result of ({columns})"));
    }
    signatures
}

/// Where the event times come from that a stream's query has stored. Those of a table are in its result's hash.
fn time_signatures(plan: &Plan) -> Vec<String> {
    if plan.root.kind() == SourceKind::Table {
        return Vec::new();
    }

    let stores_times = |step: &&Step| match &step.operation {
        Operation::Join(join) => join.within.is_some(),
        Operation::Aggregate(aggregation) => aggregation.window.is_some(),
        Operation::Over(_) | Operation::TopN(_) => true,
        _ => false,
    };
    let describe = |source: &Source| {
        let column = source.timestamp.as_ref().map_or_else(|| "ROWTIME".to_owned(), |_| time_column(source));
        format!("the event time of {} from {column}", source.topic)
    };
    plan.root.steps().into_iter().filter(stores_times).flat_map(Step::sources).map(describe).collect()
}

/// A source's `TIMESTAMP` column with its pattern. Empty if it has none.
fn time_column(source: &Source) -> String {
    let parts = source.timestamp.iter().flat_map(|(column, pattern)| [Some(column), pattern.as_ref()]);
    list(parts.flatten())
}

/// What the state of a step means, if it has any, and the rows that it stores or repartitions.
fn state_signature(step: &Step) -> Option<String> {
    let reads_table = step.sources().iter().any(|source| source.kind == SourceKind::Table);
    let is_rekeyed = step
        .steps()
        .iter()
        .any(|step| matches!(step.operation, Operation::Rekey { .. } | Operation::TopN(_) | Operation::WindowRows(_)));
    let rows = list(step.inputs.iter().flat_map(column_names));

    match &step.operation {
        Operation::Scan(source, _) => Some(format!("the position in {}", source.topic)),
        Operation::Aggregate(_) if !reads_table && !is_rekeyed => Some(step.to_string()),
        Operation::Aggregate(_)
        | Operation::Join(_)
        | Operation::Repartition
        | Operation::UnionAll { repartitions: true }
        | Operation::TopN(_)
        | Operation::Over(_)
        | Operation::WindowRows(_) => Some(format!("{step}, over rows of ({rows})")),
        Operation::Filter(_) if is_unstored_table(&step.inputs[0]) => {
            Some(format!("a filtered table with rows of ({rows})"))
        }
        _ => None,
    }
}

/// Whether a step yields a table that has no store yet. A filter gives it one, to delete rows that no longer pass.
fn is_unstored_table(step: &Step) -> bool {
    match &step.operation {
        Operation::Scan(source, _) => source.kind == SourceKind::Table,
        Operation::Project(_) => is_unstored_table(&step.inputs[0]),
        _ => false,
    }
}

fn column_names(step: &Step) -> Vec<String> {
    let inherited = step.inputs.iter().flat_map(column_names);
    match &step.operation {
        Operation::Scan(source, columns) => {
            let layout = source.layout();
            columns.iter().map(|at| layout[*at]).map(|(name, ty, _)| format!("{name} {ty}")).collect()
        }
        Operation::Project(columns) => columns.iter().map(Expr::to_string).collect(),
        Operation::Explode { arrays, kept } => {
            let kept = inherited.enumerate().filter(|(at, _)| kept.contains(at)).map(|(_, name)| name);
            kept.chain(arrays.iter().map(Expr::to_string)).collect()
        }
        Operation::Aggregate(_) => vec![step.to_string()],
        Operation::TopN(_) => inherited.chain([OverFunction::RowNumber.to_string()]).collect(),
        Operation::Over(over) => inherited.chain(over.functions.iter().map(ToString::to_string)).collect(),
        _ => inherited.collect(),
    }
}
