//! Arithmetic and comparisons of integers, without a [`Value`] for each intermediate result.
//!
//! Invariant: a shortcut has the result of its call, or none. NULL, an overflow and a division by zero have none, so
//! the functions alone define what happens then.

use highwater_sql_syntax::Type;

use super::{Compiled, Node};
use crate::{Expr, Value, value};

/// A call of an operator on integers.
pub(super) struct Shortcut {
    /// A truth is 0 or 1.
    operator: fn(i64, i64) -> Option<i64>,
    operands: [Operand; 2],
    ty: Type,
}

enum Operand {
    Column(usize),
    Constant(i64),
    Call(Box<Shortcut>),
}

impl Shortcut {
    /// Takes over the shortcuts of the call's arguments, so that a NULL does not try them again at each level.
    pub fn of(name: &str, call: &Expr, args: &mut [Compiled]) -> Option<Self> {
        let operator = operator_named(name)?;
        let [left, right] = args else { return None };
        let has_integers = call.args.iter().all(|arg| matches!(arg.ty, Type::Int | Type::BigInt));
        if !has_integers || !matches!(call.ty, Type::Boolean | Type::Int | Type::BigInt) {
            return None;
        }
        Some(Self { operator, operands: [Operand::take(left)?, Operand::take(right)?], ty: call.ty.clone() })
    }

    #[inline]
    pub fn value(&self, row: &[Value]) -> Option<Value> {
        let number = self.number(row)?;
        Some(match self.ty {
            Type::Boolean => Value::Boolean(number == 1),
            Type::Int => Value::Int32(number as i32),
            _ => Value::Int64(number),
        })
    }

    #[inline]
    pub fn holds(&self, row: &[Value]) -> Option<bool> {
        Some(self.number(row)? == 1 && matches!(self.ty, Type::Boolean))
    }

    fn number(&self, row: &[Value]) -> Option<i64> {
        let [left, right] = &self.operands;
        let number = (self.operator)(left.number(row)?, right.number(row)?)?;
        (!matches!(self.ty, Type::Int) || i32::try_from(number).is_ok()).then_some(number)
    }
}

impl Operand {
    fn take(arg: &mut Compiled) -> Option<Self> {
        match &mut arg.0 {
            Node::Column(position) => Some(Self::Column(*position)),
            Node::Constant(constant) => value::integer(constant).map(Self::Constant),
            Node::Eager(call) => Some(Self::Call(call.shortcut.take()?.into())),
            Node::Variable(_) | Node::Lazy(..) => None,
        }
    }

    #[inline(always)]
    fn number(&self, row: &[Value]) -> Option<i64> {
        match self {
            Self::Column(position) => value::integer(row.get(*position)?),
            Self::Constant(number) => Some(*number),
            Self::Call(call) => call.number(row),
        }
    }
}

fn operator_named(name: &str) -> Option<fn(i64, i64) -> Option<i64>> {
    let operator: fn(i64, i64) -> Option<i64> = match name {
        "+" => i64::checked_add,
        "-" => i64::checked_sub,
        "*" => i64::checked_mul,
        "/" => i64::checked_div,
        "%" => i64::checked_rem,
        "=" => |left, right| Some((left == right).into()),
        "<>" => |left, right| Some((left != right).into()),
        "<" => |left, right| Some((left < right).into()),
        "<=" => |left, right| Some((left <= right).into()),
        ">" => |left, right| Some((left > right).into()),
        ">=" => |left, right| Some((left >= right).into()),
        _ => return None,
    };
    Some(operator)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::{Context, Environment, Op};

    struct Fixed;

    impl Environment for Fixed {
        fn now_ms(&self) -> i64 {
            0
        }

        fn random(&self) -> u64 {
            0
        }
    }

    /// Evaluates `(a - b) OPERATOR b` with and without its shortcut, for all pairs of some numbers and NULL.
    fn check(operator: &str, result: &Type, ty: &Type, numbers: &[Value]) {
        let column = |position| Expr::leaf(Op::Column(position, String::new()), ty.clone());
        let difference = Expr::apply("-", ty.clone(), vec![column(0), column(1)]);
        let expr = Expr::apply(operator, result.clone(), vec![difference, column(1)]);

        let context = Context { environment: Arc::new(Fixed), subqueries: Vec::new() };
        let [fast, mut plain] = [(); 2].map(|()| Compiled::new(&expr, &context).unwrap());
        assert!(Operand::take(&mut plain).is_some(), "{operator} has a shortcut");

        let values = [numbers, &[Value::Null]].concat();
        for left in &values {
            for right in &values {
                let row = [left.clone(), right.clone()];
                assert_eq!(fast.eval(&row), plain.eval(&row), "{operator} {row:?}");
                assert_eq!(fast.holds(&row), plain.holds(&row), "{operator} {row:?}");
            }
        }
    }

    #[test]
    fn a_shortcut_changes_no_result_and_no_error() {
        let ints = [i32::MIN, -7, -1, 0, 1, 2, 7, i32::MAX].map(Value::Int32);
        let bigints = [i64::MIN, -7, -1, 0, 1, 2, 7, i64::MAX].map(Value::Int64);
        for (ty, numbers) in [(Type::Int, ints), (Type::BigInt, bigints)] {
            for operator in ["+", "-", "*", "/", "%"] {
                check(operator, &ty, &ty, &numbers);
            }
            for operator in ["=", "<>", "<", "<=", ">", ">="] {
                check(operator, &Type::Boolean, &ty, &numbers);
            }
        }
    }
}
