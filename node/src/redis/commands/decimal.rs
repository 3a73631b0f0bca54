//! The arithmetic of INCRBYFLOAT.
//!
//! Redis adds 80-bit floats and writes 17 decimal places. Fixed-point numbers with as many places are at least as
//! exact; only numbers above 10^21 need floats.

use crate::redis::reply::Reply;

const PLACES: u32 = 17;
const ONE: u128 = 10_u128.pow(PLACES);

/// The sum of two numbers, without an exponent or trailing zeros.
pub(super) fn add(left: &[u8], right: &[u8]) -> Result<String, Reply> {
    let (left, left_float) = parse(left)?;
    let (right, right_float) = parse(right)?;
    if let Some(sum) = left.zip(right).and_then(|(left, right)| left.checked_add(right)) {
        let sign = if sum < 0 { "-" } else { "" };
        let size = sum.unsigned_abs();
        let text = format!("{sign}{}.{:0places$}", size / ONE, size % ONE, places = PLACES as usize);
        return Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned());
    }
    let sum = left_float + right_float;
    if !sum.is_finite() {
        return Err(Reply::error("ERR increment would produce NaN or Infinity"));
    }
    Ok(sum.to_string())
}

/// The number in fixed point if it fits, and as a float.
fn parse(word: &[u8]) -> Result<(Option<i128>, f64), Reply> {
    let text = std::str::from_utf8(word).unwrap_or_default();
    let float = text.parse::<f64>().ok().filter(|number| number.is_finite());
    Ok((fixed_point(text), float.ok_or_else(|| Reply::error("ERR value is not a valid float"))?))
}

fn fixed_point(text: &str) -> Option<i128> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: i128 = [whole, fraction].concat().parse().ok()?;
    let shift = i64::from(exponent.parse::<i32>().ok()?) + i64::from(PLACES) - fraction.len() as i64;
    let factor = u32::try_from(shift.abs()).ok().and_then(|shift| 10_i128.checked_pow(shift));
    match factor {
        _ if shift >= 0 => digits.checked_mul(factor?),
        Some(factor) => Some(digits.checked_add(digits.signum() * factor / 2)? / factor),
        None => Some(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_are_written_as_redis_writes_them() {
        for (left, right, sum) in [
            ("0.1", "0.2", "0.3"),
            ("10.5", ".1", "10.6"),
            ("3.0e3", "+2E2", "3200"),
            ("-0.0", "0", "0"),
            ("1", "-1.5", "-0.5"),
            ("1234567890123456", "1", "1234567890123457"),
            ("9223372036854775807", "-1", "9223372036854775806"),
            ("0", "1e-7", "0.0000001"),
            ("1e-300", "6e-18", "0.00000000000000001"),
            ("1e22", "1e22", "20000000000000000000000"),
        ] {
            assert_eq!(add(left.as_bytes(), right.as_bytes()).as_deref(), Ok(sum), "{left} + {right}");
        }
        assert!(
            ["", " 1", "inf", "nan", "1x", "1e308"]
                .iter()
                .all(|text| add(b"1e308", text.as_bytes()).is_err())
        );
    }
}
