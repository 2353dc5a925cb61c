//! Random bytes from the kernel: the core has none of its own.

/// A secret random seed.
///
/// # Errors
/// `getrandom` fails.
pub fn seed<const BYTES: usize>() -> std::io::Result<[u8; BYTES]> {
    let mut seed = [0; BYTES];
    getrandom::getrandom(&mut seed)?;
    Ok(seed)
}
