//! Confluent's `Filter`, which selects records by their content. Source: its public documentation.

use highwater_connect_api::repair::is_truncation;
use highwater_connect_api::{Data, Description, Error, Key, KeyType, Plugin, Record, Result, Setup, Side, Transform};
use highwater_connect_converters::json::{DecimalFormat, Options, Writer};
use highwater_formats::json::Json;

use crate::fields::{needs_fields, part};
use crate::json_path::Path;

pub(crate) const PATH_FILTER: Plugin<dyn Transform> = Plugin {
    description: Description {
        classes: &["io.confluent.connect.transforms.Filter$Value", "io.confluent.connect.transforms.Filter$Key"],
        summary: "Keeps or drops the records in which a JSONPath selects something.",
        keys: &[
            Key::new("filter.condition", KeyType::String, "A JSONPath, such as `$[?(@.total > 100)]`.").required(),
            Key::new("filter.type", KeyType::Choice(&["include", "exclude"]), "What to do with a matching record.")
                .required(),
            Key::new(
                "missing.or.null.behavior",
                KeyType::Choice(&["fail", "include", "exclude"]),
                "What to do if the key or value, or a field of the path outside `[?()]`, is missing or null.",
            )
            .default("fail"),
        ],
    },
    create: |setup| Ok(Box::new(PathFilter::new(setup)?)),
};

struct PathFilter {
    path: Path,
    side: Side,
    keeps_matches: bool,
    /// `None` if a missing field is an error.
    keeps_missing: Option<bool>,
    writer: Writer,
}

impl PathFilter {
    fn new(Setup { config, side, .. }: &Setup) -> Result<Self> {
        let on_missing = config.string("missing.or.null.behavior");
        Ok(Self {
            path: Path::parse(config.string("filter.condition")).map_err(|error| error.about("filter.condition"))?,
            side: *side,
            keeps_matches: config.string("filter.type") == "include",
            keeps_missing: (on_missing != "fail").then_some(on_missing == "include"),
            writer: Writer::new(Options { decimal_format: DecimalFormat::Numeric, replaces_null_with_default: false }),
        })
    }

    /// `None` if the data, or a field of the path, is missing or null.
    fn matches(&mut self, data: &Data) -> Result<Option<bool>> {
        if data.is_null() {
            return Ok(None);
        }
        let mut text = Vec::new();
        self.writer.write(data, &mut text)?;
        let json = Json::parse(&String::from_utf8_lossy(&text)).map_err(Error::data)?;

        // With the wrong converter no record would match, and all might be dropped.
        if !matches!(json, Json::Object(_) | Json::Array(_)) {
            return Err(needs_fields(&data.value));
        }
        self.path.matches(&json)
    }
}

impl Transform for PathFilter {
    fn apply(&mut self, mut record: Record) -> Result<Option<Record>> {
        let is_kept = match self.matches(part(&mut record, self.side))? {
            Some(is_match) => is_match == self.keeps_matches,
            // A truncation concerns the matching rows too, although it has none of their fields.
            None if is_truncation(&record) => self.keeps_missing.unwrap_or(true),
            None => self.keeps_missing.ok_or_else(|| {
                Error::data("the path of filter.condition is missing or null in the record")
                    .with_remedy("Set missing.or.null.behavior to include or exclude.")
            })?,
        };
        Ok(is_kept.then_some(record))
    }
}
