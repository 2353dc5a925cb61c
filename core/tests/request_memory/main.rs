//! The largest request of every API is answered or refused within the memory that the manual states.
//!
//! The cases come from the messages' definitions, so a new API or array has them at once. Each array in turn is as long
//! as the broker accepts, in each [`Shape`]. All bounds are multiples of the largest expanded size of a request, which
//! the test lowers to run in seconds. `EXPANDED_MIB=100` runs it with the default, and `--nocapture` prints each case.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, clippy::disallowed_types)]

mod broker;
mod flood;
mod state;

use std::time::Instant;

use highwater_core::outbox::CloseReason;
use highwater_wire::ApiKey;
use peak_alloc::PeakAlloc;

use self::broker::Broker;
use self::flood::{Flood, MEMORY_FACTOR, Shape};

#[global_allocator]
static HEAP: PeakAlloc = PeakAlloc;

/// What a request has cost.
struct Case {
    /// Its memory, as a multiple of its largest expanded size.
    factor: f64,
    is_handled: bool,
    report: String,
}

/// It is the only test of this executable, since the allocator counts for all threads.
#[test]
fn the_largest_request_of_every_api_takes_bounded_memory() {
    let expanded_mib: usize = std::env::var("EXPANDED_MIB").map_or(1, |mib| mib.parse().unwrap());
    let mut excesses = Vec::new();

    for &api in ApiKey::ALL {
        let cases: Vec<Case> = Flood::all(api).into_iter().map(|flood| measure(flood, expanded_mib << 20)).collect();
        assert!(cases.iter().any(|case| case.is_handled), "{api} has no case that reaches its handler");
        excesses.extend(cases.into_iter().filter(|case| case.factor > MEMORY_FACTOR).map(|case| case.report));
    }
    assert!(excesses.is_empty(), "too much memory:\n{}", excesses.join("\n"));
}

/// Sends the largest request of a kind.
fn measure(mut flood: Flood, client_bytes_max: usize) -> Case {
    let asker = flood.api.asker();
    let bytes_max = flood.expanded_bytes_max(client_bytes_max);
    let mut broker = Broker::with_state(client_bytes_max);
    flood.topic_id = broker.topic_id;
    flood.bytes_len = client_bytes_max / 4;
    let count = flood.largest_count(bytes_max, bytes_max);

    let frame = flood.frame(count);
    let before = HEAP.current_usage();
    HEAP.reset_peak_usage();
    let began = Instant::now();
    let refusal = broker.serve(asker, frame.clone());
    let factor = (HEAP.peak_usage() - before) as f64 / bytes_max as f64;

    let report = format!("{factor:.1} x for {count} in {flood}, {} ms: {refusal:?}", began.elapsed().as_millis());
    println!("{report}");
    assert!(!matches!(refusal, Some(CloseReason::Malformed(_) | CloseReason::Unsupported { .. })), "{report}");

    if flood.array.is_some() && flood.shape == Shape::LongNames && refusal.is_none() {
        let refusal = broker.serve(asker, flood.frame(count + 1));
        assert!(matches!(refusal, Some(CloseReason::Malformed(_))), "a larger one is accepted: {report}");
    }
    Case { factor, is_handled: !matches!(refusal, Some(CloseReason::Repetitive(_))), report }
}
