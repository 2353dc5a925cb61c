//! What partitions ask of brokers for transactions, this broker among them. The shard carries the requests and brings the answers.

use highwater_wire::{AnyRequest, AnyResponse};

use super::Partitions;
use super::coordinators::markers::DeliveryId;
use super::verification::Asked;
use crate::ids::BrokerId;
use crate::outbox::Outbox;
use crate::time::Now;

/// A request for a broker.
#[derive(Debug)]
pub struct Errand {
    /// The broker.
    pub to: BrokerId,
    /// What it is asked.
    pub request: AnyRequest,
    /// Comes back with the answer.
    pub purpose: Purpose,
}

/// What an errand is for.
#[derive(Debug)]
pub enum Purpose {
    /// A leader asks a coordinator whether writes belong to a transaction.
    Verification(Asked),
    /// A coordinator has a leader write markers.
    Markers(DeliveryId),
}

impl Partitions {
    /// The errands that are due. Each must come back through [`Self::handle_errand`].
    pub fn poll_errands(&mut self, now: Now, out: &mut Outbox) -> Vec<Errand> {
        let mut errands = Vec::new();
        if !self.is_stopping() {
            self.deliver_markers(now, &mut errands, out);
            self.ask_for_verifications(now, &mut errands, out);
        }
        self.answer_changed_watches(now, out);
        errands
    }

    /// Takes the answer to an errand, or its loss.
    pub fn handle_errand(&mut self, now: Now, purpose: Purpose, response: Option<AnyResponse>, out: &mut Outbox) {
        match (purpose, response) {
            (Purpose::Verification(asked), Some(AnyResponse::AddPartitionsToTxn(response))) => {
                self.handle_verified(now, &asked, Some(&response), out)
            }
            (Purpose::Verification(asked), _) => self.handle_verified(now, &asked, None, out),
            (Purpose::Markers(id), Some(AnyResponse::WriteTxnMarkers(response))) => {
                self.handle_delivered(now, id, Some(response))
            }
            (Purpose::Markers(id), _) => self.handle_delivered(now, id, None),
        }
    }
}
