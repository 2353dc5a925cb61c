//! The timeline of a simulated run.

use highwater_sim::options::Variation;
use highwater_sim::runner::run_seed;
use highwater_sim::trace::EventLog;

#[test]
fn a_run_is_the_same_whether_somebody_records_it_or_not() {
    let variation = Variation { brokers: Some(3), ..Variation::default() };
    for seed in 0..5 {
        let event_log = EventLog::recorded();
        let recorded = run_seed(seed, &variation, Some(&event_log));
        assert_eq!(recorded.trace_hash, run_seed(seed, &variation, None).trace_hash, "seed {seed}");
        let mut page = Vec::new();
        event_log.write_html(&mut page, &recorded, "replay it".to_owned()).unwrap();
        let page = String::from_utf8(page).unwrap();
        for expected in ["broker 3", "producer 1", "leads in epoch 0", "Fetch: reads from 0 of ", "high watermark 1"] {
            assert!(page.contains(expected), "seed {seed} lacks {expected}");
        }
    }
}
