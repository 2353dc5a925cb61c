//! The records that wait in a task's asynchronous operators.
//!
//! Each operator has a queue, which is also in its store. So a commit never waits for a call, and the task's next owner
//! starts the calls again. A record that comes and goes within one transaction does not reach the changelog.
//!
//! Invariants, asserted by [`Calls::check`]:
//! * A queue's sequence numbers are consecutive, and results leave it from the front.
//! * Only the first `concurrency` records of a queue have been called.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use highwater_base::time::Instant;

use crate::context::{Context, Output};
use crate::dsl::{AsyncOperator, Queued};
use crate::error::fail;
use crate::state::{Blob, State};
use crate::topology::{Graph, NodeId, StoreId, SubTopology};
use crate::{CallOutcome, DropReason, Error, ErrorKind, Result, RunningCall};

/// The pause before a call is repeated whose service was unavailable.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

pub(super) struct Calls {
    /// In the order of their operators.
    queues: Vec<Queue>,
    is_loaded: bool,
    /// When a call is repeated, or a simulated one ends.
    pub wake_at: Option<Instant>,
}

struct Queue {
    node: NodeId,
    store: StoreId,
    concurrency: usize,
    /// The sources and asynchronous operators whose records could overtake this queue. They wait until it is empty.
    bypassed_by: BTreeSet<NodeId>,
    entries: VecDeque<Entry>,
    /// How many of `entries` have been called.
    started: usize,
    next_sequence: u64,
    /// Why the first record's call was repeated.
    last_error: Option<Error>,
}

struct Entry {
    sequence: u64,
    record: Queued,
    /// `None` before its call, and before a retry.
    call: Option<Box<dyn RunningCall>>,
    /// When it is retried, or when its simulated call ends.
    due: Option<Instant>,
    called_at: Instant,
}

impl Calls {
    pub fn new(graph: &Graph, part: &SubTopology) -> Self {
        let operators = part.nodes.iter().filter(|node| graph.nodes[**node].timing.calls.is_some());
        let queues: Vec<_> = operators.map(|node| Queue::new(*node, graph, part)).collect();
        Self { is_loaded: queues.is_empty(), queues, wake_at: None }
    }

    /// Whether no record is in flight.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.is_loaded && self.queues.iter().all(|queue| queue.entries.is_empty())
    }

    /// Whether the task must take no step that could add records.
    pub fn is_full(&self) -> bool {
        self.queues.iter().any(|queue| queue.entries.len() >= queue.concurrency)
    }

    pub fn len(&self) -> usize {
        self.queues.iter().map(|queue| queue.entries.len()).sum()
    }

    /// Whether a record of this source or operator could overtake one that is in flight.
    pub fn is_bypassed_by(&self, node: NodeId) -> bool {
        self.queues.iter().any(|queue| !queue.entries.is_empty() && queue.bypassed_by.contains(&node))
    }

    /// The time that the task's progress must not pass.
    pub fn earliest_time(&self) -> i64 {
        if !self.is_loaded {
            return -1;
        }
        let entries = self.queues.iter().flat_map(|queue| &queue.entries);
        entries.map(|entry| entry.record.timestamp).min().unwrap_or(i64::MAX)
    }

    /// Says which call the task waits for, if any.
    pub fn describe_wait(&self, graph: &Graph) -> Option<String> {
        let queue = self.queues.iter().find(|queue| !queue.entries.is_empty())?;
        let cause = queue.last_error.as_ref().map(|error| format!(", which keeps failing: {error}"));
        Some(format!("it waits for {}{}", graph.nodes[queue.node].name, cause.unwrap_or_default()))
    }

    /// Queues and stores the records that a step has passed to the operators.
    pub fn enqueue(&mut self, state: &mut State, out: &mut Output) -> Result<()> {
        for (node, stamped) in out.calls.drain(..) {
            let queue = self.queues.iter_mut().find(|queue| queue.node == node).expect("each operator has a queue");
            let sequence = queue.next_sequence;
            queue.push(sequence, &stamped)?;
            state.put(queue.store, key_of(sequence), Some(stamped))?;
        }
        Ok(())
    }

    /// Starts the calls that are due, beginning with those that the task's last owner has left.
    pub fn start(&mut self, cx: &Context<'_>, now: Instant) -> Result<()> {
        let needs_loading = !std::mem::replace(&mut self.is_loaded, true);
        for queue in &mut self.queues {
            if needs_loading {
                queue.load(cx.state)?;
            }
            queue.start(cx, now)?;
        }
        Ok(())
    }

    /// Removes a record whose call has ended, and whose turn it is.
    pub fn take_finished(&mut self, state: &mut State, now: Instant) -> Result<Option<Finished>> {
        for place in 0..self.queues.len() {
            let (earlier, rest) = self.queues.split_at_mut(place);
            let queue = &mut rest[0];
            if earlier.iter().any(|other| !other.entries.is_empty() && queue.bypassed_by.contains(&other.node)) {
                continue;
            }
            if let Some(finished) = queue.take_finished(state, now)? {
                return Ok(Some(finished));
            }
        }

        let deadlines = self.queues.iter().filter_map(|queue| queue.entries.front()?.due);
        self.wake_at = deadlines.filter(|due| *due > now).min();
        Ok(None)
    }

    pub fn check(&self) {
        for queue in &self.queues {
            let first = queue.next_sequence - queue.entries.len() as u64;
            let sequences = queue.entries.iter().map(|entry| entry.sequence);
            assert!(sequences.eq(first..queue.next_sequence), "results leave in the order of their records");
            assert!(queue.started <= queue.concurrency, "the concurrency is bounded");
            assert!(queue.entries.range(queue.started..).all(|entry| entry.call.is_none()), "calls start in order");
        }
    }
}

/// A record whose call has ended.
pub(super) struct Finished {
    node: NodeId,
    record: Queued,
    outcome: CallOutcome,
}

impl Finished {
    /// Forwards the result, or passes the error to the handler. Returns whether an operator has windows left to close.
    pub fn forward(self, cx: Context<'_>) -> Result<bool> {
        let Self { node, record, outcome } = self;
        let operator = operator_of(cx.shared.graph, node);
        let names = &cx.shared.layout.names;
        let topic = record.origin.as_ref().and_then(|(topic, _)| names.iter().position(|name| **name == **topic));

        let stream_time = record.stream_time;
        let raw = record.into_raw();
        let origin = topic.map(|topic| (topic, &raw));
        let mut cx = Context { origin, stream_time, headers: raw.headers.clone(), ..cx };

        let forwarded = match outcome {
            CallOutcome::Returned(output) => cx.attempt(&raw, |cx| (operator.forward)(cx, node, output?)),
            CallOutcome::TimedOut => {
                cx.failure = DropReason::TimedOut;
                let name = &cx.shared.graph.nodes[node].name;
                Err(Error::record(format_args!("{name} has timed out after {:?}", operator.executor.timeout())))
            }
        };
        if let Err(error) = forwarded {
            cx.skip(node, &raw, error)?;
        }
        Ok(cx.has_backlog)
    }
}

impl Queue {
    fn new(node: NodeId, graph: &Graph, part: &SubTopology) -> Self {
        let after = graph.reached_from(node, None);
        let is_bypassing = |other: &NodeId| {
            let starts_steps = graph.nodes[*other].source.is_some() || graph.nodes[*other].timing.calls.is_some();
            starts_steps && graph.interact(&graph.reached_from(*other, Some(node)), &after)
        };

        let operator = operator_of(graph, node);
        Self {
            node,
            store: operator.store,
            concurrency: operator.executor.concurrency(),
            bypassed_by: part.nodes.iter().copied().filter(is_bypassing).collect(),
            entries: VecDeque::new(),
            started: 0,
            next_sequence: 0,
            last_error: None,
        }
    }

    fn load(&mut self, state: &State) -> Result<()> {
        for (key, stamped) in state.scan(self.store, (&[], None), usize::MAX)? {
            let Ok(sequence) = key[..].try_into().map(u64::from_be_bytes) else {
                fail!(State, "the store of an asynchronous operator has a key that is no sequence number")
            };
            self.push(sequence, &stamped)?;
        }
        Ok(())
    }

    fn push(&mut self, sequence: u64, stamped: &[u8]) -> Result<()> {
        let record = Queued::decode(stamped)?;
        self.entries.push_back(Entry { sequence, record, call: None, due: None, called_at: Instant(0) });
        self.next_sequence = sequence.saturating_add(1);
        Ok(())
    }

    fn start(&mut self, cx: &Context<'_>, now: Instant) -> Result<()> {
        let operator = operator_of(cx.shared.graph, self.node);
        let driver = &cx.shared.settings.driver;
        let is_retry_due = |first: &Entry| first.call.is_none() && first.due.is_some_and(|due| due <= now);
        let retried = self.entries.front().is_some_and(is_retry_due).then_some(0);
        let end = self.entries.len().min(self.concurrency);

        for place in retried.into_iter().chain(self.started..end) {
            let entry = &mut self.entries[place];
            let waker = driver.waker();
            entry.called_at = now;
            entry.due = waker.is_none().then(|| now + driver.call_latency());
            entry.call = Some(operator.executor.spawn((operator.start)(cx, &entry.record)?, waker));
        }
        self.started = end;
        Ok(())
    }

    fn take_finished(&mut self, state: &mut State, now: Instant) -> Result<Option<Finished>> {
        let Some(first) = self.entries.front_mut() else { return Ok(None) };
        let Some(outcome) = first.poll(now) else { return Ok(None) };

        // The pause counts from the call, so the records behind the first do not each add one after an outage.
        if let CallOutcome::Returned(Err(error)) = &outcome
            && error.kind() == ErrorKind::Unavailable
        {
            first.call = None;
            first.due = Some((first.called_at + RETRY_PAUSE).max(now + Duration::from_millis(1)));
            self.last_error = Some(error.clone());
            return Ok(None);
        }

        let Entry { sequence, record, .. } = self.entries.pop_front().expect("it was just polled");
        self.started -= 1;
        self.last_error = None;
        state.put(self.store, key_of(sequence), None)?;
        Ok(Some(Finished { node: self.node, record, outcome }))
    }
}

impl Entry {
    fn poll(&mut self, now: Instant) -> Option<CallOutcome> {
        let call = self.call.as_mut()?;
        match self.due {
            Some(simulated_end) => (simulated_end <= now).then(|| call.finish()),
            None => call.try_finish(),
        }
    }
}

fn operator_of(graph: &Graph, node: NodeId) -> &AsyncOperator {
    graph.nodes[node].timing.calls.as_ref().expect("the operator is asynchronous")
}

fn key_of(sequence: u64) -> Blob {
    Blob::from_slice(&sequence.to_be_bytes())
}
