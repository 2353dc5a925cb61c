//! Warnings about a new source or query, from the records and schemas that its topics already have.

use std::collections::BTreeMap;

use highwater_formats::registry_client::clear_text_warning;
use highwater_sql_expr::value::is_null;
use highwater_sql_syntax::Result;
use highwater_streams_engine::RawRecord;

use crate::records::Reader;
use crate::source::Part;
use crate::topics::{self, Edge};
use crate::topology::Row;
use crate::{Platform, Source};

/// A warning for each schema of these sinks that has encryption rules. A registry that fails is not asked again.
pub(super) fn of_encryption_rules<'a>(
    platform: &dyn Platform,
    sinks: impl IntoIterator<Item = &'a Source>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (sink, part) in sinks.into_iter().flat_map(|sink| [(sink, Part::Key), (sink, Part::Value)]) {
        let format = sink.format(part);
        if format.encoding.without_envelope().language().is_none() {
            continue;
        }

        let subject = sink.subject(part);
        match platform.services().registry.has_encryption_rules(&subject, format.schema_id) {
            Ok(true) => warnings.push(clear_text_warning(&subject)),
            Ok(false) => {}
            Err(_) => break,
        }
    }
    warnings
}

/// What would make the rows of a table of Debezium's events differ from those of the database.
pub(super) fn of_change_events(platform: &dyn Platform, table: &Source) -> Result<Vec<String>> {
    let sample = topics::sample(platform, &table.topic, table.partitions, Edge::Newest)?;
    let columns: Vec<_> = (0..table.columns.len()).collect();
    let reader = Reader::new(table, &columns, false, &platform.services().registry)?;
    let mut warnings = Vec::new();

    if !tells_keys_apart(&reader, &sample) {
        warnings.push(format!(
            "The PRIMARY KEY does not tell all keys of {} apart, so rows may be missing. Declare each field of the \
             records' keys as PRIMARY KEY, with its name and type",
            table.topic
        ));
    }
    Ok(warnings)
}

fn tells_keys_apart(reader: &Reader, sample: &[(i32, RawRecord)]) -> bool {
    let mut record_keys = BTreeMap::new();
    for (partition, record) in sample {
        // The event of a TRUNCATE has neither a key nor a row.
        if record.key.is_none() && !reader.read(*partition, record).is_ok_and(|event| event.row.is_some()) {
            continue;
        }

        let key = reader.key(record.key.as_deref()).ok();
        let Some(key) = key.filter(|parts| !parts.iter().all(is_null)) else { return false };
        let earlier = record_keys.insert(Row(key).to_bytes(), &record.key);
        if earlier.is_some_and(|earlier| *earlier != record.key) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use crate::fixture::Fixture;

    #[test]
    fn a_table_of_change_events_gets_a_warning_if_its_rows_would_differ() {
        let whole_key = "a INT PRIMARY KEY, b INT PRIMARY KEY";
        for (key, expected) in [
            (whole_key, "[]"),
            ("a INT PRIMARY KEY", "rows may be missing"),
            ("id INT PRIMARY KEY", "rows may be missing"),
        ] {
            let mut fixture = Fixture::default();
            fixture.produce_values("T", [""; 0]);
            let event = r#"{"op":"u","after":{"v":""}}"#;
            for record_key in [r#"{"a":1,"b":1}"#, r#"{"a":1,"b":2}"#, r#"{"a":1,"b":2}"#] {
                fixture.produce("T", 0, Some(record_key), Some(event.as_bytes()));
            }
            fixture.produce("T", 0, None, Some(br#"{"op":"t"}"#));

            let created =
                fixture.run(&format!("CREATE TABLE t ({key}, v STRING) WITH (VALUE_FORMAT='DEBEZIUM_JSON');"));
            assert!(created["warnings"].to_string().contains(expected), "{key}: {created}");
        }
    }
}
