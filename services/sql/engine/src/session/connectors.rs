//! The statements about connectors, which go to Connect's REST API.

use highwater_http::percent;
use highwater_sql_syntax::ast::{Connector, Name};
use highwater_sql_syntax::{Result, fail};
use serde_json::{Map, Value, json};

use super::Execution;
use crate::Entity;

impl Execution<'_> {
    pub(super) fn connector(&self, statement: &Connector) -> Result<Entity> {
        let path = |name: &Name| format!("/connectors/{}", percent::encode(&name.text));
        Ok(match statement {
            Connector::Create { name, config, if_not_exists } => {
                let key = |key: &Name| {
                    if key.text.contains(char::is_lowercase) { key.text.clone() } else { key.text.to_lowercase() }
                };
                let config: Map<_, _> = config.iter().map(|(name, value)| (key(name), value.clone().into())).collect();
                match self.call(
                    "POST",
                    "/connectors",
                    Some(json!({"name": name.text, "config": config})),
                    if_not_exists.then_some(409),
                )? {
                    Some(info) => Entity::new("connector_info", json!({"info": info})),
                    None => Entity::notice(format!("The connector {} exists", name.text)),
                }
            }
            Connector::Drop { name, if_exists } => {
                match self.call("DELETE", &path(name), None, if_exists.then_some(404))? {
                    Some(_) => Entity::new("drop_connector", json!({"connectorName": name.text})),
                    None => Entity::notice(format!("There is no connector {}", name.text)),
                }
            }
            Connector::Describe(name) => {
                let [info, status] = ["", "/status"]
                    .map(|part| self.call("GET", &(path(name) + part), None, None).map(Option::unwrap_or_default));
                let fields = json!({"connectorClass": info?["config"]["connector.class"], "status": status?, "sources": [], "topics": []});
                Entity::new("connector_description", fields)
            }
            Connector::List(only) => {
                let all = self.call("GET", "/connectors?expand=info&expand=status", None, None)?.unwrap_or_default();
                let wanted = all
                    .as_object()
                    .into_iter()
                    .flatten()
                    .filter(|(_, it)| only.is_none_or(|kind| it["status"]["type"] == kind));
                let row = |(name, it): (&String, &Value)| {
                    let (class, status) = (&it["info"]["config"]["connector.class"], &it["status"]);
                    json!({"name": name, "type": status["type"], "className": class, "state": status["connector"]["state"]})
                };
                Entity::new("connector_list", json!({"connectors": wanted.map(row).collect::<Vec<_>>()}))
            }
        })
    }

    /// `None` for the status that is `tolerated`.
    fn call(&self, method: &str, path: &str, body: Option<Value>, tolerated: Option<u16>) -> Result<Option<Value>> {
        match self.platform.call_connect(method, path, body.as_ref())? {
            (200..300, body) => Ok(Some(body)),
            (status, _) if Some(status) == tolerated => Ok(None),
            (status, body) => {
                fail!("Connect has responded with status {status}: {}", body["message"].as_str().unwrap_or_default())
            }
        }
    }
}
