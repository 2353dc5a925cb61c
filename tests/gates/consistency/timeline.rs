//! The page of a live run understands what brokers write to their logs.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use highwater::events;
use highwater::repeats::Repeats;
use highwater_core::controller::quorum::{QuorumEvent, Role, Standing};
use highwater_core::event::Event;
use highwater_core::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use highwater_jepsen::timeline::{BrokerLog, Timeline};
use slog::{Drain, Logger};

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// What the page says after a broker has logged this, one event each 10 ns.
fn page(logged: &[Event]) -> String {
    let lines = Lines::default();
    let log = Logger::root(Mutex::new(slog_json::Json::default(lines.clone())).fuse(), slog::o!());
    logged.iter().for_each(|event| events::log(&log, event, &Repeats::default()));
    let lines = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
    assert_eq!(lines.lines().count(), logged.len(), "{lines}");
    let mut timeline = Timeline::new("a run");
    let mut broker = BrokerLog::new(&mut timeline, "broker 1");
    for (number, line) in lines.lines().enumerate() {
        broker.wrote(10 * number as u64, line, &mut timeline);
    }
    let mut page = Vec::new();
    timeline.write_html(&mut page).unwrap();
    let page = String::from_utf8(page).unwrap();
    let (_, from) = page.split_once(r#""subjects":"#).unwrap();
    from.split_once(r#","left_out""#).unwrap().0.to_owned()
}

#[test]
fn who_leads_and_who_follows_is_drawn_as_the_log_tells_it() {
    let partition = PartitionId { topic: TopicId(1), index: PartitionIndex(3) };
    let topic = || "orders".to_owned();
    let follows = |leader| Event::BecameFollower { partition, topic: topic(), leader, leader_epoch: LeaderEpoch(8) };
    let standing = |role| Event::Quorum(QuorumEvent::Standing(Standing { role, term: 5, leader: None }));
    let logged = [
        Event::BecameLeader { partition, topic: topic(), leader_epoch: LeaderEpoch(7) },
        standing(Role::Leader),
        Event::IsrChanged { partition, topic: topic(), isr: vec![BrokerId(1), BrokerId(2)] },
        follows(Some(BrokerId(2))),
        Event::ReplicaTruncated { partition, topic: topic(), from: Offset(9), to: Offset(6) },
        standing(Role::Follower),
        follows(None),
        Event::ReplicaLeft { partition, topic: topic() },
        Event::DiskSpaceAvailable,
    ];
    let told = page(&logged);
    let texts = r#"["leads in epoch 7","controller in term 5","ISR: [1, 2]","follows broker 2 in epoch 8","log is truncated from 9 to 6","has no leader in epoch 8","disk has free space again"]"#;
    assert!(told.starts_with(r#"["orders-3"]"#) && told.contains(texts), "{told}");
    assert!(told.contains(r#""lasting":[30,40,0,30,0,10,0]"#), "each lasts until something else holds: {told}");
}
