//! A group fetches an offset that is neither the last acknowledged one nor one committed concurrently or later.
//!
//! Seeking back is legal, so a lower *offset* proves nothing; an older *commit* does.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;

use crate::history::{Detail, GroupOffset, History, KeyId, OperationId, Outcome};
use crate::report::{Anomaly, Finding, Findings};

/// What happened to the offset of a group in a partition.
#[derive(Default)]
struct Committed {
    commits: Vec<(Option<i64>, OperationId)>,
    fetches: Vec<(Option<i64>, OperationId)>,
}

/// Returns the groups and partitions whose offset regressed.
pub fn check(history: &History, findings: &mut Findings<'_>) -> BTreeSet<(KeyId, KeyId)> {
    let mut places: BTreeMap<(KeyId, KeyId), Committed> = BTreeMap::new();
    for (id, operation) in history.operations() {
        let (offsets, commits) = match (operation.detail, operation.outcome) {
            (Detail::Commit(offsets), Outcome::Ok | Outcome::Info) => (offsets, true),
            (Detail::FetchOffsets(offsets), Outcome::Ok) => (offsets, false),
            _ => continue,
        };
        for GroupOffset { group, key, offset } in history.offsets_in(offsets) {
            let place = places.entry((*group, *key)).or_default();
            let list = if commits { &mut place.commits } else { &mut place.fetches };
            list.push((*offset, id));
        }
    }
    places.retain(|place, committed| committed.regresses(history, *place, findings));
    places.into_keys().collect()
}

impl Committed {
    fn regresses(&self, history: &History, (group, key): (KeyId, KeyId), findings: &mut Findings<'_>) -> bool {
        let mut regresses = false;
        let (acknowledged, of_offset) = (self.acknowledged(history), self.by_offset(history));
        for (offset, fetch) in &self.fetches {
            let fetched = &history[*fetch];
            let before = acknowledged.partition_point(|(completed, _)| *completed < fetched.invoked);
            let Some((_, last)) = before.checked_sub(1).map(|at| acknowledged[at]) else {
                // Nothing was acknowledged yet: none is right, and so is any commit that has begun.
                if offset.is_some() && !begun_before(&of_offset, *offset, fetched.completed) {
                    regresses = true;
                    never_committed(history, (group, key), *offset, *fetch, findings);
                }
                continue;
            };
            let of_offset = of_offset.get(offset).map_or(&[][..], Vec::as_slice);
            let begun = of_offset.partition_point(|commit| commit.invoked < fetched.completed);
            let newest = begun.checked_sub(1).map(|at| of_offset[at]);
            if newest.is_some_and(|newest| newest.ended > history[last].invoked) {
                continue;
            }
            regresses = true;
            findings.add(Anomaly::CommitRegression, Some(key), || {
                let describe = |offset: Option<i64>| offset.map_or("no offset".to_owned(), |offset| offset.to_string());
                let committed = self.commits.iter().find(|(_, id)| *id == last).and_then(|(offset, _)| *offset);
                let what = format!(
                    "{} fetches {} for {}, although {} was acknowledged since",
                    history.key(group),
                    describe(*offset),
                    history.key(key),
                    describe(committed),
                );
                let operations = [last, *fetch].into_iter().chain(newest.map(|newest| newest.by));
                Finding::new(what, operations.collect())
            });
        }
        regresses
    }

    /// For each acknowledged commit, in the order of completions: when, and which commit so far was invoked last.
    fn acknowledged(&self, history: &History) -> Vec<(u32, OperationId)> {
        let ok = self.commits.iter().filter(|(_, id)| history[*id].outcome == Outcome::Ok);
        let mut acknowledged: Vec<(u32, OperationId)> = ok.map(|(_, id)| (history[*id].completed, *id)).collect();
        acknowledged.sort_unstable();
        let mut last = OperationId(0);
        for (_, id) in &mut acknowledged {
            last = last.max(*id);
            *id = last;
        }
        acknowledged
    }

    /// For each offset, its commits in the order of their invocations.
    fn by_offset(&self, history: &History) -> HashMap<Option<i64>, Vec<Commit>> {
        let mut by_offset: HashMap<Option<i64>, Vec<Commit>> = HashMap::new();
        for (offset, id) in &self.commits {
            let commits = by_offset.entry(*offset).or_default();
            let (invoked, ended) = (history[*id].invoked, history[*id].ended());
            let before = commits.last().copied().filter(|before| before.ended > ended);
            commits.push(before.map_or(Commit { invoked, ended, by: *id }, |before| Commit { invoked, ..before }));
        }
        by_offset
    }
}

/// Of the commits of an offset up to one: when that was invoked, and which of them has ended last.
#[derive(Clone, Copy)]
struct Commit {
    invoked: u32,
    ended: u32,
    by: OperationId,
}

fn begun_before(of_offset: &HashMap<Option<i64>, Vec<Commit>>, offset: Option<i64>, line: u32) -> bool {
    of_offset.get(&offset).and_then(|commits| commits.first()).is_some_and(|first| first.invoked < line)
}

fn never_committed(
    history: &History,
    (group, key): (KeyId, KeyId),
    offset: Option<i64>,
    fetch: OperationId,
    findings: &mut Findings<'_>,
) {
    findings.add(Anomaly::CommitRegression, Some(key), || {
        let (group, key, offset) = (history.key(group), history.key(key), offset.unwrap_or_default());
        Finding::new(format!("{group} fetches {offset} for {key}, which was never committed"), vec![fetch])
    });
}
