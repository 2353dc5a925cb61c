//! The routes that describe the server.

use highwater_http::{Response, percent};
use highwater_sql_engine::{Catalog, QueryStatus};
use http::Uri;
use http::uri::Authority;
use serde_json::{Map, json};

use super::{JSON, error};
use crate::brokers::Brokers;
use crate::cluster::Cluster as _;
use crate::server::Server;

/// The version of ksqlDB whose API the server has. Clients choose their routes by it.
const API_VERSION: &str = "0.29.0";

/// `/ready` needs no credentials, so it names a query only on a server that `is_open` to everybody.
pub(super) fn ready(server: &Server, is_open: bool) -> Response {
    let problem = match server.workers.stalled() {
        _ if !server.is_ready() => "it has not read the command topic yet".to_owned(),
        _ if !server.workers.reaches_brokers() => "the brokers do not respond, or deny this server".to_owned(),
        Some(stall) if is_open => stall,
        Some(_) => "a query is stalled: see SHOW QUERIES".to_owned(),
        None => return Response::new(200, "text/plain", "ready\n"),
    };
    Response::new(503, "text/plain", problem + "\n")
}

pub(super) fn info(server: &Server, brokers: &Brokers) -> Response {
    let info = json!({
        "version": API_VERSION,
        "highwaterVersion": env!("CARGO_PKG_VERSION"),
        "kafkaClusterId": brokers.cluster_id().ok(),
        "ksqlServiceId": server.service_id,
        "serverStatus": if is_healthy(server) { "RUNNING" } else { "DEGRADED" },
    });
    Response::json(200, JSON, &json!({"KsqlServerInfo": info}))
}

/// A server is ready once it has written to the brokers and read from them. A degraded one keeps the status 200: it may
/// have the last copy of the catalog, so no probe must restart it.
pub(super) fn health(server: &Server) -> Response {
    let ready = json!({"isHealthy": server.is_ready()});
    let kafka = json!({"isHealthy": server.is_ready() && server.workers.reaches_brokers()});
    let is_healthy = is_healthy(server);
    let details = json!({"metastore": ready, "kafka": kafka, "commandRunner": {"isHealthy": is_healthy}});

    let status = if server.is_ready() { 200 } else { 503 };
    Response::json(status, JSON, &json!({"isHealthy": is_healthy, "details": details}))
}

/// A statement has its effect when it returns, so the status of ``stream/`NAME`/create`` is whether the catalog has
/// that effect.
pub(super) fn command(catalog: &Catalog, path: &str) -> Response {
    let not_found = || error(404, "Command not found");
    let id = percent::decode(path.trim_start_matches("/status/")).unwrap_or_default();
    let Some((kind, rest)) = id.split_once('/') else { return not_found() };
    let Some((name, action)) = rest.rsplit_once('/') else { return not_found() };
    let name = name.trim_matches('`');

    let exists = match kind {
        "stream" | "table" => catalog.sources.contains_key(name),
        "type" => catalog.types.contains_key(name),
        _ => catalog.queries.contains_key(name) || name == "ALL" && kind != "terminate",
    };
    let is_removal = action == "drop" || kind == "terminate";
    let has_taken_effect = if is_removal { !exists } else { exists };
    if !has_taken_effect {
        return not_found();
    }

    let query_id = catalog.queries.values().find(|query| query.owns_sink && query.sink == name).map(|query| &query.id);
    let status = json!({"status": "SUCCESS", "message": "The command has taken effect", "queryId": query_id});
    Response::json(200, JSON, &status)
}

/// `/clusterStatus` lists only this server, since a server knows only its own lag.
pub(super) fn cluster(server: &Server, catalog: &Catalog) -> Response {
    let mut queries = Map::new();
    for (id, status) in statuses(server, catalog) {
        queries.insert(id, json!({"activeTasks": status.tasks, "lag": status.lag}));
    }

    let uri: Uri = server.url.parse().unwrap_or_default();
    let host = uri.authority().map_or("", Authority::as_str);
    let status = json!({
        "hostAlive": true,
        "lastStatusUpdateMs": server.context.services.environment.now_ms(),
        "activeStandbyPerQuery": queries,
        "hostStoreLags": {"stateStoreLags": {}},
    });
    Response::json(200, JSON, &json!({"clusterStatus": {host: status}}))
}

fn is_healthy(server: &Server) -> bool {
    server.is_ready() && server.workers.reaches_brokers() && !server.workers.is_degraded()
}

/// The status of each persistent query of a catalog on this server, with its id.
pub(super) fn statuses(server: &Server, catalog: &Catalog) -> Vec<(String, QueryStatus)> {
    catalog.queries.keys().map(|id| (id.clone(), server.workers.status(id))).collect()
}
