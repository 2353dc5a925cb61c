//! The rows of the route table.

use highwater_http::{Content, Method, Parameter, ParameterType, Reply, Route};

use super::{Admin, acls, brokers, clusters, configs, groups, lags, partitions, topics, v2};
use crate::routes::{CLUSTER, Handler, JSON, Operation, PARTITION, TOPIC, V2_MEDIA_TYPES};

const BROKER: Parameter = Parameter::new("broker_id", ParameterType::Integer, "The id of the broker.");
const GROUP: Parameter = text("consumer_group_id", "The id of the group.");
const CONSUMER: Parameter = text("consumer_id", "The member id of the consumer.");
const KEY: Parameter = text("name", "The configuration key.");
const WITH_OPERATIONS: Parameter = Parameter::new(
    "include_authorized_operations",
    ParameterType::Boolean,
    "Whether to list the operations that the caller may perform.",
);
const ACL_FILTER: &[Parameter] = &[
    CLUSTER,
    text("resource_type", "ANY, TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN or USER."),
    text("resource_name", "The name or prefix of the resource."),
    text("pattern_type", "ANY, LITERAL, PREFIXED, or MATCH for all ACLs that apply to the name."),
    text("principal", "The principal, such as User:alice."),
    text("host", "The client's address, or *."),
    text("operation", "ANY, or an operation such as READ or DESCRIBE_CONFIGS."),
    text("permission", "ANY, ALLOW or DENY."),
];

const CHANGED: Reply = Reply::status(204, "The change is made, or with validate_only it is valid.");
const CREATED: Reply = Reply::status(201, "The ACLs exist.");
const TOPIC_CREATED: Reply = Reply { status: 201, description: "The topic is created.", body: Some(json("Topic")) };
const TOPIC_VALID: Reply = Reply::ok("With validate_only: the topic could be created.", json("Topic"));
const UNPROCESSABLE: Reply = Reply::status(422, "The body does not fit its schema, or a list is too large.");
const INTERNAL_ERROR: Reply = Reply::status(500, "A broker has reported an unexpected error.");

/// A row is `operationId: Method base path, parameters, handler(body) -> [replies], summary`.
macro_rules! routes {
    (@path cluster $path:literal) => { concat!("/v3/clusters/{cluster_id}", $path) };
    (@path group $path:literal) => { concat!("/v3/clusters/{cluster_id}/consumer-groups/{consumer_group_id}", $path) };
    (@path root $path:literal) => { $path };
    ($(
        $name:ident: $method:ident $base:ident $path:literal, $parameters:expr,
        $module:ident::$handler:ident($($body:literal)?) -> [$($reply:expr),+], $summary:literal;
    )+) => {
        &[$({
            let handler = Handler::Whole(|call| Box::pin(Admin::serve(call, $module::$handler)));
            let operation = Operation { name: stringify!($name), handler };
            Route::new(Method::$method, routes!(@path $base $path), operation, $summary)
                .parameters($parameters)
                $(.body(json($body)))?
                .replies(const { &[$($reply,)+ UNPROCESSABLE, INTERNAL_ERROR] })
        }),+]
    };
}

/// The first match wins, so a path with `-` precedes the one with a parameter in that place.
pub(crate) const ROUTES: &[Route<Operation>] = routes! {
    list_clusters: Get root "/v3/clusters", &[],
        clusters::list() -> [ok("ClusterList")], "Lists the one cluster.";
    get_cluster: Get cluster "", &[CLUSTER],
        clusters::get() -> [ok("Cluster")], "Describes the cluster.";

    search_acls: Get cluster "/acls", ACL_FILTER,
        acls::search() -> [ok("AclList")], "Lists the ACLs that match a filter.";
    create_acl: Post cluster "/acls", &[CLUSTER],
        acls::create("AclCreation") -> [CREATED], "Creates an ACL.";
    create_acls: Post cluster "/acls:batch", &[CLUSTER],
        acls::create_batch("AclCreations") -> [CREATED], "Creates several ACLs.";
    delete_acls: Delete cluster "/acls", ACL_FILTER,
        acls::delete() -> [ok("DeletedAcls")],
        "Deletes the ACLs that match a filter, which must have resource_type, pattern_type, operation and permission.";

    list_cluster_configs: Get cluster "/broker-configs", &[CLUSTER],
        configs::list() -> [ok("ClusterConfigList")], "Lists the dynamic defaults of all brokers.";
    get_cluster_config: Get cluster "/broker-configs/{name}", &[CLUSTER, KEY],
        configs::get() -> [ok("ClusterConfig")], "Describes a dynamic default.";
    set_cluster_config: Put cluster "/broker-configs/{name}", &[CLUSTER, KEY],
        configs::set("ConfigUpdate") -> [CHANGED], "Sets a dynamic default.";
    reset_cluster_config: Delete cluster "/broker-configs/{name}", &[CLUSTER, KEY],
        configs::reset() -> [CHANGED], "Deletes a dynamic default.";
    alter_cluster_configs: Post cluster "/broker-configs:alter", &[CLUSTER],
        configs::alter("ConfigChanges") -> [CHANGED], "Changes several dynamic defaults atomically.";

    list_brokers: Get cluster "/brokers", &[CLUSTER],
        brokers::list() -> [ok("BrokerList")], "Lists the brokers that are not fenced.";
    get_broker: Get cluster "/brokers/{broker_id}", &[CLUSTER, BROKER],
        brokers::get() -> [ok("Broker")], "Describes a broker.";
    list_broker_replicas: Get cluster "/brokers/{broker_id}/partition-replicas", &[CLUSTER, BROKER],
        brokers::list_replicas() -> [ok("ReplicaList")], "Lists the replicas on a broker.";
    list_all_broker_configs: Get cluster "/brokers/-/configs", &[CLUSTER],
        configs::list_of_brokers() -> [ok("BrokerConfigList")], "Lists the configuration of every broker.";
    list_broker_configs: Get cluster "/brokers/{broker_id}/configs", &[CLUSTER, BROKER],
        configs::list() -> [ok("BrokerConfigList")], "Lists the configuration of a broker.";
    get_broker_config: Get cluster "/brokers/{broker_id}/configs/{name}", &[CLUSTER, BROKER, KEY],
        configs::get() -> [ok("BrokerConfig")], "Describes a key of a broker.";
    set_broker_config: Put cluster "/brokers/{broker_id}/configs/{name}", &[CLUSTER, BROKER, KEY],
        configs::set("ConfigUpdate") -> [CHANGED], "Sets a key of a broker.";
    reset_broker_config: Delete cluster "/brokers/{broker_id}/configs/{name}", &[CLUSTER, BROKER, KEY],
        configs::reset() -> [CHANGED], "Resets a key of a broker.";
    alter_broker_configs: Post cluster "/brokers/{broker_id}/configs:alter", &[CLUSTER, BROKER],
        configs::alter("ConfigChanges") -> [CHANGED], "Changes several keys of a broker atomically.";

    list_groups: Get cluster "/consumer-groups", &[CLUSTER],
        groups::list() -> [ok("ConsumerGroupList")], "Lists the consumer groups.";
    get_group: Get group "", &[CLUSTER, GROUP],
        groups::get() -> [ok("ConsumerGroup")], "Describes a consumer group.";
    list_group_consumers: Get group "/consumers", &[CLUSTER, GROUP],
        groups::list_consumers() -> [ok("ConsumerList")], "Lists the members of a group.";
    get_group_consumer: Get group "/consumers/{consumer_id}", &[CLUSTER, GROUP, CONSUMER],
        groups::get_consumer() -> [ok("Consumer")], "Describes a member of a group.";
    list_group_assignments: Get group "/consumers/{consumer_id}/assignments", &[CLUSTER, GROUP, CONSUMER],
        groups::list_assignments() -> [ok("ConsumerAssignmentList")], "Lists the partitions of a member.";
    get_group_assignment: Get group "/consumers/{consumer_id}/assignments/{topic_name}/partitions/{partition_id}",
        &[CLUSTER, GROUP, CONSUMER, TOPIC, PARTITION],
        groups::get_assignment() -> [ok("ConsumerAssignment")], "Describes one partition of a member.";
    summarize_lag: Get group "/lag-summary", &[CLUSTER, GROUP],
        lags::summarize() -> [ok("ConsumerGroupLagSummary")], "Returns the maximum and total lag of a group.";
    list_lags: Get group "/lags", &[CLUSTER, GROUP],
        lags::list() -> [ok("ConsumerLagList")], "Lists the lag of each partition of the group's topics.";
    get_lag: Get group "/lags/{topic_name}/partitions/{partition_id}", &[CLUSTER, GROUP, TOPIC, PARTITION],
        lags::get() -> [ok("ConsumerLag")], "Returns the lag of a group in one partition.";

    list_topics: Get cluster "/topics", &[CLUSTER, WITH_OPERATIONS],
        topics::list() -> [ok("TopicList")], "Lists the topics that are not internal.";
    create_topic: Post cluster "/topics", &[CLUSTER],
        topics::create("TopicCreation") -> [TOPIC_CREATED, TOPIC_VALID], "Creates a topic.";
    get_topic: Get cluster "/topics/{topic_name}", &[CLUSTER, TOPIC, WITH_OPERATIONS],
        topics::get() -> [ok("Topic")], "Describes a topic.";
    add_partitions: Patch cluster "/topics/{topic_name}", &[CLUSTER, TOPIC],
        topics::add_partitions("TopicGrowth") -> [ok("Topic")], "Increases the number of partitions.";
    delete_topic: Delete cluster "/topics/{topic_name}", &[CLUSTER, TOPIC],
        topics::delete() -> [Reply::status(204, "The topic is deleted.")], "Deletes a topic.";
    list_all_topic_configs: Get cluster "/topics/-/configs", &[CLUSTER],
        configs::list_of_topics() -> [ok("TopicConfigList")], "Lists the configuration of every topic.";
    list_topic_configs: Get cluster "/topics/{topic_name}/configs", &[CLUSTER, TOPIC],
        configs::list() -> [ok("TopicConfigList")], "Lists the configuration of a topic.";
    get_topic_config: Get cluster "/topics/{topic_name}/configs/{name}", &[CLUSTER, TOPIC, KEY],
        configs::get() -> [ok("TopicConfig")], "Describes a key of a topic.";
    set_topic_config: Put cluster "/topics/{topic_name}/configs/{name}", &[CLUSTER, TOPIC, KEY],
        configs::set("ConfigUpdate") -> [CHANGED], "Sets a key of a topic.";
    reset_topic_config: Delete cluster "/topics/{topic_name}/configs/{name}", &[CLUSTER, TOPIC, KEY],
        configs::reset() -> [CHANGED], "Resets a key of a topic.";
    alter_topic_configs: Post cluster "/topics/{topic_name}/configs:alter", &[CLUSTER, TOPIC],
        configs::alter("ConfigChanges") -> [CHANGED], "Changes several keys of a topic atomically.";

    list_partitions: Get cluster "/topics/{topic_name}/partitions", &[CLUSTER, TOPIC],
        partitions::list() -> [ok("PartitionList")], "Lists the partitions of a topic.";
    get_partition: Get cluster "/topics/{topic_name}/partitions/{partition_id}", &[CLUSTER, TOPIC, PARTITION],
        partitions::get() -> [ok("Partition")], "Describes a partition.";
    list_replicas: Get cluster "/topics/{topic_name}/partitions/{partition_id}/replicas", &[CLUSTER, TOPIC, PARTITION],
        partitions::list_replicas() -> [ok("ReplicaList")], "Lists the replicas of a partition.";
    get_replica: Get cluster "/topics/{topic_name}/partitions/{partition_id}/replicas/{broker_id}",
        &[CLUSTER, TOPIC, PARTITION, BROKER],
        partitions::get_replica() -> [ok("Replica")], "Describes a replica.";
    list_all_reassignments: Get cluster "/topics/-/partitions/-/reassignment", &[CLUSTER],
        partitions::list_all_reassignments() -> [ok("ReassignmentList")], "Lists the reassignments in progress.";
    list_reassignments: Get cluster "/topics/{topic_name}/partitions/-/reassignment", &[CLUSTER, TOPIC],
        partitions::list_reassignments() -> [ok("ReassignmentList")], "Lists the reassignments of a topic.";
    get_reassignment: Get cluster "/topics/{topic_name}/partitions/{partition_id}/reassignment",
        &[CLUSTER, TOPIC, PARTITION],
        partitions::get_reassignment() -> [ok("Reassignment")], "Describes the reassignment of a partition.";

    v2_list_brokers: Get root "/brokers", &[],
        v2::list_brokers() -> [ok_v2("V2Brokers")], "Lists the ids of the brokers.";
    v2_list_topics: Get root "/topics", &[],
        v2::list_topics() -> [ok_v2("V2TopicNames")], "Lists the names of the topics that are not internal.";
    v2_get_topic: Get root "/topics/{topic_name}", &[TOPIC],
        v2::get_topic() -> [ok_v2("V2Topic")], "Describes a topic with its configuration and partitions.";
    v2_list_partitions: Get root "/topics/{topic_name}/partitions", &[TOPIC],
        v2::list_partitions() -> [ok_v2("V2Partitions")], "Lists the partitions of a topic.";
    v2_get_partition: Get root "/topics/{topic_name}/partitions/{partition_id}", &[TOPIC, PARTITION],
        v2::get_partition() -> [ok_v2("V2Partition")], "Describes a partition.";
    v2_get_offsets: Get root "/topics/{topic_name}/partitions/{partition_id}/offsets", &[TOPIC, PARTITION],
        v2::get_offsets() -> [ok_v2("V2OffsetRange")], "Returns the log start offset and the high watermark.";
};

const fn text(name: &'static str, description: &'static str) -> Parameter {
    Parameter::new(name, ParameterType::Text, description)
}

const fn json(schema: &'static str) -> Content {
    Content { media_types: &[JSON], schema }
}

const fn ok(schema: &'static str) -> Reply {
    Reply::ok("The result.", json(schema))
}

const fn ok_v2(schema: &'static str) -> Reply {
    Reply::ok("The result.", Content { media_types: V2_MEDIA_TYPES, schema })
}
