//! The statements about connectors, which go to Connect's REST API.

use highwater_http::percent;
use highwater_sql_syntax::ast::{Connector, Name, Properties};
use highwater_sql_syntax::{Error, Result};
use serde_json::{Map, Value, json};

use crate::{Entity, Platform};

/// Translates statements into calls of Connect's REST API.
pub(super) struct ConnectClient<'a> {
    platform: &'a dyn Platform,
}

impl<'a> ConnectClient<'a> {
    pub(super) fn new(platform: &'a dyn Platform) -> Self {
        Self { platform }
    }

    pub(super) fn run(&self, statement: &Connector) -> Result<Entity> {
        match statement {
            Connector::Create { name, config, if_not_exists } => self.create_connector(name, config, *if_not_exists),
            Connector::Drop { name, if_exists } => self.drop_connector(name, *if_exists),
            Connector::Describe(name) => self.describe_connector(name),
            Connector::List(only) => self.list_connectors(*only),
        }
    }

    fn create_connector(&self, name: &Name, properties: &Properties, if_not_exists: bool) -> Result<Entity> {
        let mut config = Map::new();
        for (Name { text: key, .. }, value) in properties {
            // The parser has turned a key without quotes into capitals.
            let key = if key.contains(char::is_lowercase) { key.clone() } else { key.to_lowercase() };
            config.insert(key, json!(value));
        }

        let body = json!({"name": name.text, "config": config});
        Ok(match self.call("POST", "/connectors", Some(body), if_not_exists.then_some(409))? {
            Some(info) => Entity::new("connector_info", json!({"info": info})),
            None => Entity::notice(format!("The connector {} exists", name.text)),
        })
    }

    fn drop_connector(&self, name: &Name, if_exists: bool) -> Result<Entity> {
        Ok(match self.call("DELETE", &path_of(name), None, if_exists.then_some(404))? {
            Some(_) => Entity::new("drop_connector", json!({"connectorName": name.text})),
            None => Entity::notice(format!("There is no connector {}", name.text)),
        })
    }

    fn describe_connector(&self, name: &Name) -> Result<Entity> {
        let info = self.call("GET", &path_of(name), None, None)?.unwrap_or_default();
        let status = self.call("GET", &(path_of(name) + "/status"), None, None)?;

        let class = &info["config"]["connector.class"];
        let fields = json!({"connectorClass": class, "status": status, "sources": [], "topics": []});
        Ok(Entity::new("connector_description", fields))
    }

    /// `only` is `source` or `sink`.
    fn list_connectors(&self, only: Option<&str>) -> Result<Entity> {
        let all = self.call("GET", "/connectors?expand=info&expand=status", None, None)?.unwrap_or_default();

        let mut rows = Vec::new();
        for (name, connector) in all.as_object().into_iter().flatten() {
            let kind = &connector["status"]["type"];
            let class = &connector["info"]["config"]["connector.class"];
            let state = &connector["status"]["connector"]["state"];
            if only.is_none_or(|only| kind == only) {
                rows.push(json!({"name": name, "type": kind, "className": class, "state": state}));
            }
        }
        Ok(Entity::new("connector_list", json!({"connectors": rows})))
    }

    /// `None` for the status that is `tolerated`.
    fn call(&self, method: &str, path: &str, body: Option<Value>, tolerated: Option<u16>) -> Result<Option<Value>> {
        match self.platform.call_connect(method, path, body.as_ref())? {
            (200..300, body) => Ok(Some(body)),
            (status, _) if Some(status) == tolerated => Ok(None),
            (status, body) => {
                let reason = body["message"].as_str().unwrap_or_default();
                let message = format!("Connect has responded with status {status}: {reason}");
                Err(if status == 403 { Error::denied(message) } else { Error::new(message) })
            }
        }
    }
}

fn path_of(connector: &Name) -> String {
    format!("/connectors/{}", percent::encode(&connector.text))
}
