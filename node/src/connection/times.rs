//! The timings that the core cannot see: when a request began to arrive, and when its response was sent.

use std::cell::RefCell;
use std::collections::BTreeMap;

use highwater_client::Clock;
use highwater_core::measure::{Answered, Histogram};
use highwater_core::time::Instant;
use highwater_wire::ApiKey;
use slog::{Logger, warn};

use crate::repeats::Repeats;

/// The clock of a shard's connections, and the send latency of their responses.
#[derive(Debug)]
pub struct SocketTimes {
    clock: Clock,
    sends: RefCell<BTreeMap<ApiKey, Histogram>>,
    log: Logger,
    repeats: Repeats,
}

impl SocketTimes {
    /// Nothing was sent yet.
    pub fn new(clock: Clock, log: Logger) -> Self {
        Self { clock, sends: RefCell::default(), log, repeats: Repeats::default() }
    }

    /// Send latency by API.
    pub fn sends(&self) -> BTreeMap<ApiKey, Histogram> {
        self.sends.borrow().clone()
    }

    pub(super) fn now(&self) -> Instant {
        self.clock.mono()
    }

    /// Records a response whose last byte was just written to the socket, and logs it if it was slow.
    pub(super) fn note_sent(&self, answered: Answered) {
        self.note_sent_at(self.now(), answered);
    }

    fn note_sent_at(&self, now: Instant, Answered { api, at, slow_after }: Answered) {
        let took = now - at;
        self.sends.borrow_mut().entry(api).or_default().note(took);
        if slow_after.is_some_and(|limit| took > limit)
            && let Some(left_out) = self.repeats.count(tokio::time::Instant::now(), api.name().to_owned())
        {
            warn!(self.log, "the response to a {} request took {:.1?} to send", api.name(), took;
                "left_out" => left_out);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::time::Duration;

    use super::*;

    struct Lines(mpsc::Sender<String>);

    impl slog::Drain for Lines {
        type Ok = ();
        type Err = mpsc::SendError<String>;

        fn log(&self, record: &slog::Record<'_>, _: &slog::OwnedKVList) -> Result<(), Self::Err> {
            self.0.send(record.msg().to_string())
        }
    }

    #[test]
    fn a_slow_send_is_reported_once_unless_it_is_of_no_interest() {
        let (sender, lines) = mpsc::channel();
        let times = SocketTimes::new(Clock::start(), Logger::root(slog::Fuse(Lines(sender)), slog::o!()));
        let at = times.now();
        let now = at + Duration::from_secs(2);
        let asked = [(ApiKey::Fetch, None), (ApiKey::Produce, Some(3)), (ApiKey::Metadata, Some(1))];
        for (api, limit_s) in asked.repeat(2) {
            times.note_sent_at(now, Answered { api, at, slow_after: limit_s.map(Duration::from_secs) });
        }
        assert_eq!(lines.try_iter().collect::<Vec<_>>(), ["the response to a Metadata request took 2.0s to send"]);
    }
}
