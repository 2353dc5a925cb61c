//! Topics that are missing, deleted, or created again.

use highwater_base::ids::Offset;

use super::*;

impl Script {
    /// The topics in the Metadata request that waits, and whether it allows their creation.
    fn asked_topics(&self) -> (Vec<&str>, bool) {
        let AnyRequest::Metadata(request) = self.request(0) else { panic!("{:?}", self.request(0)) };
        let names = request.topics.iter().flatten().filter_map(|topic| topic.name.as_deref());
        (names.collect(), request.allow_auto_topic_creation)
    }

    /// Rejects the fetch that waits as one of a deleted topic, so that a Metadata request waits.
    fn delete_topic(&mut self) {
        self.advance(200);
        let rejection = fetched(9, 0, Some(ErrorCode::UnknownTopicId), Bytes::new(), -1);
        assert_eq!(self.answer(0, rejection), ["send 0 Metadata v13"]);
    }
}

#[test]
fn a_producers_missing_topic_is_created_without_those_that_are_read() {
    let mut script = Script::with_topic(&config(), 1);
    let record = NewRecord { topic: "out".into(), ..Default::default() };
    script.step(Input::Command(Command::Produce { id: CommandId(1), record }));
    let mut missing = unknown_topic();
    missing.topics[0].name = Some("out".into());

    for expected in [(vec!["out", "t"], false), (vec!["out"], true), (vec!["out", "t"], false)] {
        assert_eq!(script.asked_topics(), expected);
        script.answer(0, missing.clone());
        script.advance(1_000);
    }
}

#[test]
fn a_topic_that_is_read_and_written_is_created_only_for_a_record() {
    let mut script = Script::with_topic(&config(), 1);
    script.produce(1, Some(0), "a");
    script.answer(0, producer_id(7));
    script.answer(0, produced(0, Ok(0)));
    script.assign(0, Position::Offset(Offset(1)));
    script.delete_topic();
    assert_eq!(script.asked_topics(), (vec!["t"], false));

    script.answer(0, unknown_topic());
    script.produce(2, Some(0), "b");
    script.answer(0, produced(0, Err(ErrorCode::UnknownTopicId)));
    script.advance(200);
    let allows_creation =
        |request: &AnyRequest| matches!(request, AnyRequest::Metadata(asked) if asked.allow_auto_topic_creation);
    assert!(script.waiting[&ConnectionId(0)].iter().any(|(_, _, request)| allows_creation(request)));
}
