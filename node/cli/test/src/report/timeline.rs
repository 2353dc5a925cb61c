//! The timeline page of one round.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_timeline::{self as page, Kind, Lane, LaneId, Timeline, Violation, Who};

use crate::history::{Actor, Entry, Event, Fate};
use crate::round::{Ending, Outcome};

pub fn of_round(name: &str, title: &str, outcome: &Outcome) -> Timeline {
    let mut timeline = Timeline::new(format!("Round {name}"));
    timeline.about = title.to_owned();

    let history = &outcome.traffic.history;
    let actors: BTreeSet<_> = history.entries.iter().map(|entry| entry.actor).chain([Actor::Test]).collect();
    let lanes: BTreeMap<_, _> = actors.into_iter().map(|actor| (actor, timeline.add_lane(lane_of(actor)))).collect();

    // A request that is held is drawn until its instance is killed.
    let mut held = Vec::new();
    for entry in &history.entries {
        let begun = timeline.add(event_of(entry, lanes[&entry.actor]));
        if let Event::Write(_, Fate::Withheld) = entry.event {
            held.push(begun);
        } else if let Event::Fault(_) = entry.event {
            for request in held.drain(..) {
                timeline.end(request, nanoseconds(entry.at));
            }
        }
    }
    timeline.ended(nanoseconds(history.began.elapsed()));

    if let Ok(Ending::Violated(story)) = &outcome.ending {
        let concerned: BTreeSet<_> = story.lines.iter().map(|line| lanes[&line.actor]).collect();
        timeline.violated(Violation {
            at: story.lines.last().map_or(timeline.ends_at(), |line| nanoseconds(line.at)),
            property: story.kind.name().to_uppercase(),
            meaning: story.summary.clone(),
            witness: story.remedy.to_owned(),
            details: story.to_string(),
            lanes: concerned.into_iter().collect(),
            subjects: Vec::new(),
        });
    }
    timeline
}

fn lane_of(actor: Actor) -> Lane {
    let of = match actor {
        Actor::Test => Who::World,
        Actor::Broker(_) => Who::Broker,
        Actor::Instance(_) => Who::Client,
    };
    Lane { name: actor.to_string(), of }
}

fn event_of(entry: &Entry, lane: LaneId) -> page::Event {
    let (kind, result) = match &entry.event {
        Event::Fetch(..) | Event::Write(_, Fate::Done) => (Kind::Operation, Some(page::Outcome::Ok)),
        Event::Write(_, Fate::Rejected(_)) => (Kind::Operation, Some(page::Outcome::Failed)),
        Event::Write(_, Fate::Unknown) => (Kind::Operation, Some(page::Outcome::Unclear)),
        Event::Write(_, Fate::ResponseLost | Fate::Withheld) | Event::Fault(_) => (Kind::Fault, None),
        Event::Lifecycle(_) | Event::Note(_) => (Kind::Note, None),
    };
    let subject = entry.event.partition().map(|(topic, index)| format!("{topic}-{index}"));
    page::Event {
        result,
        ..page::Event::moment(nanoseconds(entry.at), lane, kind, entry.event.to_string()).about(subject)
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos() as u64
}
