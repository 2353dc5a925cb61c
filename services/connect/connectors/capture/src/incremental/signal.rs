//! Debezium's signals, and the tables that they select.

use highwater_connect_api::{Error, Pattern, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Repair, Replacement, Request, condition};

const SIGNAL_BYTES_MAX: usize = 32 << 10;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Signal {
    Execute(Selection),
    /// The tables that these patterns match, or all if there are none.
    Stop(Vec<String>),
    Pause,
    Resume,
}

/// The `data` of a signal. An unknown field is rejected, since it may be a mistyped condition.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case", deny_unknown_fields)]
pub struct Selection {
    #[serde(rename = "type")]
    kind: Option<String>,
    data_collections: Vec<String>,
    additional_conditions: Vec<Condition>,
    /// The older form, which applies to all tables.
    additional_condition: Option<String>,
    /// It has no effect, since rows are always read in the order of a unique key.
    surrogate_key: Option<String>,
    /// Whether the tables' copies are emptied first. Debezium has no such field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replace: bool,
    /// Whether the copies lose the rows that are not sent. Debezium has no such field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    repair: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Condition {
    data_collection: String,
    filter: String,
}

impl Signal {
    /// Reads a row of the signalling table. `None` if it asks for nothing.
    pub fn of_row(kind: &str, data: &str) -> Result<Option<Self>> {
        Ok(Some(match kind.trim() {
            "execute-snapshot" => Self::Execute(Selection::parse(data)?),
            "stop-snapshot" => Self::Stop(Selection::parse(data)?.data_collections),
            "pause-snapshot" => Self::Pause,
            "resume-snapshot" => Self::Resume,
            // Debezium writes its watermarks to the same table.
            "snapshot-window-open" | "snapshot-window-close" | "log" => return Ok(None),
            _ => {
                return Err(Error::config("its type is unknown")
                    .with_remedy("Use execute-snapshot, stop-snapshot, pause-snapshot or resume-snapshot."));
            }
        }))
    }

    /// Reads a JSON object with `type` and `data`.
    pub fn of_message(bytes: &[u8]) -> Result<Option<Self>> {
        let message: Value = parse_json(bytes)?;
        Self::of_row(message["type"].as_str().unwrap_or_default(), &message["data"].to_string())
    }
}

impl Selection {
    fn parse(data: &str) -> Result<Self> {
        let selection: Self = match data.trim() {
            "" | "null" => Self::default(),
            text => parse_json(text.as_bytes())?,
        };
        if selection.kind.as_ref().is_some_and(|kind| !kind.eq_ignore_ascii_case("incremental")) {
            return Err(Error::config("only incremental snapshots are supported").with_remedy("Use that type."));
        }
        Ok(selection)
    }

    /// A request for each of `tables` that is selected. Every pattern must match one.
    pub fn requests(&self, tables: &[String]) -> Result<Vec<Request>> {
        let selected = self.select(tables)?;
        let replacement = self.replace.then_some(Replacement::Due);
        let repair = (self.repair || self.replace).then_some(Repair::Requested);
        let request = |table: &String| Request { table: table.clone(), replacement, repair, ..Request::default() };
        let mut requests: Vec<_> = selected.iter().map(request).collect();

        let for_all = self.additional_condition.iter().map(|filter| ("(?s).*", filter));
        let specific = self.additional_conditions.iter().map(|own| (own.data_collection.as_str(), &own.filter));
        for (pattern, filter) in for_all.chain(specific).filter(|(_, filter)| !filter.trim().is_empty()) {
            if repair.is_some() {
                return Err(Error::config("a repair or a replacement reads all rows, so it takes no condition"));
            }
            condition::check(filter)?;
            let matched = matching(pattern, &selected)?;
            if matched.is_empty() {
                return Err(Error::config(format_args!("the condition for {pattern} applies to no requested table")));
            }

            for request in requests.iter_mut().filter(|request| matched.contains(&&request.table)) {
                if request.condition.replace(filter.clone()).is_some() {
                    let cause = format!("{} has several conditions", request.table);
                    return Err(Error::config(cause).with_remedy("Join them with AND or OR."));
                }
            }
        }
        Ok(requests)
    }

    fn select(&self, tables: &[String]) -> Result<Vec<String>> {
        if self.data_collections.is_empty() {
            return Err(Error::config("data-collections names no table"));
        }

        let mut selected = Vec::new();
        for pattern in &self.data_collections {
            let mut matched = matching(pattern, tables)?;
            if matched.is_empty() {
                return Err(Error::config(format_args!("{pattern} matches no table whose changes are captured"))
                    .with_remedy("Start the name with the schema or database, and check table.include.list."));
            }
            matched.retain(|table| !selected.contains(*table));
            selected.extend(matched.into_iter().cloned());
        }
        Ok(selected)
    }
}

/// The table with this name, whose parts may be quoted, or else those that match it as a regular expression.
pub fn matching<'a>(pattern: &str, tables: &'a [String]) -> Result<Vec<&'a String>> {
    let unquoted = pattern.trim().replace(['"', '`'], "");
    let named = |name: &str| tables.iter().find(|table| *table == name);
    if let Some(table) = named(pattern).or_else(|| named(&unquoted)) {
        return Ok(vec![table]);
    }

    let pattern = Pattern::ignoring_case(&unquoted)?;
    let matching = tables.iter().filter(|table| pattern.selects(table)).collect();
    pattern.check().map(|()| matching)
}

fn parse_json<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T> {
    if bytes.len() > SIGNAL_BYTES_MAX {
        return Err(Error::config(format_args!("it is longer than {SIGNAL_BYTES_MAX} bytes")));
    }
    serde_json::from_slice(bytes).map_err(|error| Error::config(format_args!("its JSON is invalid: {error}")))
}
