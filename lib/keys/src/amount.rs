//! Error hints for values with a unit, such as `7 days` or `1GB`, in keys that take plain numbers.
//!
//! Such values are not accepted: Kafka's tools display and copy values verbatim, and "megabyte" is ambiguous.

/// The unit of a key, derived from its name, with its size in milliseconds or bytes.
struct Unit {
    /// The name suffixes of keys in this unit.
    suffixes: &'static [&'static str],
    plural: &'static str,
    size: i64,
    amounts: &'static [(&'static str, i64)],
}

const SECOND: i64 = 1000;
const MINUTE: i64 = 60 * SECOND;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;

/// Duration units by name prefix, longer prefixes first.
const DURATIONS: &[(&str, i64)] =
    &[("ms", 1), ("mil", 1), ("m", MINUTE), ("s", SECOND), ("h", HOUR), ("d", DAY), ("w", 7 * DAY)];

const SIZES: &[(&str, i64)] = &[
    ("kib", 1 << 10),
    ("mib", 1 << 20),
    ("gib", 1 << 30),
    ("tib", 1 << 40),
    ("k", 1_000),
    ("m", 1_000_000),
    ("g", 1_000_000_000),
    ("t", 1_000_000_000_000),
];

const UNITS: &[Unit] = &[
    Unit { suffixes: &[".ms"], plural: "milliseconds", size: 1, amounts: DURATIONS },
    Unit { suffixes: &[".seconds"], plural: "seconds", size: SECOND, amounts: DURATIONS },
    Unit { suffixes: &[".minutes"], plural: "minutes", size: MINUTE, amounts: DURATIONS },
    Unit { suffixes: &[".hours"], plural: "hours", size: HOUR, amounts: DURATIONS },
    Unit { suffixes: &[".bytes", ".size"], plural: "bytes", size: 1, amounts: SIZES },
];

/// The reason why a text is not a valid number, as the end of a sentence. Suggests the equivalent number if there is
/// one.
pub(crate) fn not_a_number(key: &str, text: &str) -> String {
    let Some(unit) = UNITS.iter().find(|unit| unit.suffixes.iter().any(|suffix| key.ends_with(suffix))) else {
        return "must be a whole number".to_owned();
    };
    let number = format!("must be a whole number of {}", unit.plural);
    match unit.equivalent(text) {
        Some(equivalent) => format!("{number}, such as {equivalent}"),
        None => number,
    }
}

impl Unit {
    fn equivalent(&self, text: &str) -> Option<i64> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let (amount, name) = text.split_at(digits);
        let name = name.trim().to_ascii_lowercase();
        let (_, size) = self.amounts.iter().find(|(beginning, _)| name.starts_with(beginning))?;
        let all = amount.parse::<i64>().ok()?.checked_mul(*size)?;
        (all % self.size == 0).then_some(all / self.size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_for_an_amount_with_a_unit_suggests_the_equivalent_number() {
        let check = |key, text, expected: &str| assert_eq!(not_a_number(key, text), expected, "{key}={text}");
        check("retention.ms", "7 days", "must be a whole number of milliseconds, such as 604800000");
        check("retention.ms", "7d", "must be a whole number of milliseconds, such as 604800000");
        check("log.retention.hours", "1 week", "must be a whole number of hours, such as 168");
        check("log.retention.hours", "90m", "must be a whole number of hours");
        check("segment.bytes", "1GB", "must be a whole number of bytes, such as 1000000000");
        check("segment.bytes", "1GiB", "must be a whole number of bytes, such as 1073741824");
        check("segment.bytes", "99999999999999999999GB", "must be a whole number of bytes");
        check("segment.bytes", "many", "must be a whole number of bytes");
        check("num.partitions", "six", "must be a whole number");
    }
}
