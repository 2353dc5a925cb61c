//! The names of partition directories.
//!
//! `partitions/<topic>-<partition>.<topic id>`: the name is for operators, and the id gives a recreated topic a
//! different directory. A directory whose removal has begun ends in `.deleted`, preceded by a number if that name is
//! taken.

use highwater_base::ids::{PartitionId, PartitionIndex, TopicId};

use crate::disk::LogPath;

/// The directory that holds all partition directories.
pub const PARTITIONS: &str = "partitions";

const DELETED: &str = ".deleted";
const NAME_BYTES_MAX: usize = 180;

/// The directory of one partition. A topic name that is too long for a file name is shortened; the id keeps it unique.
pub fn path_of(topic: &str, partition: PartitionId) -> LogPath {
    let name = &topic[..topic.len().min(NAME_BYTES_MAX)];
    LogPath::root().join(PARTITIONS).join(&format!("{name}-{}.{}", partition.index, partition.topic))
}

/// The names that a directory may get before it is removed: it takes the first that no other one has.
pub fn deleted(directory: &LogPath) -> impl Iterator<Item = LogPath> {
    let numbers = std::iter::once(String::new()).chain((1..u32::MAX).map(|number| format!(".{number}")));
    numbers.map(move |number| {
        let name = format!("{}{number}{DELETED}", directory.name());
        LogPath::root().join(PARTITIONS).join(&name)
    })
}

/// Whether the removal of the directory `name` has begun.
pub fn is_deleted(name: &str) -> bool {
    name.ends_with(DELETED)
}

/// The partition whose directory is called `name`.
pub fn parse(name: &str) -> Option<PartitionId> {
    let name = name.strip_suffix(DELETED).map_or(name, without_number);
    let (readable, id) = name.rsplit_once('.')?;
    let (_, index) = readable.rsplit_once('-')?;
    let canonical = id.len() == 32 && id.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let topic = TopicId(u128::from_str_radix(id, 16).ok().filter(|_| canonical)?);
    let index = PartitionIndex(index.parse().ok().filter(|&index: &i32| index >= 0)?);
    Some(PartitionId { topic, index })
}

/// A name that was taken already has got a number, which is shorter than an id.
fn without_number(name: &str) -> &str {
    let numbered = name.rsplit_once('.').filter(|(_, number)| number.len() <= 10 && number.parse::<u32>().is_ok());
    numbered.map_or(name, |(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_names_its_partition() {
        let partition = PartitionId { topic: TopicId(0xabc), index: PartitionIndex(12) };
        for topic in ["orders", "a.b-c_d", "-", &"x".repeat(249)] {
            let path = path_of(topic, partition);
            assert_eq!(parse(path.name()), Some(partition), "{path}");
            assert!(!is_deleted(path.name()));
            let aside: Vec<_> = deleted(&path).take(3).collect();
            assert!(aside[0] != aside[1] && aside[1] != aside[2], "{aside:?}");
            for aside in aside {
                assert_eq!(parse(aside.name()), Some(partition), "{aside}");
                assert!(is_deleted(aside.name()) && aside.name().len() <= 255 - 9);
            }
        }
    }

    #[test]
    fn other_names_are_no_partitions() {
        for name in ["", "lost+found", "orders-0", "orders-0.12", "orders-x.00000000000000000000000000000abc"] {
            assert_eq!(parse(name), None, "{name}");
        }
    }
}
