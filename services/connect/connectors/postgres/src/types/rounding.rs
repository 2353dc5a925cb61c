//! The modes that give up digits, and the values that have such digits.

use highwater_connect_api::Config;
use highwater_connect_capture::types::DecimalMode;

use super::SqlType;

/// How a mode rounds the values of a column.
#[derive(Clone, Copy, Debug)]
pub enum Rounding {
    Milliseconds,
    Double,
}

impl Rounding {
    /// `None` if the configured mode keeps all digits of this type.
    pub fn new(ty: &SqlType, config: &Config) -> Option<Self> {
        match ty.name.as_str() {
            "time" | "timestamp" if config.string("time.precision.mode") == "connect" => Some(Self::Milliseconds),
            "numeric" if DecimalMode::new(config) == DecimalMode::Double => Some(Self::Double),
            _ => None,
        }
    }

    /// The key that chooses the mode.
    pub fn key(self) -> &'static str {
        match self {
            Self::Milliseconds => "time.precision.mode",
            Self::Double => "decimal.handling.mode",
        }
    }

    /// Whether a value, or an item of an array, becomes equal to another.
    pub fn changes(self, text: &str) -> bool {
        text.split(['{', ',', '}']).any(|item| match self {
            Self::Milliseconds => {
                let fraction = item.split_once('.').map_or("", |(_, fraction)| fraction);
                fraction.bytes().take_while(u8::is_ascii_digit).count() > 3 || item.starts_with("24:")
            }
            Self::Double => {
                let trimmed = if item.contains('.') { item.trim_end_matches('0').trim_end_matches('.') } else { item };
                let is_number = item.ends_with(|last: char| last.is_ascii_digit());
                is_number && item.parse::<f64>().is_ok_and(|number| number.to_string() != trimmed)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_with_further_digits_change() {
        for (rounding, kept, changed) in [
            (Rounding::Milliseconds, "0044-03-15 12:00:00.123 BC", "2030-01-01 12:00:00.1234"),
            (Rounding::Milliseconds, "00:00:00", "24:00:00"),
            (Rounding::Double, "9007199254740992", "9007199254740993"),
            (Rounding::Double, "{-0.10,100,Infinity,NULL}", "{1,0.100000000000000001}"),
        ] {
            assert!(!rounding.changes(kept) && rounding.changes(changed), "{changed}");
        }
    }
}
