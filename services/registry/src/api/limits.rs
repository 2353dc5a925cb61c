//! The limits of the API. Those of a schema's text are in `highwater_formats`.

/// The longest subject, with its context, that can be written.
pub const SUBJECT_BYTES_MAX: usize = 1024;
/// The most subjects, configurations and modes together.
pub const NAMES_MAX: usize = 1_000_000;
/// The most JSON in the metadata and rule set of one version, and in one configuration.
pub const CONTRACT_BYTES_MAX: usize = 64 << 10;
/// The most direct references of a schema.
pub const REFERENCES_MAX: usize = 256;
/// The most schemas that one depends on, directly or not.
pub const DEPENDENCIES_MAX: usize = 1000;
/// The longest chain of references.
pub const REFERENCE_DEPTH_MAX: usize = 100;
/// The most bytes in the keys and values that one call writes.
pub const DECISION_BYTES_MAX: usize = 900_000;
/// The most schema text, dependencies included, that one call parses or takes from the cache.
pub const CALL_TEXT_BYTES_MAX: usize = 64 << 20;
/// How many of a subject's latest versions are searched for another spelling of a schema.
pub const RESPELLED_VERSIONS_MAX: usize = 256;
/// The most schemas in one response of `GET /schemas`, as in Confluent's registry.
pub const PAGE_SCHEMAS_MAX: usize = 1000;
/// The most schema text in one response of `GET /schemas`.
pub const PAGE_TEXT_BYTES_MAX: usize = 32 << 20;
/// The longest message in an error.
pub const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// The most schema text whose parsed form is in one cache. The machine and its jobs have one each.
pub const CACHE_TEXT_BYTES_MAX: usize = 2 << 20;
/// The most parsed schemas that are cached.
pub const CACHE_SCHEMAS_MAX: usize = 1024;
/// The most fingerprints of versions that are cached.
pub const CACHE_FINGERPRINTS_MAX: usize = 100_000;
