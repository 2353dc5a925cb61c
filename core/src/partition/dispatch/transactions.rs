//! Writes within a transaction, and their verification with its coordinator.

use highwater_wire::{AddPartitionsToTxnResponse, ErrorCode};

use crate::group::GroupRequest;
use crate::ids::{PartitionId, Producer};
use crate::message::{InTransaction, ProduceRejection};
use crate::outbox::Outbox;
use crate::partition::requests::{self, Batch, TxnBatch, TxnWrite, Verifications, WriterKey};
use crate::partition::{Hooks, LocalReplicas, Partitions};
use crate::replicated::Origin;
use crate::rpc::{BrokerRpc, Verification};
use crate::time::Now;

impl Partitions {
    /// Verifies the offsets that a group commits in a transaction, and then calls [`Hooks::handle_verified_offsets`].
    pub(crate) fn verify_offsets(
        &mut self,
        now: Now,
        key: (PartitionId, Producer),
        transaction: InTransaction,
        (origin, request): (Origin, GroupRequest),
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        self.write_in_transaction(now, key, transaction, TxnWrite::Offsets(origin, request), hooks, out);
    }

    /// Writes at once if the producer's transaction is open in the partition, and otherwise after verification.
    pub(super) fn write_in_transaction(
        &mut self,
        now: Now,
        key: WriterKey,
        transaction: InTransaction,
        write: TxnWrite,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let is_stopping = self.is_stopping();
        let admitted = self.requests.verifications.admit(key, transaction, write, is_stopping, &self.replicas);
        if let Some((write, verdict)) = admitted {
            self.finish_write(now, key, write, verdict, hooks, out);
        }
    }

    /// Adds the verifications that are not sent yet. Each must end in [`Self::handle_verified`].
    pub(crate) fn request_verifications(
        &mut self,
        now: Now,
        rpcs: &mut Vec<BrokerRpc>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        while let Some(verification) = self.requests.verifications.take_unsent() {
            let image = self.image.as_ref().expect("leadership comes from an image");
            match verification.coordinator(image) {
                Some(to) => rpcs.push(verification.into_rpc(to, &self.replicas)),
                None => self.handle_verified(now, &verification, None, hooks, out),
            }
        }
    }

    /// Handles a coordinator's response to a verification. `None` if the request has failed.
    pub(crate) fn handle_verified(
        &mut self,
        now: Now,
        verification: &Verification,
        response: Option<&AddPartitionsToTxnResponse>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let codes = response.map(requests::error_codes).unwrap_or_default();
        for key in verification.keys() {
            let resolved = self.requests.verifications.resolve(verification, key, &codes, &self.replicas);
            let Some((writes, verdict)) = resolved else { continue };
            for write in writes {
                self.finish_write(now, key, write, verdict, hooks, out);
            }
        }
    }

    /// Rejects every write that waits for verification, at shutdown.
    pub(in crate::partition) fn reject_unverified(&mut self, now: Now, hooks: &mut dyn Hooks, out: &mut Outbox) {
        for (key, write) in self.requests.verifications.take_all() {
            self.finish_write(now, key, write, Err(ErrorCode::NotLeaderOrFollower), hooks, out);
        }
    }

    /// Performs or rejects a transactional write, according to its verdict.
    fn finish_write(
        &mut self,
        now: Now,
        key: WriterKey,
        write: TxnWrite,
        verdict: Result<(), ErrorCode>,
        hooks: &mut dyn Hooks,
        out: &mut Outbox,
    ) {
        let TxnBatch { bytes, sequence, acks, earlier, waiter } = match write {
            TxnWrite::Batch(batch) => batch,
            TxnWrite::Offsets(origin, request) => {
                return hooks.handle_verified_offsets(now, key.0, (origin, request), verdict, self, out);
            }
        };

        let is_unknown = Verifications::is_unknown(key, &self.replicas);
        let outcome = match self.requests.verifications.check_batch(key, sequence, verdict, is_unknown, &self.replicas)
        {
            Ok(()) => self.append(now, Batch { partition: key.0, bytes: &bytes, acks, earlier, waiter }, hooks, out),
            Err(rejection) => {
                self.requests.appender.note_rejection(now.mono, key.0, &mut self.replicas);
                Some(Err(rejection))
            }
        };

        // The log itself holds back what follows a batch that it has deferred, with an error that librdkafka retries.
        let is_deferred =
            |rejection: &ProduceRejection| verdict.is_ok() && rejection.code == ErrorCode::NotEnoughReplicas;
        let is_rejected = matches!(&outcome, Some(Err(rejection)) if !is_deferred(rejection));
        self.requests.verifications.record_outcome(key, sequence, is_unknown && is_rejected);
        if let Some(outcome) = outcome {
            self.requests.produces.complete(waiter.0, waiter.1, outcome, out);
        }
    }
}
