//! The maximum of every queue, buffer, loop and retry.
//!
//! A limit that an operator may change is the default of a configuration key; the others are fixed.

use std::time::Duration;

/// Bytes of one request frame, length prefix excluded (`socket.request.max.bytes`).
pub const REQUEST_BYTES_MAX: u32 = 100 * 1024 * 1024;

/// Bytes of one record batch that a topic accepts (`message.max.bytes`).
pub const BATCH_BYTES_MAX: u32 = 1024 * 1024 + 12;

/// How long a produce request waits for the verdict on its schemas. Longer than the registry waits for its topic.
pub const VALIDATION_WAIT_MAX: Duration = Duration::from_secs(15);

/// Bytes that one batch may decompress to in a topic that validates schemas, where it is held in memory.
pub const VALIDATED_BATCH_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Bytes that one batch may decompress to. Validation streams, so this bounds work, not memory.
pub const DECOMPRESSED_BATCH_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of a topic's name, leaving space for a suffix in a directory's name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Batches of one producer that a partition remembers, so that a retry is recognised (KIP-98).
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;

/// Leader epochs whose start offsets one response sends to a replica.
pub const EPOCHS_PER_RESPONSE_MAX: usize = 1000;

/// How long a tombstone is kept for an absent replica, as a multiple of `delete.retention.ms`.
pub const TOMBSTONE_PATIENCE: u32 = 7;

/// The largest forward jump of the wall clock that retention accepts at once.
pub const CLOCK_STEP_MAX: Duration = Duration::from_secs(60 * 60);

/// How long retention ignores a larger forward jump.
pub const CLOCK_STEP_PATIENCE: Duration = Duration::from_secs(24 * 60 * 60);

/// How long retention relies on the time that another broker has reported.
pub const CLOCK_TRUSTED_FOR: Duration = Duration::from_secs(60 * 60);

/// Requests that a client has in flight on one connection: a broker remembers five batches of a producer.
pub const CLIENT_REQUESTS_IN_FLIGHT_MAX: usize = 5;

/// Calls of a client that wait for their broker or their response.
pub const CLIENT_CALLS_MAX: usize = 1000;

/// Bytes of one response frame that a client accepts: a fetch may exceed its own limits by one batch.
pub const RESPONSE_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// Records of one rejected batch that the response lists individually.
pub const RECORD_ERRORS_MAX: usize = 100;

/// Partitions that one CreateTopics or CreatePartitions request may create.
pub const CREATED_PARTITIONS_MAX: usize = 10_000;

/// Requests to one other broker that wait for a connection.
pub const PEER_REQUESTS_WAITING_MAX: usize = 1000;

/// Requests in flight on one multiplexed connection between brokers: about one for each transaction that waits.
pub const MULTIPLEXED_REQUESTS_MAX: usize = 10_000;

/// Partitions that are reassigned from drained brokers at once.
pub const MOVED_PARTITIONS_MAX: usize = 50;

/// Requests with raft's messages to one member that wait for a connection.
pub const QUORUM_REQUESTS_WAITING_MAX: usize = 16;

/// Requests that wait for an active controller.
pub const FORWARDED_REQUESTS_MAX: usize = 10_000;

/// Producer ids that a broker gets from the controller at once.
pub const PRODUCER_IDS_PER_BLOCK: i64 = 1000;

/// Bytes of the batch that holds one decision of the controller.
pub const METADATA_BATCH_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// Changes of topics and partitions that a metadata image remembers, for the comparison with an earlier image.
pub const IMAGE_JOURNAL_ENTRIES_MAX: usize = 16 * 1024;

/// Decisions of one machine that may wait for their commit.
pub const UNCOMMITTED_DECISIONS_MAX: usize = 10_000;

/// Bytes of each reserve file: enough for one startup or deletion, unless a log has hundreds of producers.
pub const RESERVE_FILE_BYTES: usize = 32 * 1024;

/// By default, records are rejected when less than this share of the file system is free, in per cent.
pub const FREE_SPACE_PERCENT: u64 = 5;

/// The cap of that threshold.
pub const FREE_SPACE_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// How often a broker that is short of disk space checks whether there is more.
pub const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The delay before retrying an operation that found the disk full and the reserve empty.
pub const FULL_DISK_RETRY: Duration = Duration::from_millis(100);

/// Requests in progress on one connection, above which reading pauses.
pub const CONNECTION_REQUESTS_MAX: usize = 128;

/// Bytes of the requests in progress on one connection, above which reading pauses. One request may be larger.
pub const CONNECTION_REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// How long records with `acks=0` or `acks=1` may wait for their commit before their producers are throttled.
pub const COMMIT_LAG_MAX: Duration = Duration::from_secs(1);

/// The longest throttle time for that. Clients give up on a request after 30 s by default.
pub const COMMIT_LAG_THROTTLE_MAX: Duration = Duration::from_secs(10);

/// Bytes of such records between two samples of a partition's commit lag.
pub const COMMIT_LAG_SAMPLE_BYTES: u64 = 256 * 1024;

/// Samples of one partition's commit lag.
pub const COMMIT_LAG_SAMPLES_MAX: usize = 1024;

/// Partitions that one fetch may read, sessions included.
pub const FETCH_PARTITIONS_MAX: usize = 100_000;

/// Bytes accepted during a sync from which traffic counts as bulk.
pub const SYNC_BULK_BYTES: u64 = 64 * 1024;

/// Time between two syncs of a shard under bulk traffic. A longer interval saves CPU, but leaves the disk idle while a
/// producer with five requests in flight waits for responses.
pub const SYNC_INTERVAL_UNDER_BULK: Duration = Duration::from_millis(2);

/// Bytes that are synced at once, however long ago the last sync was.
pub const SYNC_GATHERED_BYTES_MAX: u64 = 1024 * 1024;

/// Bytes of a direct append that fill its blocks well enough to be synced without waiting for more.
pub const SYNC_AT_ONCE_BYTES: u64 = 12 * 1024;

/// Unsynced bytes of one log above which an fsync of its segment is cheaper than also writing them to the WAL. A full
/// batch of Java's default size, 16 KiB, still goes to the WAL.
pub const WAL_TAIL_BYTES_MAX: u64 = 32 * 1024;

/// The time without bulk traffic after which a log releases its preallocated space and its spare files.
pub const BULK_PAUSE_MAX: Duration = Duration::from_secs(10);

/// How long the file of a deleted segment is kept for reuse: two retention checks at their default interval.
pub const SPARE_AGE_MAX: Duration = Duration::from_secs(600);

/// Spare files of one log. Each holds a file descriptor.
pub const SPARES_PER_LOG_MAX: usize = 32;

/// A file is kept as a spare only while the free disk space is this multiple of its size.
pub const SPARE_FREE_SPACE_FACTOR: u64 = 4;

/// Prefetches for one partition of a fetch, after which the shard reads for itself: enough for three searches of an index.
pub const CACHE_MISSES_MAX: u8 = 32;

/// Bytes that a prefetch reads at once.
pub const PREFETCH_CHUNK_BYTES: u64 = 256 * 1024;

/// Bytes of one WAL write.
pub const WAL_WRITE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Bytes of a shard's WAL, which startup reads into memory.
pub const WAL_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Bytes of the WAL that are preallocated for each append that would have used it.
pub const WAL_FILL_BYTES: u64 = 128 * 1024;

/// Bytes of one log in the WAL at which its segment is flushed.
pub const FLUSH_LOG_BYTES: u64 = 256 * 1024;

/// Bytes that one sync flushes to segments. A WAL write may have to wait for the device to finish them.
pub const FLUSH_PORTION_BYTES: u64 = 512 * 1024;

/// The fixed cost of a file in such a portion, in addition to its bytes.
pub const FLUSH_FILE_COST_BYTES: u64 = 8 * 1024;

/// A WAL is created only while the free disk space is this multiple of its size.
pub const WAL_FREE_SPACE_FACTOR: u64 = 8;

/// Logs that a starting broker writes to between two syncs. Each needs a file descriptor until it is synced.
pub const RECOVERY_PORTION_LOGS: usize = 128;

/// Bytes of recovered batches that one call writes again.
pub const REWRITE_CHUNK_BYTES: usize = 1024 * 1024;

/// How long a Metadata response waits for the controller's decision on a suspected leader. That takes longest when the
/// leader was also the controller: an election, and one and a half heartbeats.
pub const SUSPECTED_LEADER_WAIT_MAX: Duration = Duration::from_secs(1);

/// How often every log writes a checkpoint, so that recovery has little to read.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// The number of turns over which a shard spreads its checkpoints. All at once would occupy the disk for seconds.
pub const CHECKPOINT_TURNS: u32 = 60;

/// Logs of a shard that one sync covers at a stop: their files stay open until it has ended.
pub const STOP_PORTION_LOGS: usize = 256;

/// A shard with more logs than that stops without a checkpoint of those that have appended less than this since their
/// last one. A checkpoint takes three fsyncs, and the next start reads so few bytes in less time.
pub const STOP_CHECKPOINT_BYTES_MIN: u64 = 64 * 1024;

/// Bytes appended to one log after which it writes a checkpoint at once.
pub const CHECKPOINT_BYTES: u64 = 64 * 1024 * 1024;

/// Time that a fetch may wait for bytes, whatever the client asks for.
pub const FETCH_WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// Time that a new high watermark waits for records to piggyback on. A separate response would double the fetches.
pub const WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// Time that a request may wait for replication, whatever the client asks for.
pub const REPLICATION_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Time that Metadata waits for automatically created topics.
pub const TOPIC_CREATION_WAIT_MAX: Duration = Duration::from_millis(500);

/// Partitions in one response of DescribeTopicPartitions.
pub const DESCRIBED_PARTITIONS_MAX: usize = 2000;

/// Bytes of a group coordinator's log that one job reads, but for a batch that is larger.
pub const LOAD_BYTES: u64 = 1024 * 1024;

/// Requests that wait in one group coordinator for other members, or for their commit.
pub const COORDINATOR_REQUESTS_MAX: usize = 100_000;

/// Lookups of one partition's end that wait for a leadership check.
pub const CONFIRMATIONS_MAX: usize = 10_000;

/// How long such a lookup waits.
pub const CONFIRMATION_WAIT_MAX: Duration = Duration::from_secs(2);

/// The delay before a group coordinator retries a failed write.
pub const COORDINATOR_RETRY: Duration = Duration::from_millis(500);

/// Bytes of member metadata in one classic group. It is stored as one record, and sent to the leader in one response.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bytes kept of the reason for a rebalance, which clients supply.
pub const REBALANCE_REASON_BYTES_MAX: usize = 1024;

/// Members of one group that were given an id and have not come back with it.
pub const GROUP_PENDING_MEMBERS_MAX: usize = 10_000;

/// Committed offsets that one decision looks at, one group aside, when it looks for expired ones.
pub const SWEPT_OFFSETS_MAX: usize = 10_000;

/// Bytes of names in the tombstones that such a decision writes.
pub const SWEPT_BYTES_MAX: usize = 512 * 1024;

/// Bytes of a regular expression that a consumer subscribes by: what a string on the wire may have.
pub const REGEX_BYTES_MAX: usize = i16::MAX as usize;

/// Bytes of such an expression when it is compiled.
pub const REGEX_PROGRAM_BYTES_MAX: usize = 1024 * 1024;

/// Bytes of the state cache for matching such an expression against topics, which bounds the work.
pub const REGEX_STATES_BYTES_MAX: usize = 1024 * 1024;

/// Replicas with lost logs that a broker reports individually. With more, none of its replicas counts as complete.
pub const LOST_REPLICAS_MAX: usize = 1000;

/// Partitions that a broker reports as existing only in a data directory that the controller does not know.
pub const SOLE_REPLICAS_MAX: usize = 10_000;

/// The delay before a leader retries an ISR change.
pub const ALTER_PARTITION_RETRY: Duration = Duration::from_millis(200);

/// Bytes of metadata entries between two snapshots, and of one segment of their log.
pub const QUORUM_LOG_BYTES: u32 = 8 * 1024 * 1024;

/// Data keys of all encrypted topics together: one decision wraps them all anew.
pub const DATA_KEYS_MAX: usize = 100_000;

/// Time between the steps, about four, that erase retired keys from disk. Topics deleted meanwhile share a snapshot.
pub const ERASURE_INTERVAL: Duration = Duration::from_millis(250);

/// Bytes of one snapshot of the metadata: it travels in one frame. Beyond, the log grows instead.
pub const QUORUM_SNAPSHOT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of the entries in one message between members of the quorum; one entry may be larger.
pub const QUORUM_MESSAGE_BYTES: u64 = 1024 * 1024;

/// Messages with entries that a leader sends to one member ahead of its responses.
pub const QUORUM_MESSAGES_IN_FLIGHT_MAX: usize = 64;

/// Messages that one member has not sent yet; beyond, they are lost.
pub const QUORUM_MESSAGES_UNSENT_MAX: usize = 4096;

/// Bytes of a leader's entries that wait for their commit.
pub const QUORUM_UNCOMMITTED_BYTES_MAX: usize = 2 * METADATA_BATCH_BYTES_MAX as usize;

/// Members of the quorum: every node is one.
pub const QUORUM_MEMBERS_MAX: usize = 1000;

/// Terms that one message may be ahead: a faulty peer must not use up the numbers there are.
pub const QUORUM_TERM_JUMP_MAX: u64 = 1_000_000;

/// Aborted transactions whose records one log may have; past them it lets no transaction begin. Each takes 32 bytes of
/// memory and of every checkpoint.
pub const ABORTED_TRANSACTIONS_MAX: usize = 4_000_000;

/// Bytes of the names and indexes of one transaction's partitions: its state is one record.
pub const TRANSACTION_PARTITIONS_BYTES_MAX: usize = 512 * 1024;

/// Writes that wait in one shard until a coordinator says that they belong to a transaction.
pub const UNVERIFIED_WRITES_MAX: usize = 100_000;

/// How long a transaction's coordinator waits for the replicas of its own log, and a marker for those of its partition.
pub const TRANSACTION_WRITE_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a request waits for the markers of its producer's last transaction before it gets a retriable error.
pub const TRANSACTION_END_WAIT_MAX: Duration = Duration::from_millis(500);

/// Credentials of users in the metadata.
pub const CREDENTIALS_MAX: usize = 100_000;

/// The salt of one of them.
pub const SALT_BYTES_MAX: usize = 256;

/// ACLs in the cluster.
pub const ACLS_MAX: usize = 100_000;

/// Filters in one DeleteAcls request: one without a name and a principal scans all ACLs.
pub const ACL_FILTERS_MAX: usize = 1000;

/// Delegation tokens. To renew one, the controller computes the secrets of all.
pub const TOKENS_MAX: usize = 10_000;

/// Users beside its owner who may renew a token.
pub const TOKEN_RENEWERS_MAX: usize = 100;

/// Quotas that are set.
pub const QUOTAS_MAX: usize = 100_000;

/// Quota accounts that one shard tracks. Clients choose their ids, so the number is otherwise unbounded.
pub const QUOTA_ACCOUNTS_MAX: usize = 100_000;

/// The default replication factor, if there are enough brokers.
pub const SAFE_REPLICATION_FACTOR: usize = 3;

/// Rules for topics in a cluster: one for each prefix and key.
pub const TOPIC_RULES_MAX: usize = 10_000;

/// Bytes of the requests on one shard that wait for a quota. Beyond that, a connection that would wait is closed.
pub const DEFERRED_REQUEST_BYTES_MAX: usize = 64 * 1024 * 1024;

/// How long a request waits for a quota. Clients give up after 30 s by default, and would never get through.
pub const DEFERRED_REQUEST_WAIT_MAX: Duration = Duration::from_secs(20);

/// How long a connection may take to authenticate.
pub const LOGIN_WAIT_MAX: Duration = Duration::from_secs(30);

/// Requests of a connection before it has authenticated.
pub const LOGIN_REQUESTS_MAX: u8 = 8;

/// Bytes of each such request. A bearer token with many claims is the largest.
pub const LOGIN_REQUEST_BYTES_MAX: u32 = 64 * 1024;

/// Authorization denials of one request that are reported as events.
pub const REPORTED_DENIALS_MAX: usize = 10;

/// Nodes that have a key of their cluster: the roster is one record.
pub const ROSTER_NODES_MAX: usize = 1000;

/// Join tokens that are valid at once.
pub const INVITATIONS_MAX: usize = 100;

/// The lifetime of a join token in milliseconds: a day.
pub const INVITATION_MS_MAX: i32 = 24 * 3600 * 1000;

/// How long a gap in a producer's sequence is attributed to a batch that failed with a retriable error. Clients back
/// off for up to a second, separately for each batch.
pub const RETRIABLE_ERROR_MEMORY: Duration = Duration::from_secs(3);

/// The time from a start until the first round of the background scrub.
pub const SCRUB_START_DELAY: Duration = Duration::from_secs(10);

/// Bytes that one step of a scrub reads, unless one batch is longer.
pub const SCRUB_STEP_BYTES_MAX: u64 = 1024 * 1024;

/// Bytes for which a step of a scrub counts against its rate, however few it reads.
pub const SCRUB_STEP_BYTES_MIN: u64 = 16 * 1024;
