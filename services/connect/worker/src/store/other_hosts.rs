//! Keeps a standalone worker whose host was renamed from copying everything again.
//!
//! Its offsets topic is named after the host. So before a source starts without offsets, the topics of other standalone
//! workers are searched for a connector of that name. Only the operator knows whether that is the same one.

use std::collections::BTreeMap;
use std::rc::Rc;

use highwater_connect_api::{Error, ErrorKind, Result};
use serde::de::IgnoredAny;

use super::scan::latest_values;
use crate::admin::Admin;
use crate::node::Node;
use crate::settings::STANDALONE_PREFIX;

/// Fails if another standalone worker has offsets of this connector. Topics that may not be read are passed over.
pub(crate) async fn check_other_hosts(node: &Node, connector: &str) -> Result<()> {
    let admin = Admin { host: Rc::clone(&node.host), session: node.session.clone() };
    for topic in admin.topic_names().await? {
        let id = topic.strip_prefix(STANDALONE_PREFIX).and_then(|rest| rest.strip_suffix("-offsets"));
        let Some(id) = id.filter(|_| topic != node.settings.offset_topic.name) else { continue };

        match has_offsets(node, &admin, &topic, connector).await {
            Ok(true) => return Err(ambiguity(node, id)),
            Err(error) if error.kind != ErrorKind::Config => return Err(error.about(format_args!("topic {topic}"))),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(())
}

async fn has_offsets(node: &Node, admin: &Admin, topic: &str, connector: &str) -> Result<bool> {
    let Some(layout) = admin.layout(topic).await? else { return Ok(false) };
    let values = latest_values(node, topic, layout, &BTreeMap::new()).await?;
    let mut keys = values.keys().filter_map(|key| serde_json::from_slice::<(String, IgnoredAny)>(key).ok());
    Ok(keys.any(|(name, _)| name == connector))
}

fn ambiguity(node: &Node, other_id: &str) -> Error {
    let own_id = node.settings.group.trim_start_matches(STANDALONE_PREFIX);
    let cause = format!("it would copy everything, but the worker {other_id} has offsets of a connector of this name");
    Error::config(cause).with_remedy(format_args!(
        "To continue there, restart this worker with connect.standalone.id={other_id}. If it is another worker, with \
         connect.standalone.id={own_id}."
    ))
}
