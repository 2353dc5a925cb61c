//! Reports the changes that clients request, each with the outcome in its response.
//!
//! The broker that a client is connected to reports, since only that one knows the caller.
//!
//! Invariants:
//! * [`Audit::of`] names every API, so a new one does not compile until it is decided whether it is audited.
//! * A request is reported even if its client disconnects before the response.
//! * A request is announced before it has any effect, so that a crash cannot hide it: see `write_ahead`.
//! * No change holds a secret, nor an error message, which may quote one.
//!
//! Deliberately absent: denied parts of a request, which `authorization` reports.

mod access;
mod changes;
mod cluster;
mod configs;
mod groups;
mod history;
mod orphans;
mod topics;
mod write_ahead;

use std::sync::Arc;

use highwater_wire::{AnyRequest, AnyResponse};

use self::changes::Changes;
pub(super) use self::history::History;
pub(super) use self::topics::report_automatic;
pub(super) use self::write_ahead::{WriteAhead, withdraw};
use super::Gateway;
use super::call::{Caller, Context, Outcome};
use crate::config::CONSOLE_CLIENT_ID;
use crate::metadata::Image;
use crate::outbox::Outbox;

/// A request that is to be reported when it ends.
pub(super) struct Audit {
    /// The metadata when it began, which still names what the request deletes.
    image: Arc<Image>,
    list: Box<ListChanges>,
}

type ListChanges = dyn Fn(Option<&AnyResponse>, &mut Changes<'_>) + Send;

impl Gateway {
    /// Keeps what is needed to report a request when it ends; `None` if it is not audited.
    pub(super) fn begin_audit(&mut self, caller: &Caller, request: &AnyRequest) -> Option<Audit> {
        // The console's connections carry no ordinary commits or purges.
        Audit::of(&self.image, caller, request, || {
            let id = caller.connection.filter(|_| caller.agent() != Some(CONSOLE_CLIENT_ID))?;
            Some(&mut self.connections.get_mut(&id)?.history)
        })
    }

    /// Reports a request that has ended, if it is audited.
    pub(super) fn end_audit(&mut self, audit: Option<Audit>, caller: &Caller, outcome: &Outcome, out: &mut Outbox) {
        let Some(audit) = audit else { return };
        audit.report(caller, Some(outcome), out);

        if let Some(response) = outcome.response()
            && let Some(connection) = caller.connection.and_then(|id| self.connections.get_mut(&id))
        {
            connection.history.handle_response(response);
        }
    }
}

impl Audit {
    /// `None` if the request changes nothing, or is the ordinary traffic of producers, consumers and brokers.
    /// `history` is looked up only for the APIs that need it.
    fn of<'a>(
        image: &Arc<Image>,
        caller: &Caller,
        request: &AnyRequest,
        history: impl FnOnce() -> Option<&'a mut History>,
    ) -> Option<Self> {
        /// Each audited API has a condition on its request, if any, and the function that lists its changes.
        macro_rules! table {
            ($request:ident; $($api:ident $(if $condition:expr)? => $list:path,)+ ; $($other:ident)+) => {
                match $request {
                    $(AnyRequest::$api($request) => {
                        $($condition.then_some(())?;)?
                        let request = $request.clone();
                        let list: Box<ListChanges> = Box::new(move |response, changes| match response {
                            Some(AnyResponse::$api(response)) => $list(&request, response, changes),
                            _ => $list(&request, &Default::default(), changes),
                        });
                        Some(Self { image: Arc::clone(image), list })
                    })+
                    $(AnyRequest::$other(_))|+ => None,
                }
            };
        }

        table! { request;
            CreateTopics if !request.validate_only => topics::create,
            CreatePartitions if !request.validate_only => topics::grow,
            DeleteTopics => topics::delete,
            DeleteRecords
                if history().is_none_or(|history| history.note_deletion(image, request)) => topics::delete_records,
            WriteTxnMarkers if !caller.is_node() => topics::write_markers,
            AlterConfigs if !request.validate_only => configs::replace,
            IncrementalAlterConfigs if !request.validate_only => configs::alter,
            DeleteGroups => groups::delete,
            OffsetDelete => groups::delete_offsets,
            OffsetCommit if request.generation_id_or_member_epoch < 0
                && history().is_none_or(|history| history.note_commit(image, request)) => groups::reset_offsets,
            AlterShareGroupOffsets => groups::reset_share_offsets,
            DeleteShareGroupOffsets => groups::delete_share_offsets,
            RedriveRecords => groups::redrive,
            CreateAcls => access::create_acls,
            DeleteAcls => access::delete_acls,
            AlterUserScramCredentials => access::alter_users,
            AlterClientQuotas if !request.validate_only => access::alter_quotas,
            CreateDelegationToken => access::create_token,
            RenewDelegationToken => access::renew_token,
            ExpireDelegationToken => access::expire_token,
            AlterPartitionReassignments => cluster::reassign,
            ElectLeaders => cluster::elect,
            UpdateFeatures if !request.validate_only => cluster::update_features,
            AddRaftVoter => cluster::add_voter,
            RemoveRaftVoter => cluster::remove_voter,
            DrainBroker => cluster::drain,
            UnregisterBroker => cluster::unregister,
            UnregisterController => cluster::unregister_controller,
            InviteNode => cluster::invite,
            AdmitNode if !request.is_passed_on => cluster::admit,
            RevokeNode => cluster::revoke,
            ;
            // Ordinary traffic.
            // Metadata reports the topics that it creates, and InitProducerId the transaction that it aborts.
            Produce Fetch Metadata FindCoordinator JoinGroup SyncGroup Heartbeat LeaveGroup ConsumerGroupHeartbeat
            InitProducerId AddPartitionsToTxn AddOffsetsToTxn TxnOffsetCommit EndTxn
            ApiVersions SaslHandshake SaslAuthenticate ReportAudit ShareGroupHeartbeat ShareFetch ShareAcknowledge
            // Reads.
            ListOffsets OffsetForLeaderEpoch OffsetFetch ListGroups DescribeGroups ConsumerGroupDescribe
            ListTransactions DescribeTransactions DescribeProducers DescribeTopicPartitions DescribeConfigs
            DescribeCluster DescribeQuorum DescribeLogDirs DescribeActivity ListPartitionReassignments DescribeAcls
            ExplainAccess CheckAccess DescribeUserScramCredentials DescribeClientQuotas DescribeDelegationToken
            ListConfigResources ShareGroupDescribe DescribeShareGroupOffsets DescribeTopicRules
            // Between nodes. The request in an envelope is reported by the broker that has forwarded it.
            Envelope ActAs AlterPartition BrokerRegistration BrokerHeartbeat AllocateProducerIds RaftMessages
            AlterRemoteStorage
            JoinQuorum ProbeNode UpdateShareState DescribeBacklog ListShareProgress TakeRestorePoint IdentifyBroker
            StartSharePartitions
        }
    }

    /// Reports the request's changes. Without an outcome, it is unknown whether they were made.
    fn report(self, caller: &Caller, outcome: Option<&Outcome>, out: &mut Outbox) {
        let response = outcome.and_then(Outcome::response);
        let mut changes = Changes::new(&self.image, response.is_some());
        (self.list)(response, &mut changes);
        changes.report(caller, out);
    }
}

/// Reports that InitProducerId has aborted the open transaction of another producer.
pub(super) fn report_fencing(context: &mut Context<'_>, transactional_id: &str) {
    let mut changes = Changes::new(context.image, true);
    changes.add("TransactionalId", transactional_id, 0, "abort the open transaction");
    changes.report(context.caller, context.out);
}
