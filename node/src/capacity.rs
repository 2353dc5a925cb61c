//! Fits the defaults that grow with the number of shards to the machine or container. A key that is set stays as it is.

use std::fs;
use std::path::Path;
use std::thread;

use highwater_core::config::BrokerConfig;
use highwater_core::limits::REQUEST_BYTES_MAX;
use slog::{Logger, info};

use crate::disk::Descriptors;

/// The most shards that a broker has by default.
const SHARDS_MAX: u64 = 128;

/// The memory for the budgets that all shards share, such as unread responses. docs/sizing.md adds them up.
const SHARED_MEMORY_BYTES: u64 = 1 << 30;

/// The memory for the smallest budgets of a shard, which docs/sizing.md adds up too.
const MEMORY_BYTES_PER_SHARD: u64 = 768 << 20;

/// A request's expanded size may be one part in so many of its shard's memory. Its handler takes up to eight parts.
const EXPANDED_ONE_IN: u64 = 16;

/// Waiting requests may hold one part in so many of their shard's memory.
const WAITING_ONE_IN: u64 = 6;

/// The descriptors for each shard, which cover its connections to and from eight other nodes.
const DESCRIPTORS_PER_SHARD: u64 = 256;

/// The default size of the WALs of all shards together, at most.
const WAL_BYTES_MAX: u64 = 1 << 30;

/// What the process may use.
#[derive(Clone, Copy, Debug)]
struct Capacity {
    cores: u64,
    memory_bytes: u64,
    descriptors: u64,
}

/// Returns the number of data shards, and sizes their WALs and their memory for requests.
pub fn fit(config: &mut BrokerConfig, log: &Logger) -> u16 {
    let capacity = Capacity {
        cores: thread::available_parallelism().map_or(1, |cores| cores.get() as u64),
        memory_bytes: memory_bytes(Path::new("/")).unwrap_or(u64::MAX),
        descriptors: Descriptors::of_process().max(),
    };
    let shards = match config.num_shards {
        0 => default_shards(capacity, log),
        shards => shards,
    };

    fit_wal(config, shards);
    fit_requests(config, capacity.memory_bytes_for_shards() / u64::from(shards));
    shards
}

fn default_shards(capacity: Capacity, log: &Logger) -> u16 {
    let shards = capacity.shards();
    if u64::from(shards) < capacity.cores {
        info!(log, "there are fewer shards than cores, to fit the memory and ulimit -n; num.shards sets their number";
            "shards" => shards, "memory_bytes" => capacity.memory_bytes, "descriptors" => capacity.descriptors);
    }
    shards
}

fn fit_wal(config: &mut BrokerConfig, shards: u16) {
    if !config.settings.contains_key("log.write.ahead.bytes") {
        config.log_write_ahead_bytes = config.log_write_ahead_bytes.min(WAL_BYTES_MAX / u64::from(shards));
    }
}

/// A shard with less than [`MEMORY_BYTES_PER_SHARD`] still serves requests for 100,000 partitions.
fn fit_requests(config: &mut BrokerConfig, shard_memory_bytes: u64) {
    let memory_bytes = shard_memory_bytes.max(MEMORY_BYTES_PER_SHARD);
    let part = |one_in: u64| usize::try_from(memory_bytes / one_in).unwrap_or(usize::MAX);

    config.waiting_request_bytes_max = part(WAITING_ONE_IN);

    // Many configurations spell out Kafka's default, so only a larger value asks for larger requests.
    if config.socket_request_max_bytes <= REQUEST_BYTES_MAX {
        config.request_expanded_bytes_max = config.request_expanded_bytes_max.min(part(EXPANDED_ONE_IN));
    }
}

impl Capacity {
    fn memory_bytes_for_shards(self) -> u64 {
        self.memory_bytes.saturating_sub(SHARED_MEMORY_BYTES)
    }

    fn shards(self) -> u16 {
        let by_memory = self.memory_bytes_for_shards() / MEMORY_BYTES_PER_SHARD;
        let by_descriptors = self.descriptors / DESCRIPTORS_PER_SHARD;
        self.cores.min(by_memory).min(by_descriptors).clamp(1, SHARDS_MAX) as u16
    }
}

/// The machine's memory, or the lowest limit of the process's cgroups and their ancestors. `None` without `/proc`.
fn memory_bytes(root: &Path) -> Option<u64> {
    let meminfo = fs::read_to_string(root.join("proc/meminfo")).ok()?;
    let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"))?;
    let machine_bytes = total.trim().parse::<u64>().ok()?.saturating_mul(1024);

    let cgroups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    let limits = cgroups.lines().filter_map(|line| cgroup_limit(&root.join("sys/fs/cgroup"), line));
    Some(limits.fold(machine_bytes, u64::min))
}

/// The memory limit for a line of `/proc/self/cgroup`. A container may see its own cgroup at the top of the hierarchy,
/// whatever the line's path.
fn cgroup_limit(mounts: &Path, line: &str) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(":/")?;
    let (hierarchy, file) = match controllers {
        "" => (mounts.to_owned(), "memory.max"),
        "memory" => (mounts.join("memory"), "memory.limit_in_bytes"),
        _ => return None,
    };
    let limit_of = |cgroup: &Path| fs::read_to_string(hierarchy.join(cgroup).join(file)).ok()?.trim().parse().ok();
    Path::new(path).ancestors().filter_map(limit_of).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_scarcest_resource_decides_the_number_of_shards() {
        for cores in 1..=128 {
            let ample = Capacity { cores, memory_bytes: 97 * GIB, descriptors: 32_768 };
            for (capacity, expected) in [
                (ample, cores),
                (Capacity { memory_bytes: 4 * GIB, ..ample }, cores.min(4)),
                (Capacity { memory_bytes: GIB / 16, ..ample }, 1),
                (Capacity { descriptors: 1024, ..ample }, cores.min(4)),
                (Capacity { cores: 128 + cores, memory_bytes: u64::MAX, descriptors: u64::MAX }, 128),
            ] {
                assert_eq!(u64::from(capacity.shards()), expected, "{capacity:?}");
            }
        }
    }

    /// One request could take 800 MiB of a shard that had 256 MiB.
    #[test]
    fn the_budgets_of_the_default_shards_fit_the_memory() {
        for memory_bytes in (2..=256).map(|gib| gib * GIB) {
            for cores in 1..=128 {
                let capacity = Capacity { cores, memory_bytes, descriptors: u64::MAX };
                let shards = u64::from(capacity.shards());
                let mut config = BrokerConfig::default();
                fit_requests(&mut config, capacity.memory_bytes_for_shards() / shards);

                // Produce requests in progress and waiting, and other frames that arrive.
                let frames = 3 * config.queued_max_unsynced_bytes;
                let rows = 8 * config.request_expanded_bytes_max + config.waiting_request_bytes_max * 3 / 2;
                assert!(SHARED_MEMORY_BYTES + shards * (frames + rows as u64) <= memory_bytes, "{capacity:?}");
            }
        }
    }

    #[test]
    fn the_expanded_size_follows_the_memory_unless_larger_requests_are_configured() {
        for (request_bytes_max, shard_memory_bytes, expected_mib) in
            [("104857600", 0, 48), ("2000000", GIB, 64), ("104857600", 2 * GIB, 100), ("209715200", 0, 200)]
        {
            let pairs = [("socket.request.max.bytes", request_bytes_max, "the test")];
            let mut config = BrokerConfig::from_pairs(pairs).unwrap();
            fit_requests(&mut config, shard_memory_bytes);
            assert_eq!(config.request_expanded_bytes_max, expected_mib << 20);
        }
    }

    #[test]
    fn the_wals_of_all_shards_are_bounded_unless_their_size_is_set() {
        let default = BrokerConfig::default();
        let set = BrokerConfig::from_pairs([("log.write.ahead.bytes", "33554432", "the test")]).unwrap();
        for shards in 1..=128 {
            let [fitted, kept] = [&default, &set].map(|config| {
                let mut config = config.clone();
                fit_wal(&mut config, shards);
                config.log_write_ahead_bytes
            });

            assert!(fitted >= 8 << 20 && fitted * u64::from(shards) <= GIB, "{shards} shards");
            assert_eq!(fitted == default.log_write_ahead_bytes, shards <= 32);
            assert_eq!(kept, 32 << 20);
        }
    }

    #[test]
    fn the_lowest_limit_above_the_process_is_its_memory() {
        for (cgroups, limits, expected) in [
            ("0::/\n", &[("memory.max", "1000\n")][..], 1000),
            ("0::/pod/broker\n", &[("pod/broker/memory.max", "max\n"), ("pod/memory.max", "2000\n")], 2000),
            ("5:cpu:/\n4:memory:/docker/id\n", &[("memory/memory.limit_in_bytes", "3000\n")], 3000),
            ("4:memory:/\n", &[("memory/memory.limit_in_bytes", "9223372036854771712\n")], 8192),
            ("", &[], 8192),
        ] {
            let root = tempfile::tempdir().unwrap();
            let write = |path: &str, text: &str| {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            };
            write("proc/meminfo", "MemTotal:       8 kB\nMemFree:        1 kB\n");
            write("proc/self/cgroup", cgroups);
            for (file, limit) in limits {
                write(&format!("sys/fs/cgroup/{file}"), limit);
            }

            assert_eq!(memory_bytes(root.path()), Some(expected), "{cgroups}");
        }
    }
}
