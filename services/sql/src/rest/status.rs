//! The routes that describe the server.

use highwater_http::{Response, percent};
use highwater_sql_engine::QueryStatus;
use serde_json::{Map, json};

use super::{JSON, error};
use crate::brokers::Brokers;
use crate::cluster::Cluster as _;
use crate::server::Server;

/// The version of ksqlDB whose API it has. Clients choose their routes by it.
const API_VERSION: &str = "0.29.0";

/// The route needs no credentials, so it names a query only on a server that `is_open` to everybody.
pub(super) fn ready(server: &Server, is_open: bool) -> Response {
    let problem = match server.workers.stalled() {
        _ if !server.is_ready() => "it has not read the command topic yet".to_owned(),
        Some(stall) if is_open => stall,
        Some(_) => "a query is stalled: see SHOW QUERIES".to_owned(),
        None => return Response::new(200, "text/plain", "ready\n"),
    };
    Response::new(503, "text/plain", problem + "\n")
}

pub(super) fn info(server: &Server, brokers: &Brokers) -> Response {
    let info = json!({
        "version": API_VERSION, "highwaterVersion": env!("CARGO_PKG_VERSION"), "kafkaClusterId": brokers.cluster_id().ok(),
        "ksqlServiceId": server.service_id, "serverStatus": if is_healthy(server) { "RUNNING" } else { "DEGRADED" },
    });
    Response::json(200, JSON, &json!({"KsqlServerInfo": info}))
}

/// A server is ready once it has written to the brokers and read from them. A degraded one keeps the status 200: it may
/// have the last copy of the catalog, so no probe must restart it.
pub(super) fn health(server: &Server) -> Response {
    let ready = json!({"isHealthy": server.is_ready()});
    let is_healthy = is_healthy(server);
    let details = json!({"metastore": ready, "kafka": ready, "commandRunner": {"isHealthy": is_healthy}});

    let status = if server.is_ready() { 200 } else { 503 };
    Response::json(status, JSON, &json!({"isHealthy": is_healthy, "details": details}))
}

/// A statement has its effect when it returns, so the status of ``stream/`NAME`/create`` is whether the catalog has
/// that effect.
pub(super) fn command(server: &Server, path: &str) -> Response {
    let (id, catalog) =
        (percent::decode(path.trim_start_matches("/status/")).unwrap_or_default(), server.workers.catalog());
    let parts = id.split_once('/').and_then(|(kind, rest)| Some((kind, rest.rsplit_once('/')?)));
    let Some((kind, (name, action))) = parts else { return error(404, "Command not found") };
    let name = name.trim_matches('`');
    let exists = match kind {
        "stream" | "table" => catalog.sources.contains_key(name),
        "type" => catalog.types.contains_key(name),
        _ => catalog.queries.contains_key(name) || name == "ALL" && kind != "terminate",
    };
    if exists == (action == "drop" || kind == "terminate") {
        return error(404, "Command not found");
    }
    let query = catalog.queries.values().find(|it| it.owns_sink && it.sink == name).map(|it| &it.id);
    Response::json(
        200,
        JSON,
        &json!({"status": "SUCCESS", "message": "The command has taken effect", "queryId": query}),
    )
}

/// It has only this server. Each knows its own lag.
pub(super) fn cluster(server: &Server) -> Response {
    let queries: Map<_, _> =
        statuses(server).into_iter().map(|(id, it)| (id, json!({"activeTasks": it.tasks, "lag": it.lag}))).collect();
    let (host, now) =
        (server.url.split_once("://").map_or("", |it| it.1), server.context.services.environment.now_ms());
    let status = json!({"hostAlive": true, "lastStatusUpdateMs": now, "activeStandbyPerQuery": queries, "hostStoreLags": {"stateStoreLags": {}}});
    Response::json(200, JSON, &json!({"clusterStatus": {host: status}}))
}

fn is_healthy(server: &Server) -> bool {
    server.is_ready() && !server.workers.is_degraded()
}

/// The status of each persistent query on this server, with its id.
pub(super) fn statuses(server: &Server) -> Vec<(String, QueryStatus)> {
    server.workers.catalog().queries.keys().map(|id| (id.clone(), server.workers.status(id))).collect()
}
