//! The start on a directory of an earlier version, beside nodes that run, or have stopped.

use highwater_wire::api_versions::{ApiVersion, ApiVersionsResponse};
use highwater_wire::{AnyResponse, ApiKey, ProbeNodeResponse};

use super::*;
use crate::controller::quorum::{Member, MemberChange, QuorumConfig};
use crate::ids::{ConnectionId, RaftId};
use crate::metadata::features::{METADATA_FEATURE, is_upgrade_complete};
use crate::metadata::record::{ClusterRecord, FeatureRecord, Id, Record};
use crate::outbox::PeerInput;

const OLD_IDENTITY: &str =
    "format=2\ncluster.id=AAAAAAAAAAAAAAAAAAAAAQ\nnode.id=1\ndirectory.id=AAAAAAAAAAAAAAAAAAAAAQ\n";

/// Starts node 1, the only voter of a cluster that an earlier version has bootstrapped with these learners.
pub(super) fn start(learners: &[i32]) -> Driver {
    let now = Now::default();
    let mut disk = MemoryDisk::new();
    disk.put(&LogPath::root().join(META_FILE), OLD_IDENTITY.into());

    let config = QuorumConfig { election_timeout: Duration::from_secs(1), seed: 1, fresh_id: RaftId(1) };
    let dir = LogPath::root().join(METADATA_LOG);
    let (mut host, _) = QuorumHost::open(&mut disk, dir, Arc::default(), &config, Offset(0), now).unwrap();
    let records = [
        Record::Cluster(ClusterRecord { cluster_id: NAMED[0].1.into(), founder: 1 }),
        Record::Feature(FeatureRecord { name: METADATA_FEATURE.into(), level: 1 }),
    ];
    host.bootstrap_with(&mut disk, now, member(1), &records).unwrap();
    sync(&mut host, &mut disk);
    for learner in learners {
        host.propose_members(&mut disk, now, &[MemberChange::AddLearner(member(*learner))]).unwrap().unwrap();
        sync(&mut host, &mut disk);
    }
    host.checkpoint(&mut disk, now).unwrap();

    let mut driver = Driver::try_open(&disk, 1, &NAMED).unwrap();
    driver.settle();
    driver
}

fn member(node_id: i32) -> Member {
    let port = node_id as u32 + 1;
    Member { raft_id: node_id as u64, node_id, directory_id: Id::new(1), host: "a".into(), port, ..Member::default() }
}

fn sync(host: &mut QuorumHost, disk: &mut MemoryDisk) {
    while host.dirty(disk).is_some() {
        host.handle_synced(disk, Now::default()).unwrap();
    }
}

/// The connection that the shard has asked for last.
fn dialed(driver: &mut Driver) -> ConnectionId {
    let mut effects = std::mem::take(&mut driver.out.peers).into_iter().rev();
    let connection = effects.find_map(|effect| match effect {
        Effect::Connect { connection, .. } => Some(connection),
        Effect::Send { .. } | Effect::Close { .. } => None,
    });
    connection.expect("the shard connects to another member")
}

pub(super) fn respond(
    driver: &mut Driver,
    connection: ConnectionId,
    response: AnyResponse,
    version: i16,
    correlation_id: i32,
) {
    let frame = response.encode_frame(version, correlation_id).unwrap().into_bytes().slice(4..);
    driver.input(Input::Peer(connection, PeerInput::Frame(frame)));
}

/// The other member accepts the connection, and serves all APIs but those that it `lacks`.
pub(super) fn accept(driver: &mut Driver, lacks: &[ApiKey]) -> ConnectionId {
    let connection = dialed(driver);
    driver.input(Input::Peer(connection, PeerInput::Connected));

    let served = ApiKey::ALL.iter().filter(|api| !lacks.contains(api));
    let api_keys = served.map(|api| ApiVersion {
        api_key: *api as i16,
        min_version: *api.versions().start(),
        max_version: *api.versions().end(),
    });
    let versions = ApiVersionsResponse { api_keys: api_keys.collect(), ..Default::default() };
    respond(driver, connection, versions.into(), 4, 0);
    connection
}

pub(super) fn refuse(driver: &mut Driver) {
    let connection = dialed(driver);
    driver.input(Input::Peer(connection, PeerInput::Disconnected("connection refused".into())));
}

fn identity(driver: Driver) -> String {
    String::from_utf8(driver.disk().bytes(&LogPath::root().join(META_FILE)).unwrap().to_vec()).unwrap()
}

#[test]
fn a_single_node_is_upgraded_by_its_start() {
    let mut driver = start(&[]);
    driver.settle();
    assert!(is_upgrade_complete(driver.shard.image().unwrap()));

    let is_completion = |event: &&Event| **event == Event::Controller(ControllerEvent::UpgradeCompleted);
    assert_eq!(driver.out.events.iter().filter(is_completion).count(), 1);
    assert!(identity(driver).starts_with("format=4\n"));
}

#[test]
fn a_node_among_older_ones_stops_before_it_has_decided_anything_or_raised_its_format() {
    let mut driver = start(&[2]);
    let log_end = driver.shard.quorum().end_offset();
    driver.create(1, "t");
    assert_eq!(driver.created(), [(1, ErrorCode::NotController)]);

    accept(&mut driver, &[ApiKey::IdentifyBroker]);
    let Some(Halt::Refused(reason)) = driver.out.halt.take() else { panic!("it goes on") };
    assert!(reason.starts_with("a:3: ") && reason.contains("stop all nodes"), "{reason}");

    // A driver may pass further inputs before it sees the halt.
    driver.settle();
    assert!(driver.shard.image().is_none());
    assert_eq!(driver.shard.quorum().end_offset(), log_end);
    assert_eq!(identity(driver), OLD_IDENTITY);
}

#[test]
fn a_node_starts_beside_one_of_the_previous_version() {
    let mut driver = start(&[2]);
    let connection = accept(&mut driver, &[]);
    assert!(driver.shard.image().is_none(), "the probe has no response yet");

    respond(&mut driver, connection, ProbeNodeResponse::default().into(), 0, 1);
    driver.settle();
    assert!(!is_upgrade_complete(driver.shard.image().unwrap()));
    assert!(identity(driver).starts_with("format=4\nclean.format=3\n"));
}

#[test]
fn a_node_starts_while_the_others_are_stopped_and_outlasts_an_older_one_that_returns() {
    let mut driver = start(&[2]);
    refuse(&mut driver);
    driver.settle();
    assert!(driver.shard.image().is_some());

    let connection = accept(&mut driver, &[ApiKey::IdentifyBroker]);
    assert!(driver.out.halt.is_none(), "{:?}", driver.out.halt);
    assert!(driver.out.events.iter().any(|event| matches!(event, Event::OlderNodeRejected { .. })));
    assert!(
        driver.out.peers.iter().any(|effect| matches!(effect, Effect::Close { connection: id } if *id == connection))
    );
}

#[test]
fn an_empty_node_does_not_join_older_ones() {
    let servers = [NAMED[0], NAMED[1], ("controller.quorum.bootstrap.servers", "b:3")];
    let mut driver = Driver::try_open(&MemoryDisk::new(), 1, &servers).unwrap();
    driver.settle();
    accept(&mut driver, &[ApiKey::IdentifyBroker]);
    let Some(Halt::Refused(reason)) = driver.out.halt.take() else { panic!("it goes on") };
    assert!(reason.contains("stop all nodes"), "{reason}");
}
