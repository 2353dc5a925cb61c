//! A member's fetches from the partitions that it owns.

use highwater_wire::{AnyResponse, ListOffsetsResponse};

use super::Member;
use crate::client::Context;
use crate::client::consumer::{EARLIEST, list_offsets, listed_offset};
use crate::client::fetch::{Limits, Question};
use crate::clock::SimTime;
use crate::oracle::Place;

/// A request about records, and the assignment that it belongs to.
#[derive(Debug)]
pub struct Reading {
    stint: u64,
    what: What,
}

#[derive(Debug)]
enum What {
    Fetch(Question),
    /// And when.
    Start(Place, SimTime),
}

/// The fetch limits once producers have stopped.
const CATCHING_UP: Limits = Limits { wait_ms_max: 100, bytes_min: 1, bytes_max: 8 << 20, partition_bytes_max: 1 << 20 };

impl Member {
    /// Fetches from every leader of an owned partition that has no fetch in flight.
    pub(super) fn read(&mut self, context: &mut Context<'_>) {
        self.leaders.tend(context);
        if !self.is_reading() {
            return;
        }
        for broker in self.leaders.of_all(self.holding.owned().iter()) {
            let link = self.data.to(broker);
            if link.is_connected() && link.in_flight() == 0 {
                self.read_from(broker, context);
            } else {
                link.dial(broker, context);
            }
        }
    }

    fn read_from(&mut self, broker: usize, context: &mut Context<'_>) {
        let stint = self.stint;
        if let Some(place) = self
            .holding
            .lost
            .iter()
            .copied()
            .find(|place| self.leaders.of(*place) == broker && context.oracle.exists(*place))
        {
            let version = self.rng.between(1, 11) as i16;
            let reading = Reading { stint, what: What::Start(place, context.now) };
            let request = list_offsets(place, EARLIEST, &self.leaders, context);
            return self.data.to(broker).ask(request, version, reading, context);
        }
        let is_read = |place: &Place| self.leaders.of(*place) == broker && context.oracle.exists(*place);
        if !self.reader.positions.keys().any(is_read) {
            return;
        }
        let options = &self.options.reading;
        let limits = Limits {
            wait_ms_max: options.wait_ms_max,
            bytes_min: options.bytes_min,
            bytes_max: options.bytes_max,
            partition_bytes_max: options.partition_bytes_max,
        };
        let limits = if self.quiet { CATCHING_UP } else { limits };
        let (request, question) = self.reader.request(broker, &self.leaders, limits, context);
        let reading = Reading { stint, what: What::Fetch(question) };
        self.data.to(broker).ask(request, self.reader.version(), reading, context);
    }

    /// Handles a response, unless the assignment has changed since the request.
    pub(super) fn has_read(
        &mut self,
        broker: usize,
        reading: Reading,
        response: AnyResponse,
        context: &mut Context<'_>,
    ) {
        if reading.stint != self.stint || !self.is_reading() {
            return;
        }
        match (reading.what, response) {
            (What::Fetch(question), AnyResponse::Fetch(response)) => {
                let learnt = self.reader.answered(broker, &question, &response, context);
                if learnt.is_refused {
                    self.leaders.doubt(context);
                }
                for place in learnt.out_of_range {
                    self.reader.positions.remove(&place);
                    self.holding.lost.insert(place);
                }
            }
            (What::Start(place, at), AnyResponse::ListOffsets(_)) if !context.oracle.is_meant(place, broker, at) => {
                self.leaders.doubt(context);
            }
            (What::Start(place, _), AnyResponse::ListOffsets(response)) => self.found_start(place, &response, context),
            (what, response) => {
                context.oracle.require(false, "Answers", || format!("unexpected response to {what:?}: {response:?}"));
            }
        }
    }

    /// The partition's log start offset; unread records before it are gone.
    fn found_start(&mut self, place: Place, response: &ListOffsetsResponse, context: &mut Context<'_>) {
        match listed_offset(response) {
            // It does not start reading a partition that is being revoked.
            Ok(Some(_)) if !self.target.contains(&place) => {}
            Ok(Some((_, offset))) => {
                let from = self.holding.begin(place, offset);
                context.oracle.group(self.group).delivered(place, from, offset);
                self.reader.positions.insert(place, offset);
            }
            Err(error) if error.retriable() => self.leaders.doubt(context),
            other => {
                context.oracle.require(false, "Answers", || format!("{place} has no log start offset: {other:?}"));
            }
        }
    }
}
