//! The metadata workload: several clients create and delete the same topics.

use std::thread;
use std::time::Duration;

use highwater_client_machine::{Target, admin};
use highwater_jepsen::history::{Action, Topic, Verb};
use highwater_jepsen::random::Random;
use highwater_wire::ErrorCode;

use crate::client::Client;
use crate::context::RunContext;

/// The number of topic names that the clients contend for.
const NAMES: usize = 4;

const TIMEOUT_MS: i32 = 5_000;

/// The longest pause between two operations of a client.
const PAUSE_MS_MAX: usize = 200;

/// The outcome of a request for one topic.
enum Outcome {
    Done,
    /// Rejected because the topic exists, or because it does not.
    Rejected {
        exists: bool,
    },
    Unclear,
}

/// Creates and deletes topics until the run ends.
pub fn change(context: &RunContext, number: u64) {
    let mut client = context.client(number);
    let mut random = Random::new(context.seed() ^ number);
    let who = format!("administrator {number}");
    while !context.is_over() {
        thread::sleep(Duration::from_millis(random.below(PAUSE_MS_MAX) as u64));
        let name = format!("made-{}", random.below(NAMES));
        let verb = if random.chance(50) { Verb::Create } else { Verb::Delete };
        let topic = Topic { name: name.clone().into(), ..Topic::default() };
        let operation = context.invoke(&who, &Action::Topic(verb, topic.clone()));
        let outcome = if verb == Verb::Create { create(&mut client, name) } else { delete(&mut client, name) };
        match outcome {
            Outcome::Done => context.record_ok(operation, None),
            Outcome::Rejected { exists } => {
                context.record_fail(operation, Some(&Action::Topic(verb, Topic { exists: Some(exists), ..topic })));
            }
            Outcome::Unclear => {}
        }
    }
}

fn create(client: &mut Client, name: String) -> Outcome {
    let topic = admin::topics::new_topic(&name, 1, -1, []);
    let request = admin::topics::create(vec![topic], TIMEOUT_MS);
    let response = client.call(Target::Controller, request);
    outcome_of(response.ok().and_then(|response| Some(response.topics.first()?.error_code)))
}

fn delete(client: &mut Client, name: String) -> Outcome {
    let request = admin::topics::delete([name], TIMEOUT_MS);
    let response = client.call(Target::Controller, request);
    outcome_of(response.ok().and_then(|response| Some(response.responses.first()?.error_code)))
}

fn outcome_of(code: Option<i16>) -> Outcome {
    match code.map(ErrorCode::try_from) {
        Some(Ok(ErrorCode::None)) => Outcome::Done,
        Some(Ok(ErrorCode::TopicAlreadyExists)) => Outcome::Rejected { exists: true },
        Some(Ok(ErrorCode::UnknownTopicOrPartition)) => Outcome::Rejected { exists: false },
        _ => Outcome::Unclear,
    }
}
