//! Requests that reach their broker late, each on its own connection, as if a proxy had held them back.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use highwater_core::ids::ConnectionId;
use highwater_wire::ApiKey;

use crate::client::{Action, ClientEvent, Context};
use crate::clock::SimTime;
use crate::rng::Stream;
use crate::simulation::api_of;

/// The requests that can do harm when they are late.
const DIVERTED: [ApiKey; 6] = [
    ApiKey::Produce,
    ApiKey::InitProducerId,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::EndTxn,
];

/// How late they are, in microseconds.
const LATE_US: (u64, u64) = (1_000, 1_000_000);

/// Those of one client.
#[derive(Debug, Default)]
pub struct LateRequests {
    held: Vec<(SimTime, usize, Bytes)>,
    dialled: BTreeMap<ConnectionId, Bytes>,
}

impl LateRequests {
    /// Decides whether to hold back this request, at the given rate per mille.
    pub fn maybe_divert(
        &mut self,
        now: SimTime,
        broker: usize,
        frame: &Bytes,
        per_mille: u32,
        rng: &mut Stream,
    ) -> bool {
        let diverts = api_of(frame).is_some_and(|api| DIVERTED.contains(&api)) && rng.chance(per_mille);
        if diverts {
            self.hold(now + Duration::from_micros(rng.skewed(LATE_US.0, LATE_US.1)), broker, frame.clone());
        }
        diverts
    }

    /// Sends a request at a later time. Its response is not read.
    pub fn hold(&mut self, until: SimTime, broker: usize, frame: Bytes) {
        self.held.push((until, broker, frame));
    }

    pub fn next_at(&self) -> Option<SimTime> {
        self.held.iter().map(|(until, ..)| *until).min()
    }

    pub fn handle(&mut self, event: &ClientEvent, context: &mut Context<'_>) {
        let now = context.now;
        for (_, broker, frame) in self.held.extract_if(.., |(until, ..)| *until <= now) {
            self.dialled.insert(context.dial(broker), frame);
        }
        if let ClientEvent::Connected(id) = *event
            && let Some(frame) = self.dialled.remove(&id)
        {
            context.actions.extend([Action::Send(id, frame), Action::Abandon(id, Duration::from_millis(200))]);
        }
    }
}
