//! The result of a statement that is not a query.

use serde_json::{Value, json};

/// An element of the response of ksqlDB's `/ksql`. A shell reads the same from a server, and shows it as text or as a
/// table.
#[derive(Clone, Debug, PartialEq)]
pub struct Entity(pub Value);

/// Each column's name, and the JSON pointer to its value within a row.
type Places = &'static [(&'static str, &'static str)];

/// By `@type`: where the rows are, and their columns.
const TABLES: &[(&str, &str, Places)] = &[
    ("streams", "/streams", SOURCES),
    ("tables", "/tables", SOURCES),
    (
        "source_descriptions",
        "/sourceDescriptions",
        &[("NAME", "/name"), ("TOPIC", "/topic"), ("STATEMENT", "/statement")],
    ),
    (
        "sourceDescription",
        "/sourceDescription/fields",
        &[("COLUMN", "/name"), ("TYPE", "/schema/text"), ("ROLE", "/type")],
    ),
    ("kafka_topics", "/topics", &[("TOPIC", "/name"), ("PARTITIONS", "/replicaInfo"), ("REPLICAS", "/replicaInfo/0")]),
    ("queries", "/queries", &[("ID", "/id"), ("STATE", "/state"), ("SINK", "/sinks/0"), ("STATEMENT", "/queryString")]),
    ("function_names", "/functions", &[("NAME", "/name"), ("TYPE", "/type")]),
    ("describe_function", "/functions", &[("PARAMETERS", "/arguments/0/type"), ("RESULT", "/returnType")]),
    ("properties", "/properties", &[("NAME", "/name"), ("SCOPE", "/scope"), ("VALUE", "/value")]),
    ("variables", "/variables", &[("NAME", "/name"), ("VALUE", "/value")]),
    ("type_list", "/types", &[("NAME", "/name"), ("TYPE", "/value/text")]),
    (
        "connector_list",
        "/connectors",
        &[("NAME", "/name"), ("TYPE", "/type"), ("CLASS", "/className"), ("STATE", "/state")],
    ),
    ("connector_description", "/status/tasks", &[("TASK", "/id"), ("STATE", "/state"), ("ERROR", "/trace")]),
];
const SOURCES: &[(&str, &str)] = &[
    ("NAME", "/name"),
    ("TOPIC", "/topic"),
    ("KEY_FORMAT", "/keyFormat"),
    ("VALUE_FORMAT", "/valueFormat"),
    ("WINDOWED", "/isWindowed"),
];

impl Entity {
    pub(crate) fn new(kind: &str, mut fields: Value) -> Self {
        fields["@type"] = kind.into();
        fields["warnings"] = json!([]);
        Self(fields)
    }

    pub(crate) fn notice(message: impl Into<String>) -> Self {
        Self::new("warning_entity", json!({"message": message.into()}))
    }

    pub(crate) fn inserted(rows: usize) -> Self {
        Self::new("warning_entity", json!({"message": "", "rows": rows}))
    }

    pub(crate) fn of_statement(mut self, text: &str) -> Self {
        self.0["statementText"] = text.into();
        self
    }

    pub(crate) fn with_warnings(mut self, warnings: Vec<String>) -> Self {
        self.0["warnings"] = warnings.into_iter().map(|message| json!({"message": message})).collect();
        self
    }

    /// What the user should know beyond its text and its table.
    pub fn warnings(&self) -> impl Iterator<Item = &str> {
        self.0["warnings"].as_array().into_iter().flatten().filter_map(|warning| warning["message"].as_str())
    }

    /// Whether it is only a remark, as for a statement that has found nothing to do.
    pub(crate) fn is_notice(&self) -> bool {
        self.0["@type"] == "warning_entity"
    }

    /// Whether it says nothing, as for `SET` and `INSERT`. ksqlDB's response has no element then.
    pub fn is_silent(&self) -> bool {
        self.0["message"] == "" && self.0["warnings"].get(0).is_none()
    }

    /// What it says beyond its table. It may be empty.
    pub fn text(&self) -> String {
        let at = |pointer: &str| cell(self.0.pointer(pointer));
        match &*at("/@type") {
            "currentStatus" => at("/commandStatus/message"),
            "queryDescription" => {
                let owner = self.0["queryDescription"]["owner"].as_str().map(|owner| format!("Owner: {owner}\n"));
                at("/queryDescription/executionPlan")
                    + &owner.unwrap_or_default()
                    + &at("/queryDescription/queryErrors/0/errorMessage")
            }
            "sourceDescription" => {
                let [kind, name, topic, key, value] = ["type", "name", "topic", "keyFormat", "valueFormat"]
                    .map(|field| at(&format!("/sourceDescription/{field}")));
                let owner = self.0["sourceDescription"]["owner"].as_str().map(|owner| format!("\nOwner: {owner}"));
                format!("{kind} {name} over the topic {topic}, with keys in {key} and values in {value}")
                    + &owner.unwrap_or_default()
            }
            "describe_function" => at("/description"),
            "connector_info" => format!("Created connector {}", at("/info/name")),
            "drop_connector" => format!("Dropped connector {}", at("/connectorName")),
            "connector_description" => format!("{} is {}", at("/connectorClass"), at("/status/connector/state")),
            _ => at("/message"),
        }
        .trim_end()
        .to_owned()
    }

    /// The names of its columns and its rows, if it is a list.
    pub fn table(&self) -> Option<(Vec<&'static str>, Vec<Vec<String>>)> {
        let (_, place, columns) = TABLES.iter().find(|(kind, ..)| self.0["@type"] == *kind)?;
        let mut columns = columns.to_vec();
        if self.0["hasOwners"] == true {
            columns.push(("OWNER", "/owner"));
        }

        let row = |row: &Value| columns.iter().map(|(_, pointer)| cell(row.pointer(pointer))).collect();
        let rows = match self.0.pointer(place)? {
            Value::Object(entries) => {
                entries.iter().map(|(name, value)| row(&json!({"name": name, "value": value}))).collect()
            }
            rows => rows.as_array()?.iter().map(row).collect(),
        };
        Some((columns.iter().map(|(name, _)| *name).collect(), rows))
    }
}

/// An array stands for its length.
fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(items)) => items.len().to_string(),
        Some(other) => other.to_string(),
    }
}
