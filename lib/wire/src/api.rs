//! The APIs that exist: one line each.

use std::fmt;
use std::ops::RangeInclusive;

use crate::decoder::{DecodeError, Decoder};
use crate::encoder::{EncodeError, Encoder};
use crate::message::{Message, RequestMessage, ResponseMessage};

/// Passes the table of Kafka's APIs to the caller's macro: name, key, module, request, response, who may send it
/// ([`Asker`]), and who handles it: any broker, or the controller, to which brokers forward it.
#[macro_export]
macro_rules! with_kafka_apis {
    ($callback:ident $($own:tt)*) => {
        $callback! {
            Produce = 0, produce, ProduceRequest, ProduceResponse, Clients -> Broker;
            Fetch = 1, fetch, FetchRequest, FetchResponse, Clients -> Broker;
            ListOffsets = 2, list_offsets, ListOffsetsRequest, ListOffsetsResponse, Clients -> Broker;
            Metadata = 3, metadata, MetadataRequest, MetadataResponse, Clients -> Broker;
            OffsetCommit = 8, offset_commit, OffsetCommitRequest, OffsetCommitResponse, Clients -> Broker;
            OffsetFetch = 9, offset_fetch, OffsetFetchRequest, OffsetFetchResponse, Clients -> Broker;
            FindCoordinator = 10, find_coordinator, FindCoordinatorRequest, FindCoordinatorResponse, Clients -> Broker;
            JoinGroup = 11, join_group, JoinGroupRequest, JoinGroupResponse, Clients -> Broker;
            Heartbeat = 12, heartbeat, HeartbeatRequest, HeartbeatResponse, Clients -> Broker;
            LeaveGroup = 13, leave_group, LeaveGroupRequest, LeaveGroupResponse, Clients -> Broker;
            SyncGroup = 14, sync_group, SyncGroupRequest, SyncGroupResponse, Clients -> Broker;
            DescribeGroups = 15, describe_groups, DescribeGroupsRequest, DescribeGroupsResponse, Clients -> Broker;
            ListGroups = 16, list_groups, ListGroupsRequest, ListGroupsResponse, Clients -> Broker;
            SaslHandshake = 17, sasl_handshake, SaslHandshakeRequest, SaslHandshakeResponse, Clients -> Broker;
            ApiVersions = 18, api_versions, ApiVersionsRequest, ApiVersionsResponse, Clients -> Broker;
            CreateTopics = 19, create_topics, CreateTopicsRequest, CreateTopicsResponse, Clients -> Controller;
            DeleteTopics = 20, delete_topics, DeleteTopicsRequest, DeleteTopicsResponse, Clients -> Controller;
            DeleteRecords = 21, delete_records, DeleteRecordsRequest, DeleteRecordsResponse, Clients -> Broker;
            InitProducerId = 22, init_producer_id, InitProducerIdRequest, InitProducerIdResponse, Clients -> Broker;
            OffsetForLeaderEpoch = 23, offset_for_leader_epoch, OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse, Clients -> Broker;
            AddPartitionsToTxn = 24, add_partitions_to_txn, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, Clients -> Broker;
            AddOffsetsToTxn = 25, add_offsets_to_txn, AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, Clients -> Broker;
            EndTxn = 26, end_txn, EndTxnRequest, EndTxnResponse, Clients -> Broker;
            WriteTxnMarkers = 27, write_txn_markers, WriteTxnMarkersRequest, WriteTxnMarkersResponse, Clients -> Broker;
            TxnOffsetCommit = 28, txn_offset_commit, TxnOffsetCommitRequest, TxnOffsetCommitResponse, Clients -> Broker;
            DescribeAcls = 29, describe_acls, DescribeAclsRequest, DescribeAclsResponse, Clients -> Broker;
            CreateAcls = 30, create_acls, CreateAclsRequest, CreateAclsResponse, Clients -> Controller;
            DeleteAcls = 31, delete_acls, DeleteAclsRequest, DeleteAclsResponse, Clients -> Controller;
            DescribeConfigs = 32, describe_configs, DescribeConfigsRequest, DescribeConfigsResponse, Clients -> Broker;
            AlterConfigs = 33, alter_configs, AlterConfigsRequest, AlterConfigsResponse, Clients -> Controller;
            DescribeLogDirs = 35, describe_log_dirs, DescribeLogDirsRequest, DescribeLogDirsResponse, Clients -> Broker;
            SaslAuthenticate = 36, sasl_authenticate, SaslAuthenticateRequest, SaslAuthenticateResponse, Clients -> Broker;
            CreatePartitions = 37, create_partitions, CreatePartitionsRequest, CreatePartitionsResponse, Clients -> Controller;
            CreateDelegationToken = 38, create_delegation_token, CreateDelegationTokenRequest, CreateDelegationTokenResponse, Clients -> Controller;
            RenewDelegationToken = 39, renew_delegation_token, RenewDelegationTokenRequest, RenewDelegationTokenResponse, Clients -> Controller;
            ExpireDelegationToken = 40, expire_delegation_token, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse, Clients -> Controller;
            DescribeDelegationToken = 41, describe_delegation_token, DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, Clients -> Broker;
            DeleteGroups = 42, delete_groups, DeleteGroupsRequest, DeleteGroupsResponse, Clients -> Broker;
            ElectLeaders = 43, elect_leaders, ElectLeadersRequest, ElectLeadersResponse, Clients -> Controller;
            IncrementalAlterConfigs = 44, incremental_alter_configs, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, Clients -> Controller;
            AlterPartitionReassignments = 45, alter_partition_reassignments, AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, Clients -> Controller;
            ListPartitionReassignments = 46, list_partition_reassignments, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, Clients -> Controller;
            OffsetDelete = 47, offset_delete, OffsetDeleteRequest, OffsetDeleteResponse, Clients -> Broker;
            DescribeClientQuotas = 48, describe_client_quotas, DescribeClientQuotasRequest, DescribeClientQuotasResponse, Clients -> Broker;
            AlterClientQuotas = 49, alter_client_quotas, AlterClientQuotasRequest, AlterClientQuotasResponse, Clients -> Controller;
            DescribeUserScramCredentials = 50, describe_user_scram_credentials, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse, Clients -> Broker;
            AlterUserScramCredentials = 51, alter_user_scram_credentials, AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, Clients -> Controller;
            DescribeQuorum = 55, describe_quorum, DescribeQuorumRequest, DescribeQuorumResponse, Clients -> Controller;
            AlterPartition = 56, alter_partition, AlterPartitionRequest, AlterPartitionResponse, Brokers -> Controller;
            UpdateFeatures = 57, update_features, UpdateFeaturesRequest, UpdateFeaturesResponse, Clients -> Controller;
            Envelope = 58, envelope, EnvelopeRequest, EnvelopeResponse, Brokers -> Broker;
            DescribeCluster = 60, describe_cluster, DescribeClusterRequest, DescribeClusterResponse, Clients -> Broker;
            DescribeProducers = 61, describe_producers, DescribeProducersRequest, DescribeProducersResponse, Clients -> Broker;
            BrokerRegistration = 62, broker_registration, BrokerRegistrationRequest, BrokerRegistrationResponse, Brokers -> Controller;
            BrokerHeartbeat = 63, broker_heartbeat, BrokerHeartbeatRequest, BrokerHeartbeatResponse, Brokers -> Controller;
            UnregisterBroker = 64, unregister_broker, UnregisterBrokerRequest, UnregisterBrokerResponse, Clients -> Controller;
            DescribeTransactions = 65, describe_transactions, DescribeTransactionsRequest, DescribeTransactionsResponse, Clients -> Broker;
            ListTransactions = 66, list_transactions, ListTransactionsRequest, ListTransactionsResponse, Clients -> Broker;
            AllocateProducerIds = 67, allocate_producer_ids, AllocateProducerIdsRequest, AllocateProducerIdsResponse, Brokers -> Controller;
            ConsumerGroupHeartbeat = 68, consumer_group_heartbeat, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, Clients -> Broker;
            ConsumerGroupDescribe = 69, consumer_group_describe, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, Clients -> Broker;
            ListConfigResources = 74, list_config_resources, ListConfigResourcesRequest, ListConfigResourcesResponse, Clients -> Broker;
            DescribeTopicPartitions = 75, describe_topic_partitions, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, Clients -> Broker;
            ShareGroupHeartbeat = 76, share_group_heartbeat, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, Clients -> Broker;
            ShareGroupDescribe = 77, share_group_describe, ShareGroupDescribeRequest, ShareGroupDescribeResponse, Clients -> Broker;
            ShareFetch = 78, share_fetch, ShareFetchRequest, ShareFetchResponse, Clients -> Broker;
            ShareAcknowledge = 79, share_acknowledge, ShareAcknowledgeRequest, ShareAcknowledgeResponse, Clients -> Broker;
            AddRaftVoter = 80, add_raft_voter, AddRaftVoterRequest, AddRaftVoterResponse, Clients -> Controller;
            RemoveRaftVoter = 81, remove_raft_voter, RemoveRaftVoterRequest, RemoveRaftVoterResponse, Clients -> Controller;
            DescribeShareGroupOffsets = 90, describe_share_group_offsets, DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, Clients -> Broker;
            AlterShareGroupOffsets = 91, alter_share_group_offsets, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, Clients -> Broker;
            DeleteShareGroupOffsets = 92, delete_share_group_offsets, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse, Clients -> Broker;
            UnregisterController = 94, unregister_controller, UnregisterControllerRequest, UnregisterControllerResponse, Clients -> Broker;
            $($own)*
        }
    };
}

/// Passes the table of all APIs, Kafka's and Highwater's own, to the caller's macro.
#[macro_export]
macro_rules! with_apis {
    ($callback:ident) => {
        $crate::with_kafka_apis! { $callback
            RaftMessages = 10000, raft_messages, RaftMessagesRequest, RaftMessagesResponse, Brokers -> Broker;
            JoinQuorum = 10001, join_quorum, JoinQuorumRequest, JoinQuorumResponse, Brokers -> Broker;
            DrainBroker = 10002, drain_broker, DrainBrokerRequest, DrainBrokerResponse, Clients -> Controller;
            ExplainAccess = 10003, explain_access, ExplainAccessRequest, ExplainAccessResponse, Clients -> Broker;
            ProbeNode = 10004, probe_node, ProbeNodeRequest, ProbeNodeResponse, Brokers -> Broker;
            ActAs = 10005, act_as, ActAsRequest, ActAsResponse, Brokers -> Broker;
            DescribeActivity = 10006, describe_activity, DescribeActivityRequest, DescribeActivityResponse, Clients -> Broker;
            CheckAccess = 10007, check_access, CheckAccessRequest, CheckAccessResponse, Clients -> Broker;
            ReportAudit = 10008, report_audit, ReportAuditRequest, ReportAuditResponse, Clients -> Broker;
            InviteNode = 10010, invite_node, InviteNodeRequest, InviteNodeResponse, Clients -> Controller;
            AdmitNode = 10011, admit_node, AdmitNodeRequest, AdmitNodeResponse, Brokers -> Controller;
            RevokeNode = 10012, revoke_node, RevokeNodeRequest, RevokeNodeResponse, Clients -> Controller;
            UpdateShareState = 10013, update_share_state, UpdateShareStateRequest, UpdateShareStateResponse, Brokers -> Broker;
            DescribeBacklog = 10014, describe_backlog, DescribeBacklogRequest, DescribeBacklogResponse, Brokers -> Broker;
            RedriveRecords = 10015, redrive_records, RedriveRecordsRequest, RedriveRecordsResponse, Clients -> Broker;
            AlterRemoteStorage = 10016, alter_remote_storage, AlterRemoteStorageRequest, AlterRemoteStorageResponse, Brokers -> Controller;
            TakeRestorePoint = 10017, take_restore_point, TakeRestorePointRequest, TakeRestorePointResponse, Brokers -> Broker;
            IdentifyBroker = 10018, identify_broker, IdentifyBrokerRequest, IdentifyBrokerResponse, Clients -> Broker;
            ListShareProgress = 10019, list_share_progress, ListShareProgressRequest, ListShareProgressResponse, Brokers -> Broker;
            StartSharePartitions = 10020, start_share_partitions, StartSharePartitionsRequest, StartSharePartitionsResponse, Brokers -> Broker;
            DescribeTopicRules = 10021, describe_topic_rules, DescribeTopicRulesRequest, DescribeTopicRulesResponse, Clients -> Broker;
        }
    };
}

/// Who may send an API's requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asker {
    /// Any client.
    Clients,
    /// Only brokers of the same cluster.
    Brokers,
}

impl ApiKey {
    /// Whether its requests are of no use without their responses, so that a broker may drop those of a client that
    /// has left. An API that is not listed is served all the same.
    pub const fn is_read_only(self) -> bool {
        matches!(
            self,
            Self::Fetch
                | Self::ListOffsets
                | Self::Metadata
                | Self::OffsetFetch
                | Self::FindCoordinator
                | Self::DescribeGroups
                | Self::ListGroups
                | Self::DescribeAcls
                | Self::DescribeConfigs
                | Self::DescribeLogDirs
                | Self::DescribeDelegationToken
                | Self::ListPartitionReassignments
                | Self::DescribeClientQuotas
                | Self::DescribeUserScramCredentials
                | Self::DescribeQuorum
                | Self::DescribeCluster
                | Self::DescribeProducers
                | Self::DescribeTransactions
                | Self::ListTransactions
                | Self::ConsumerGroupDescribe
                | Self::ListConfigResources
                | Self::DescribeTopicPartitions
                | Self::ShareGroupDescribe
                | Self::DescribeShareGroupOffsets
                | Self::DescribeActivity
                | Self::DescribeTopicRules
                | Self::DescribeBacklog
                | Self::ListShareProgress
        )
    }
}

macro_rules! define_apis {
    ($($name:ident = $key:literal, $module:ident, $request:ident, $response:ident, $asker:ident -> $asked:ident;)+) => {
        /// An API of the protocol. Its messages lie in the module of its name.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(i16)]
        pub enum ApiKey {
            $(
                #[doc = concat!("See [`", stringify!($module), "`](crate::", stringify!($module), ").")]
                $name = $key,
            )+
        }

        impl ApiKey {
            /// Every API, by ascending key.
            pub const ALL: &[Self] = &[$(Self::$name),+];

            /// Kafka's name.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)+
                }
            }

            /// Who may send its requests.
            pub const fn asker(self) -> Asker {
                match self {
                    $(Self::$name => Asker::$asker,)+
                }
            }

            /// Whether it is Highwater's own: Kafka has no such API.
            pub const fn is_private(self) -> bool {
                self as i16 >= 10_000
            }

            /// The versions that exist here.
            pub const fn versions(self) -> RangeInclusive<i16> {
                match self {
                    $(Self::$name => <crate::$module::$request as Message>::VERSIONS,)+
                }
            }

            /// The first flexible version; `i16::MAX` if there is none.
            pub const fn flexible_from(self) -> i16 {
                match self {
                    $(Self::$name => <crate::$module::$request as Message>::FLEXIBLE_FROM,)+
                }
            }
        }

        impl TryFrom<i16> for ApiKey {
            type Error = i16;

            fn try_from(key: i16) -> Result<Self, i16> {
                match key {
                    $($key => Ok(Self::$name),)+
                    unknown => Err(unknown),
                }
            }
        }

        $(
            impl RequestMessage for crate::$module::$request {
                const KEY: ApiKey = ApiKey::$name;
                type Response = crate::$module::$response;
            }

            impl ResponseMessage for crate::$module::$response {
                const KEY: ApiKey = ApiKey::$name;
                type Request = crate::$module::$request;
            }

            impl From<crate::$module::$request> for AnyRequest {
                fn from(request: crate::$module::$request) -> Self {
                    Self::$name(request)
                }
            }

            impl From<crate::$module::$response> for AnyResponse {
                fn from(response: crate::$module::$response) -> Self {
                    Self::$name(response)
                }
            }
        )+

        define_any!(
            /// A request of any API.
            AnyRequest { $($name: crate::$module::$request,)+ }
        );
        define_any!(
            /// A response of any API.
            AnyResponse { $($name: crate::$module::$response,)+ }
        );

        impl AnyRequest {
            /// Reads the body. Trailing bytes are ignored, as in Kafka: librdkafka writes the null array of topics in
            /// Metadata 13 with three bytes too many.
            ///
            /// # Errors
            /// There is no such version, or the bytes do not begin with such a request.
            pub fn decode(api: ApiKey, version: i16, input: &mut Decoder<'_>) -> Result<Self, DecodeError> {
                match api {
                    $(ApiKey::$name => Message::decode_front(input, version).map(Self::$name),)+
                }
            }
        }

        impl AnyResponse {
            /// See [`Message::set_throttle_time`].
            pub fn set_throttle_time(&mut self, version: i16, millis: i32) {
                match self {
                    $(Self::$name(response) => response.set_throttle_time(version, millis),)+
                }
            }

            /// Reads the body, which must be the rest of the frame.
            ///
            /// # Errors
            /// There is no such version, or the bytes are not such a response and nothing else.
            pub fn decode(api: ApiKey, version: i16, input: Decoder<'_>) -> Result<Self, DecodeError> {
                match api {
                    $(ApiKey::$name => Message::decode_body(input, version).map(Self::$name),)+
                }
            }
        }
    };
}

macro_rules! define_any {
    ($(#[$doc:meta])+ $any:ident { $($name:ident: $message:ty,)+ }) => {
        $(#[$doc])+
        #[derive(Clone, Debug, PartialEq)]
        pub enum $any {
            $(
                #[doc = concat!("Of the API ", stringify!($name), ".")]
                $name($message),
            )+
        }

        impl $any {
            /// The API it belongs to.
            pub fn key(&self) -> ApiKey {
                match self {
                    $(Self::$name(_) => ApiKey::$name,)+
                }
            }

            /// A random message of an API, in the version of the source.
            #[inline]
            pub fn sample(api: ApiKey, source: &mut $crate::testing::Source) -> Self {
                match api {
                    $(ApiKey::$name => Self::$name($crate::testing::Sample::sample(source)),)+
                }
            }

            /// The message of an API that a plan chooses.
            #[inline]
            pub fn build(api: ApiKey, plan: &mut dyn $crate::testing::Plan) -> Self {
                match api {
                    $(
                        ApiKey::$name => {
                            let mut message = <$message>::default();
                            $crate::testing::Build::build(&mut message, "", plan);
                            Self::$name(message)
                        }
                    )+
                }
            }

            /// The message, field by field.
            #[inline]
            pub fn to_tree(&self) -> $crate::testing::Tree {
                match self {
                    $(Self::$name(message) => $crate::testing::ToTree::to_tree(message),)+
                }
            }

            /// Appends the body to the encoder.
            ///
            /// # Errors
            /// There is no such version, or it cannot represent the message.
            pub fn encode_body(&self, out: &mut Encoder, version: i16) -> Result<(), EncodeError> {
                match self {
                    $(Self::$name(message) => message.encode_body(out, version),)+
                }
            }
        }
    };
}

with_apis!(define_apis);

impl fmt::Display for ApiKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_pair<R: RequestMessage>() {
        assert_eq!(R::VERSIONS, R::Response::VERSIONS, "{}", R::NAME);
        assert_eq!(R::FLEXIBLE_FROM, R::Response::FLEXIBLE_FROM, "{}", R::NAME);
    }

    #[test]
    fn a_request_and_its_response_exist_in_the_same_versions() {
        macro_rules! check_pairs {
            ($($name:ident = $key:literal, $module:ident, $request:ident, $response:ident, $asker:ident -> $asked:ident;)+) => {
                $(check_pair::<crate::$request>();)+
            };
        }
        with_apis!(check_pairs);
    }

    #[test]
    fn a_key_names_one_api_and_an_unknown_one_none() {
        assert!(ApiKey::ALL.is_sorted());
        for &api in ApiKey::ALL {
            assert_eq!(ApiKey::try_from(api as i16), Ok(api));
        }
        assert_eq!(ApiKey::try_from(-1), Err(-1));
        assert_eq!(ApiKey::try_from(i16::MAX), Err(i16::MAX));
    }
}
