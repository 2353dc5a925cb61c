//! An open-loop schedule: send times that do not depend on earlier responses.
//!
//! A generator that waits for a slow response before it sends more omits exactly the records that would have been slow
//! (coordinated omission). Here each record has a scheduled time, and its latency is measured from that time even if it
//! is sent later.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::{self, UnboundedReceiver};

/// The scheduled times of one producer's records, each delivered when it is due.
pub type Times = UnboundedReceiver<Instant>;

/// Distributes `rate` records per second round-robin over `producers`. Uses a thread, because Tokio's timers have a
/// resolution of one millisecond.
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
