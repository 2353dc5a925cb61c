//! Checks controlled shutdowns.
//!
//! Properties:
//! * **GoesWhenKnown**: a broker exits only after all serving brokers know its partitions' new leaders, unless that
//!   times out.
//! * **GoesInTime**: without faults, and with an active controller, a controlled shutdown is quick.

use std::time::Duration;

use highwater_core::ids::BrokerId;

use super::availability::ELECTIONS_MAX;
use crate::broker::Broker;
use crate::clock::SimTime;
use crate::options::Options;
use crate::oracle::{Oracle, Violation};
use crate::simulation::Phase;

/// For less than this a broker always waits for the others.
const WAITS_AT_LEAST: Duration = Duration::from_secs(9);

/// The limit for a shutdown once all faults are healed. It restarts with each new controller, which gives even dead
/// brokers a fresh session, but the number of elections is bounded.
const GOES_WITHIN: Duration = Duration::from_secs(5);

/// Judges how long controlled shutdowns take, and whom they wait for.
#[derive(Default)]
pub struct ShutdownCheck {
    /// When the newest controller was elected.
    controller_since: SimTime,
}

impl ShutdownCheck {
    pub fn note_election(&mut self, now: SimTime) {
        self.controller_since = now;
    }

    /// Checks a broker that is completing its shutdown.
    pub fn judge_leaving(
        &self,
        now: SimTime,
        index: usize,
        phase: Phase,
        options: &Options,
        brokers: &[Broker],
        oracle: &mut Oracle,
    ) {
        let Some(newest) = oracle.newest_image() else { return };
        let leaves_since = brokers[index].leaves_since;
        let own = newest.broker(id_of(index)).filter(|broker| !broker.is_fenced);
        let Some(since) = own.and_then(|broker| broker.stopping_since) else { return };
        // At the end all brokers stop at once. In ageing runs, heartbeats are too rare to wait for.
        if phase == Phase::Stopping || options.is_ageing {
            return;
        }
        let could_go_since = leaves_since.max(options.heal_at);
        let took = now.since(could_go_since);
        let elections = brokers[index].config.controller_quorum_election_timeout * ELECTIONS_MAX;
        if took > GOES_WITHIN + elections || now.since(could_go_since.max(self.controller_since)) > GOES_WITHIN {
            let witness = format!("the controlled shutdown of broker {} took {took:?} without any fault", id_of(index));
            return oracle.violate(Violation { property: "GoesInTime", witness });
        }
        if now.since(leaves_since) > WAITS_AT_LEAST {
            return;
        }
        let ignorant = (0..brokers.len()).filter(|other| *other != index).find(|other| {
            let broker = &brokers[*other];
            // A broker that is shutting down itself is not waited for, although others may not know that yet.
            let stays = broker.leaves_since <= broker.started_at;
            let serves = broker.process.is_some() && broker.started_at < leaves_since;
            // A broker that was fenced during the handover may be unfenced by the same decision that completes this
            // shutdown.
            let serves = serves && stays && oracle.was_active_since(*other, since);
            // No image shows a fence that was committed together with its end.
            let serves = serves && broker.fenced_at < leaves_since;
            let shown = oracle.shown_by(*other, broker.incarnation);
            serves && shown.is_some_and(|offset| offset < since)
        });
        if let Some(other) = ignorant {
            let (gone, other) = (id_of(index), id_of(other));
            let witness = format!("broker {gone} stops before broker {other} has applied the metadata up to {since}");
            oracle.violate(Violation { property: "GoesWhenKnown", witness });
        }
    }
}

fn id_of(broker: usize) -> BrokerId {
    BrokerId(broker as i32 + 1)
}
