//! The partitioners of Kafka and librdkafka, so that all clients send a key to the same partition.

/// How a record that names no partition gets one. The names are those of librdkafka's `partitioner`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    /// By the key's MurmurHash2, and at random without a key. The default of Java's client.
    #[default]
    Murmur2Random,
    /// By the key's MurmurHash2. A missing key counts as empty.
    Murmur2,
    /// By the key's CRC-32, and at random if the key is missing or empty. The default of librdkafka.
    ConsistentRandom,
    /// By the key's CRC-32. A missing key counts as empty.
    Consistent,
    /// By the key's FNV-1a, and at random without a key. The default of Sarama.
    Fnv1aRandom,
    /// By the key's FNV-1a. A missing key counts as empty.
    Fnv1a,
    /// At random.
    Random,
}

impl Partitioner {
    /// The partition of a key among `count`, or `None` if any will do.
    pub fn partition(self, key: Option<&[u8]>, count: usize) -> Option<usize> {
        let bytes = key.unwrap_or_default();
        match self {
            Self::Random => None,
            Self::Murmur2Random | Self::Fnv1aRandom if key.is_none() => None,
            Self::ConsistentRandom if bytes.is_empty() => None,
            Self::Murmur2Random | Self::Murmur2 => Some(partition_of_key(bytes, count)),
            Self::ConsistentRandom | Self::Consistent => Some(crc32fast::hash(bytes) as usize % count),
            Self::Fnv1aRandom | Self::Fnv1a => Some(fnv1a(bytes).cast_signed().unsigned_abs() as usize % count),
        }
    }
}

/// The partition of a key among `count`, as Kafka's default partitioner chooses it.
///
/// # Examples
/// ```
/// # use highwater_client_machine::partition_of_key;
/// // Adding partitions moves keys.
/// assert_eq!(partition_of_key(b"foobar", 3), 0);
/// assert_eq!(partition_of_key(b"foobar", 4), 2);
/// ```
pub fn partition_of_key(key: &[u8], count: usize) -> usize {
    assert!(count > 0, "a topic has at least one partition");
    (murmur2(key) & 0x7fff_ffff) as usize % count
}

fn fnv1a(data: &[u8]) -> u32 {
    const OFFSET_BASIS: u32 = 0x811c_9dc5;
    const PRIME: u32 = 0x0100_0193;
    data.iter().fold(OFFSET_BASIS, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(PRIME))
}

/// MurmurHash2 with Kafka's seed.
fn murmur2(data: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;
    let mut hash = SEED ^ data.len() as u32;
    let (words, rest) = data.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !rest.is_empty() {
        for (i, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * i);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_hash_as_in_the_java_client() {
        // The values of Kafka's own UtilsTest.
        let check = |key: &str, hash: i32| assert_eq!(murmur2(key.as_bytes()) as i32, hash, "{key:?}");
        check("21", -973_932_308);
        check("foobar", -790_332_482);
        check("a-little-bit-long-string", -985_981_536);
        check("a-little-bit-longer-string", -1_486_304_829);
        check("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971);
        check("abc", 479_470_107);
    }

    #[test]
    fn the_sign_of_a_hash_does_not_matter() {
        assert_eq!(partition_of_key(b"21", 7), ((-973_932_308_i32) & 0x7fff_ffff) as usize % 7);
    }
}
