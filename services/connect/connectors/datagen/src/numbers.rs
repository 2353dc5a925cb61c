//! The properties `range` and `iteration`. They are computed in integers, so that steps of 0.1 stay exact.

use std::ops::Range;

use highwater_calendar::DAY_MS;
use highwater_connect_api::model::{Decimal, Kind, Value};
use highwater_connect_api::{Error, Result};
use highwater_formats::json::{Json, describe_kind};

use crate::annotations::{check_members, member};
use crate::random::Random;

/// The most digits of a number, so that sums and differences fit an `i128`.
const DIGITS_MAX: u32 = 36;
/// The digits of a float after the point.
const FLOAT_SCALE: i32 = 16;

pub(crate) struct Numbers {
    kind: Kind,
    sequence: Sequence,
}

/// Unscaled numbers.
enum Sequence {
    Uniform(Range<i128>),
    /// `span` is the distance at which it returns to `start`, and `lead` that of the first number.
    Steps {
        start: i128,
        step: i128,
        span: i128,
        lead: i128,
    },
}

impl Numbers {
    pub fn new(kind: &Kind, properties: &Json) -> Result<Self> {
        let sequence = match properties.get("iteration") {
            Some(iteration) => steps(kind, iteration)?,
            None => uniform(kind, member(properties, "range"))?,
        };
        Ok(Self { kind: kind.clone(), sequence })
    }

    pub fn generate(&self, random: &mut Random) -> Result<Value> {
        let number = match &self.sequence {
            Sequence::Uniform(range) => range.start + random.below(range.end.abs_diff(range.start)) as i128,
            Sequence::Steps { start, step, span, lead } => {
                let distance = step.abs().checked_mul(random.iteration.into());
                let distance = distance.ok_or_else(|| Error::data("the step of an iteration is too large"))?;
                start + step.signum() * ((distance % span + lead) % span)
            }
        };

        // The number is within the limits of its kind.
        let float = || format!("{number}e-{FLOAT_SCALE}").parse::<f64>().expect("this is the syntax of a float");
        Ok(match self.kind {
            Kind::Int32 => Value::Int32(number as i32),
            Kind::Date => Value::Date(number as i32),
            Kind::Time => Value::Time(number as i32),
            Kind::Timestamp => Value::Timestamp(number as i64),
            Kind::Float32 => Value::Float32(float() as f32),
            Kind::Float64 => Value::Float64(float()),
            Kind::Decimal { scale, .. } => Value::Decimal(Decimal::from_unscaled(number, scale)?),
            Kind::String => Value::String(number.to_string()),
            _ => Value::Int64(number as i64),
        })
    }
}

fn uniform(kind: &Kind, range: &Json) -> Result<Sequence> {
    check_members(range, "range", &["min", "max"])?;
    let is_fraction = matches!(kind, Kind::Float32 | Kind::Float64) && *range == Json::Null;
    let default = if is_fraction { 0..one(kind) } else { limits(kind) };

    let start = unscaled(kind, range, "min")?.unwrap_or(default.start);
    let end = unscaled(kind, range, "max")?.unwrap_or(default.end);
    if start < end { Ok(Sequence::Uniform(start..end)) } else { Err(Error::config("min must be below max")) }
}

fn steps(kind: &Kind, iteration: &Json) -> Result<Sequence> {
    check_members(iteration, "iteration", &["start", "restart", "step", "initial"])?;
    let number = |name| unscaled(kind, iteration, name);
    let limits = limits(kind);
    let start = number("start")?.filter(|start| limits.contains(start));
    let start = start.ok_or_else(|| Error::config("iteration needs a start that fits the type"))?;

    let restart = number("restart")?;
    let direction = restart.map_or(1, |restart| (restart - start).signum());
    let step = number("step")?.unwrap_or(direction * one(kind));
    let restart = restart.unwrap_or(if step > 0 { limits.end } else { limits.start });

    let span = (restart - start) * step.signum();
    let lead = (number("initial")?.unwrap_or(start) - start) * step.signum();
    if !(0..span).contains(&lead) {
        return Err(Error::config("step must lead from start to restart, with initial between them"));
    }
    Ok(Sequence::Steps { start, step, span, lead })
}

fn unscaled(kind: &Kind, object: &Json, name: &str) -> Result<Option<i128>> {
    let Some(json) = object.get(name) else { return Ok(None) };
    let exact = || json.as_number()?.as_str().parse::<Decimal>().ok()?.fit(None, scale(kind)).ok()?.unscaled();
    let limits = limits(kind);
    match exact().filter(|number| (limits.start..=limits.end).contains(number)) {
        None => {
            Err(Error::config(format_args!("{name} is not a number in the supported range of {}", describe_kind(kind))))
        }
        number => Ok(number),
    }
}

fn limits(kind: &Kind) -> Range<i128> {
    let with_digits = |digits| 1 - 10_i128.pow(digits)..10_i128.pow(digits);
    match kind {
        Kind::Int32 | Kind::Date => i32::MIN.into()..i128::from(i32::MAX) + 1,
        Kind::Time => 0..DAY_MS.into(),
        Kind::Float32 | Kind::Float64 => with_digits(DIGITS_MAX),
        Kind::Decimal { precision, .. } => with_digits(precision.unwrap_or(DIGITS_MAX).min(DIGITS_MAX)),
        _ => i64::MIN.into()..i128::from(i64::MAX) + 1,
    }
}

fn scale(kind: &Kind) -> i32 {
    match kind {
        Kind::Float32 | Kind::Float64 => FLOAT_SCALE,
        Kind::Decimal { scale, .. } => *scale,
        _ => 0,
    }
}

/// The number 1, unscaled.
fn one(kind: &Kind) -> i128 {
    10_i128.pow(scale(kind).unsigned_abs().min(DIGITS_MAX))
}
