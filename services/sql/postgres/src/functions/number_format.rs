//! `to_char` for numbers.

use super::date_template::{check_length, take, take_literal, unsupported};
use super::row::Row;
use super::value::Value;
use super::{Definition, strict};
use crate::types::Datum;
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("to_char(int4, text) text", to_char),
    strict("to_char(int8, text) text", to_char),
    strict("to_char(numeric, text) text", to_char),
    strict("to_char(float4, text) text", to_char),
    strict("to_char(float8, text) text", to_char),
];

/// Every pattern of PostgreSQL, so that none is taken for literal text.
const PATTERNS: &[&str] =
    &["9", "0", ".", ",", "D", "G", "FM", "MI", "SG", "SP", "S", "B", "C", "EEEE", "L", "PL", "PR", "RN", "TH", "V"];

#[derive(Default)]
struct Template {
    items: Vec<Item>,
    /// The prefix `FM`.
    is_compact: bool,
    /// The pattern `S` before the digits.
    shows_plus: bool,
    /// A `9` or a `0` for each digit before the point.
    whole: String,
    /// The same after the point, if there is one.
    fraction: Option<String>,
}

#[derive(PartialEq)]
enum Item {
    Digit,
    Point,
    Comma,
    /// The pattern `MI`.
    Minus,
    Literal(String),
}

/// A rounded number, without leading zeros.
struct Digits {
    is_negative: bool,
    whole: String,
    fraction: String,
}

impl Template {
    fn parse(mut rest: &str) -> Result<Self> {
        check_length(rest)?;
        let mut template = Self::default();
        while !rest.is_empty() {
            match PATTERNS.iter().copied().find(|pattern| take(&mut rest, pattern).is_some()) {
                Some(digit @ ("9" | "0")) => {
                    template.fraction.as_mut().unwrap_or(&mut template.whole).push_str(digit);
                    template.items.push(Item::Digit);
                }
                Some("." | "D") if template.fraction.is_none() && !template.whole.is_empty() => {
                    template.fraction = Some(String::new());
                    template.items.push(Item::Point);
                }
                Some("," | "G") if template.fraction.is_none() => template.items.push(Item::Comma),
                Some("FM") => template.is_compact = true,
                Some("MI") if !template.shows_plus => template.items.push(Item::Minus),
                Some("S") if template.whole.is_empty() => template.shows_plus = true,
                Some(other) => return Err(unsupported(other)),
                None => template.items.push(Item::Literal(take_literal(&mut rest))),
            }
        }
        Ok(template)
    }

    fn scale(&self) -> usize {
        self.fraction.as_ref().map_or(0, String::len)
    }

    /// A character for each digit and the point, with spaces before the number. Omitted decimals are left out.
    fn cells(&self, digits: &Digits) -> String {
        let width = self.whole.len();
        if digits.whole.len() > width {
            return format!("{}.{}", "#".repeat(width), "#".repeat(digits.fraction.len()));
        }

        let mut fraction = digits.fraction.as_str();
        if self.is_compact {
            let required = self.fraction.as_ref().map_or(0, |pattern| pattern.trim_end_matches('9').len());
            fraction = &fraction[..required.clamp(fraction.trim_end_matches('0').len(), fraction.len())];
        }
        let shown = self.whole.trim_start_matches('9').len().max(usize::from(fraction.is_empty()));
        let whole = format!("{:0>shown$}", digits.whole);
        let point = if digits.fraction.is_empty() { "" } else { "." };
        format!("{whole:>width$}{point}{fraction}")
    }

    fn render(&self, digits: &Digits) -> String {
        let padding = if self.is_compact { "" } else { " " };
        let minus = if digits.is_negative { "-" } else { padding };
        let sign = if self.shows_plus && !digits.is_negative { "+" } else { minus };
        // The sign directly precedes the first digit.
        let mut pending_sign = Some(if self.items.contains(&Item::Minus) { "" } else { sign });

        let cells = self.cells(digits);
        let mut cells = cells.chars();
        let mut result = String::new();
        for item in &self.items {
            match item {
                Item::Digit | Item::Point => match cells.next() {
                    Some(' ') => result += padding,
                    cell => {
                        result.extend(pending_sign.take());
                        result.extend(cell);
                    }
                },
                Item::Comma => result += if pending_sign.is_some() { padding } else { "," },
                Item::Minus => result += minus,
                Item::Literal(text) => result += text,
            }
        }
        result
    }
}

impl Digits {
    /// Rounds half away from zero.
    fn of_decimal(text: &str, scale: usize) -> Self {
        let unsigned = text.trim_start_matches('-');
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let mut digits = format!("0{whole}{fraction:0<scale$.scale$}");

        if fraction.as_bytes().get(scale) >= Some(&b'5') {
            let last = digits.trim_end_matches('9').len() - 1;
            let raised = char::from(digits.as_bytes()[last] + 1);
            digits = format!("{}{raised}{}", &digits[..last], "0".repeat(digits.len() - last - 1));
        }

        let (whole, fraction) = digits.split_at(digits.len() - scale);
        Self {
            is_negative: text.starts_with('-') && digits.contains(|digit| digit != '0'),
            whole: whole.trim_start_matches('0').to_owned(),
            fraction: fraction.to_owned(),
        }
    }

    /// Omits the decimals that exceed the precision of the type.
    fn of_float(number: f64, precision: u32, scale: usize) -> Result<Self> {
        if !number.is_finite() {
            return Err(SqlState::FEATURE_NOT_SUPPORTED.error("to_char supports only finite numbers"));
        }
        let scale = scale.min((precision as usize).saturating_sub(format!("{:.0}", number.abs()).len()));
        Ok(Self { is_negative: number.is_sign_negative(), ..Self::of_decimal(&format!("{number:.scale$}"), scale) })
    }
}

fn to_char<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let template = Template::parse(row.text(1))?;
    let digits = match row.datum(0)? {
        Some(Datum::Float32(number)) => Digits::of_float(number.into(), f32::DIGITS, template.scale())?,
        Some(Datum::Float64(number)) => Digits::of_float(number, f64::DIGITS, template.scale())?,
        Some(exact) => Digits::of_decimal(&exact.into_text()?, template.scale()),
        None => return Ok(Value::Null),
    };
    Ok(template.render(&digits).into())
}
