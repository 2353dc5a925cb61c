//! The table of metrics: name, description, alert and the source of the samples.
//!
//! Names that begin with `kafka_` are those that dashboards for Kafka's JMX exporter use, and have the same meaning.

use highwater_client_machine::admin::error_of;
use highwater_core::disk::space::SpaceLevel;
use highwater_core::measure::{Gauge, LogMeasures, ProduceLatency};
use highwater_core::metadata::Image;
use highwater_core::metadata::racks::Subject;
use highwater_http::prometheus::{Family, Kind};

use super::lag::Lag;
use super::process;
use super::scrape::Scrape;
use super::series::Series;
use super::shares::ShareLag;

/// One row of the table.
pub struct Metric {
    /// The Prometheus name.
    pub name: &'static str,
    /// How its samples behave.
    pub kind: Kind,
    /// The label names. A metric with a `partition` label is exported only if a scrape asks for partitions.
    pub labels: &'static [&'static str],
    /// What it means.
    pub help: &'static str,
    /// The alerting rule, if any.
    pub alert: Option<Alert>,
    samples: fn(&Scrape<'_>, &mut Series<'_>),
}

/// A Prometheus alerting rule.
pub struct Alert {
    /// The alert's name.
    pub name: &'static str,
    /// The PromQL expression, with `$` for the metric's name.
    pub condition: &'static str,
    /// How long the condition must hold.
    pub lasting: &'static str,
    /// What the person who is paged reads: what is wrong, where, and what to do. A Prometheus template.
    pub summary: &'static str,
}

/// All of them.
pub const METRICS: &[Metric] = &[
    counter(
        "kafka_server_brokertopicmetrics_messagesin_total",
        &["topic"],
        "Records written by producers.",
        |it, out| {
            it.traffic(out, |traffic| traffic.records_in);
        },
    ),
    counter(
        "kafka_server_brokertopicmetrics_bytesin_total",
        &["topic"],
        "Bytes of record batches written by producers.",
        |it, out| {
            it.traffic(out, |traffic| traffic.bytes_in);
        },
    ),
    counter("kafka_server_brokertopicmetrics_bytesout_total", &["topic"], "Bytes read by consumers.", |it, out| {
        it.traffic(out, |traffic| traffic.bytes_out);
    }),
    counter(
        "kafka_server_brokertopicmetrics_failedproducerequests_total",
        &["topic"],
        "Batches rejected by the leader: invalid batch, too few in-sync replicas, or disk full.",
        |it, out| it.traffic(out, |traffic| traffic.refused),
    )
    .alerts(
        "BatchesRefused",
        "rate($[5m]) > 0",
        "10m",
        "{{ $labels.instance }} rejects writes to topic {{ $labels.topic }}. Check its free disk space, the \
         in-sync replicas and the producers' errors.",
    ),
    counter("kafka_network_requestmetrics_requests_total", &["request"], "Requests completed.", |it, out| {
        let by_api = it.measures.requests.by_api.iter();
        by_api.for_each(|(api, times)| out.put(&[api.name()], times.counts.iter().sum::<u64>()));
    }),
    counter("highwater_client_requests_total", CLIENT, "Requests of a client.", |scrape, out| {
        scrape.clients(out, |usage| usage.requests as f64);
    }),
    counter("highwater_client_received_bytes_total", CLIENT, "Bytes of a client's requests.", |scrape, out| {
        scrape.clients(out, |usage| usage.bytes_in as f64);
    }),
    counter("highwater_client_sent_bytes_total", CLIENT, "Bytes of the responses to a client.", |scrape, out| {
        scrape.clients(out, |usage| usage.bytes_out as f64);
    }),
    counter(
        "highwater_client_throttled_seconds_total",
        CLIENT,
        "Time for which a quota or backpressure has muted at least one connection of a client.",
        |scrape, out| scrape.clients(out, |usage| usage.throttled.as_secs_f64()),
    )
    .alerts(
        "ClientThrottled",
        "rate($[5m]) > 0.5",
        "15m",
        "{{ $labels.instance }} throttles client {{ $labels.client_id }} of user {{ $labels.user }} for most of the \
         time. Slow the client down, or raise its quota.",
    ),
    counter(
        "highwater_client_errors_total",
        &["user", "client_id", "error"],
        "Responses to a client that have an error, by the first error in each.",
        |scrape, out| {
            for (name, usage) in scrape.clients {
                for (code, count) in &usage.errors {
                    let error = error_of(*code).map_or("UNKNOWN", |error| error.name());
                    out.put(&[&name.user, &name.client_id, error], count);
                }
            }
        },
    ),
    counter(
        "highwater_client_failed_logins_total",
        CLIENT,
        "Failed authentications on Kafka listeners. The user is `(unknown)` unless it exists and its password was wrong.",
        |scrape, out| scrape.clients(out, |usage| usage.failed_logins as f64),
    )
    .alerts(
        "LoginsFail",
        "rate($[5m]) > 0",
        "15m",
        "Client {{ $labels.client_id }} keeps failing to authenticate as {{ $labels.user }} on {{ $labels.instance }}. \
         Search the log for 'authentication failed'.",
    ),
    gauge(
        "highwater_certificate_expiry_seconds",
        &["listener"],
        "Time until the certificate in a listener's keystore expires.",
        |scrape, out| {
            for (listener, seconds) in scrape.tls.seconds_until_expiry() {
                out.put(&[listener], seconds);
            }
        },
    )
    .alerts(
        "CertificateExpiresSoon",
        "$ < 7 * 86400",
        "1h",
        "The certificate of listener {{ $labels.listener }} on {{ $labels.instance }} expires in \
         {{ $value | humanizeDuration }}. Replace its keystore; the broker reloads it.",
    ),
    counter("process_cpu_seconds_total", &[], "CPU time of the process.", |_, out| out.put(&[], process::cpu_seconds())),
    gauge("process_resident_memory_bytes", &[], "Resident memory of the process, on Linux.", |_, out| {
        if let Some(bytes) = process::resident_bytes() {
            out.put(&[], bytes);
        }
    }),
    times(
        "highwater_request_seconds",
        &["request"],
        "Time from the first byte of a request until its response is ready, including a fetch's wait for records.",
        |it, out| it.measures.requests.by_api.iter().for_each(|(api, times)| out.put_times(&[api.name()], times)),
    ),
    times(
        "highwater_request_send_seconds",
        &["request"],
        "Time from when a response is ready until its last byte is written to the socket.",
        |it, out| it.measures.requests.sends.iter().for_each(|(api, times)| out.put_times(&[api.name()], times)),
    ),
    times(
        "highwater_produce_part_seconds",
        &["part"],
        "Produce latency by stage: read, queue, log, sync or replication.",
        |it, out| {
            let parts = ProduceLatency::NAMES.iter().zip(&it.measures.requests.produce_parts);
            parts.for_each(|(part, times)| out.put_times(&[part], times));
        },
    ),
    times(
        "highwater_sync_seconds",
        &["of"],
        "Disk latency of WAL writes (`round`) and of fsyncs of partition files (`files`).",
        |it, out| {
            out.put_times(&["round"], &it.measures.wal_writes);
            out.put_times(&["files"], &it.measures.syncs);
        },
    )
    .alerts(
        "DiskIsSlow",
        "histogram_quantile(0.99, rate($_bucket[5m])) > 0.25",
        "10m",
        "The disk of {{ $labels.instance }} is slow: the p99 latency of its syncs ({{ $labels.of }}) is \
         {{ $value | humanizeDuration }}. Check the device and what else uses it.",
    ),
    gauge(
        "highwater_restore_point_age_seconds",
        &[],
        "Time since the newest restore point last equalled the cluster. Only the lowest active broker reports it.",
        |it, out| it.measures.restore_point_age.iter().for_each(|age| out.put(&[], age.as_secs_f64())),
    )
    .alerts(
        "RestorePointIsOld",
        "$ > 600",
        "5m",
        "A restore from the bucket would lose the last {{ $value | humanizeDuration }}. `highwater cluster health` \
         and the log of {{ $labels.instance }} say what delays the next restore point.",
    ),
    gauge("highwater_disk_total_bytes", &[], "Size of the data directory's file system.", |it, out| {
        it.disk(out, |disk| Some(disk.space.total));
    }),
    gauge("highwater_disk_free_bytes", &[], "Free space on that file system.", |it, out| {
        it.disk(out, |disk| Some(disk.space.usable));
    })
    .alerts(
        "DiskSpaceIsLow",
        "$ < 0.1 * highwater_disk_total_bytes or $ < 2 * highwater_disk_min_free_bytes",
        "5m",
        "The disk of {{ $labels.instance }} has only {{ $value | humanize1024 }}B free. Lower a retention, move \
         replicas or enlarge the disk.",
    ),
    gauge(
        "highwater_disk_used_bytes",
        &[],
        "Space that the data directory occupies, including indexes, preallocation, spare files and the WAL.",
        |it, out| it.disk(out, |disk| disk.allocated),
    ),
    gauge("highwater_disk_min_free_bytes", &[], "Free space below which the broker rejects records.", |it, out| {
        it.disk(out, |disk| Some(disk.threshold));
    }),
    gauge("highwater_disk_full", &[], "1 while the broker rejects records for lack of space.", |it, out| {
        it.disk(out, |disk| Some((disk.level == SpaceLevel::Full).into()));
    })
    .alerts(
        "DiskIsFull",
        "$ > 0",
        "1m",
        "{{ $labels.instance }} rejects records because its disk is full. Delete a topic, lower retention.ms or \
         enlarge the disk.",
    ),
    counter(
        "highwater_disk_quota_errors_total",
        &[],
        "Writes to the data directory that failed because a disk quota was exceeded.",
        |_, out| out.put(&[], crate::disk::quota_errors()),
    )
    .alerts(
        "DiskQuotaExceeded",
        "increase($[15m]) > 0",
        "1m",
        "Writes of {{ $labels.instance }} have failed because its disk quota is exceeded. Raise the quota, delete a \
         topic or lower retention.ms.",
    ),
    gauge("highwater_connections", &[], "Open connections from clients and other brokers.", |it, out| {
        it.gauge(out, Gauge::Connections);
    }),
    gauge(
        "highwater_requests_in_progress_bytes",
        &[],
        "Bytes of requests that are waiting for their response.",
        |it, out| {
            it.gauge(out, Gauge::RequestBytesInProgress);
        },
    ),
    gauge(
        "highwater_waiting_producers",
        &[],
        "Connections whose next produce request waits because the broker is overloaded.",
        |it, out| it.gauge(out, Gauge::WaitingProducers),
    ),
    times(
        "highwater_backpressure_seconds",
        &["cause"],
        "Delays of producers under overload: queue times (`admission`), and throttle times with acks=0 or 1 \
         (`commit_lag`).",
        |it, out| {
            out.put_times(&["admission"], &it.measures.requests.admission_waits);
            out.put_times(&["commit_lag"], &it.measures.requests.commit_lag_throttles);
        },
    )
    .alerts(
        "BrokerOverloaded",
        "rate($_sum[5m]) > 1",
        "15m",
        "Producers send more than {{ $labels.instance }} can sync and replicate, and are slowed down. Check its disk \
         and its followers, spread the partitions, or set quotas.",
    ),
    gauge(
        "kafka_server_replicamanager_partitioncount",
        &[],
        "Partition replicas on this broker, leaders and followers.",
        |it, out| {
            it.gauge(out, Gauge::Replicas);
        },
    ),
    gauge("kafka_server_replicamanager_leadercount", &[], "Partitions that this broker leads.", |it, out| {
        it.gauge(out, Gauge::Leaders);
    }),
    gauge(
        "kafka_server_replicamanager_underreplicatedpartitions",
        &[],
        "Under-replicated partitions that this broker leads: a replica is not in the ISR.",
        |it, out| it.gauge(out, Gauge::UnderReplicated),
    )
    .alerts(
        "ReplicasOutOfSync",
        "$ > 0",
        "10m",
        "{{ $labels.instance }} leads {{ $value }} under-replicated partitions. Look for a broker that is down or \
         lags behind.",
    ),
    gauge(
        "kafka_server_replicamanager_underminisrpartitioncount",
        &[],
        "Partitions that this broker leads with too few in-sync replicas for acks=all.",
        |it, out| it.gauge(out, Gauge::UnderMinIsr),
    )
    .alerts(
        "PartitionsRefuseWrites",
        "$ > 0",
        "1m",
        "{{ $labels.instance }} leads {{ $value }} partitions that reject writes with acks=all: too few replicas \
         are in sync. Restart the brokers that are down.",
    ),
    counter(
        "kafka_server_replicamanager_isrshrinks_total",
        &[],
        "Changes that have removed replicas from the ISR of a partition that this broker leads.",
        |scrape, out| out.put(&[], scrape.measures.isr_shrinks),
    )
    .alerts(
        "IsrFlaps",
        "rate($[10m]) > 0",
        "30m",
        "Followers keep dropping out of the ISRs that {{ $labels.instance }} leads. Check their disks and the network.",
    ),
    counter(
        "kafka_server_replicamanager_isrexpands_total",
        &[],
        "Changes that have added replicas to such an ISR.",
        |scrape, out| out.put(&[], scrape.measures.isr_expands),
    ),
    gauge(
        "highwater_unconfirmed_leaders",
        &[],
        "Partitions that reject clients here, because this broker reaches neither the controller nor all their in-sync \
         followers.",
        |it, out| it.gauge(out, Gauge::UnconfirmedLeaders),
    )
    .alerts(
        "BrokerIsolated",
        "$ > 0",
        "1m",
        "{{ $labels.instance }} cannot tell whether it still leads {{ $value }} partitions. Check its connections to the \
         other nodes, and that a majority of the voters is up.",
    ),
    gauge(
        "highwater_tiered_bytes",
        &[],
        "Size in the object store of the partitions that this broker leads.",
        |it, out| {
            out.put(&[], it.measures.tiers.iter().map(|tier| tier.remote_bytes).sum::<u64>());
        },
    ),
    gauge(
        "highwater_tiered_upload_lag_bytes",
        &[],
        "Committed records of tiered partitions that are not uploaded yet.",
        |it, out| {
            out.put(&[], it.measures.tiers.iter().map(|tier| tier.upload_lag_bytes).sum::<u64>());
        },
    ),
    gauge(
        "highwater_tiered_upload_lag_seconds",
        &[],
        "Longest wait of records for their upload. Up to remote.storage.upload.interval.ms is normal.",
        |it, out| out.put(&[], it.measures.tiers.iter().map(|tier| tier.upload_lag.as_secs()).max().unwrap_or(0)),
    )
    .alerts(
        "UploadsAreBehind",
        "$ > 1800",
        "5m",
        "Records have waited {{ $value }} s for their upload on {{ $labels.instance }}, and fill its disk. Run \
         'highwater cluster health'.",
    ),
    gauge(
        "highwater_tiered_partition_upload_lag_bytes",
        &["topic", "partition"],
        "Committed records of a tiered partition that are not uploaded yet.",
        |it, out| {
            for tier in &it.measures.tiers {
                it.of_partition(out, &[], tier.partition, tier.upload_lag_bytes);
            }
        },
    ),
    gauge(
        "highwater_retention_delay_seconds",
        &[],
        "The longest time by which leaps of a single broker's clock delay the retention of a topic.",
        |it, out| it.gauge(out, Gauge::RetentionDelaySeconds),
    ),
    gauge("highwater_tiered_cache_bytes", &[], "Memory of the cache for reads from the object store.", |it, out| {
        it.gauge(out, Gauge::RemoteCacheBytes);
    }),
    gauge(
        "highwater_tiered_problems",
        &[],
        "Tasks of tiered storage that fail or are blocked, summed over the shards.",
        |it, out| {
            it.gauge(out, Gauge::RemoteProblems);
        },
    )
    .alerts(
        "TieredStorageFails",
        "$ > 0",
        "5m",
        "{{ $labels.instance }} cannot use its object store as it should. 'highwater cluster health' names the cause.",
    ),
    gauge("highwater_damaged_replicas", &[], "Replicas on this broker in which corruption was found.", |it, out| {
        it.gauge(out, Gauge::DamagedReplicas);
    })
    .alerts(
        "ReplicasDamaged",
        "$ > 0",
        "15m",
        "{{ $labels.instance }} has {{ $value }} corrupt replicas that have not been replaced. Search its log for \
         'log is damaged', and check its disk.",
    ),
    gauge(
        "kafka_server_replicamanager_offlinereplicacount",
        &[],
        "Damaged replicas on this broker that reject clients, because a consumer has needed their corrupt records.",
        |it, out| it.gauge(out, Gauge::OfflineReplicas),
    ),
    counter("highwater_scrubbed_bytes_total", &[], "Bytes of record batches that scrubs have verified.", |it, out| {
        out.put(&[], it.measures.scrubbed_bytes);
    }),
    counter(
        "highwater_truncated_records_total",
        &[],
        "Records that this broker's replicas have truncated to match their leaders.",
        |it, out| out.put(&[], it.measures.truncated_records),
    )
    .alerts(
        "RecordsTruncated",
        // A broker usually truncates as it starts, before its first scrape.
        "increase($[15m]) > 0 or ($ > 0 unless $ offset 15m)",
        "1m",
        "{{ $labels.instance }} has truncated records after a change of leader, and its log names them. Those that were \
         written with acks=1 or acks=0 are lost. Use acks=all.",
    ),
    gauge(
        "kafka_controller_kafkacontroller_activecontrollercount",
        &[],
        "1 on the active controller, 0 on other nodes.",
        |it, out| it.gauge(out, Gauge::ActiveController),
    )
    .alerts(
        "NotOneController",
        "sum by (job) ($) != 1",
        "1m",
        "{{ $labels.job }} has {{ $value }} active controllers instead of one. Check that a majority of the voters is \
         up and connected.",
    ),
    gauge(
        "highwater_rack_loss_stops_quorum",
        &["rack"],
        "1 if the metadata quorum would lose its majority with this rack. Reported by the active controller.",
        |it, out| it.rack_risks(out, Subject::Quorum),
    )
    .alerts(
        "QuorumDependsOnRack",
        "$ > 0",
        "30m",
        "The loss of rack {{ $labels.rack }} would stop the metadata quorum. Voters need three racks; move one with \
         highwater quorum add and highwater quorum remove.",
    ),
    gauge(
        "highwater_rack_loss_stops_partitions",
        &["rack"],
        "Partitions that would fall below min.insync.replicas without this rack. Reported by the active controller.",
        |it, out| it.rack_risks(out, Subject::Partitions),
    )
    .alerts(
        "PartitionsDependOnRack",
        "$ > 0",
        "30m",
        "The loss of rack {{ $labels.rack }} would stop {{ $value }} partitions. highwater cluster health names them, \
         and highwater cluster rebalance spreads their replicas.",
    ),
    gauge(
        "kafka_controller_kafkacontroller_offlinepartitionscount",
        &[],
        "Partitions without a leader. Reported by the active controller; 0 on other nodes.",
        |it, out| it.of_cluster(out, |image| image.partitions().filter(|(.., row)| row.leader.is_none()).count()),
    )
    .alerts(
        "PartitionsWithoutLeader",
        "$ > 0",
        "1m",
        "{{ $value }} partitions have no leader and serve neither reads nor writes. Restart the brokers that hold \
         their replicas.",
    ),
    gauge(
        "kafka_controller_kafkacontroller_fencedbrokercount",
        &[],
        "Fenced brokers: down or not ready. Reported by the active controller; 0 on other nodes.",
        |it, out| it.of_cluster(out, |image| image.brokers().filter(|broker| broker.is_fenced).count()),
    )
    .alerts(
        "BrokersDown",
        "$ > 0",
        "5m",
        "{{ $value }} brokers are fenced. Restart them, or unregister those that are gone for good.",
    ),
    gauge(
        "kafka_controller_kafkacontroller_globaltopiccount",
        &[],
        "Topics in the cluster. Reported by the active controller; 0 on other nodes.",
        |it, out| it.of_cluster(out, |image| image.topics().count()),
    ),
    gauge(
        "kafka_controller_kafkacontroller_globalpartitioncount",
        &[],
        "Partitions in the cluster. Reported by the active controller; 0 on other nodes.",
        |it, out| it.of_cluster(out, Image::partition_count),
    ),
    gauge(
        "highwater_topic_size_bytes",
        &["topic"],
        "Size of a topic's replicas on this broker, in bytes.",
        |scrape, out| scrape.logs_by_topic(out, |log| Some(log.bytes)),
    ),
    gauge(
        "highwater_compaction_backlog_bytes",
        &["topic"],
        "Bytes in the closed segments of a compacted topic that no compaction has processed, on this broker.",
        |scrape, out| scrape.logs_by_topic(out, |log| log.uncompacted_bytes),
    )
    .alerts(
        "CompactionIsBehind",
        "$ > 4e9 and $ > 0.75 * highwater_topic_size_bytes",
        "1h",
        "Most of topic {{ $labels.topic }} on {{ $labels.instance }} is not compacted. Look for an open transaction, and \
         check min.compaction.lag.ms and the broker's log.",
    ),
    gauge(
        "highwater_open_transactions",
        &["topic"],
        "Open transactions in the partitions that this broker leads. One counts in each of its partitions.",
        |scrape, out| {
            let open = |log: &LogMeasures| log.high_watermark.and(log.oldest_transaction).map(|_| log.open_transactions as u64);
            scrape.logs_by_topic(out, open);
        },
    ),
    gauge(
        "highwater_oldest_open_transaction_seconds",
        &["topic"],
        "Time since a scrape first saw the oldest of them. Consumers with `read_committed` wait for it.",
        |scrape, out| {
            for (topic, age) in scrape.transaction_ages {
                scrape.of_topic(out, &[], *topic, age.as_secs());
            }
        },
    )
    .alerts(
        "TransactionStaysOpen",
        "$ > 1200",
        "1m",
        "A transaction in topic {{ $labels.topic }} has been open for {{ $value | humanizeDuration }}, and blocks its \
         consumers. Run 'highwater transaction list'.",
    ),
    gauge(
        "highwater_group_members",
        &["group", "state"],
        "Members of a group that this broker coordinates.",
        |it, out| {
            let standings = it.measures.groups.iter().flat_map(|known| known.standings());
            standings.for_each(|(group, standing)| out.put(&[group, standing.state], standing.members));
        },
    ),
    gauge(
        "highwater_group_lag_records",
        &["group", "topic"],
        "Consumer lag in records, summed over the topic's partitions.",
        |it, out| {
            Lag::by_topic(it.lags).for_each(|((group, topic), (records, _))| it.of_topic(out, &[group], topic, records))
        },
    ),
    gauge(
        "highwater_group_lag_seconds",
        &["group", "topic"],
        "Consumer lag in seconds: how long the group's oldest uncommitted record has been readable.",
        |it, out| {
            Lag::by_topic(it.lags)
                .for_each(|((group, topic), (_, time))| it.of_topic(out, &[group], topic, time.as_secs_f64()));
        },
    )
    .alerts(
        "GroupFallsBehind",
        "$ > 600",
        "10m",
        "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind on topic {{ $labels.topic }}. Check that \
         its consumers run and keep up.",
    ),
    gauge(
        "highwater_group_partitions_without_offset",
        GROUP_AND_TOPIC,
        "Partitions of a group's topic in which it has no committed offset. Their lag counts from the log start offset.",
        |scrape, out| scrape.partitions_without_offset(out),
    ),
    gauge(
        "highwater_share_lag_records",
        GROUP_AND_TOPIC,
        "Records that a share group has not finished. Reported by its coordinator.",
        |scrape, out| scrape.share_backlogs(out, |backlog| backlog.lag),
    ),
    gauge(
        "highwater_share_oldest_unfinished_seconds",
        GROUP_AND_TOPIC,
        "Age of a share group's oldest unfinished record, by its timestamp; 0 if there is none.",
        |scrape, out| {
            let lags: Vec<_> = scrape.share_lags.iter().map(ShareLag::to_lag).collect();
            for ((group, topic), (_, age)) in Lag::by_topic(&lags) {
                scrape.of_topic(out, &[group], topic, age.as_secs_f64());
            }
        },
    ),
    gauge(
        "highwater_share_retrying_records",
        GROUP_AND_TOPIC,
        "Unfinished records of which a delivery has failed.",
        |scrape, out| scrape.share_backlogs(out, |backlog| backlog.retrying),
    ),
    gauge(
        "highwater_share_pending_dead_letters",
        GROUP_AND_TOPIC,
        "Unfinished records that wait for their dead letters, or for a redrive if the group has no dead-letter topic.",
        |scrape, out| scrape.share_backlogs(out, |backlog| backlog.pending_dead_letters),
    )
    .alerts(
        "DeadLettersBlocked",
        "$ > 0 unless on (job, group, topic) rate(highwater_share_dead_letters_total[5m]) > 0",
        "5m",
        "Share group {{ $labels.group }} has {{ $value }} pending dead letters of topic {{ $labels.topic }}. \
         Redrive them, or check its dead-letter topic, the brokers' logs, and that one of its consumers runs.",
    ),
    gauge(
        "highwater_share_locked_records",
        GROUP_AND_TOPIC,
        "Records that members of a share group have locked, in the partitions that this broker leads.",
        |scrape, out| scrape.share_partitions(out, |share| share.locked),
    ),
    gauge(
        "highwater_share_blocked_records",
        GROUP_AND_TOPIC,
        "Records that wait for an earlier record with the same key.",
        |scrape, out| scrape.share_partitions(out, |share| share.blocked),
    ),
    gauge(
        "highwater_share_stalled_partitions",
        GROUP_AND_TOPIC,
        "Partitions whose consumers are idle because of `share.partition.max.unfinished.records`.",
        |scrape, out| scrape.share_partitions(out, |share| share.is_stalled.into()),
    )
    .alerts(
        "SharePartitionsStalled",
        "$ > 0",
        "10m",
        "Share group {{ $labels.group }} gets no new records from {{ $value }} partitions of {{ $labels.topic }}. \
         Look for failing records or a hot key, or raise share.partition.max.unfinished.records.",
    ),
    counter(
        "highwater_share_deliveries_total",
        &["group", "outcome", "topic"],
        "Deliveries that have ended: accepted, released, rejected, or expired with their lock.",
        |scrape, out| {
            scrape.share_counters(out, &["accepted"], |counters| counters.accepted);
            scrape.share_counters(out, &["released"], |counters| counters.released);
            scrape.share_counters(out, &["rejected"], |counters| counters.rejected);
            scrape.share_counters(out, &["expired"], |counters| counters.expired);
        },
    ),
    counter(
        "highwater_share_exhausted_records_total",
        GROUP_AND_TOPIC,
        "Records that have reached `share.delivery.count.limit`.",
        |scrape, out| scrape.share_counters(out, &[], |counters| counters.exhausted),
    ),
    counter("highwater_share_dead_letters_total", GROUP_AND_TOPIC, "Dead letters written.", |scrape, out| {
        scrape.share_counters(out, &[], |counters| counters.dead_letters)
    }),
    counter(
        "highwater_share_redriven_records_total",
        GROUP_AND_TOPIC,
        "Finished records that a redrive has made available again.",
        |scrape, out| scrape.share_counters(out, &[], |counters| counters.redriven),
    ),
    counter(
        "highwater_share_deleted_records_total",
        GROUP_AND_TOPIC,
        "Records that were deleted from the log before a share group had finished them.",
        |scrape, out| scrape.share_counters(out, &[], |counters| counters.deleted),
    )
    .alerts(
        "UnfinishedRecordsDeleted",
        // The series may begin above zero, since a leader finds the gap when it loads the group.
        "increase($[15m]) > 0 or ($ > 0 unless $ offset 15m)",
        "1m",
        "Records of topic {{ $labels.topic }} were deleted before share group {{ $labels.group }} had finished \
         them. Raise the topic's retention, or add consumers.",
    ),
    counter(
        "highwater_share_future_timestamps_total",
        GROUP_AND_TOPIC,
        "Records whose timestamps were too far ahead to count `share.delivery.delay.ms` from.",
        |scrape, out| scrape.share_counters(out, &[], |counters| counters.future_timestamps),
    ),
    gauge("highwater_share_sessions", &[], "Open share sessions.", |scrape, out| {
        scrape.gauge(out, Gauge::ShareSessions)
    }),
    gauge("highwater_audit_records_pending", &[], "Audit records that wait for the audit topic.", |scrape, out| {
        out.put(&[], scrape.audit.journal.lock().pending());
    }),
    counter(
        "highwater_audit_records_dropped_total",
        &[],
        "Audit records that were logged, but will not reach the audit topic.",
        |scrape, out| out.put(&[], scrape.audit.journal.lock().dropped()),
    ),
    counter(
        "highwater_audit_unsynced_changes_total",
        &[],
        "Changes that went on before their audit records were durable, because the disk failed or hung.",
        |scrape, out| out.put(&[], scrape.audit.durability.unsynced_changes()),
    ),
    counter(
        "highwater_store_requests_total",
        &["operation"],
        "Completed requests to the store of tiered topics: put, get, list, or delete of up to 1,000 objects.",
        |scrape, out| {
            for (operation, counts) in scrape.store.counts() {
                out.put(&[operation], counts.requests);
            }
        },
    ),
    counter(
        "highwater_store_errors_total",
        &["operation"],
        "Requests to the store of tiered topics that failed, timed out or found no object.",
        |scrape, out| {
            for (operation, counts) in scrape.store.counts() {
                out.put(&[operation], counts.errors);
            }
        },
    ),
    counter(
        "highwater_store_bytes_total",
        &["operation"],
        "Bytes written to and read from the store of tiered topics.",
        |scrape, out| {
            for (operation, counts) in scrape.store.counts() {
                out.put(&[operation], counts.bytes);
            }
        },
    ),
    counter(
        "highwater_rest_rejections_total",
        &["resource"],
        "Requests to the REST proxy or the console that got a 503 for lack of memory or of a worker.",
        |scrape, out| {
            for (resource, count) in scrape.rest_rejections.by_resource() {
                out.put(&[resource], count);
            }
        },
    ),
    gauge(
        "highwater_group_partition_lag_records",
        GROUP_AND_PARTITION,
        "Consumer lag in records, by partition.",
        |it, out| {
            it.lags.iter().for_each(|lag| it.of_partition(out, &[&lag.group], lag.partition, lag.records));
        },
    ),
    gauge(
        "highwater_group_partition_lag_seconds",
        GROUP_AND_PARTITION,
        "Consumer lag in seconds, by partition.",
        |it, out| {
            it.lags.iter().for_each(|lag| it.of_partition(out, &[&lag.group], lag.partition, lag.time.as_secs_f64()));
        },
    ),
    gauge(
        "highwater_share_partition_lag_records",
        GROUP_AND_PARTITION,
        "Records that a share group has not finished, by partition.",
        |scrape, out| {
            for lag in scrape.share_lags {
                scrape.of_partition(out, &[&lag.group], lag.partition, lag.backlog.lag);
            }
        },
    ),
    gauge(
        "highwater_share_partition_oldest_unfinished_seconds",
        GROUP_AND_PARTITION,
        "Age of a share group's oldest unfinished record, by partition.",
        |scrape, out| {
            for lag in scrape.share_lags {
                scrape.of_partition(out, &[&lag.group], lag.partition, lag.to_lag().time.as_secs_f64());
            }
        },
    ),
    gauge("kafka_log_log_size", PARTITION, "Size of a replica's log, in bytes.", |it, out| {
        it.logs(out, |log| log.bytes)
    }),
    gauge("kafka_log_log_logstartoffset", PARTITION, "Log start offset of a replica.", |it, out| {
        it.logs(out, |log| log.start)
    }),
    gauge(
        "kafka_log_log_logendoffset",
        PARTITION,
        "Log end offset of a replica: the offset of its next record.",
        |it, out| it.logs(out, |log| log.end),
    ),
];

const CLIENT: &[&str] = &["user", "client_id"];
const PARTITION: &[&str] = &["topic", "partition"];
const GROUP_AND_TOPIC: &[&str] = &["group", "topic"];
const GROUP_AND_PARTITION: &[&str] = &["group", "topic", "partition"];

/// The response to a scrape.
pub(super) fn render(scrape: &Scrape<'_>) -> String {
    let mut text = String::new();
    for metric in METRICS.iter().filter(|metric| scrape.with_partitions || !metric.is_by_partition()) {
        let family = Family::begin(&mut text, metric.name, metric.kind, metric.help);
        (metric.samples)(scrape, &mut Series { family, labels: metric.labels });
    }
    text
}

impl Metric {
    /// Whether it has a series for each partition.
    pub fn is_by_partition(&self) -> bool {
        self.labels.contains(&"partition")
    }

    const fn alerts(
        self,
        name: &'static str,
        condition: &'static str,
        lasting: &'static str,
        summary: &'static str,
    ) -> Self {
        Self { alert: Some(Alert { name, condition, lasting, summary }), ..self }
    }
}

type Samples = fn(&Scrape<'_>, &mut Series<'_>);

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str, samples: Samples) -> Metric {
    Metric { name, kind: Kind::Gauge, labels, help, alert: None, samples }
}

const fn counter(name: &'static str, labels: &'static [&'static str], help: &'static str, samples: Samples) -> Metric {
    Metric { kind: Kind::Counter, ..gauge(name, labels, help, samples) }
}

const fn times(name: &'static str, labels: &'static [&'static str], help: &'static str, samples: Samples) -> Metric {
    Metric { kind: Kind::Histogram, ..gauge(name, labels, help, samples) }
}
