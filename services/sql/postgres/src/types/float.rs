//! The text of floating-point numbers: the fewest digits that identify them.
//!
//! Rust's digits differ from PostgreSQL's in two cases. Of two candidates that are equally near, PostgreSQL takes the
//! even one. And it never takes one that is exactly halfway to the next floating-point number.

/// So many digits identify any `f64`.
const DIGITS_MAX: usize = 17;

/// A finite number without its sign, as its digits and the power of ten of the first.
struct Decimal {
    digits: String,
    exponent: i32,
}

pub(super) fn single_text(number: f32) -> String {
    text(number.into(), &format!("{:e}", number.abs()), f32::DIGITS, &|text| text.parse() == Ok(number.abs()))
}

pub(super) fn double_text(number: f64) -> String {
    text(number, &format!("{:e}", number.abs()), f64::DIGITS, &|text| text.parse() == Ok(number.abs()))
}

/// `precision` is the number of decimal digits that the type always keeps.
fn text(number: f64, shortest: &str, precision: u32, is_read_back: &dyn Fn(&str) -> bool) -> String {
    let sign = if number.is_sign_negative() && !number.is_nan() { "-" } else { "" };
    let Some(mut decimal) = Decimal::parse(shortest) else {
        return format!("{sign}{}", shortest.replace("inf", "Infinity"));
    };

    let count = decimal.digits.len();
    let is_large = decimal.exponent >= precision.cast_signed();
    if is_large || count > precision as usize {
        let rounded = |count: usize| format!("{:.1$e}", number.abs(), count - 1);
        let texts = [rounded(count), shortest.to_owned()].into_iter().chain((count + 1..=DIGITS_MAX).map(rounded));
        let mut candidates = texts.filter(|text| is_read_back(text)).filter_map(|text| Decimal::parse(&text));
        decimal = candidates.find(|candidate| !is_large || !candidate.is_halfway(is_read_back)).unwrap_or(decimal);
    }
    format!("{sign}{}", if is_large || decimal.exponent < -4 { decimal.scientific() } else { decimal.plain() })
}

impl Decimal {
    fn parse(scientific: &str) -> Option<Self> {
        let (mantissa, exponent) = scientific.split_once('e')?;
        Some(Self { digits: mantissa.replace('.', ""), exponent: exponent.parse().ok()? })
    }

    /// Whether a tiny step up or down is read as another number.
    fn is_halfway(&self, is_read_back: &dyn Fn(&str) -> bool) -> bool {
        let padded: i128 = format!("{:0<38}", self.digits).parse().expect("38 digits fit");
        [padded - 1, padded + 1].iter().any(|near| !is_read_back(&format!("{near}e{}", self.exponent - 37)))
    }

    fn scientific(&self) -> String {
        let (first, rest) = self.digits.split_at(1);
        format!("{first}{}{rest}e{:+03}", if rest.is_empty() { "" } else { "." }, self.exponent)
    }

    fn plain(&self) -> String {
        super::numeric::text(&self.digits, (self.digits.len() as i32 - 1 - self.exponent) as i8)
    }
}
