//! The Streams application of the fixtures. `KEY=VALUE` arguments configure it.
//!
//! Every release from 5b36dbc on compiles it unchanged. Its stores and their types must stay as the fixtures have them.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use highwater_streams::{Builder, Config, JoinWindow, Json, Sessions, Stream, Streams, Windows};
use serde::{Deserialize, Serialize};

const MINUTE: Duration = Duration::from_mins(1);
const GRACE: Duration = Duration::from_hours(1);

/// Their order is the same in every process, but not sorted.
type Labels = HashMap<String, usize, BuildHasherDefault<DefaultHasher>>;

#[derive(Clone, Serialize, Deserialize)]
struct Event {
    page: String,
    visitor: String,
    /// The text of a [`Sensor`].
    sensor: String,
}

/// A key whose JSON differs between the releases.
#[derive(Clone, Serialize, Deserialize)]
struct Sensor {
    labels: Labels,
    /// It is optional because 5b36dbc reads a float that is not finite back as null.
    limit: Option<f64>,
}

/// A row whose JSON differs between the releases. A join by foreign key stores its hash.
#[derive(Clone, Serialize, Deserialize)]
struct Home {
    page: String,
    labels: Labels,
}

/// The value of `pages`, `revisions` and `replies`.
#[derive(Clone, Serialize, Deserialize)]
struct Note {
    note: String,
}

impl Sensor {
    /// The text has the limit, and then the labels. The value of a label is its position.
    fn parse(text: &str) -> Self {
        let mut words = text.split(' ');
        let limit = words.next().and_then(|word| word.parse().ok());
        Self { labels: words.map(str::to_owned).zip(0..).collect(), limit }
    }
}

impl Json for Event {}
impl Json for Sensor {}
impl Json for Home {}
impl Json for Note {}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let config: Config = arguments.iter().filter_map(|argument| argument.split_once('=')).collect();

    let builder = Builder::new();
    let events = builder.stream::<String, Event>("events");
    add_counts(&events);
    add_joins(&builder, &events);
    Ok(Streams::run(&builder.build()?, &config)?)
}

fn add_counts(events: &Stream<String, Event>) {
    let by_sensor = || events.group_by(|_, event| Sensor::parse(&event.sensor));
    by_sensor().count("totals").to("out-totals");
    by_sensor().windowed_by(Windows::tumbling(MINUTE).grace(GRACE)).count("minutes").to("out-minutes");

    let by_page = events.group_by(|_, event| event.page.clone());
    by_page.sessions(Sessions::with_gap(MINUTE).grace(GRACE)).count("sessions").to("out-sessions");
}

fn add_joins(builder: &Builder, events: &Stream<String, Event>) {
    let pages = builder.table::<String, Note>("pages");
    let by_page = events.select_key(|_, event| event.page.clone());
    by_page.join_table("titles", &pages, |event, title| format!("{} {}", event.visitor, title.note)).to("out-titles");

    let replies = builder.stream::<String, Note>("replies");
    let window = JoinWindow::within(MINUTE).grace(GRACE);
    events.join("answers", &replies, window, |event, reply| format!("{} {}", event.page, reply.note)).to("out-answers");

    let homes = builder.table::<String, Home>("homes");
    let revisions = builder.table::<String, Note>("revisions");
    homes
        .join_on("versions", &revisions, |_, home| Some(home.page.clone()), |_, latest| latest.note)
        .to("out-versions");
}
