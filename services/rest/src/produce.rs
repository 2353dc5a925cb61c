//! Producing records: v3's stream and batch, and v2's list.
//!
//! Invariants:
//! * A success is reported only for a record that all in-sync replicas have acknowledged.
//! * The records of one request reach each partition in their order, and the proxy's retries do not duplicate them.
//! * The message of a failure says so if the record may have been written.
//!
//! Source: the API reference of Confluent's REST Proxy.
//! Deliberately absent: creating a missing topic, transactions.

mod batch;
mod encoders;
mod list;
mod objects;
mod producer;
mod record;
mod schemas;
mod stream;
mod v2;

use highwater_http::{Content, Method, Reply, Route};

pub(crate) use self::schemas::SCHEMAS;
use crate::routes::{CLUSTER, JSON, Operation, PARTITION, TOPIC, V2_MEDIA_TYPES, operation};

const FAILED: Reply = Reply::status(500, "A broker or the schema registry has failed.");
const NO_TOPIC: Reply = Reply::status(404, "The cluster or the topic does not exist.");

const V2_BODY: Content = Content { media_types: v2::MEDIA_TYPES, schema: "ProduceV2Request" };
const V2_REPLIES: &[Reply] = &[
    Reply::ok(
        "The offset or the error of each record.",
        Content { media_types: V2_MEDIA_TYPES, schema: "ProduceV2Response" },
    ),
    Reply::status(404, "The topic (40401), a partition (40402) or a schema does not exist."),
    Reply::status(409, "A schema is incompatible with its subject."),
    Reply::status(422, "A schema is missing (42201, 42202) or invalid, or a record does not fit it (42203)."),
    FAILED,
];

pub(crate) const ROUTES: &[Route<Operation>] = &[
    Route::new(
        Method::Post,
        "/v3/clusters/{cluster_id}/topics/{topic_name}/records",
        operation!(streamed stream::produce_records),
        "Produces any number of records, which follow each other in the body.",
    )
    .parameters(&[CLUSTER, TOPIC])
    .body(Content { media_types: &[JSON], schema: "ProduceRecord" })
    .replies(&[
        Reply::ok(
            "One receipt per line for each record, in their order.",
            Content { media_types: &[JSON], schema: "ProduceReceipt" },
        ),
        NO_TOPIC,
        FAILED,
    ]),
    Route::new(
        Method::Post,
        "/v3/clusters/{cluster_id}/topics/{topic_name}/records:batch",
        operation!(batch::produce_entries),
        "Produces a list of records, each of which succeeds or fails by itself.",
    )
    .parameters(&[CLUSTER, TOPIC])
    .body(Content { media_types: &[JSON], schema: "ProduceBatchRequest" })
    .replies(&[
        Reply {
            status: 207,
            description: "The outcome of each entry.",
            body: Some(Content { media_types: &[JSON], schema: "ProduceBatchResponse" }),
        },
        NO_TOPIC,
        Reply::status(422, "There are no entries or too many, or their ids are not valid."),
        FAILED,
    ]),
    Route::new(Method::Post, "/topics/{topic_name}", operation!(v2::produce_to_topic), "Produces records.")
        .parameters(&[TOPIC])
        .body(V2_BODY)
        .replies(V2_REPLIES),
    Route::new(
        Method::Post,
        "/topics/{topic_name}/partitions/{partition_id}",
        operation!(v2::produce_to_partition),
        "Produces records to one partition.",
    )
    .parameters(&[TOPIC, PARTITION])
    .body(V2_BODY)
    .replies(V2_REPLIES),
];
