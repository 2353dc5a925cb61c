//! Byte counts for people. A kB is 1,024 bytes and an MB 1,024 kB, as in Kafka's tools.

const UNITS: [&str; 5] = ["B", "kB", "MB", "GB", "TB"];
const STEP: u64 = 1024;

/// A size with a unit, such as `1.5 GB`.
pub fn format_size(bytes: u64) -> String {
    let power = bytes.max(1).ilog(STEP).min(UNITS.len() as u32 - 1);
    match power {
        0 => format!("{bytes} B"),
        _ => format!("{:.1} {}", bytes as f64 / STEP.pow(power) as f64, UNITS[power as usize]),
    }
}

/// A whole number of bytes, or of a unit such as `MB`, `MiB` or `M`, in any case.
pub fn parse_size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|it: char| !it.is_ascii_digit()).unwrap_or(text.len()));
    let power = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 1,
        "m" | "mb" | "mib" => 2,
        "g" | "gb" | "gib" => 3,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(STEP.pow(power))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_units() {
        for (bytes, text) in [(0, "0 B"), (1023, "1023 B"), (1536, "1.5 kB"), (50 << 20, "50.0 MB")] {
            assert_eq!(format_size(bytes), text);
        }
        assert!(format_size(u64::MAX).ends_with(" TB"));
        for (text, bytes) in [("7", 7), ("2kB", 2048), ("50 MiB", 50 << 20), ("1g", 1 << 30)] {
            assert_eq!(parse_size(text), Some(bytes), "{text}");
        }
        for wrong in ["", "MB", "-1", "1.5MB", "1Mbit", "99999999999999GB"] {
            assert_eq!(parse_size(wrong), None, "{wrong}");
        }
    }
}
