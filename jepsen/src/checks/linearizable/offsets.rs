//! The offset that a group has committed in a partition: a commit replaces it, a fetch sees it.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashSet;

use super::Judge;
use super::search::{Call, Model, State};
use crate::history::{Detail, KeyId, OperationId, Outcome};
use crate::report::{Anomaly, Findings};

#[derive(Default)]
struct Place {
    operations: Vec<OperationId>,
    calls: Vec<Call>,
    effects: Vec<Effect>,
}

#[derive(Clone, Copy)]
enum Effect {
    Commits(State),
    Sees(State),
}

impl Model for Vec<Effect> {
    fn initial(&self) -> State {
        state(None)
    }

    fn step(&mut self, before: State, call: usize) -> Option<State> {
        match self[call] {
            Effect::Commits(state) => Some(state),
            Effect::Sees(state) => (before == state).then_some(state),
        }
    }
}

fn state(offset: Option<i64>) -> State {
    offset.map_or(0, |offset| offset as u64 + 1)
}

pub(super) fn check(judge: &mut Judge<'_>, regressed: &BTreeSet<(KeyId, KeyId)>, findings: &mut Findings<'_>) {
    let history = judge.history;
    let mut places: BTreeMap<(KeyId, KeyId), Place> = BTreeMap::new();
    for (id, operation) in history.operations() {
        let (offsets, effect): (_, fn(State) -> Effect) = match (operation.detail, operation.outcome) {
            (Detail::Commit(offsets), Outcome::Ok | Outcome::Info) => (offsets, Effect::Commits),
            (Detail::FetchOffsets(offsets), Outcome::Ok) => (offsets, Effect::Sees),
            _ => continue,
        };
        for committed in history.offsets_in(offsets) {
            let place = places.entry((committed.group, committed.key)).or_default();
            place.operations.push(id);
            place.calls.push(Call { invoked: operation.invoked, ended: operation.ended() });
            place.effects.push(effect(state(committed.offset)));
        }
    }
    places.retain(|place, _| !regressed.contains(place));
    for ((group, key), mut place) in places {
        place.forget_unseen();
        let name = format!("the offset of {} in {}", history.key(group), history.key(key));
        let calls = (&place.operations[..], &place.calls[..]);
        judge.judge((Anomaly::OffsetsOutOfOrder, key, name), calls, &mut place.effects, findings);
    }
}

impl Place {
    /// Drops commits with an unknown outcome whose offset was never fetched: they explain nothing.
    fn forget_unseen(&mut self) {
        let seen: HashSet<State> = self
            .effects
            .iter()
            .filter_map(|effect| match effect {
                Effect::Sees(state) => Some(*state),
                Effect::Commits(_) => None,
            })
            .collect();
        let matters = |(call, effect): (&Call, &Effect)| match effect {
            Effect::Sees(_) => true,
            Effect::Commits(state) => call.ended != crate::history::NEVER || seen.contains(state),
        };
        let matters: Vec<bool> = self.calls.iter().zip(&self.effects).map(matters).collect();
        let mut keep = matters.iter().copied().cycle();
        let mut keeps = || keep.next().expect("a cycle does not end");
        self.operations.retain(|_| keeps());
        self.calls.retain(|_| keeps());
        self.effects.retain(|_| keeps());
    }
}
