//! Two members of one group own a partition at the same time, and both are members.
//!
//! A member reports what it owns in every request to the coordinator, and the response says whether it is still a
//! member. Between two successful responses it was therefore a member throughout, and it owned throughout what it had
//! both after the first and before the second. The time after the last successful response does not count: the member
//! may have been fenced without knowing.

use std::collections::BTreeMap;

use hashbrown::HashMap;

use crate::history::{Detail, History, KeyId, OperationId, Outcome, Owned};
use crate::report::{Anomaly, Finding, Findings};

/// A time in which a member certainly owned a partition.
#[derive(Clone, Copy)]
struct Tenure {
    member: KeyId,
    from: OperationId,
    to: OperationId,
}

pub fn check(history: &History, findings: &mut Findings<'_>) {
    let mut tenures: BTreeMap<(KeyId, KeyId), Vec<Tenure>> = BTreeMap::new();
    let mut last: HashMap<(KeyId, KeyId), (OperationId, &Owned)> = HashMap::new();
    // By partition: the last operation in which a member claimed it.
    let mut claimed_in = vec![None; history.names()];
    for (id, operation) in history.operations() {
        let Detail::Own(at) = operation.detail else { continue };
        let owned = history.ownership(at);
        match operation.outcome {
            Outcome::Ok => {}
            // A fenced member may have lost its membership at any time since its last response.
            Outcome::Fail => {
                last.remove(&(owned.group, owned.member));
                continue;
            }
            Outcome::Info => continue,
        }
        let Some((from, before)) = last.insert((owned.group, owned.member), (id, owned)) else { continue };
        history.keys_in(owned.request).iter().for_each(|key| claimed_in[key.at()] = Some(id));
        for key in history.keys_in(before.response).iter().filter(|key| claimed_in[key.at()] == Some(id)) {
            let tenures = tenures.entry((owned.group, *key)).or_default();
            match tenures.last_mut().filter(|tenure| tenure.member == owned.member && tenure.to == from) {
                Some(tenure) => tenure.to = id,
                None => tenures.push(Tenure { member: owned.member, from, to: id }),
            }
        }
    }
    for ((group, key), tenures) in tenures {
        overlaps(history, (group, key), tenures, findings);
    }
}

fn overlaps(history: &History, (group, key): (KeyId, KeyId), mut tenures: Vec<Tenure>, findings: &mut Findings<'_>) {
    let begins = |tenure: &Tenure| history[tenure.from].completed;
    let ends = |tenure: &Tenure| history[tenure.to].invoked;
    tenures.sort_unstable_by_key(|tenure| (begins(tenure), ends(tenure), tenure.member));
    let mut longest: Option<Tenure> = None;
    for tenure in tenures {
        let Some(other) = longest else {
            longest = Some(tenure);
            continue;
        };
        if other.member != tenure.member && begins(&tenure) < ends(&other) {
            findings.add(Anomaly::DoubleOwnership, Some(key), || {
                let (key, group) = (history.key(key), history.key(group));
                let members = [history.key(other.member), history.key(tenure.member)];
                let what = format!("{} and {} both own {key} in {group}", members[0], members[1]);
                Finding::new(what, vec![other.from, other.to, tenure.from, tenure.to])
            });
        }
        if ends(&tenure) > ends(&other) {
            longest = Some(tenure);
        }
    }
}
