use std::time::Duration;

use bytes::Bytes;

use crate::{
    Builder, JoinWindow, Processor, ProcessorContext, RawRecord, Record, Result, Schedule, Sessions, Stream,
    TestDriver, WindowGrouped, WindowStore, Windows,
};

const LETTERS: &str = "test-dead-letters";
const TEN: Duration = Duration::from_millis(10);

type Words = Stream<String, String>;

/// Stores each record, and an entry with the timestamp 0 at each punctuation.
struct Backdating(WindowStore<String, String>);

impl Processor<String, String> for Backdating {
    type Key = String;
    type Value = String;

    fn process(&self, context: &mut ProcessorContext<String, String>, record: Record<String, String>) -> Result<()> {
        self.0.put(context, &record.key, record.timestamp, Some(&record.value))
    }

    fn schedule(&self) -> Option<Schedule> {
        Some(Schedule::StreamTime(TEN))
    }

    fn punctuate(&self, context: &mut ProcessorContext<String, String>, _: i64) -> Result<()> {
        self.0.put(context, &"key".to_owned(), 0, Some(&"old".to_owned()))
    }
}

fn driver(handler: Option<&str>, define: impl FnOnce(&Builder, &Words)) -> TestDriver {
    let builder = Builder::new();
    define(&builder, &builder.stream("in"));
    TestDriver::with_config(&builder.build().unwrap(), handler.map(|name| ("late.record.handler", name))).unwrap()
}

fn windows(words: &Words) -> WindowGrouped<String, String> {
    words.group_by_key().windowed_by(Windows::tumbling(TEN))
}

/// Each record has the key `key`, and its timestamp as its value.
fn pipe(driver: &mut TestDriver, topic: &str, times: &[i64]) {
    for time in times {
        driver.pipe(topic, "key".to_owned(), time.to_string(), *time).unwrap();
    }
}

fn letters(driver: &mut TestDriver) -> Vec<String> {
    driver.read::<String, String>(LETTERS).unwrap().into_iter().map(|letter| letter.value).collect()
}

fn header(letter: &RawRecord, name: &str) -> Option<Bytes> {
    letter.headers.iter().find(|(key, _)| key == name).and_then(|(_, value)| value.clone())
}

#[test]
fn a_late_record_is_a_dead_letter_with_its_headers_and_its_timestamp() {
    for is_combined in [false, true] {
        let mut driver = driver(None, |_, words| {
            let grouped = windows(words).final_results();
            let counts = if is_combined { grouped.combined().count("counts") } else { grouped.count("counts") };
            counts.to("out");
        });
        pipe(&mut driver, "in", &[1, 25]);
        let late = RawRecord {
            timestamp: 2,
            key: Some("key".into()),
            value: Some("word".into()),
            headers: vec![("trace".to_owned(), Some("7".into()))],
            ..RawRecord::default()
        };
        driver.append("in", None, late.clone()).unwrap();
        driver.run().unwrap();

        let letters = driver.read_all().remove(LETTERS).unwrap();
        assert_eq!(letters.len(), 1);
        assert_eq!([&letters[0].key, &letters[0].value], [&late.key, &late.value]);
        assert_eq!(header(&letters[0], "trace").unwrap(), "7");
        assert_eq!(header(&letters[0], "__streams.errors.offset").unwrap(), "2");
        assert_eq!(header(&letters[0], "__streams.errors.timestamp").unwrap(), "2");
    }
}

#[test]
fn a_record_that_is_late_for_two_operators_has_one_letter() {
    let mut driver = driver(None, |_, words| {
        windows(words).count("one").to("out");
        windows(words).count("other").to("out");
    });
    pipe(&mut driver, "in", &[25, 2]);
    assert_eq!(letters(&mut driver), ["2"]);
}

#[test]
fn the_handler_can_skip_a_late_record_or_stop_at_it() {
    let mut skipping = driver(Some("skip"), |_, words| windows(words).count("counts").to("out"));
    pipe(&mut skipping, "in", &[25, 2]);
    assert!(letters(&mut skipping).is_empty());

    let mut failing = driver(Some("fail"), |_, words| windows(words).count("counts").to("out"));
    pipe(&mut failing, "in", &[25]);
    let error = failing.pipe("in", "key".to_owned(), "word".to_owned(), 2).unwrap_err().to_string();
    assert!(error.starts_with("the record at offset 1 of in-0: its timestamp 2 is late for count counts"), "{error}");
}

#[test]
fn an_unmatched_record_that_a_match_has_overtaken_is_itself_the_letter() {
    let mut driver = driver(None, |builder, words| {
        let others = builder.stream::<String, String>("other");
        let joined = words.left_join("join", &others, JoinWindow::between(Duration::ZERO, 3 * TEN), |word, _| word);
        windows(&joined).count("counts").to("out");
    });
    pipe(&mut driver, "in", &[1]);
    for topic in ["in", "other"] {
        driver.pipe(topic, "matched".to_owned(), "25".to_owned(), 25).unwrap();
    }
    pipe(&mut driver, "in", &[100]);
    assert_eq!(letters(&mut driver), ["1"]);
}

#[test]
fn a_record_whose_partners_may_be_gone_is_not_emitted_as_unmatched() {
    for (lateness, results, expected) in [(Duration::ZERO, &[][..], &["1"][..]), (20 * TEN, &["2"], &[])] {
        let mut driver = driver(None, |builder, words| {
            let window = JoinWindow::within(TEN).allowing_lateness(lateness);
            let others = builder.stream::<String, String>("other");
            words.left_join("join", &others, window, |_, partner| partner.unwrap_or_default()).to("out");
        });
        pipe(&mut driver, "other", &[2, 100]);
        pipe(&mut driver, "in", &[1]);

        let found: Vec<_> = driver.read::<String, String>("out").unwrap().into_iter().map(|row| row.value).collect();
        assert_eq!(found, results);
        assert_eq!(letters(&mut driver), expected);
    }
}

#[test]
fn a_record_beyond_the_grace_period_starts_no_session_beside_a_closed_one() {
    let mut driver = driver(None, |_, words| {
        words.group_by_key().sessions(Sessions::with_gap(TEN).grace(TEN)).final_results().count("counts").to("out");
    });
    pipe(&mut driver, "in", &[10, 40, 20, 35]);
    assert_eq!(letters(&mut driver), ["20"]);
}

#[test]
fn without_a_grace_period_only_skipping_starts_a_session_beside_a_closed_one() {
    // The session at 10 has closed. Of the two records that are out of order, only the first is within its gap.
    for (handler, is_final, expected) in
        [(None, false, &["19"][..]), (None, true, &["19", "21"][..]), (Some("skip"), false, &[][..])]
    {
        let mut driver = driver(handler, |_, words| {
            let sessions = words.group_by_key().sessions(Sessions::with_gap(TEN));
            let sessions = if is_final { sessions.final_results() } else { sessions };
            sessions.count("counts").to("out");
        });
        pipe(&mut driver, "in", &[10, 25, 19, 21]);

        let letters = driver.read_all().remove(LETTERS).unwrap_or_default();
        let values: Vec<_> = letters.into_iter().filter_map(|letter| letter.value).collect();
        assert_eq!(values, expected, "{handler:?} {is_final}");
    }
}

#[test]
fn a_punctuation_that_is_late_stops_the_application() {
    let mut driver = driver(None, |builder, words| {
        let store = builder.window_store("recent", TEN);
        words.process("backdating", &[store.into()], Backdating(store)).to("out");
    });
    let error = driver.pipe("in", "key".to_owned(), "word".to_owned(), 25).unwrap_err().to_string();
    assert!(error.contains("has no record for a dead letter"), "{error}");
}
