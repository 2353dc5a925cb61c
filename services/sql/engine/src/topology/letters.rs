//! Makes the dead letters of a query's internal topics readable.
//!
//! Behind a repartition a row has only the columns in use, in their stored form. Its dead letter has them as JSON,
//! with its time.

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
mod tests {
    use highwater_streams_engine::{RawRecord, TestDriver};

    use crate::fixture::Fixture;
    use crate::{Platform as _, Venue};

    const WINDOW: &str = "WINDOW TUMBLING (SIZE 1 SECOND)";

    /// The dead letters of a query, for records of the topics `A` and `B` with their timestamps.
    fn letters(statement: &str, records: &[(&str, i64)]) -> Vec<String> {
        let mut fixture = Fixture::at(Venue::Interactive);
        for name in ["a", "b"] {
            fixture.run(&format!(
                "CREATE STREAM {name} (g STRING, n INT, x INT) WITH (VALUE_FORMAT='JSON', PARTITIONS=1);"
            ));
        }
        fixture.run(statement);
        let (topology, _) =
            fixture.query_of("R").plan().unwrap().topology("R", fixture.sandbox.services(), None).unwrap();

        let mut driver = TestDriver::new(&topology).unwrap();
        for &(topic, timestamp) in records {
            let value = Some(format!(r#"{{"g":"shop","n":{timestamp},"x":0}}"#).into());
            driver.append(topic, None, RawRecord { timestamp, value, ..RawRecord::default() }).unwrap();
            driver.run().unwrap();
        }
        let letters = driver.read_all().remove("test-dead-letters").unwrap_or_default();
        letters.iter().map(|letter| String::from_utf8_lossy(letter.value.as_deref().unwrap()).into_owned()).collect()
    }

    #[test]
    fn a_late_row_behind_a_repartition_has_the_columns_in_use() {
        let statement = format!("CREATE TABLE r AS SELECT g, AVG(n) FROM a {WINDOW} GROUP BY g EMIT FINAL;");
        assert_eq!(letters(&statement, &[("A", 9000), ("A", 7)]), [r#"{"G":"shop","N":7,"ROWTIME":7}"#]);

        let statement = "CREATE STREAM r AS SELECT n, LAG(n) OVER (PARTITION BY g ORDER BY ROWTIME) FROM a;";
        let found = letters(statement, &[("A", 8), ("A", 9000), ("A", 7)]);
        assert!(matches!(&found[..], [row] if row.contains(r#""G":"shop","N":7"#)), "{found:?}");
    }

    #[test]
    fn late_rows_that_were_combined_have_their_aggregates() {
        let statement = format!("CREATE TABLE r AS SELECT g, COUNT(*), MAX(n) FROM a {WINDOW} GROUP BY g EMIT FINAL;");
        let expected = r#"{"G":"shop","FIRST_ROWTIME":7,"LAST_ROWTIME":7,"COUNT(*)":1,"MAX(N)":7}"#;
        assert_eq!(letters(&statement, &[("A", 9000), ("A", 7)]), [expected]);
    }

    #[test]
    fn an_outer_join_without_a_grace_period_keeps_its_rows_for_late_partners() {
        let records = [("B", 8), ("B", 60_000), ("A", 7)];
        let statement = |grace| {
            format!("CREATE STREAM r AS SELECT a.g, a.n, b.n FROM a LEFT JOIN b WITHIN 1 SECOND {grace} ON a.g = b.g;")
        };
        assert!(letters(&statement(""), &records).is_empty());
        assert_eq!(letters(&statement("GRACE PERIOD 1 SECOND"), &records), [r#"{"G":"shop","N":7,"ROWTIME":7}"#]);
    }

    #[test]
    fn an_unmatched_row_that_is_late_for_the_next_window_is_readable() {
        let join = "a LEFT JOIN b WITHIN (3 SECONDS, 3 SECONDS) ON a.n = b.n";
        let statement = format!("CREATE TABLE r AS SELECT a.n, AVG(a.x) FROM {join} {WINDOW} GROUP BY a.n EMIT FINAL;");
        let records = [("A", 7), ("A", 3000), ("B", 3000), ("A", 9000)];
        assert!(matches!(&letters(&statement, &records)[..], [row] if row.contains(r#""N":7"#)));
    }
}
