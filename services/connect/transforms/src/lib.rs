//! The transforms and predicates of Kafka Connect and of Debezium, under their Java class names.
//!
//! * Records with one schema leave a transform with one schema, in one `Arc`.
//! * Values are changed in place or moved. Only what appears twice in the result is copied.
//! * An error names fields and types but no values, which may be personal data.
//!
//! `tests/connect/transforms` compares them with Java's, and `docs/connect/transforms.md` lists the differences.

#![cfg_attr(test, allow(clippy::unwrap_used))]

/// The two classes of a Kafka transform that changes either the key or the value.
macro_rules! key_and_value {
    ($class:literal) => {
        &[
            concat!("org.apache.kafka.connect.transforms.", $class, "$Value"),
            concat!("org.apache.kafka.connect.transforms.", $class, "$Key"),
        ]
    };
}

/// A transform that changes or removes fields, and so has to adapt the headers that describe them.
macro_rules! with_hints {
    ($plugin:expr) => {
        Plugin { create: |setup| Ok(hints::WithHints::wrap(($plugin.create)(setup)?, setup)), ..$plugin }
    };
}

mod cast;
mod debezium;
mod extract_field;
mod fields;
mod filter;
mod flatten;
mod headers;
mod hints;
mod hoist_field;
mod insert_field;
mod json_path;
mod keys;
mod mask_field;
mod path_filter;
mod replace_field;
mod routers;
mod schema_metadata;
#[cfg(test)]
mod tests;
mod timestamp_converter;
mod value_to_key;

use highwater_connect_api::{Plugin, Predicate, Transform};

/// What `transforms.NAME.type` can name.
pub fn transforms() -> Vec<Plugin<dyn Transform>> {
    vec![
        with_hints!(cast::CAST),
        headers::DROP_HEADERS,
        with_hints!(extract_field::EXTRACT_FIELD),
        filter::FILTER,
        with_hints!(flatten::FLATTEN),
        with_hints!(headers::HEADER_FROM),
        hoist_field::HOIST_FIELD,
        insert_field::INSERT_FIELD,
        headers::INSERT_HEADER,
        with_hints!(mask_field::MASK_FIELD),
        routers::REGEX_ROUTER,
        with_hints!(replace_field::REPLACE_FIELD),
        schema_metadata::SET_SCHEMA_METADATA,
        with_hints!(timestamp_converter::TIMESTAMP_CONVERTER),
        routers::TIMESTAMP_ROUTER,
        value_to_key::VALUE_TO_KEY,
        path_filter::PATH_FILTER,
        debezium::EXTRACT_NEW_RECORD_STATE,
        debezium::UNWRAP_FROM_ENVELOPE,
        debezium::BY_LOGICAL_TABLE_ROUTER,
        with_hints!(debezium::EVENT_ROUTER),
    ]
}

/// What `predicates.NAME.type` can name.
pub fn predicates() -> Vec<Plugin<dyn Predicate>> {
    vec![filter::HAS_HEADER_KEY, filter::RECORD_IS_TOMBSTONE, filter::TOPIC_NAME_MATCHES]
}
