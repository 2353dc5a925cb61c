//! Numbers as Java prints them.

use std::fmt::LowerExp;

use highwater_connect_api::model::Decimal;

#[inline]
pub(crate) fn write_integer(number: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// `Double.toString` and `Float.toString` as Java 19 specifies them: the fewest digits that identify the number.
pub(crate) fn write_float<F: zmij::Float + Into<f64> + LowerExp>(number: F, out: &mut Vec<u8>) {
    let wide: f64 = number.into();
    if wide.is_nan() {
        return out.extend_from_slice(b"NaN");
    }
    if wide.is_infinite() {
        return out.extend_from_slice(if wide < 0.0 { b"-Infinity" } else { b"Infinity" });
    }

    let mut buffer = zmij::Buffer::new();
    let shortest = buffer.format_finite(number);
    if wide == 0.0 || (1e-3..1e7).contains(&wide.abs()) {
        return out.extend_from_slice(shortest.as_bytes());
    }

    // Java never has fewer than two digits, and the second one of the smallest numbers is not 0.
    if wide.abs() < 1e-40 && !shortest.contains('.') {
        return write_scientific(&format!("{number:.1e}"), out);
    }
    write_scientific(shortest, out);
}

/// Rewrites a number that is not zero as `1.5E-7`.
fn write_scientific(text: &str, out: &mut Vec<u8>) {
    let unsigned = text.trim_start_matches('-');
    let (mantissa, exponent) = unsigned.split_once('e').unwrap_or((unsigned, "0"));

    // The point moves behind the first digit that is not 0, and the exponent makes up for that.
    let significant = mantissa.trim_start_matches(['0', '.']);
    let skipped_zeros = mantissa[..mantissa.len() - significant.len()].bytes().filter(|&byte| byte == b'0').count();
    let whole_digits = mantissa.find('.').unwrap_or(mantissa.len());
    let exponent: i32 = exponent.parse().expect("a float's exponent is a small integer");

    let (first, rest) = significant.trim_end_matches(['0', '.']).split_at(1);
    if text.starts_with('-') {
        out.push(b'-');
    }
    out.extend_from_slice(first.as_bytes());
    out.push(b'.');
    out.extend(rest.bytes().filter(|&byte| byte != b'.'));
    if rest.is_empty() {
        out.push(b'0');
    }
    out.push(b'E');
    write_integer(exponent + whole_digits as i32 - skipped_zeros as i32 - 1, out);
}

/// `BigDecimal.toString`.
pub(crate) fn write_decimal(number: &Decimal, out: &mut Vec<u8>) {
    let mut buffer = itoa::Buffer::new();
    let large;
    let signed = match number.unscaled() {
        Some(small) => buffer.format(small),
        None => {
            large = unscaled_text(number);
            &large
        }
    };
    let digits = signed.trim_start_matches('-').as_bytes();
    if signed.starts_with('-') {
        out.push(b'-');
    }

    // The power of ten of the first digit decides the notation.
    let exponent = digits.len() as i32 - 1 - number.scale();
    let is_scientific = number.scale() < 0 || exponent < -6;
    if !is_scientific && exponent < 0 {
        out.extend_from_slice(&b"0.00000"[..1 + exponent.unsigned_abs() as usize]);
        return out.extend_from_slice(digits);
    }

    let (whole, fraction) = digits.split_at(if is_scientific { 1 } else { exponent as usize + 1 });
    out.extend_from_slice(whole);
    if !fraction.is_empty() {
        out.push(b'.');
    }
    out.extend_from_slice(fraction);
    if is_scientific {
        out.extend_from_slice(if exponent < 0 { b"E" } else { b"E+" });
        write_integer(exponent, out);
    }
}

fn unscaled_text(number: &Decimal) -> String {
    Decimal::from_be_bytes(&number.to_be_bytes(), 0).expect("the digits are those of a decimal").to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(write: impl FnOnce(&mut Vec<u8>)) -> String {
        let mut out = Vec::new();
        write(&mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn floats_switch_notation_where_java_does() {
        for expected in ["-0.0", "0.001", "9.99E-4", "9999999.0", "1.0E7", "-1.2345678E7", "1.0E22", "4.9E-324", "NaN"]
        {
            assert_eq!(text(|out| write_float(expected.parse::<f64>().unwrap(), out)), expected);
        }
        for expected in ["0.1", "0.001", "1.0E-4", "3.4028235E38", "1.4E-45", "-Infinity"] {
            assert_eq!(text(|out| write_float(expected.parse::<f32>().unwrap(), out)), expected);
        }
    }

    #[test]
    fn decimals_switch_notation_where_java_does() {
        let long = format!("-{}.5", "9".repeat(50));
        for expected in ["0", "0.00", "-12.50", "0.000001", "1E-7", "-1.20E-7", "0E-10", "1.2E+3", "0E+2", &long] {
            assert_eq!(text(|out| write_decimal(&expected.parse().unwrap(), out)), expected);
        }
    }
}
