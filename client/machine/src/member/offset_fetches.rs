//! The application's pending requests for committed offsets. Each ends exactly once, by its deadline.

use std::collections::VecDeque;

use highwater_base::ids::{CommandId, Offset};
use highwater_base::time::Instant;

use super::MemberError;
use crate::boundary::TopicPartition;
use crate::event::Event;
use crate::wake::Wake;

#[derive(Debug, Default)]
pub(super) struct OffsetFetches(VecDeque<OffsetFetch>);

#[derive(Debug)]
pub(super) struct OffsetFetch {
    pub id: CommandId,
    pub partitions: Vec<TopicPartition>,
    pub deadline: Instant,
}

impl OffsetFetches {
    pub fn push(&mut self, fetch: OffsetFetch) {
        self.0.push_back(fetch);
    }

    pub fn next(&self) -> Option<&OffsetFetch> {
        self.0.front()
    }

    /// Ends a fetch with an offset for each of its partitions, unless it has expired meanwhile.
    pub fn end(&mut self, id: CommandId, outcome: Result<Vec<Option<Offset>>, MemberError>) -> Option<Event> {
        let fetch = self.0.pop_front_if(|fetch| fetch.id == id)?;
        let outcome = outcome.map(|offsets| {
            let rows = fetch.partitions.into_iter().zip(offsets);
            rows.filter_map(|(partition, offset)| Some((partition, offset?))).collect()
        });
        Some(Event::OffsetsFetched { id, outcome })
    }

    pub fn expire(
        &mut self,
        now: Instant,
        timed_out: impl Fn() -> MemberError,
        wake: &mut Wake,
        events: &mut VecDeque<Event>,
    ) {
        while let Some(fetch) = self.0.pop_front_if(|fetch| fetch.deadline <= now) {
            events.push_back(Event::OffsetsFetched { id: fetch.id, outcome: Err(timed_out()) });
        }
        if let Some(fetch) = self.next() {
            wake.at(fetch.deadline);
        }
    }

    pub fn fail_all(&mut self, error: &MemberError, events: &mut VecDeque<Event>) {
        for fetch in self.0.drain(..) {
            events.push_back(Event::OffsetsFetched { id: fetch.id, outcome: Err(error.clone()) });
        }
    }
}

/// The error of a fetch by a client that is in no group.
pub(super) fn no_group() -> MemberError {
    MemberError::TimedOut("the client has left the group".to_owned())
}
