//! Makes the dead letter of a row readable that has no source record.
//!
//! That is an unmatched row of a join, a row whose record has been deleted, or a row behind a repartition that does not
//! [name its source](crate::plan::Layout::traces_sources). Its letter has the columns in use as JSON, with its time.

use std::collections::BTreeMap;

use highwater_serdes::Data;
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::{Context, Expr, Value};
use highwater_sql_syntax::ast::{JoinKind, SourceKind};
use highwater_sql_syntax::{Result, Type};
use highwater_streams_engine::{LetterFormat, Partial, RawRecord};

use super::{Accumulators, Row, parts_of, types_of};
use crate::plan::{Aggregation, Operation, OverFunction, Step};

type Fields = Vec<(String, Type)>;

/// What the records of each repartition are, by its name without the suffix.
pub(super) struct RowLetters(BTreeMap<String, Content>);

enum Content {
    Rows(Fields),
    /// The fields are the group, the times of the first and the last row, and the calls.
    Partials {
        fields: Fields,
        group_types: Vec<Type>,
        calls: Accumulators,
    },
}

impl RowLetters {
    pub fn of(root: &Step, context: &Context) -> Result<Self> {
        let mut contents = BTreeMap::new();
        for step in root.steps() {
            let name = step.store_name(root);
            let rows = |input: usize| Content::Rows(step.inputs[input].fields());
            match &step.operation {
                Operation::Aggregate(aggregation) if aggregation.window.is_some() => {
                    contents.insert(format!("{name}-partials"), Content::partials(aggregation, context)?);
                    contents.insert(name, rows(0));
                }
                Operation::Join(join) if join.within.is_some() => {
                    // A right join runs as the left join of its mirror image.
                    let left = usize::from(join.kind == JoinKind::Right);
                    contents.insert(format!("{name}-left"), rows(left));
                    contents.insert(format!("{name}-right"), rows(1 - left));
                }
                Operation::UnionAll { .. } => {
                    contents.extend((0..step.inputs.len()).map(|input| (format!("{name}-{}", input + 1), rows(input))));
                }
                Operation::Aggregate(_) | Operation::TopN(_) if step.inputs[0].yields_table() => {}
                Operation::Aggregate(_)
                | Operation::TopN(_)
                | Operation::Join(_)
                | Operation::Repartition
                | Operation::Over(_)
                | Operation::WindowRows(_) => _ = contents.insert(name, rows(0)),
                _ => {}
            }
        }
        Ok(Self(contents))
    }
}

impl LetterFormat for RowLetters {
    fn value_of(&self, repartition: &str, record: &RawRecord) -> Option<Vec<u8>> {
        let value = record.value.as_deref()?;
        let mut text = Vec::new();
        match self.0.get(repartition)? {
            Content::Rows(fields) => {
                // Some operators append values of their own, which have no field.
                let mut values = Row::decode(value).ok()?.0.get(..fields.len())?.to_vec();
                let mut fields = fields.clone();
                if fields.iter().all(|(name, _)| name != "ROWTIME") {
                    fields.push(("ROWTIME".to_owned(), Type::BigInt));
                    values.push(Value::Int64(record.timestamp));
                }
                json::write_object(&fields, &values, Times::Numbers, &mut text);
            }
            Content::Partials { fields, group_types, calls } => {
                let partial = Partial::<Row>::decode(value).ok()?;
                let group = parts_of(&record.key.as_deref().map(<[u8]>::to_vec), group_types);
                let values = calls.finish(group, Some([partial.first, partial.last]), &partial.aggregate?.0);
                json::write_object(fields, &values, Times::Numbers, &mut text);
            }
        }
        Some(text)
    }
}

impl Content {
    fn partials(aggregation: &Aggregation, context: &Context) -> Result<Self> {
        Ok(Self::Partials {
            fields: unique(aggregation.fields(["FIRST_ROWTIME", "LAST_ROWTIME"])),
            group_types: types_of(&aggregation.group),
            calls: Accumulators::new(&aggregation.calls, context)?,
        })
    }
}

impl Step {
    /// The names and types of its columns. A computed column has the text of its expression as its name.
    fn fields(&self) -> Fields {
        let mut fields: Fields = self.inputs.first().map(Self::fields).unwrap_or_default();
        match &self.operation {
            Operation::Scan(source, columns) => {
                let layout = source.layout();
                let used = columns.iter().filter_map(|at| layout.get(*at));
                fields = used.map(|(name, ty, _)| ((*name).to_owned(), (*ty).clone())).collect();
            }
            Operation::Project(columns) => fields = columns.iter().map(field_of).collect(),
            Operation::Explode { arrays, kept } => {
                fields = kept.iter().filter_map(|at| fields.get(*at).cloned()).collect();
                for array in arrays {
                    let ty = if let Type::Array(element) = &array.ty { &**element } else { &array.ty };
                    fields.push((format!("EXPLODE({array})"), ty.clone()));
                }
            }
            Operation::Aggregate(aggregation) => fields = aggregation.fields(["WINDOWSTART", "WINDOWEND"]),
            Operation::Join(_) => fields.extend(self.inputs[1].fields()),
            Operation::TopN(_) => fields.push(OverFunction::RowNumber.field()),
            Operation::Over(over) => fields.extend(over.functions.iter().map(OverFunction::field)),
            _ => {}
        }
        unique(fields)
    }

    /// Whether its rows are those of a table, whose repartitions have old and new rows together.
    fn yields_table(&self) -> bool {
        match &self.operation {
            Operation::Scan(source, _) => source.kind == SourceKind::Table,
            Operation::Aggregate(_) | Operation::TopN(_) => true,
            _ => self.inputs.first().is_some_and(Self::yields_table),
        }
    }
}

impl Aggregation {
    fn fields(&self, bounds: [&str; 2]) -> Fields {
        let mut fields: Fields = self.group.iter().map(field_of).collect();
        if self.window.is_some() {
            fields.extend(bounds.map(|name| (name.to_owned(), Type::BigInt)));
        }
        fields.extend(self.calls.iter().map(|call| (call.to_string(), call.ty.clone())));
        fields
    }
}

impl OverFunction {
    fn field(&self) -> (String, Type) {
        match self {
            Self::RowNumber => ("ROW_NUMBER()".to_owned(), Type::BigInt),
            Self::Lag { value, .. } => (format!("LAG({value})"), value.ty.clone()),
            Self::Aggregate { call, .. } => (call.to_string(), call.ty.clone()),
        }
    }
}

fn field_of(expr: &Expr) -> (String, Type) {
    (expr.to_string(), expr.ty.clone())
}

/// Appends an underscore to a name until no earlier field has it.
fn unique(mut fields: Fields) -> Fields {
    for at in 0..fields.len() {
        while fields[..at].iter().any(|(name, _)| *name == fields[at].0) {
            fields[at].0.push('_');
        }
    }
    fields
}

#[cfg(test)]
mod tests;
