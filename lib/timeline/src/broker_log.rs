//! Turns the log of a Highwater broker into events on its lane.
//!
//! The broker must run with `log.format = json` and `log.level = debug`, the level at which leadership changes are
//! logged. A line that is not JSON, such as a panic, is shown verbatim.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{Begun, Event, Kind, Lane, LaneId, Timeline, Who};

/// The log of one broker. The caller supplies the time of each line, since the broker's clock may be skewed.
#[derive(Debug)]
pub struct BrokerLog {
    lane: LaneId,
    /// Its process does not run.
    down: Option<Begun>,
    controls: Option<Begun>,
    /// Its current role in each partition.
    roles: BTreeMap<String, Begun>,
}

impl BrokerLog {
    /// The log of a broker that gets a lane of its own.
    pub fn new(timeline: &mut Timeline, name: &str) -> Self {
        let lane = timeline.add_lane(Lane { name: name.to_owned(), of: Who::Broker });
        Self { lane, down: None, controls: None, roles: BTreeMap::new() }
    }

    /// The broker's lane.
    pub fn lane(&self) -> LaneId {
        self.lane
    }

    /// Its process begins.
    pub fn started(&mut self, at: u64, timeline: &mut Timeline) {
        end(timeline, self.down.take(), at);
    }

    /// Its process has ended: `is killed`.
    pub fn ended(&mut self, at: u64, why: &str, timeline: &mut Timeline) {
        let lasting = std::mem::take(&mut self.roles).into_values().chain(self.controls.take());
        lasting.for_each(|begun| end(timeline, Some(begun), at));
        self.down = Some(timeline.add(Event::lasting_from(at, self.lane, Kind::Down, why)));
    }

    /// It has written a line.
    pub fn wrote(&mut self, at: u64, line: &str, timeline: &mut Timeline) {
        let Ok(mut fields) = serde_json::from_str::<Map<String, Value>>(line) else {
            timeline.add(Event::moment(at, self.lane, Kind::Note, line));
            return;
        };
        let mut take = |name: &str| fields.remove(name).map(|value| text(&value)).unwrap_or_default();
        let (message, level, _) = (take("msg"), take("level"), take("ts"));
        let (topic, partition, epoch) = (take("topic"), take("partition"), take("leader_epoch"));
        let subject = (!topic.is_empty()).then(|| format!("{topic}-{partition}"));
        let moment = |kind, text: String| Event::moment(at, self.lane, kind, text).about(subject.clone());
        match &*message {
            "became leader" => {
                self.assume_role(at, subject, (Kind::Leads, format!("leads in epoch {epoch}")), timeline)
            }
            "became follower" => {
                let text = match &*take("leader") {
                    "null" | "" => format!("has no leader in epoch {epoch}"),
                    leader => format!("follows broker {leader} in epoch {epoch}"),
                };
                self.assume_role(at, subject, (Kind::Follows, text), timeline);
            }
            "replica has left this broker" => {
                let role = subject.and_then(|subject| self.roles.remove(&subject));
                end(timeline, role, at);
            }
            "ISR changed" => _ = timeline.add(moment(Kind::IsrChange, format!("ISR: {}", take("isr")))),
            "log truncated to match the leader's" => {
                let text = format!("log is truncated from {} to {}", take("from"), take("to"));
                timeline.add(moment(Kind::Truncation, text));
            }
            "log emptied; replication restarts at the leader's log start offset" => {
                let text = format!("log is emptied and restarts at {}", take("offset"));
                timeline.add(moment(Kind::Truncation, text));
            }
            "leads the metadata quorum" | "follows the metadata quorum" | "wants to lead the metadata quorum" => {
                end(timeline, self.controls.take(), at);
                if message.starts_with("leads") {
                    let text = format!("controller in term {}", take("term"));
                    self.controls = Some(timeline.add(Event::lasting_from(at, self.lane, Kind::Controller, text)));
                }
            }
            _ if matches!(&*level, "DEBUG" | "TRACE") => {}
            _ => {
                let more: Vec<String> = fields.iter().map(|(name, value)| format!("{name} {}", text(value))).collect();
                let more = if more.is_empty() { String::new() } else { format!(" ({})", more.join(", ")) };
                timeline.add(Event::moment(at, self.lane, Kind::Note, message + &more).about(subject));
            }
        }
    }

    fn assume_role(&mut self, at: u64, subject: Option<String>, (kind, text): (Kind, String), timeline: &mut Timeline) {
        let Some(subject) = subject else { return };
        let event = Event::lasting_from(at, self.lane, kind, text).about([subject.clone()]);
        let before = self.roles.insert(subject, timeline.add(event));
        end(timeline, before, at);
    }
}

fn end(timeline: &mut Timeline, begun: Option<Begun>, at: u64) {
    if let Some(begun) = begun {
        timeline.end(begun, at);
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
