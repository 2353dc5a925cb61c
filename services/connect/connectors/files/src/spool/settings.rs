//! A checked configuration.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use highwater_connect_api::{Access, Config, Pattern, Problem, tolerates_errors};
use highwater_connect_net::allowed_path;

use super::folder::Order;
use super::mapping::Schemas;
use super::table;
use crate::source::text::Charset;

/// What the connector's class selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Csv,
    Json,
    SchemalessJson,
    Lines,
}

/// A format with its own keys.
pub(super) enum Content {
    Csv(Arc<Schemas>, table::Options),
    Json(Arc<Schemas>),
    SchemalessJson,
    Lines,
}

/// `cleanup.policy`, with `finished.path`.
#[derive(PartialEq, Eq)]
pub(super) enum Policy {
    Move(PathBuf),
    MoveByDate(PathBuf),
    Delete,
    Keep,
}

pub(super) struct Settings {
    pub topic: Arc<str>,
    pub content: Content,
    pub access: Access,
    pub input_folder: PathBuf,
    pub error_folder: PathBuf,
    pub policy: Policy,
    pub pattern: Pattern,
    pub order: Order,
    pub marker_suffix: String,
    pub age_min: Duration,
    pub charset: Charset,
    pub batch_size: usize,
    pub line_bytes_max: usize,
    pub is_recursive: bool,
    pub keeps_subfolders: bool,
    pub uses_file_time: bool,
    pub halts_on_error: bool,
    pub skips_bad_records: bool,
}

impl Settings {
    pub fn new(format: Format, config: &Config, access: &Access) -> Result<Self, Problem> {
        let marker_suffix = config.string("processing.file.extension");
        if !marker_suffix.contains('.') || marker_suffix.contains('/') {
            return Err(Problem::new("processing.file.extension", "must be an extension such as .PROCESSING"));
        }

        let pattern = Pattern::new(config.string("input.file.pattern"));
        Ok(Self {
            topic: config.string("topic").into(),
            content: Content::new(format, config)?,
            access: access.clone(),
            input_folder: folder(config, access, "input.path")?,
            error_folder: output_folder(config, access, "error.path")?,
            policy: Policy::new(config, access)?,
            pattern: pattern.map_err(|error| Problem::new("input.file.pattern", error))?,
            order: Order::new(config)?,
            marker_suffix: marker_suffix.to_owned(),
            age_min: Duration::from_millis(config.integer("file.minimum.age.ms")),
            charset: Charset::configured(config, "file.charset")?,
            batch_size: config.integer("batch.size"),
            line_bytes_max: config.integer("line.bytes.max"),
            is_recursive: config.boolean("input.path.walk.recursively"),
            keeps_subfolders: config.boolean("cleanup.policy.maintain.relative.path"),
            uses_file_time: config.string("timestamp.mode") == "FILE_TIME",
            halts_on_error: config.boolean("halt.on.error"),
            skips_bad_records: tolerates_errors(config),
        })
    }

    /// Whether files are moved to `folder`.
    pub fn is_output(&self, folder: &PathBuf) -> bool {
        *folder == self.error_folder
            || matches!(&self.policy, Policy::Move(finished) | Policy::MoveByDate(finished) if finished == folder)
    }
}

impl Content {
    fn new(format: Format, config: &Config) -> Result<Self, Problem> {
        match format {
            Format::Csv => Ok(Self::Csv(Schemas::new(config)?.into(), table::Options::new(config)?)),
            Format::Json => Ok(Self::Json(Schemas::new(config)?.into())),
            Format::SchemalessJson | Format::Lines if config.string("timestamp.mode") == "FIELD" => {
                Err(Problem::new("timestamp.mode", "cannot be FIELD, since this connector's values have no fields"))
            }
            Format::SchemalessJson => Ok(Self::SchemalessJson),
            Format::Lines => Ok(Self::Lines),
        }
    }
}

impl Policy {
    fn new(config: &Config, access: &Access) -> Result<Self, Problem> {
        match config.string("cleanup.policy") {
            "NONE" => Ok(Self::Keep),
            "DELETE" => Ok(Self::Delete),
            "MOVEBYDATE" => output_folder(config, access, "finished.path").map(Self::MoveByDate),
            _ => output_folder(config, access, "finished.path").map(Self::Move),
        }
    }
}

pub(super) fn non_empty<'a>(config: &'a Config, key: &str) -> Option<&'a str> {
    config.optional(key).filter(|value| !value.is_empty())
}

fn folder(config: &Config, access: &Access, key: &str) -> Result<PathBuf, Problem> {
    let path = non_empty(config, key).ok_or_else(|| Problem::new(key, "is required"))?;
    allowed_path(access, path).map_err(|error| Problem::new(key, error))
}

fn output_folder(config: &Config, access: &Access, key: &str) -> Result<PathBuf, Problem> {
    let path = folder(config, access, key)?;
    if path == folder(config, access, "input.path")? {
        return Err(Problem::new(key, "must differ from input.path, or its files would be read again"));
    }
    Ok(path)
}
