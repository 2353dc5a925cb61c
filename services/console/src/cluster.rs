//! The caller's session, and the state of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use highwater_base::ids::BrokerId;
use highwater_client_machine::admin::{cluster, partitions};
use highwater_metadata::racks::{RackRisks, Voter};
use highwater_rest::Failure;
use highwater_security::acl::ResourceType;
use highwater_security::sasl::Mechanism;
use highwater_wire::describe_activity::ActivitySample;
use highwater_wire::describe_cluster::DescribeClusterResponse;
use highwater_wire::describe_log_dirs::{DescribeLogDirsResult, RemoteStatus};
use highwater_wire::describe_quorum::{PartitionData, ReplicaState};
use highwater_wire::metadata::MetadataResponseTopic;
use serde_json::{Value, json};

use crate::activity::Activity;
use crate::call::{Call, Outcome, TIMEOUT_MS, ok, only, operations};
use crate::{access, topics};

/// The most partitions that are listed as unhealthy, or as being reassigned.
const LISTED_MAX: usize = 200;

/// The number of partitions that a broker leads, and of its replicas.
#[derive(Clone, Copy, Default)]
struct Load {
    leaders: usize,
    replicas: usize,
}

/// What the sign-in page asks for. It is public.
pub(crate) async fn about(call: &Call) -> Outcome {
    let config = &call.console.settings.broker;
    let listener = &config.listeners[config.http.security_listener];
    let logins = config.access.logins.get(&listener.name).filter(|_| listener.protocol.has_sasl());

    let mechanisms = || logins.iter().flat_map(|logins| &logins.mechanisms);
    let takes_password = mechanisms().any(|mechanism| *mechanism != Mechanism::OAuthBearer);
    let takes_token = mechanisms().any(|mechanism| *mechanism == Mechanism::OAuthBearer);
    let has_provider = config.http.console.as_ref().is_some_and(|console| console.oidc.is_some());
    ok(&json!({"takes_password": takes_password, "takes_token": takes_token, "has_provider": has_provider}))
}

pub(crate) async fn session(call: &Call) -> Outcome {
    let cluster = describe(call).await?;
    let settings = &call.console.settings;
    ok(&json!({
        "user": call.request.caller.principal.name().map(|name| &**name),
        "address": call.request.caller.address,
        "cluster_id": cluster.cluster_id,
        "version": env!("CARGO_PKG_VERSION"),
        "operations": operations(ResourceType::Cluster, cluster.cluster_authorized_operations),
        "connector_operations": access::connector_operations(call),
        "has_authorizer": call.host().image().authorizer().is_some(),
        "is_read_only": settings.is_read_only,
        "has_connect": settings.connect.exists(),
        "has_sql": settings.sql.exists(),
    }))
}

/// The quorum and the reassignments are an `error` if they cannot be read, since the rest helps to find out why.
pub(crate) async fn overview(call: &Call) -> Outcome {
    let cluster = describe(call).await?;
    let topics = topics::all(call).await?;
    let activity = Activity::read(call).await?;
    let may_describe = may_describe(&cluster);
    let log_dirs = if may_describe { log_dirs(call).await? } else { BTreeMap::new() };

    let or_error =
        |outcome: Result<Value, Failure>| outcome.unwrap_or_else(|failure| json!({"error": failure.message}));
    let mut body = health(&topics);
    body["internal"] = internal_counts(&topics);
    body["brokers"] = brokers(call, &cluster, &topics, &activity, &log_dirs);
    let reported: Vec<_> = log_dirs
        .iter()
        .flat_map(|(id, log_dir)| log_dir.warnings.iter().map(move |warning| format!("broker {id}: {warning}")))
        .collect();
    let remote = log_dirs.into_values().filter_map(|log_dir| log_dir.remote).reduce(RemoteStatus::merged);
    body["tiered_storage"] = remote.as_ref().map(tiered_storage).into();
    body["silent"] = activity.silent.into();
    if may_describe {
        let slow = || Failure::new(503, "The controller does not respond.");
        let quorum = call.unless_slow(describe_quorum(call)).await.unwrap_or_else(|| Err(slow()));
        let reassignments = match &quorum {
            Ok(_) => call.unless_slow(reassignments(call)).await.unwrap_or_else(|| Err(slow())),
            Err(failure) => Err(Failure::new(503, &failure.message)),
        };
        let mut warnings = rack_warnings(call, &topics, quorum.as_ref().ok());
        warnings.extend(remote.into_iter().flat_map(|remote| remote.warnings));
        warnings.extend(reported);
        body["warnings"] = warnings.into();
        body["quorum"] = or_error(quorum.map(|quorum| quorum_nodes(&quorum)));
        body["reassignments"] = or_error(reassignments);
    }
    ok(&body)
}

pub(crate) async fn describe(call: &Call) -> Result<DescribeClusterResponse, Failure> {
    let mut request = cluster::describe_with_fenced();
    request.include_cluster_authorized_operations = true;
    let response = call.send(request).await?;
    Failure::check(response.error_code, response.error_message.as_deref()).map(|()| response)
}

/// Whether the caller has `Describe` on the cluster.
pub(crate) fn may_describe(cluster: &DescribeClusterResponse) -> bool {
    operations(ResourceType::Cluster, cluster.cluster_authorized_operations).contains(&"Describe".to_owned())
}

fn health(topics: &[MetadataResponseTopic]) -> Value {
    let mut offline = 0;
    let mut under_replicated = 0;
    let mut unhealthy = Vec::new();
    for topic in topics {
        for partition in topic.partitions.iter().filter(|partition| !topics::is_healthy(partition)) {
            if partition.leader_id < 0 {
                offline += 1;
            } else {
                under_replicated += 1;
            }

            if unhealthy.len() < LISTED_MAX {
                unhealthy.push(json!({
                    "topic": topic.name,
                    "partition": partition.partition_index,
                    "leader": partition.leader_id,
                    "replicas": partition.replica_nodes,
                    "isr": partition.isr_nodes,
                }));
            }
        }
    }

    json!({
        "topics": topics.len(),
        "partitions": topics.iter().map(|topic| topic.partitions.len()).sum::<usize>(),
        "offline": offline,
        "under_replicated": under_replicated,
        "unhealthy": unhealthy,
    })
}

fn internal_counts(topics: &[MetadataResponseTopic]) -> Value {
    let internal: Vec<_> = topics.iter().filter(|topic| topics::is_internal(topic)).collect();
    let partitions: usize = internal.iter().map(|topic| topic.partitions.len()).sum();
    json!({"topics": internal.len(), "partitions": partitions})
}

fn brokers(
    call: &Call,
    cluster: &DescribeClusterResponse,
    topics: &[MetadataResponseTopic],
    activity: &Activity,
    log_dirs: &BTreeMap<i32, DescribeLogDirsResult>,
) -> Value {
    let loads = loads(topics);

    // The session's metadata has the inter-broker addresses, which are of no use to a client.
    let image = call.host().image();
    let config = &call.console.settings.broker;
    let listener = &config.listeners[config.http.security_listener].name;

    let rows = cluster.brokers.iter().map(|broker| {
        let id = broker.broker_id;
        let Load { leaders, replicas } = loads.get(&id).copied().unwrap_or_default();
        let address = image.broker(BrokerId(id)).and_then(|registration| registration.endpoint(listener)?.address());
        let disk = log_dirs.get(&id).filter(|disk| disk.total_bytes > 0);
        let samples = activity.brokers.iter().filter(|(sampled, _)| *sampled == id).flat_map(|(_, samples)| samples);
        json!({
            "id": id,
            "address": address.map(|address| address.to_string()),
            "rack": broker.rack,
            "is_fenced": broker.is_fenced,
            "is_silent": activity.silent.contains(&id),
            "leaders": leaders,
            "replicas": replicas,
            "disk": disk.map(|disk| json!({"total": disk.total_bytes, "free": disk.usable_bytes})),
            "series": samples.filter_map(point).collect::<Value>(),
        })
    });
    rows.collect()
}

fn loads(topics: &[MetadataResponseTopic]) -> BTreeMap<i32, Load> {
    let mut loads: BTreeMap<i32, Load> = BTreeMap::new();
    for partition in topics.iter().flat_map(|topic| &topic.partitions) {
        loads.entry(partition.leader_id).or_default().leaders += 1;
        for broker in &partition.replica_nodes {
            loads.entry(*broker).or_default().replicas += 1;
        }
    }
    loads
}

/// The log directory of each broker that responds, without its partitions.
async fn log_dirs(call: &Call) -> Result<BTreeMap<i32, DescribeLogDirsResult>, Failure> {
    let (responses, _silent) = call.send_to_all(cluster::describe_log_dirs(Some(BTreeMap::new()))).await?;
    Ok(responses.into_iter().filter_map(|(broker, mut response)| Some((broker, response.results.pop()?))).collect())
}

/// The totals of the brokers that have an object store.
fn tiered_storage(total: &RemoteStatus) -> Value {
    json!({
        "remote_bytes": total.remote_bytes,
        "upload_lag_bytes": total.upload_lag_bytes,
        "upload_lag_ms": total.upload_lag_ms,
        "restore_point_age_ms": u64::try_from(total.restore_point_age_ms).ok(),
        "problems": total.problems,
    })
}

/// One point of a broker's charts. A negative latency is unknown.
fn point(sample: &ActivitySample) -> Option<Value> {
    let totals = sample.broker.as_ref()?;
    let known = |ms: f64| (ms >= 0.0).then_some(ms);
    Some(json!({
        "time": sample.time_ms,
        "records_in": totals.records_in_rate,
        "bytes_in": totals.bytes_in_rate,
        "bytes_out": totals.bytes_out_rate,
        "p50": known(totals.produce_p50_ms),
        "p99": known(totals.produce_p99_ms),
        "connections": totals.connections,
    }))
}

/// What the loss of a rack would stop, among the topics that the caller may see.
fn rack_warnings(call: &Call, topics: &[MetadataResponseTopic], quorum: Option<&PartitionData>) -> Vec<String> {
    let visible: BTreeSet<_> = topics.iter().filter_map(|topic| topic.name.as_deref()).collect();
    let voters: Vec<_> = quorum.iter().flat_map(|quorum| &quorum.current_voters).map(Voter::from).collect();

    let image = call.host().image();
    let risks = RackRisks::of_image(&image, &voters, |topic| visible.contains(&*topic.name));
    risks.iter().map(|risk| risk.to_string()).collect()
}

async fn describe_quorum(call: &Call) -> Result<PartitionData, Failure> {
    let response = call.send(cluster::describe_quorum()).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;
    let quorum = only(only(response.topics)?.partitions)?;
    Failure::check(quorum.error_code, quorum.error_message.as_deref()).map(|()| quorum)
}

fn quorum_nodes(quorum: &PartitionData) -> Value {
    let node = |replica: &ReplicaState, role| {
        let behind = (replica.log_end_offset >= 0).then(|| (quorum.high_watermark - replica.log_end_offset).max(0));
        let role = if replica.replica_id == quorum.leader_id { "Leader" } else { role };
        json!({"id": replica.replica_id, "role": role, "behind": behind})
    };
    let voters = quorum.current_voters.iter().map(|replica| node(replica, "Voter"));
    let nodes: Value = voters.chain(quorum.observers.iter().map(|replica| node(replica, "Observer"))).collect();
    json!({"epoch": quorum.leader_epoch, "offset": quorum.high_watermark, "nodes": nodes})
}

async fn reassignments(call: &Call) -> Result<Value, Failure> {
    let response = call.send(partitions::list_reassignments(None, TIMEOUT_MS)).await?;
    Failure::check(response.error_code, response.error_message.as_deref())?;

    let all = || response.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |row| (&topic.name, row)));
    let listed = all().take(LISTED_MAX).map(|(topic, row)| {
        json!({
            "topic": topic,
            "partition": row.partition_index,
            "adding": row.adding_replicas,
            "removing": row.removing_replicas,
        })
    });
    Ok(json!({"count": all().count(), "partitions": listed.collect::<Value>()}))
}
