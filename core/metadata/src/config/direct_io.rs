//! The settings of direct I/O.

/// The keys `log.direct.io.*` of a broker that has direct I/O enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectIoConfig {
    /// `log.direct.io.min.bytes`.
    pub bytes_min: u64,
    /// `log.direct.io.cache.bytes`.
    pub cache_bytes: u64,
    /// `log.direct.io.spare.bytes`.
    pub spare_bytes: u64,
}
