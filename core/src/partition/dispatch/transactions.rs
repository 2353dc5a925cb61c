//! Requests to coordinators, transactional writes, and the inter-broker requests that transactions need.

use highwater_wire::{AddPartitionsToTxnResponse, ErrorCode};

use crate::group::GroupClientRequest;
use crate::ids::PartitionId;
use crate::message::{InTransaction, ProduceRejection};
use crate::outbox::Outbox;
use crate::partition::coordinators::EarlyCall;
use crate::partition::requests::{self, Batch, TxnBatch, TxnWrite, Verification, Verifications, WriterKey};
use crate::partition::{BrokerRpc, Partitions};
use crate::replicated::Origin;
use crate::time::Now;
use crate::txn::{TransactionalId, TxnCall};

impl Partitions {
    /// Handles a client's request to the group coordinator of a partition.
    pub(super) fn handle_group_request(
        &mut self,
        now: Now,
        origin: Origin,
        id: PartitionId,
        ask: GroupClientRequest,
        out: &mut Outbox,
    ) {
        let must_wait = ask.is_behind;
        let request = self.coordinators.group_request(origin, ask);

        // Offsets that are committed in a transaction need the same verification as its batches.
        if let Some((producer, transaction)) = request.transaction() {
            let transaction = transaction.clone();
            return self.write_in_transaction(
                now,
                (id, producer),
                transaction,
                TxnWrite::Offsets(origin, request),
                out,
            );
        }

        let (coordinators, mut host) = self.coordinators();
        coordinators.handle_group_request(now, id, (origin, request), must_wait, &mut host, out);
    }

    /// Handles a request to the transaction coordinator of a partition.
    pub(super) fn handle_txn_request(
        &mut self,
        now: Now,
        origin: Origin,
        partition: PartitionId,
        call: (TransactionalId, TxnCall),
        out: &mut Outbox,
    ) {
        let (coordinators, mut host) = self.coordinators();
        coordinators.handle_txn_request(now, origin, partition, call, &mut host, out);
    }

    /// Starts the coordinator of a partition whose leader epoch has begun here, if its topic has coordinators.
    pub(super) fn begin_coordinator(&mut self, now: Now, id: PartitionId, out: &mut Outbox) {
        self.end_coordinator(id, out);
        let (coordinators, mut host) = self.coordinators();
        coordinators.begin(now, id, &mut host, out);
    }

    pub(super) fn end_coordinator(&mut self, id: PartitionId, out: &mut Outbox) {
        #[cfg(planted)]
        self.coordinators.maybe_keep_deposed(id, self.config.broker, &self.replicas);
        self.coordinators.end(id, out);
    }

    /// Handles the coordinators' timeouts.
    pub(in crate::partition) fn run_coordinators(&mut self, now: Now, out: &mut Outbox) {
        if self.is_stopping() || out.halt.is_some() {
            return;
        }
        let (coordinators, mut host) = self.coordinators();
        coordinators.handle_timeout(now, &mut host, out);
        while let Some(call) = self.coordinators.take_overdue_call(now.mono) {
            self.resume_txn_call(now, call, out);
        }
    }

    pub(super) fn deliver_markers(&mut self, now: Now, rpcs: &mut Vec<BrokerRpc>, out: &mut Outbox) {
        while out.halt.is_none()
            && let Some(delivery) = self.coordinators.take_due_delivery(now.mono)
        {
            let (coordinators, mut host) = self.coordinators();
            for call in coordinators.deliver(now, delivery, rpcs, &mut host, out) {
                self.resume_txn_call(now, call, out);
            }
        }
    }

    fn resume_txn_call(&mut self, now: Now, call: EarlyCall, out: &mut Outbox) {
        let (coordinators, mut host) = self.coordinators();
        coordinators.resume_call(now, call, &mut host, out);
    }

    /// Writes at once if the producer's transaction is open in the partition, and otherwise after verification.
    pub(super) fn write_in_transaction(
        &mut self,
        now: Now,
        key: WriterKey,
        transaction: InTransaction,
        write: TxnWrite,
        out: &mut Outbox,
    ) {
        let is_stopping = self.is_stopping();
        let admitted = self.requests.verifications.admit(key, transaction, write, is_stopping, &self.replicas);
        if let Some((write, verdict)) = admitted {
            self.finish_write(now, key, write, verdict, out);
        }
    }

    pub(super) fn request_verifications(&mut self, now: Now, rpcs: &mut Vec<BrokerRpc>, out: &mut Outbox) {
        while let Some(verification) = self.requests.verifications.take_unsent() {
            let image = self.image.as_ref().expect("leadership comes from an image");
            match verification.coordinator(image) {
                Some(to) => rpcs.push(verification.into_rpc(to, &self.replicas)),
                None => self.handle_verified(now, &verification, None, out),
            }
        }
    }

    pub(super) fn handle_verified(
        &mut self,
        now: Now,
        verification: &Verification,
        response: Option<&AddPartitionsToTxnResponse>,
        out: &mut Outbox,
    ) {
        let codes = response.map(requests::error_codes).unwrap_or_default();
        for key in verification.keys() {
            let resolved = self.requests.verifications.resolve(verification, key, &codes, &self.replicas);
            let Some((writes, verdict)) = resolved else { continue };
            for write in writes {
                self.finish_write(now, key, write, verdict, out);
            }
        }
    }

    /// Rejects every write that waits for verification, at shutdown.
    pub(in crate::partition) fn reject_unverified(&mut self, now: Now, out: &mut Outbox) {
        for (key, write) in self.requests.verifications.take_all() {
            self.finish_write(now, key, write, Err(ErrorCode::NotLeaderOrFollower), out);
        }
    }

    /// Performs or rejects a transactional write, according to its verdict.
    fn finish_write(
        &mut self,
        now: Now,
        key: WriterKey,
        write: TxnWrite,
        verdict: Result<(), ErrorCode>,
        out: &mut Outbox,
    ) {
        let TxnBatch { bytes, sequence, acks, waiter } = match write {
            TxnWrite::Batch(batch) => batch,
            TxnWrite::Offsets(origin, request) => {
                let (coordinators, mut host) = self.coordinators();
                return coordinators.commit_verified(now, key.0, (origin, request), verdict, &mut host, out);
            }
        };

        let is_unknown = Verifications::is_unknown(key, &self.replicas);
        let outcome = match self.requests.verifications.check_batch(key, sequence, verdict, is_unknown, &self.replicas)
        {
            Ok(()) => self.append(now, Batch { partition: key.0, bytes: &bytes, acks, waiter }, out),
            Err(rejection) => Some(Err(rejection)),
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
