//! Dispatches each API to its handler.

use highwater_security::sasl::Step;
use highwater_wire::{AnyRequest, AnyResponse};

use super::api_versions;
use super::authentication::{self, AuthenticationCall};
use super::call::{Completion, Context, Outcome};
use super::envelope::EnvelopeCall;
use super::fetch::FetchCall;
use super::find_coordinator::FindCoordinatorCall;
use super::forwarding::ControllerCall;
use super::groups::GroupsCall;
use super::log_dirs::LogDirsCall;
use super::metadata::MetadataCall;
use super::offsets::OffsetsCall;
use super::produce::ProduceCall;
use super::restore_point::RestorePointCall;
use super::share::{ShareInput, ShareWork, any_share_request};
use super::transactions::{MarkersCall, ProducersCall, TransactionsCall};
use super::{access, activity, configs, controller_port, describe};
use crate::controller::{ControllerResponse, any_controller_request};
use crate::group::GroupResponse;
use crate::ids::{Offset, Ticket};
use crate::message::{PartitionResponse, QuorumRequest};
use crate::time::Instant;
use crate::txn::TxnResponse;

/// A request in progress, by what it waits for.
pub(super) enum Work {
    Produce(ProduceCall),
    Fetch(FetchCall),
    Offsets(OffsetsCall),
    LogDirs(LogDirsCall),
    RestorePoint(RestorePointCall),
    Metadata(MetadataCall),
    Controller(ControllerCall),
    Envelope(EnvelopeCall),
    Quorum(Option<Box<AnyResponse>>),
    Transactions(TransactionsCall),
    Markers(MarkersCall),
    Producers(ProducersCall),
    FindCoordinator(FindCoordinatorCall),
    Groups(GroupsCall),
    Share(ShareWork),
    Login(AuthenticationCall),
}

impl Work {
    /// Begins to serve a request.
    ///
    /// # Errors
    /// The outcome of a request that completes at once.
    pub(super) fn begin(context: &mut Context<'_>, request: AnyRequest) -> Result<Self, Outcome> {
        Ok(match request {
            AnyRequest::ApiVersions(request) => {
                return Err(api_versions::respond(&request, context).into());
            }
            AnyRequest::Produce(request) => Self::Produce(ProduceCall::begin(context, request)),
            AnyRequest::Fetch(request) => Self::Fetch(FetchCall::begin(context, request)?),
            AnyRequest::ListOffsets(request) => Self::Offsets(OffsetsCall::list(context, request)),
            AnyRequest::OffsetForLeaderEpoch(request) => Self::Offsets(OffsetsCall::epoch_ends(context, request)),
            AnyRequest::DeleteRecords(request) => Self::Offsets(OffsetsCall::delete(context, request)),
            AnyRequest::DescribeLogDirs(request) => Self::LogDirs(LogDirsCall::begin(context, request)?),
            AnyRequest::Metadata(request) => Self::Metadata(MetadataCall::begin(context, request)?),
            AnyRequest::InitProducerId(request) => Self::Transactions(TransactionsCall::init(context, request)),
            AnyRequest::AddPartitionsToTxn(request) => {
                Self::Transactions(TransactionsCall::add_partitions(context, request)?)
            }
            AnyRequest::AddOffsetsToTxn(request) => {
                Self::Transactions(TransactionsCall::add_offsets(context, &request))
            }
            AnyRequest::EndTxn(request) => Self::Transactions(TransactionsCall::end_transaction(context, request)),
            AnyRequest::DescribeTransactions(request) => {
                Self::Transactions(TransactionsCall::describe(context, request))
            }
            AnyRequest::ListTransactions(request) => Self::Transactions(TransactionsCall::list(context, request)),
            AnyRequest::WriteTxnMarkers(request) => Self::Markers(MarkersCall::begin(context, request)),
            AnyRequest::DescribeProducers(request) => Self::Producers(ProducersCall::begin(context, &request)),
            AnyRequest::TxnOffsetCommit(request) => Self::Groups(GroupsCall::commit_in_transaction(context, request)),
            request @ any_controller_request!() => {
                Self::Controller(ControllerCall::begin(context, request.try_into().expect("they are the controller's")))
            }
            request @ any_share_request!() => Self::Share(ShareWork::begin(context, request)),
            AnyRequest::UnregisterController(request) => {
                Self::Controller(ControllerCall::unregister_controller(context, &request))
            }
            AnyRequest::ListConfigResources(request) => return Err(configs::list(context, &request).into()),
            AnyRequest::RaftMessages(request) => {
                context.ask_quorum(QuorumRequest::RaftMessages(request));
                Self::Quorum(None)
            }
            AnyRequest::JoinQuorum(request) => {
                context.ask_quorum(QuorumRequest::Join(request));
                Self::Quorum(None)
            }
            AnyRequest::ProbeNode(request) => {
                context.ask_quorum(QuorumRequest::Probe(request));
                Self::Quorum(None)
            }
            AnyRequest::TakeRestorePoint(request) => Self::RestorePoint(RestorePointCall::begin(context, &request)?),
            AnyRequest::Envelope(request) => Self::Envelope(EnvelopeCall::begin(context, &request)?),
            AnyRequest::IdentifyBroker(request) => return Err(controller_port::identify(context, &request)),
            AnyRequest::ActAs(request) => return Err(authentication::act_as(&request)),
            AnyRequest::SaslHandshake(request) => return Err(authentication::handshake(context, &request)),
            AnyRequest::SaslAuthenticate(request) => Self::Login(AuthenticationCall::begin(context, &request)?),
            AnyRequest::DescribeAcls(request) => return Err(access::describe_acls(context, request).into()),
            AnyRequest::ExplainAccess(request) => return Err(access::explain(context, &request).into()),
            AnyRequest::CheckAccess(request) => return Err(access::check(context, &request).into()),
            AnyRequest::ReportAudit(request) => return Err(access::report(context, request).into()),
            AnyRequest::DescribeTopicRules(request) => return Err(super::rules::describe(context, &request).into()),
            AnyRequest::DescribeActivity(request) => return Err(activity::describe(context, &request).into()),
            AnyRequest::DescribeUserScramCredentials(request) => {
                return Err(access::describe_users(context, &request).into());
            }
            AnyRequest::DescribeDelegationToken(request) => {
                return Err(access::describe_tokens(context, &request).into());
            }
            AnyRequest::DescribeClientQuotas(request) => return Err(access::describe_quotas(context, &request).into()),
            AnyRequest::DescribeConfigs(request) => return Err(configs::describe(context, &request).into()),
            AnyRequest::DescribeCluster(request) => return Err(describe::cluster(context, &request).into()),
            AnyRequest::DescribeTopicPartitions(request) => {
                return Err(describe::topic_partitions(context, &request).into());
            }
            AnyRequest::FindCoordinator(request) => {
                Self::FindCoordinator(FindCoordinatorCall::begin(context, request)?)
            }
            AnyRequest::JoinGroup(request) => Self::Groups(GroupsCall::join(context, request)),
            AnyRequest::SyncGroup(request) => Self::Groups(GroupsCall::sync(context, request)),
            AnyRequest::Heartbeat(request) => Self::Groups(GroupsCall::heartbeat(context, request)),
            AnyRequest::LeaveGroup(request) => Self::Groups(GroupsCall::leave(context, request)),
            AnyRequest::OffsetCommit(request) => Self::Groups(GroupsCall::commit(context, request)),
            AnyRequest::OffsetFetch(request) => Self::Groups(GroupsCall::fetch(context, request)),
            AnyRequest::OffsetDelete(request) => Self::Groups(GroupsCall::delete_offsets(context, request)),
            AnyRequest::DescribeGroups(request) => Self::Groups(GroupsCall::describe(context, request)),
            AnyRequest::ListGroups(request) => Self::Groups(GroupsCall::list(context, &request)),
            AnyRequest::DeleteGroups(request) => Self::Groups(GroupsCall::delete_groups(context, request)),
            AnyRequest::ConsumerGroupHeartbeat(request) => {
                Self::Groups(GroupsCall::consumer_heartbeat(context, request))
            }
            AnyRequest::ConsumerGroupDescribe(request) => {
                Self::Groups(GroupsCall::describe_consumers(context, request))
            }
        })
    }

    /// Handles a response of a shard that owns partitions.
    pub(super) fn handle_partitions(&mut self, context: &mut Context<'_>, ticket: Ticket, response: PartitionResponse) {
        match (self, response) {
            (Self::Produce(call), PartitionResponse::Produced(outcomes)) => call.place(ticket, outcomes),
            (Self::Fetch(call), PartitionResponse::Probed(outcomes)) => call.handle_probed(context, ticket, outcomes),
            (Self::Fetch(call), PartitionResponse::Read(outcomes)) => call.handle_read(context, ticket, outcomes),
            (Self::Markers(call), PartitionResponse::Produced(outcomes)) => call.outcomes.place(ticket, outcomes),
            (Self::Producers(call), PartitionResponse::Producers(outcomes)) => call.outcomes.place(ticket, outcomes),
            (Self::Share(call), PartitionResponse::Share(response)) => {
                call.handle(context, ticket, ShareInput::Partitions(response))
            }
            (Self::RestorePoint(call), PartitionResponse::RestorePoint(report)) => call.place(*report),
            (Self::Offsets(call), response) => call.place(ticket, response),
            (Self::LogDirs(call), PartitionResponse::LogDirs { sizes, space, remote, blocked_letters }) => {
                call.place(sizes, space, remote.map(|status| *status), blocked_letters)
            }
            (_, response) => unreachable!("not an answer to what was asked: {response:?}"),
        }
    }

    /// Handles a response of a group coordinator.
    pub(super) fn handle_group(&mut self, context: &mut Context<'_>, ticket: Ticket, response: GroupResponse) {
        match (self, response) {
            (Self::Share(call), GroupResponse::Share(reply)) => {
                call.handle(context, ticket, ShareInput::Coordinator(reply))
            }
            (Self::Groups(call), response) => call.place(ticket, response),
            (_, response) => unreachable!("no coordinator was asked: {response:?}"),
        }
    }

    /// Handles a response that a share group's request has waited for.
    pub(super) fn handle_share(&mut self, context: &mut Context<'_>, ticket: Ticket, input: ShareInput) {
        let Self::Share(call) = self else { unreachable!("not an answer to what was asked: {input:?}") };
        call.handle(context, ticket, input);
    }

    /// Handles a response of a transaction coordinator.
    pub(super) fn handle_txn(&mut self, ticket: Ticket, response: TxnResponse) {
        let Self::Transactions(call) = self else { unreachable!("no coordinator was asked: {response:?}") };
        call.place(ticket, response);
    }

    /// Handles a response of the controller.
    pub(super) fn handle_controller(
        &mut self,
        context: &mut Context<'_>,
        response: ControllerResponse,
        unadopted: Option<Offset>,
    ) {
        match self {
            Self::Metadata(call) => call.handle_controller(context, response),
            Self::Controller(call) => call.handle_controller(response),
            Self::Envelope(call) => call.handle_controller(response, unadopted),
            Self::Transactions(call) => call.handle_controller(context, response),
            Self::FindCoordinator(call) => call.handle_controller(&response),
            Self::Produce(_)
            | Self::Fetch(_)
            | Self::Offsets(_)
            | Self::LogDirs(_)
            | Self::RestorePoint(_)
            | Self::Markers(_)
            | Self::Producers(_)
            | Self::Quorum(_)
            | Self::Login(_)
            | Self::Share(_)
            | Self::Groups(_) => {
                unreachable!("nothing was asked of the controller: {response:?}")
            }
        }
    }

    /// Handles a response of this node's member of the quorum.
    pub(super) fn handle_quorum(&mut self, response: Box<AnyResponse>) {
        let Self::Quorum(answer) = self else { unreachable!("the quorum was not asked: {response:?}") };
        *answer = Some(response);
    }

    /// Handles the result of an expensive credential check.
    pub(super) fn handle_credentials_checked(&mut self, context: &mut Context<'_>, step: Step) {
        let Self::Login(call) = self else { unreachable!("only logins are checked") };
        call.handle_checked(context, step);
    }

    /// The request was forwarded here, but this broker is not the active controller.
    pub(super) fn handle_not_controller(&mut self) {
        let Self::Envelope(call) = self else { unreachable!("only envelopes are told so") };
        call.handle_not_controller();
    }

    /// Ends the request's wait, because its deadline has passed.
    pub(super) fn handle_deadline(&mut self, context: &mut Context<'_>) {
        match self {
            Self::Fetch(call) => call.handle_deadline(context),
            Self::Metadata(call) => call.handle_deadline(context),
            Self::Login(call) => call.handle_deadline(),
            Self::Produce(call) => call.handle_verdicts(context, Vec::new()),
            Self::Offsets(_)
            | Self::LogDirs(_)
            | Self::RestorePoint(_)
            | Self::Markers(_)
            | Self::Producers(_)
            | Self::Controller(_)
            | Self::Envelope(_)
            | Self::Quorum(_)
            | Self::Transactions(_)
            | Self::FindCoordinator(_)
            | Self::Share(_)
            | Self::Groups(_) => unreachable!("it has no deadline"),
        }
    }

    /// When [`Self::handle_deadline`] is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Fetch(call) => call.deadline(),
            Self::Metadata(call) => call.deadline(),
            Self::Login(call) => call.deadline(),
            Self::Produce(call) => call.deadline(),
            Self::Offsets(_)
            | Self::LogDirs(_)
            | Self::RestorePoint(_)
            | Self::Markers(_)
            | Self::Producers(_)
            | Self::Controller(_)
            | Self::Envelope(_)
            | Self::Quorum(_)
            | Self::Transactions(_)
            | Self::FindCoordinator(_)
            | Self::Share(_)
            | Self::Groups(_) => None,
        }
    }

    /// Whether the request has all that it needs for [`Self::end`].
    pub(super) fn is_complete(&self) -> bool {
        match self {
            Self::Produce(call) => call.is_complete(),
            Self::Fetch(call) => call.is_complete(),
            Self::Offsets(call) => call.is_complete(),
            Self::LogDirs(call) => call.is_complete(),
            Self::RestorePoint(call) => call.is_complete(),
            Self::Metadata(call) => call.is_complete(),
            Self::Controller(call) => call.is_complete(),
            Self::Envelope(call) => call.is_complete(),
            Self::Quorum(response) => response.is_some(),
            Self::Transactions(call) => call.is_complete(),
            Self::FindCoordinator(call) => call.is_complete(),
            Self::Groups(call) => call.is_complete(),
            Self::Share(call) => call.is_complete(),
            Self::Login(call) => call.is_complete(),
            Self::Markers(call) => call.outcomes.is_complete(),
            Self::Producers(call) => call.outcomes.is_complete(),
        }
    }

    /// The outcome of a complete request.
    pub(super) fn end(self, context: &mut Context<'_>) -> Completion {
        match self {
            Self::Produce(call) => call.end(context),
            Self::Fetch(call) => Completion::of(Outcome::Answer(Box::new(call.end(context)))),
            Self::Offsets(call) => Completion::of(call.end(context.version)),
            Self::LogDirs(call) => Completion::of(call.end(context)),
            Self::RestorePoint(call) => Completion::of(call.end()),
            Self::Metadata(call) => Completion::of(call.end(context)),
            Self::Controller(call) => call.end(context),
            Self::Envelope(call) => Completion::of(call.end(context)),
            Self::Quorum(response) => Completion::of(*response.expect("only complete requests end")),
            Self::Transactions(call) => Completion::of(call.end(context)),
            Self::Markers(call) => Completion::of(call.end()),
            Self::Producers(call) => Completion::of(call.end()),
            Self::FindCoordinator(call) => Completion::of(call.end(context)),
            Self::Groups(call) => Completion::of(call.end(context)),
            Self::Share(call) => Completion::of(call.end(context)),
            Self::Login(call) => Completion::of(call.end()),
        }
    }

    /// Whether it is ordinary traffic that may turn out to be a change for the audit log.
    pub(super) fn may_report_change(&self) -> bool {
        matches!(self, Self::Metadata(call) if call.is_creating())
            || matches!(self, Self::Transactions(call) if call.may_fence())
    }

    /// Cancels the work on other shards for an abandoned request.
    pub(super) fn cancel(&self, context: &mut Context<'_>) {
        if let Self::Fetch(call) = self {
            call.cancel(context);
        } else if let Self::Metadata(call) = self {
            call.cancel(context);
        } else if let Self::Share(call) = self {
            call.cancel(context);
        } else if let Self::Login(call) = self {
            call.cancel(context);
        }
        context.tickets.forget(context.call);
    }
}
