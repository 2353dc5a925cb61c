//! `kafka-metadata-quorum describe`.

use highwater_client_machine::{Address, Target, admin};
use highwater_program::terminal::table::print_line;
use highwater_wire::Uuid;
use highwater_wire::describe_quorum::{DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState};

use crate::Tool;
use crate::cluster::Cluster;
use crate::error::{Result, check, failed, single};
use crate::flags::{Arguments, BOOTSTRAP_SERVER, COMMAND_CONFIG, Flag};
use crate::interrupts::interruptible;
use crate::java::join;

pub const TOOL: Tool = Tool {
    name: "kafka-metadata-quorum",
    about: "Describe the metadata quorum. `highwater quorum` changes its voters.",
    subcommand: Some("describe"),
    flags: &[
        BOOTSTRAP_SERVER,
        COMMAND_CONFIG,
        Flag::switch("status", "Print the leader, the largest lag, the voters and the observers."),
        Flag::switch("replication", "Print the progress of each replica."),
        Flag::refused("human-readable", "use `highwater quorum status`"),
    ],
    run: |arguments| interruptible(run(arguments)),
};

async fn run(arguments: &Arguments) -> Result<()> {
    let view = arguments.exactly_one(&["status", "replication"])?;
    let mut cluster = Cluster::of(arguments).await?;

    let response = cluster.call(Target::Any, admin::cluster::describe_quorum(), error_code).await?;
    check(response.error_code, &response.error_message)?;
    let quorum = single(single(response.topics)?.partitions)?;
    check(quorum.error_code, &quorum.error_message)?;

    let leader = quorum.current_voters.iter().find(|voter| voter.replica_id == quorum.leader_id);
    let leader = leader.ok_or_else(|| failed("the quorum has no leader"))?;
    if view == "status" {
        print_status(&cluster.id, &quorum, leader, &response.nodes)
    } else {
        print_replication(&quorum, leader)
    }
}

fn error_code(response: &DescribeQuorumResponse) -> Option<i16> {
    match response.error_code {
        0 => Some(response.topics.first()?.partitions.first()?.error_code),
        code => Some(code),
    }
}

fn print_status(cluster_id: &str, quorum: &PartitionData, leader: &ReplicaState, nodes: &[Node]) -> Result<()> {
    let slowest = quorum.current_voters.iter().min_by_key(|voter| voter.log_end_offset).unwrap_or(leader);
    let lag_ms = match (leader.last_caught_up_timestamp, slowest.last_caught_up_timestamp) {
        _ if slowest.replica_id == leader.replica_id => 0,
        (leader_ms @ 0.., slowest_ms @ 0..) => leader_ms - slowest_ms,
        _ => -1,
    };
    let list = |replicas: &[ReplicaState]| {
        format!("[{}]", join(replicas.iter().map(|replica| identity(replica, nodes)), ", "))
    };

    for (label, value) in [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader_id.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", leader.log_end_offset.saturating_sub(slowest.log_end_offset).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", list(&quorum.current_voters)),
        ("CurrentObservers:", list(&quorum.observers)),
    ] {
        print_line(&format!("{label:24}{value}"))?;
    }
    Ok(())
}

fn identity(replica: &ReplicaState, nodes: &[Node]) -> String {
    let mut fields = vec![format!(r#""id": {}"#, replica.replica_id)];
    if replica.replica_directory_id != Uuid::ZERO {
        fields.push(format!(r#""directoryId": "{}""#, replica.replica_directory_id));
    }
    if let Some(node) = nodes.iter().find(|node| node.node_id == replica.replica_id && !node.listeners.is_empty()) {
        let endpoint = |Listener { name, host, port }| format!(r#""{name}://{}""#, Address { host, port });
        fields.push(format!(r#""endpoints": [{}]"#, join(node.listeners.iter().cloned().map(endpoint), ", ")));
    }
    format!("{{{}}}", fields.join(", "))
}

fn print_replication(quorum: &PartitionData, leader: &ReplicaState) -> Result<()> {
    let head =
        ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];
    let row = |replica: &ReplicaState, status: &str| {
        [
            replica.replica_id.to_string(),
            replica.replica_directory_id.to_string(),
            replica.log_end_offset.to_string(),
            leader.log_end_offset.saturating_sub(replica.log_end_offset).to_string(),
            replica.last_fetch_timestamp.to_string(),
            replica.last_caught_up_timestamp.to_string(),
            status.to_owned(),
        ]
    };
    let followers = quorum.current_voters.iter().filter(|voter| voter.replica_id != leader.replica_id);
    let mut rows = vec![head.map(str::to_owned), row(leader, "Leader")];
    rows.extend(followers.map(|voter| row(voter, "Follower")));
    rows.extend(quorum.observers.iter().map(|observer| row(observer, "Observer")));

    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    for row in &rows {
        let cells = row.iter().enumerate().map(|(column, cell)| format!("{cell:0$}\t", width(column)));
        print_line(&join(cells, ""))?;
    }
    Ok(())
}
