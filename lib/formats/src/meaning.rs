//! What the values of a logical type mean, under the names that Avro, Connect and Debezium give it.
//!
//! A reader resolves a `long` whatever it counts, so each schema language compares meanings beside its own rules.

use crate::Incompatibility;

const DEBEZIUM: &str = "io.debezium.time.";
const CONNECT: &str = "org.apache.kafka.connect.data.";

/// Whether `name` is that of a date, a time, a timestamp or a duration in Connect's model.
pub(crate) fn is_temporal(name: &str) -> bool {
    name.starts_with(DEBEZIUM)
        || matches!(name.strip_prefix(CONNECT), Some("Date" | "Time" | "Timestamp"))
        || matches!(name, "time-micros" | "timestamp-micros" | "local-timestamp-millis" | "local-timestamp-micros")
}

/// Whether a reader of one logical type misreads the values of the other.
pub(crate) fn differs(reader: &str, writer: &str) -> bool {
    let ours = common_name(reader);
    let theirs = common_name(writer);

    // Debezium's timestamps have no zone and are counted as if in UTC, so both of Avro's kinds stand for them.
    if reader.starts_with(DEBEZIUM) || writer.starts_with(DEBEZIUM) {
        return ours.trim_start_matches("local-") != theirs.trim_start_matches("local-");
    }
    ours != theirs
}

/// The report of two logical types that [differ](differs).
pub(crate) fn mismatch(path: &str, reader: &str, writer: &str) -> Incompatibility {
    let message = format!(
        "the reader's {reader:.200} misreads the writer's {writer:.200}. Add a new field instead. If the type must \
         change, as for a captured column with a new precision, prepare the consumers that have a fixed schema, and \
         set the subject's compatibility level to NONE until this version is registered"
    );
    Incompatibility { rule: "LOGICAL_TYPE_MISMATCH", path: path.to_owned(), message }
}

/// One name for all types of the same meaning: Avro's, where it has one.
fn common_name(name: &str) -> &str {
    match name.strip_prefix(DEBEZIUM).or(name.strip_prefix(CONNECT)) {
        Some("Date") => "date",
        Some("Time") => "time-millis",
        Some("MicroTime") => "time-micros",
        Some("Timestamp") => "timestamp-millis",
        Some("MicroTimestamp") => "timestamp-micros",
        Some("NanoTimestamp") => "timestamp-nanos",
        Some("IsoTime") => "io.debezium.time.ZonedTime",
        Some("IsoTimestamp") => "io.debezium.time.ZonedTimestamp",
        _ => name,
    }
}
