//! Random bytes from the kernel: the core has none of its own.

use rustix::rand::{GetRandomFlags, getrandom};

/// A secret random seed.
///
/// # Errors
/// `getrandom` fails.
pub fn seed<const BYTES: usize>() -> std::io::Result<[u8; BYTES]> {
    let mut seed = [0; BYTES];
    let filled = getrandom(&mut seed, GetRandomFlags::empty())?;
    assert_eq!(filled, BYTES, "the kernel fills a request of this size at once");
    Ok(seed)
}
