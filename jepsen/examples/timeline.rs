//! Writes the timeline page of a synthetic run, for the browser test: `cargo run -p highwater-jepsen --example timeline
//! -- OUT.html [EVENTS]`.
//!
//! The run has what the page must cope with: a violation, 100,000 events by default, and names that contain markup.

use std::fs::File;
use std::io::{BufWriter, Write};

use highwater_jepsen::timeline::{Event, Kind, Lane, LaneId, Outcome, Timeline, Violation, Who};

const MS: u64 = 1_000_000;
const HOSTILE: &str = "</script><img src=x onerror=alert(1)><!--\u{2028}";

fn main() -> std::io::Result<()> {
    let mut arguments = std::env::args().skip(1);
    let path = arguments.next().unwrap_or_else(|| "timeline.html".to_owned());
    let events = arguments.next().and_then(|count| count.parse().ok()).unwrap_or(100_000);
    let mut out = BufWriter::new(File::create(&path)?);
    run(events).write_html(&mut out)?;
    out.flush()
}

/// Three brokers, a changing leader, and two busy clients.
fn run(events: u64) -> Timeline {
    let mut timeline = Timeline::new("A synthetic run");
    timeline.about = format!("3 brokers, 2 clients, {events} events");
    let mut lane = |name: &str, of| timeline.add_lane(Lane { name: name.to_owned(), of });
    let brokers = [1, 2, 3].map(|number| lane(&format!("broker {number}"), Who::Broker));
    let clients = [lane("producer 1", Who::Client), lane(HOSTILE, Who::Client)];
    let partition = || ["orders/0".to_owned()];
    let end = events / 10 * MS;
    for (turn, at) in (0..end).step_by((end / 40).max(1) as usize).enumerate() {
        let (leader, until) = (turn % 3, Some(at + end / 40));
        let text = format!("leads in epoch {turn}");
        timeline.add(Event { until, ..Event::lasting_from(at, brokers[leader], Kind::Leads, text) }.about(partition()));
        let gone = brokers[(leader + 1) % 3];
        timeline.add(Event { until: Some(at + end / 90), ..Event::lasting_from(at, gone, Kind::Down, "is killed") });
    }
    for number in 0..events {
        let (at, client) = (number * MS / 10, clients[number as usize % 2]);
        timeline.add(frequent(number, at, brokers[number as usize % 3], client).about(partition()));
    }
    timeline.violated(Violation {
        at: end,
        property: "NoAckedRecordLost is violated".to_owned(),
        meaning: "A record that was acknowledged is gone.".to_owned(),
        witness: format!("orders/0 offset 17: {HOSTILE} was acknowledged; the log is 0..17"),
        details: String::new(),
        lanes: vec![brokers[1]],
        subjects: partition().to_vec(),
    });
    timeline
}

/// Messages, syncs, operations and high watermarks in turn.
fn frequent(number: u64, at: u64, broker: LaneId, client: LaneId) -> Event {
    let until = Some(at + MS);
    match number % 4 {
        0 => Event { until, other: Some(broker), ..Event::lasting_from(at, client, Kind::Message, "sends Produce") },
        1 => Event { until, ..Event::lasting_from(at, broker, Kind::Sync, "syncs") },
        2 => {
            let result = Some(if number % 1000 == 2 { Outcome::Unclear } else { Outcome::Ok });
            let text = format!("writes record {number}");
            Event { until, result, ..Event::lasting_from(at, client, Kind::Operation, text) }
        }
        _ => Event::moment(at, broker, Kind::Watermark, format!("committed to {number}")),
    }
}
