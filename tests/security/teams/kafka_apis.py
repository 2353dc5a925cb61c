"""A request of each Kafka API against another team. Versions are the newest that both kio and the broker have."""

import struct

from setting import ANY, CLUSTER
from wire import compact

# Codes of Kafka's protocol.
TOPIC = 2
GROUP_CONFIG = 32
READ = 3
ALLOW = 3

# The APIs that must be denied if every name in the request is the other team's, by the resource that is denied.
ON_TOPIC = ["Produce", "Fetch", "ListOffsets", "CreateTopics", "DeleteRecords", "OffsetForLeaderEpoch",
            "DescribeConfigs", "AlterConfigs", "IncrementalAlterConfigs", "CreatePartitions", "DescribeProducers",
            "DescribeTopicPartitions"]
ON_GROUP = ["JoinGroup", "Heartbeat", "LeaveGroup", "SyncGroup", "DescribeGroups", "DeleteGroups", "OffsetDelete",
            "ConsumerGroupDescribe", "ShareGroupDescribe", "ShareAcknowledge"]
# These are also sent with the team's own group.
ON_GROUP_AND_TOPIC = ["OffsetCommit", "OffsetFetch", "ConsumerGroupHeartbeat", "ShareGroupHeartbeat", "ShareFetch",
                      "DescribeShareGroupOffsets", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"]
ON_TRANSACTION = ["InitProducerId", "AddOffsetsToTxn", "EndTxn", "TxnOffsetCommit", "DescribeTransactions"]
ON_CLUSTER = ["AddPartitionsToTxn", "WriteTxnMarkers", "DescribeAcls", "CreateAcls", "DeleteAcls", "DescribeLogDirs",
              "ElectLeaders", "AlterPartitionReassignments", "ListPartitionReassignments", "DescribeClientQuotas",
              "AlterClientQuotas", "DescribeUserScramCredentials", "AlterUserScramCredentials", "DescribeQuorum",
              "UpdateFeatures", "UnregisterBroker", "ListConfigResources", "AddRaftVoter", "RemoveRaftVoter"]


def requests(own, other):
    """Each API with the values of its fields, and the resource that is denied."""
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    till = f"{other.name}-till"
    values = {
        "TopicName": topic, "topic_id": other.topic_id, "GroupId": group, "TransactionalId": till,
        "resource_type": TOPIC, "resource_name": topic, "resource_type_filter": ANY, "operation": READ,
        "permission_type": ALLOW, "acks": -1, "replica_id": -1, "member_id": "spy", "forgotten_topics_data": (),
        "acknowledgement_batches": (), "max_records": 1, "protocol_type": "consumer", "protocol_name": "range",
    }
    own_group = {"GroupId": f"{own.name}-spies"}
    own_till = {"TransactionalId": f"{own.name}-till"}

    for apis, changes, resource in [
        (ON_TOPIC, {}, topic),
        (ON_GROUP + ON_GROUP_AND_TOPIC, {}, group),
        (ON_GROUP_AND_TOPIC, own_group, topic),
        (ON_TRANSACTION, {}, till),
        (ON_CLUSTER, {}, CLUSTER),
        (["Produce"], {"TransactionalId": None}, topic),
        (["OffsetDelete"], {"GroupId": f"{own.name}-readers"}, topic),
        # A client's listener serves no follower, whatever its permissions.
        (["Fetch"], {"replica_id": 2, "version": 13}, None),
        (["Metadata", "DeleteTopics"], {"topic_id": None}, topic),
        (["Metadata", "DeleteTopics"], {"TopicName": None}, topic),
        (["FindCoordinator"], {"coordinator_keys": (group,)}, group),
        (["FindCoordinator"], {"coordinator_keys": (till,), "key_type": 1}, till),
        (["DescribeConfigs", "IncrementalAlterConfigs"], {"resource_type": GROUP_CONFIG, "resource_name": group},
         group),
        (["AddOffsetsToTxn", "TxnOffsetCommit"], own_till, group),
        (["TxnOffsetCommit"], own_till | own_group, topic),
        # Its later versions are for brokers.
        (["AddPartitionsToTxn"], {"version": 3}, till),
        (["AddPartitionsToTxn"], {"version": 3} | own_till, topic),
    ]:
        for api in apis:
            yield api, values | changes, resource


def encoded_requests(own, other):
    """Each API with its encoded fields, the offset of the response's error code, and the resource that is denied.

    kio lacks these APIs, or cannot decode the timestamp -1 in their denials.
    """
    topic = f"{other.name}-orders"
    group = f"{other.name}-readers"
    node = struct.pack(">i", 1)
    read_topic = bytes([READ, TOPIC]) + compact(topic)
    # The length of a compact array is one more than its count.
    first_record = other.topic_id.bytes + struct.pack(">ibq", 0, 2, 0)
    period = struct.pack(">q", 1)
    token = bytes([len(other.token.hmac) + 1]) + other.token.hmac
    return [
        ("CreateDelegationToken", compact("User") + compact(other.owner.name) + b"\1" + period, 0, other.owner.name),
        ("RenewDelegationToken", token + period, 0, other.token.token_id),
        ("ExpireDelegationToken", token + period, 0, other.token.token_id),
        ("UnregisterController", node, 4, CLUSTER),
        ("DrainBroker", node + b"\1", 0, CLUSTER),
        ("RevokeNode", node, 0, CLUSTER),
        ("InviteNode", struct.pack(">i", -1) + compact("h" * 32) + struct.pack(">i", 60_000), 0, CLUSTER),
        ("IdentifyBroker", node + node + b"\1\0", 0, CLUSTER),
        ("ExplainAccess", compact(f"User:{other.owner.name}") + compact("127.0.0.1") + read_topic, 0, CLUSTER),
        ("CheckAccess", compact(other.owner.name) + b"\0\2" + read_topic + b"\0", 0, CLUSTER),
        ("DescribeTopicRules", b"\1", 0, CLUSTER),
        ("ReportAudit", b"\2" + compact("{}"), 0, "__highwater_audit"),
        ("RedriveRecords", compact(group) + first_record, 4, group),
        ("RedriveRecords", compact(f"{own.name}-spies") + first_record, 4, topic),
    ]


def lists(user):
    yield user.kafka("Metadata", topics=None)
    yield user.kafka("DescribeTopicPartitions", topics=())
    yield user.kafka("ListGroups", states_filter=(), types_filter=())
    yield user.kafka("ListTransactions", state_filters=(), producer_id_filters=())
    yield user.kafka("DescribeDelegationToken", owners=None)
    yield user.kafka_encoded("DescribeActivity", b"\0\0")
