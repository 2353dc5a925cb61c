//! Creates and deletes topics, several clients the same ones.

use std::thread;
use std::time::Duration;

use highwater_core::client::Target;
use highwater_jepsen::history::{Action, Topic, Verb};
use highwater_jepsen::random::Random;
use highwater_wire::ErrorCode;
use highwater_wire::create_topics::{CreatableTopic, CreateTopicsRequest};
use highwater_wire::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

use crate::client::Client;
use crate::context::World;

/// How many names there are to quarrel about.
const NAMES: usize = 4;

const TIMEOUT_MS: i32 = 5_000;

/// How long a client rests between two operations, at most.
const RESTS_MS_MAX: usize = 200;

/// What came of a request for one topic.
enum Answer {
    Done,
    /// It was refused, because the topic exists or does not.
    Refused {
        exists: bool,
    },
    Unclear,
}

/// Changes topics until it is over.
pub fn change(world: &World, number: u64) {
    let mut client = world.client(number);
    let mut random = Random::new(world.seed() ^ number);
    let who = format!("administrator {number}");
    while !world.is_over() {
        thread::sleep(Duration::from_millis(random.below(RESTS_MS_MAX) as u64));
        let name = format!("made-{}", random.below(NAMES));
        let verb = if random.chance(50) { Verb::Create } else { Verb::Delete };
        let topic = Topic { name: name.clone().into(), ..Topic::default() };
        let operation = world.asks(&who, &Action::Topic(verb, topic.clone()));
        let answer = if verb == Verb::Create { create(&mut client, name) } else { delete(&mut client, name) };
        match answer {
            Answer::Done => world.is_done(operation, None),
            Answer::Refused { exists } => {
                world.is_refused(operation, Some(&Action::Topic(verb, Topic { exists: Some(exists), ..topic })));
            }
            Answer::Unclear => {}
        }
    }
}

fn create(client: &mut Client, name: String) -> Answer {
    let topic = CreatableTopic { name, num_partitions: 1, replication_factor: -1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let response = client.call(Target::Controller, request);
    answer(response.ok().and_then(|response| Some(response.topics.first()?.error_code)))
}

fn delete(client: &mut Client, name: String) -> Answer {
    let topics = vec![DeleteTopicState { name: Some(name.clone()), ..Default::default() }];
    let request = DeleteTopicsRequest { topics, topic_names: vec![name], timeout_ms: TIMEOUT_MS };
    let response = client.call(Target::Controller, request);
    answer(response.ok().and_then(|response| Some(response.responses.first()?.error_code)))
}

fn answer(code: Option<i16>) -> Answer {
    match code.map(ErrorCode::try_from) {
        Some(Ok(ErrorCode::None)) => Answer::Done,
        Some(Ok(ErrorCode::TopicAlreadyExists)) => Answer::Refused { exists: true },
        Some(Ok(ErrorCode::UnknownTopicOrPartition)) => Answer::Refused { exists: false },
        _ => Answer::Unclear,
    }
}
