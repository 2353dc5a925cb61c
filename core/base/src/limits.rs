//! The maximum of every queue, buffer, loop and retry.
//!
//! A limit that an operator may change is the default of a configuration key; the others are fixed.

use std::time::Duration;

/// Bytes of one request frame, length prefix excluded (`socket.request.max.bytes`).
pub const REQUEST_BYTES_MAX: u32 = 100 * 1024 * 1024;

/// Bytes of one record batch that a topic accepts (`message.max.bytes`).
pub const BATCH_BYTES_MAX: u32 = 1024 * 1024 + 12;

/// Bytes that one batch may decompress to. Validation streams, so this bounds work, not memory.
pub const DECOMPRESSED_BATCH_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// Bytes of a topic's name: it must leave room for a suffix in a directory's name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

/// Batches of one producer that a partition remembers, so that a retry is recognised (KIP-98).
pub const PRODUCER_BATCHES_REMEMBERED: usize = 5;

/// Leader epochs whose beginnings a replica is told of with one answer.
pub const EPOCHS_TOLD_MAX: usize = 1000;

/// How many times as long as a tombstone stands (`delete.retention.ms`) it waits for a replica that is not heard of.
pub const TOMBSTONE_PATIENCE: u32 = 7;

/// How far this broker's wall clock may go ahead of the time that has passed, before retention doubts it.
pub const CLOCK_STEP_MAX: Duration = Duration::from_secs(60 * 60);

/// How long a wall clock must stay ahead until retention believes it.
pub const CLOCK_STEP_PATIENCE: Duration = Duration::from_secs(24 * 60 * 60);

/// How long retention goes by what another broker has told of its clock.
pub const CLOCK_TRUSTED_FOR: Duration = Duration::from_secs(60 * 60);

/// Requests that a client has in flight on one connection: a broker remembers five batches of a producer.
pub const CLIENT_REQUESTS_IN_FLIGHT_MAX: usize = 5;

/// Calls of a client that wait for their broker or their answer.
pub const CLIENT_CALLS_MAX: usize = 1000;

/// Bytes of one response frame that a client accepts: a fetch may exceed its own limits by one batch.
pub const RESPONSE_BYTES_MAX: u32 = 256 * 1024 * 1024;

/// Records of one rejected batch that the answer names one by one.
pub const RECORD_ERRORS_MAX: usize = 100;

/// Partitions that one CreateTopics or CreatePartitions request may create.
pub const CREATED_PARTITIONS_MAX: usize = 10_000;

/// Requests to one other broker that wait for a connection.
pub const PEER_REQUESTS_WAITING_MAX: usize = 1000;

/// Partitions that are moved off drained brokers at once.
pub const MOVED_PARTITIONS_MAX: usize = 50;

/// Requests with raft's messages to one member that wait for a connection.
pub const QUORUM_REQUESTS_WAITING_MAX: usize = 16;

/// Requests that wait for somebody to be the active controller.
pub const FORWARDED_REQUESTS_MAX: usize = 10_000;

/// Producer ids that a broker gets from the controller at once.
pub const PRODUCER_IDS_PER_BLOCK: i64 = 1000;

/// Bytes of the batch that holds one decision of the controller.
pub const METADATA_BATCH_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// Decisions of one machine that may wait for their commit.
pub const UNCOMMITTED_DECISIONS_MAX: usize = 10_000;

/// Files of a shard's part of the reserve: each is given up by itself where the disk is full.
pub const RESERVE_FILES: usize = 32;

/// Bytes of each: what one start or one deletion writes down fits, but for a log with hundreds of producers.
pub const RESERVE_FILE_BYTES: usize = 32 * 1024;

/// How soon a reserve is to be whole again once there is room.
pub const RESERVE_INTERVAL: Duration = Duration::from_secs(1);

/// Unanswered requests of one connection; past them it is not read.
pub const CONNECTION_REQUESTS_MAX: usize = 128;

/// Bytes of the unanswered requests of one connection; past them it is not read. One request may be larger.
pub const CONNECTION_REQUEST_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Partitions that one fetch may read, sessions included.
pub const FETCH_PARTITIONS_MAX: usize = 100_000;

/// Bytes accepted while a sync runs from which on more is thought to be on its way.
pub const SYNC_BULK_BYTES: u64 = 64 * 1024;

/// Time between two syncs of a shard that gathers bulk traffic. A longer one saves CPU, but leaves the disk idle while a producer
/// that has five requests under way waits for their answers.
pub const SYNC_INTERVAL_UNDER_BULK: Duration = Duration::from_millis(2);

/// Bytes that are synced at once, however long ago the last sync was.
pub const SYNC_GATHERED_BYTES_MAX: u64 = 1024 * 1024;

/// Bytes of one log that wait to be durable, above which a sync of its own file is cheaper than to write them ahead too. A
/// full batch of Java's default size, 16 KiB, is still written ahead.
pub const WRITE_AHEAD_TAIL_BYTES_MAX: u64 = 32 * 1024;

/// Bytes of one round that is written ahead.
pub const WRITE_AHEAD_ROUND_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// Bytes of a shard's ring: a start reads it into memory.
pub const WRITE_AHEAD_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Bytes by which a sync fills the file of a ring, for each file that it covers besides: such a sync takes longer anyway.
pub const WRITE_AHEAD_FILL_BYTES: u64 = 128 * 1024;

/// Bytes that one log has written ahead, from which on its own file is synced too.
pub const SETTLED_LOG_BYTES: u64 = 256 * 1024;

/// Bytes of the logs that one sync settles: a round may have to wait until the medium has written them.
pub const SETTLED_PORTION_BYTES: u64 = 512 * 1024;

/// What a file counts for in such a portion, besides its bytes.
pub const SETTLED_FILE_BYTES: u64 = 8 * 1024;

/// A ring is made only while the disk has room for so many of them.
pub const WRITE_AHEAD_ROOM_FACTOR: u64 = 8;

/// How long metadata wait for the controller's word on a leader whose connection broke. That takes most when the leader was the
/// controller too: an election, and a heartbeat and a half.
pub const LEADER_DOUBT_MAX: Duration = Duration::from_secs(1);

/// How often every log writes a checkpoint, so that recovery has little to read.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);

/// In so many turns a shard's logs write theirs, one part of them after the other: all at once would keep the disk busy for seconds.
pub const CHECKPOINT_TURNS: u32 = 60;

/// Logs of a shard that one sync covers at a stop: their files stay open until it has ended.
pub const STOP_PORTION_LOGS: usize = 256;

/// Bytes appended to one log after which it writes a checkpoint at once.
pub const CHECKPOINT_BYTES: u64 = 64 * 1024 * 1024;

/// Time that a fetch may wait for bytes, whatever the client asks for.
pub const FETCH_WAIT_MAX: Duration = Duration::from_secs(5 * 60);

/// Time that a new high watermark waits for records to travel to a follower with. An answer of its own would double the fetches.
pub const WATERMARK_LINGER: Duration = Duration::from_millis(10);

/// Time that a request may wait for replication, whatever the client asks for.
pub const REPLICATION_WAIT_MAX: Duration = Duration::from_secs(15 * 60);

/// Time that Metadata waits for topics that are made on first use.
pub const TOPIC_CREATION_WAIT_MAX: Duration = Duration::from_millis(500);

/// Partitions in one answer of DescribeTopicPartitions.
pub const DESCRIBED_PARTITIONS_MAX: usize = 2000;

/// Bytes of one configuration value: what a string on the wire may have. Values grow when elements are appended to lists.
pub const CONFIG_VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// Bytes of a group coordinator's log that one job reads, but for a batch that is larger.
pub const LOAD_BYTES: u64 = 1024 * 1024;

/// Requests that wait in one group coordinator for other members, or for their commit.
pub const COORDINATOR_REQUESTS_MAX: usize = 100_000;

/// After how long a group coordinator tries again to write what it could not.
pub const COORDINATOR_RETRY: Duration = Duration::from_millis(500);

/// Bytes that the members of one classic group may say of themselves: they are one record of the log, and the leader gets
/// all of them in one answer.
pub const CLASSIC_GROUP_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Bytes that are kept of why a group has rebalanced: clients have a say in that.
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

/// Bytes of what is worked out about such an expression while it is held against topics: they bound the work.
pub const REGEX_STATES_BYTES_MAX: usize = 1024 * 1024;

/// Replicas that a broker tells one by one to have lost their logs. Beyond, none of its replicas counts as complete.
pub const LOST_REPLICAS_MAX: usize = 1000;

/// Partitions that a broker tells to be there on a data directory that the controller does not know, and nowhere else.
pub const SOLE_REPLICAS_MAX: usize = 10_000;

/// After how long a leader asks the controller again for another ISR.
pub const ALTER_PARTITION_RETRY: Duration = Duration::from_millis(200);

/// Bytes of metadata entries between two snapshots, and of one segment of their log.
pub const QUORUM_LOG_BYTES: u32 = 8 * 1024 * 1024;

/// Data keys of all encrypted topics together: one decision wraps them all anew.
pub const DATA_KEYS_MAX: usize = 100_000;

/// Time between two steps of getting retired keys off the disk, of which there are about four. Topics deleted meanwhile share a snapshot.
pub const ERASURE_INTERVAL: Duration = Duration::from_millis(250);

/// Bytes of one snapshot of the metadata: it travels in one frame. Beyond, the log grows instead.
pub const QUORUM_SNAPSHOT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of the entries in one message between members of the quorum; one entry may be larger.
pub const QUORUM_MESSAGE_BYTES: u64 = 1024 * 1024;

/// Messages with entries that a leader sends to one member ahead of its answers.
pub const QUORUM_MESSAGES_IN_FLIGHT_MAX: usize = 64;

/// Messages that one member has not sent yet; beyond, they are lost.
pub const QUORUM_MESSAGES_UNSENT_MAX: usize = 4096;

/// Bytes of a leader's entries that wait for their commit.
pub const QUORUM_UNCOMMITTED_BYTES_MAX: usize = 2 * METADATA_BATCH_BYTES_MAX as usize;

/// Members of the quorum: every node is one.
pub const QUORUM_MEMBERS_MAX: usize = 1000;

/// Terms that one message may be ahead: a faulty peer must not use up the numbers there are.
pub const QUORUM_TERM_JUMP_MAX: u64 = 1_000_000;

/// Aborted transactions whose records one log may have; past them it lets no transaction begin. Each takes 32 bytes of memory and of
/// every checkpoint.
pub const ABORTED_TRANSACTIONS_MAX: usize = 4_000_000;

/// Bytes of the names and indexes of one transaction's partitions: its state is one record.
pub const TRANSACTION_PARTITIONS_BYTES_MAX: usize = 512 * 1024;

/// Writes that wait in one shard until a coordinator says that they belong to a transaction.
pub const UNVERIFIED_WRITES_MAX: usize = 100_000;

/// How long a transaction's coordinator waits for the replicas of its own log, and a marker for those of its partition.
pub const TRANSACTION_WRITE_WAIT_MAX: Duration = Duration::from_secs(5);

/// How long a request waits for the markers of its producer's last transaction, before it is told to come back.
pub const TRANSACTION_END_WAIT_MAX: Duration = Duration::from_millis(500);

/// Credentials of users in the metadata.
pub const CREDENTIALS_MAX: usize = 100_000;

/// The salt of one of them.
pub const SALT_BYTES_MAX: usize = 256;

/// Rules about who may do what.
pub const ACLS_MAX: usize = 100_000;

/// Filters of one request that removes rules: each looks at all of them.
pub const ACL_FILTERS_MAX: usize = 1000;

/// Delegation tokens. To renew one, the controller computes the secrets of all.
pub const TOKENS_MAX: usize = 10_000;

/// Users beside its owner who may renew a token.
pub const TOKEN_RENEWERS_MAX: usize = 100;

/// Quotas that are set.
pub const QUOTAS_MAX: usize = 100_000;

/// Those who use a quota and whom one shard keeps apart. Clients choose their ids, so there could be any number.
pub const QUOTA_ACCOUNTS_MAX: usize = 100_000;

/// How long a connection may take to log in.
pub const LOGIN_WAIT_MAX: Duration = Duration::from_secs(30);

/// Requests of a connection until it has logged in.
pub const LOGIN_REQUESTS_MAX: u8 = 8;

/// Each of those. A bearer token with many claims is the largest.
pub const LOGIN_REQUEST_BYTES_MAX: u32 = 64 * 1024;

/// Refusals of one request that become events.
pub const REPORTED_REFUSALS_MAX: usize = 10;

/// Nodes that have a key of their cluster: the roster is one record.
pub const ROSTER_NODES_MAX: usize = 1000;

/// Invitations for new nodes that are open at once.
pub const INVITATIONS_MAX: usize = 100;

/// How long one of them may last, in milliseconds: a day.
pub const INVITATION_MS_MAX: i32 = 24 * 3600 * 1000;

/// For how long a gap in a producer's sequence is put down to a batch that could not be taken. Clients pause up to a second before
/// they try again, each batch for itself.
pub const SETBACK_MEMORY: Duration = Duration::from_secs(3);
