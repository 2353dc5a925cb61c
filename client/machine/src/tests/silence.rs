//! A broker that keeps its connections open and responds to nothing. Broker 1 leads, and connection 0 goes to it.

use highwater_base::ids::Offset;

use super::*;

const BOTH: [(i32, &str); 2] = [(1, "boot"), (2, "other")];

impl Script {
    /// Has waited for a fetch response until connection 1 to the other broker carries a Metadata request.
    fn with_overdue_fetch() -> Self {
        let mut script = Self::with_brokers(&config(), &BOTH, 1);
        assert_eq!(script.assign(0, Position::Offset(Offset(0))), ["send 0 Fetch v18 session 0/0 0@0"]);
        assert_eq!(script.advance(2_499), [""; 0]);
        assert_eq!(script.advance(1), ["connect 1 other:9092"]);
        assert_eq!(script.accept(1), ["send 1 Metadata v13"]);
        script
    }

    fn known_brokers(&self) -> Vec<i32> {
        self.client.brokers().map(|(broker, _)| broker.0).collect()
    }
}

/// A consumer waited for the request timeout, and for a second one if it then asked the same broker for metadata.
#[test]
fn a_silent_broker_is_given_up_as_soon_as_the_cluster_no_longer_lists_it() {
    let mut script = Script::with_overdue_fetch();
    let lines = script.answer(1, metadata(&[(2, "other")], &[2]));
    assert_eq!(lines[0], "close 0");
    assert!([lines, script.advance(200)].concat().contains(&"send 1 Fetch v18 session 0/0 0@0".to_owned()));
}

/// The REST proxy failed a produce request, because its lookup of the topic had gone to a broker that then froze.
#[test]
fn only_a_read_that_another_broker_can_serve_is_redirected() {
    let mut script = Script::with_brokers(&config(), &BOTH, 1);
    let describe = || AnyRequest::DescribeCluster(Default::default());
    script.call(1, Target::Any, describe());
    script.call(2, Target::Broker(BrokerId(1)), describe());
    script.call(3, Target::Controller, AnyRequest::CreateTopics(Default::default()));
    script.advance(2_000);
    assert_eq!(script.accept(1), ["send 1 Metadata v13"]);

    let lines = script.answer(1, metadata(&[(2, "other")], &[2]));
    let unanswered: Vec<_> = lines.iter().filter_map(|line| line.strip_prefix("unanswered ")?.get(..1)).collect();
    assert_eq!(unanswered, ["2", "3"]);
    assert_eq!(lines[..2], ["close 0", "send 1 DescribeCluster v2"]);
}

#[test]
fn a_slow_broker_keeps_its_requests_and_is_checked_on_until_it_responds() {
    let mut script = Script::with_overdue_fetch();
    assert_eq!(script.answer(1, metadata(&BOTH, &[1])), [""; 0]);
    assert_eq!(script.advance(1_999), [""; 0]);
    assert_eq!(script.advance(1), ["send 1 Metadata v13"]);
    script.answer(1, metadata(&BOTH, &[1]));

    assert!(script.answer(0, fetched(0, 0, None, batch(0, &["a"]), 1)).contains(&"fetched t-0 0:a".to_owned()));
    assert_eq!(script.advance(2_499), [""; 0]);
}

#[test]
fn a_long_poll_is_not_silence() {
    let mut config = config();
    config.consumer.fetch_wait_max = Duration::from_secs(20);
    let mut script = Script::with_brokers(&config, &BOTH, 1);
    script.assign(0, Position::Offset(Offset(0)));
    assert_eq!(script.advance(21_999), [""; 0]);
    assert_eq!(script.advance(1), ["connect 1 other:9092"]);
}

#[test]
fn an_idle_connection_to_a_broker_that_is_silent_on_another_lane_is_the_last_resort() {
    let mut script = Script::with_brokers(&config(), &BOTH, 1);
    script.operate(Operation::Attach(GroupConfig::new("g")));
    script.answer(0, membership::coordinator(Ok(1)));
    script.assign(0, Position::Offset(Offset(0)));
    assert_eq!(script.accept(1), ["send 1 Fetch v18 session 0/0 0@0"]);
    assert_eq!(script.advance(2_500), ["connect 2 other:9092"]);

    assert_eq!(script.call(1, Target::Any, AnyRequest::ApiVersions(Default::default())), [""; 0]);
    assert_eq!(script.disconnected(2)[0], "send 0 ApiVersions v4");
}

#[test]
fn a_metadata_request_that_hangs_is_repeated_elsewhere_and_its_late_response_is_ignored() {
    let mut script = Script::with_brokers(&config(), &BOTH, 1);
    assert_eq!(script.advance(300_000), ["send 0 Metadata v13"]);
    assert_eq!(script.advance(2_000), ["connect 1 other:9092"]);
    assert_eq!(script.accept(1), ["send 1 Metadata v13"]);

    script.answer(1, metadata(&[(1, "boot"), (2, "other"), (3, "third")], &[1]));
    script.answer(0, metadata(&BOTH, &[1]));
    assert_eq!(script.known_brokers(), [1, 2, 3]);
}

/// Otherwise no response would ever count while all brokers take longer than the interval of the checks.
#[test]
fn a_slow_metadata_response_counts_if_it_is_the_first() {
    let mut script = Script::with_brokers(&config(), &BOTH, 1);
    script.advance(302_000);
    assert_eq!(script.accept(1), ["send 1 Metadata v13"]);

    script.answer(0, metadata(&[(1, "boot"), (2, "other"), (3, "third")], &[1]));
    assert_eq!(script.known_brokers(), [1, 2, 3]);
}
