//! A member of a share group that accepts most records, and releases, rejects, renews or ignores the others. Now and then
//! it stalls, closes or crashes with its locks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::{Duration, Instant};

use highwater_client_machine::{
    AcknowledgedRange, Acknowledgement, AcquiredRecord, Event, ShareConfig, ShareError, ShareEvent, ShareOperation,
};
use highwater_jepsen::history::{OperationId, ShareRecord, ShareVerb};
use highwater_jepsen::random::Random;
use highwater_wire::ErrorCode;

use super::{Group, LOCK};
use crate::client::Client;
use crate::context::{QUEUE, RunContext, monotonic};
use crate::queue::{self, STOP_CHECK_INTERVAL};

/// The limits of polls; the first is for draining. Below the number of brokers, the client fetches from them in turn.
const POLL_LIMITS: [usize; 4] = [500, 100, 10, 1];

/// The longest time before a worker is replaced.
const LIFETIME_MS_MAX: usize = 40_000;

/// One in so many records is always released, until it reaches the delivery limit.
const POISON_INTERVAL: i64 = 101;

/// One in so many polls is followed by a stall of about the lock's duration.
const STALL_ODDS: usize = 300;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(15);

struct Worker<'a> {
    context: &'a RunContext,
    group: &'a Group,
    random: &'a mut Random,
    who: String,
    /// The history's time, just before the client's clock started.
    clock_origin: i64,
    client: Client,
    /// The acknowledgements without an outcome, by partition and offset.
    open: BTreeMap<(i32, i64), OperationId>,
}

/// Runs one member after the other.
pub fn run(context: &RunContext, group: &Group, number: u64, should_stop: impl Fn() -> bool) {
    let mut random = Random::new(context.seed() ^ number);
    for incarnation in (0_u64..).take_while(|_| !should_stop()) {
        let until = Instant::now() + Duration::from_millis(random.below(LIFETIME_MS_MAX) as u64);
        let crashes = random.below(2) == 0;
        let mut worker = Worker {
            context,
            group,
            random: &mut random,
            who: format!("{} worker {number}.{incarnation}", group.name),
            clock_origin: monotonic(),
            client: context.client(number),
            open: BTreeMap::new(),
        };

        worker.work(&|| should_stop() || Instant::now() > until && !context.is_over());
        if !crashes || context.is_over() {
            worker.close();
        }
    }
}

impl Worker<'_> {
    fn work(&mut self, should_stop: &dyn Fn() -> bool) {
        let config = ShareConfig::new(self.group.name);
        self.client.share([ShareOperation::Subscribe { config, topics: vec![QUEUE.to_owned()] }]);

        let choice = if self.context.is_over() { 0 } else { self.random.below(POLL_LIMITS.len()) };
        while let Some(records) = self.poll(POLL_LIMITS[choice], should_stop).filter(|_| !should_stop()) {
            if self.random.below(STALL_ODDS) == 0 && !self.context.is_over() {
                self.stall(&records);
            }
            self.acknowledge(records);

            // An outcome names only its offset, so it must arrive before that record's next delivery.
            while !self.open.is_empty() {
                self.next_event(Instant::now() + STOP_CHECK_INTERVAL);
            }
        }
    }

    fn poll(&mut self, records_max: usize, should_stop: &dyn Fn() -> bool) -> Option<Vec<AcquiredRecord>> {
        let operation = self.context.invoke(&self.who, &self.group.action(ShareVerb::Acquire, Vec::new()));
        self.client.share([ShareOperation::Poll { records_max }]);
        let polled = loop {
            match self.next_event(Instant::now() + STOP_CHECK_INTERVAL) {
                Some(ShareEvent::Polled(polled)) => break polled,
                _ if should_stop() => return None,
                _ => {}
            }
        };

        let records = polled.inspect_err(|error| eprintln!("{} cannot poll: {error}", self.who)).unwrap_or_default();
        let delivery = |acquired: &AcquiredRecord| ShareRecord {
            record_key: acquired.record.key.as_ref().map(|key| String::from_utf8_lossy(key).into_owned()),
            requested: Some(self.clock_origin + acquired.lock.requested_at().0.cast_signed()),
            ..describe(acquired)
        };
        let completion = self.group.action(ShareVerb::Acquire, records.iter().map(delivery).collect());
        self.context.record_ok(operation, Some(&completion));
        self.group.progress().deliveries += records.len();
        Some(records)
    }

    /// Renews every other lock halfway, and returns when the rest are about to expire.
    fn stall(&mut self, records: &[AcquiredRecord]) {
        let begin = Instant::now();
        while self.next_event(begin + LOCK / 2).is_some() {}
        let renew = |record: &AcquiredRecord| ShareOperation::Acknowledge(record.lock.clone(), Acknowledgement::Renew);
        self.client.share(records.iter().step_by(2).map(renew));

        let margin = Duration::from_millis(self.random.below(20) as u64);
        while self.next_event(begin + (LOCK - margin)).is_some() {}
    }

    fn acknowledge(&mut self, records: Vec<AcquiredRecord>) {
        let mut operations = Vec::new();
        for acquired in records {
            let (verb, acknowledgement) = match (acquired.record.offset % POISON_INTERVAL, self.random.below(100)) {
                (_, 0) if !self.context.is_over() => continue,
                (0, _) | (_, 1..=10) => (ShareVerb::Release, Acknowledgement::Release),
                (_, 11..=14) => (ShareVerb::Reject, Acknowledgement::Reject),
                _ => (ShareVerb::Accept, Acknowledgement::Accept),
            };
            let place = (acquired.lock.partition().index.0, acquired.record.offset);
            if let Entry::Vacant(entry) = self.open.entry(place) {
                entry.insert(self.context.invoke(&self.who, &self.group.action(verb, vec![describe(&acquired)])));
                operations.push(ShareOperation::Acknowledge(acquired.lock, acknowledgement));
            }
        }
        self.client.share(operations);
    }

    fn close(&mut self) {
        self.client.share([ShareOperation::Close]);
        let until = Instant::now() + CLOSE_TIMEOUT;
        while self.next_event(until).is_some_and(|event| event != ShareEvent::Closed) {}
    }

    fn next_event(&mut self, until: Instant) -> Option<ShareEvent> {
        loop {
            let Event::Share(event) = self.client.next_event(until)? else { continue };
            if let ShareEvent::Acknowledged(range, outcome) = &event
                && range.acknowledgement != Acknowledgement::Renew
            {
                self.record_outcome(range, outcome);
            }
            return Some(event);
        }
    }

    fn record_outcome(&mut self, range: &AcknowledgedRange, outcome: &Result<(), ShareError>) {
        for offset in range.offsets.clone() {
            let operation = self.open.remove(&(range.partition, offset)).expect("an acknowledgement has one outcome");
            match outcome {
                Ok(()) => self.context.record_ok(operation, None),
                Err(ShareError::NotLocked | ShareError::Rejected(ErrorCode::InvalidRecordState, _)) => {
                    self.context.record_fail(operation, None);
                    continue;
                }
                Err(_) => {}
            }
            if range.acknowledgement == Acknowledgement::Accept {
                self.group.progress().settle(&queue::key(range.partition), offset);
            }
        }
    }
}

fn describe(acquired: &AcquiredRecord) -> ShareRecord {
    ShareRecord {
        key: acquired.lock.partition().to_string(),
        offset: acquired.record.offset,
        value: queue::polled(&acquired.record).1,
        delivery: acquired.delivery_count,
        record_key: None,
        requested: None,
    }
}
