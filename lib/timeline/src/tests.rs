use super::*;

/// Injection attempts, and characters that a browser would trip over.
const HOSTILE: &str = "</script><script>alert(1)</script><!--<script> & \"quoted\" \\ \u{2028}\u{2029}\u{0} ]]> é 漢";

fn page(timeline: &Timeline) -> String {
    let mut page = Vec::new();
    timeline.write_html(&mut page).unwrap();
    String::from_utf8(page).unwrap()
}

/// The page's block of JSON.
fn json(page: &str) -> &str {
    let (_, from) = page.split_once(r#"id="run">"#).unwrap();
    from.split_once("</script>").unwrap().0
}

fn broker(timeline: &mut Timeline) -> LaneId {
    timeline.add_lane(Lane { name: "broker 1".to_owned(), of: Who::Broker })
}

#[test]
fn text_of_the_run_never_leaves_its_block() {
    let empty = page(&Timeline::new(""));
    let mut timeline = Timeline::new(HOSTILE);
    (timeline.about, timeline.command) = (HOSTILE.to_owned(), HOSTILE.to_owned());
    let lane = timeline.add_lane(Lane { name: HOSTILE.to_owned(), of: Who::Client });
    timeline.add(Event::moment(1, lane, Kind::Note, HOSTILE).about([HOSTILE.to_owned()]));
    let text = || HOSTILE.to_owned();
    timeline.violated(Violation {
        at: 1,
        property: text(),
        meaning: text(),
        witness: text(),
        details: text(),
        lanes: vec![lane],
        subjects: vec![text()],
    });
    let page = page(&timeline);
    assert_eq!(
        page.replace(json(&page), ""),
        empty.replace(json(&empty), ""),
        "the rest of the page is the same for every run"
    );
    let block = json(&page);
    assert!(block.ends_with('}'), "the block ends where the JSON does: {block}");
    assert!(!block.contains(['<', '>', '&', '\u{2028}', '\u{2029}', '\0']));
    assert_eq!(
        block.matches(r"\u003c/script\u003e\u003cscript\u003ealert(1)").count(),
        10,
        "and the text is all there"
    );
}

#[test]
fn the_page_names_no_other_resource() {
    let page = page(&Timeline::new("a run"));
    for outside in ["://", "url(", "@import", "src=", "href=", "fetch(", "import("] {
        assert!(!page.contains(outside), "{outside} may load something");
    }
    assert!(page.contains("default-src 'none'"));
}

#[test]
fn events_are_written_by_time_with_what_they_share_once() {
    let mut timeline = Timeline::new("a run");
    let lane = broker(&mut timeline);
    let subject = || ["topic-0/1".to_owned()];
    timeline.add(Event::moment(70, lane, Kind::Truncation, "truncates its log").about(subject()));
    let down = timeline.add(Event::lasting_from(50, lane, Kind::Down, "is killed"));
    timeline.add(Event::lasting_from(60, lane, Kind::Leads, "leads").about(subject()));
    timeline.add(Event::moment(80, lane, Kind::Truncation, "truncates its log").about(subject()));
    timeline.end(down, 55);
    let page = page(&timeline);
    let expected = r#""subjects":["topic-0/1"],"about_subjects":[[],[0]],"texts":["is killed","leads","truncates its log"],"events":{"at":[50,10,10,10],"lasting":[5,20,0,0],"lane":[0,0,0,0],"kind":[2,4,7,7],"text":[0,1,2,2],"subjects":[0,1,1,1],"other":[-1,-1,-1,-1],"result":[0,0,0,0]},"left_out":{"count":0,"before":0},"ends_at":80,"violation":null}"#;
    assert!(json(&page).ends_with(expected), "{}", json(&page));
}

#[test]
fn events_evict_those_of_their_class_only() {
    let mut timeline = Timeline::new("a run");
    let lane = broker(&mut timeline);
    let down = timeline.add(Event::lasting_from(0, lane, Kind::Down, "is killed"));
    let first = timeline.add(Event::lasting_from(1, lane, Kind::Sync, "syncs"));
    for at in 2..=FREQUENT_MAX as u64 {
        timeline.add(Event::moment(at, lane, Kind::Sync, "syncs"));
    }
    assert!(timeline.end(first, 5).is_some(), "nothing is evicted yet");
    let last = timeline.add(Event::lasting_from(900_000, lane, Kind::Sync, "syncs"));
    assert!(timeline.end(first, 6).is_none(), "the oldest is evicted");
    assert!(timeline.end(last, 900_007).is_some_and(|event| event.at == 900_000));
    assert!(timeline.end(down, 7).is_some_and(|event| event.kind == Kind::Down));
    assert!(json(&page(&timeline)).contains(r#""left_out":{"count":1,"before":2}"#));
}
