//! When records are meant to be sent, whatever has become of earlier ones (an open loop).
//!
//! A generator that waits for a slow answer before it sends on leaves out exactly the records that would have been slow. Here each record
//! has its time in advance, and its latency counts from then, also if it was sent later.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The times of one producer's records, each arriving when it has come.
pub type Times = UnboundedReceiver<Instant>;

/// Shares `rate` records a second out over `producers` in turn. A thread keeps the time: Tokio's timers are a millisecond coarse.
pub fn start(rate: u32, producers: usize, span: Range<Instant>) -> Vec<Times> {
    let (senders, times): (Vec<_>, Vec<_>) = (0..producers).map(|_| mpsc::unbounded_channel()).unzip();
    thread::spawn(move || {
        let times = (0_u64..).map(|number| span.start + Duration::from_secs_f64(number as f64 / f64::from(rate)));
        for (time, producer) in times.take_while(|time| *time < span.end).zip(senders.iter().cycle()) {
            thread::sleep(time.saturating_duration_since(Instant::now()));
            if producer.send(time).is_err() {
                return;
            }
        }
    });
    times
}
