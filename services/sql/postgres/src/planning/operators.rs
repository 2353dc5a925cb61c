//! Operators, comparisons and the predicates that consist of keywords.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Like, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr as Syntax, UnaryOperator, Value};

use super::binder::Binder;
use super::calls::arguments_of;
use super::expression::{number, type_list};
use super::guards::{lazy_case, may_fail};
use super::limits::check_size;
use super::nodes;
use crate::dialect::arithmetic::{self, Arithmetic, operand_type};
use crate::dialect::{Typed, lists, math, numeric, unsupported};
use crate::syntax::tree::without_brackets;
use crate::{Error, Result, SqlState};

const DISTINCT: &str = "IS DISTINCT FROM";
/// The members of rows that are compared. Each adds a level to the expression.
const ROW_MEMBERS_MAX: usize = 64;

impl Binder<'_> {
    pub fn unary(&mut self, operator: UnaryOperator, operand: &Syntax) -> Result<Typed> {
        if operator == UnaryOperator::Not {
            return Ok(Typed::boolean(!self.condition(operand)?));
        }
        if let (UnaryOperator::Minus, Syntax::Value(constant)) = (operator, without_brackets(operand))
            && let Value::Number(digits, false) = &constant.value
        {
            return number(&format!("-{digits}"));
        }

        let value = self.expression(operand)?;
        match operator {
            UnaryOperator::Plus if value.ty.is_number() => Ok(value),
            UnaryOperator::Minus if value.ty.is_number() => Ok(arithmetic::negate(value)),
            UnaryOperator::BitwiseNot => self.operator("#", vec![value, Typed::constant((-1_i16).into())]),
            UnaryOperator::PGAbs => self.scalar_call("abs", vec![value]),
            UnaryOperator::PGSquareRoot => self.scalar_call("sqrt", vec![self.cast(value, &DataType::Float64.into())?]),
            UnaryOperator::PGCubeRoot => self.scalar_call("cbrt", vec![value]),
            other => self.operator(&other.to_string(), vec![value]),
        }
    }

    pub fn binary(&mut self, left: &Syntax, operator: &BinaryOperator, right: &Syntax) -> Result<Typed> {
        if matches!(right, Syntax::BinaryOp { op: BinaryOperator::StringConcat, .. })
            && symbol_of(operator).contains('~')
        {
            self.environment.notices.add("a ~ b || c is read as a ~ (b || c), unlike in PostgreSQL: add brackets");
        }

        match operator {
            BinaryOperator::And => self.logical(left, Operator::And, right),
            BinaryOperator::Or => self.logical(left, Operator::Or, right),
            other => self.infix(left, &symbol_of(other), right),
        }
    }

    pub fn predicate(&mut self, syntax: &Syntax) -> Result<Typed> {
        let (outcome, negated) = match syntax {
            Syntax::IsNull(operand) => (self.test_members(operand, Expr::is_null), false),
            Syntax::IsNotNull(operand) => (self.test_members(operand, Expr::is_not_null), false),
            Syntax::IsTrue(operand) => (self.test_truth(operand, Expr::is_true), false),
            Syntax::IsNotTrue(operand) => (self.test_truth(operand, Expr::is_not_true), false),
            Syntax::IsFalse(operand) => (self.test_truth(operand, Expr::is_false), false),
            Syntax::IsNotFalse(operand) => (self.test_truth(operand, Expr::is_not_false), false),
            Syntax::IsUnknown(operand) => (self.test_truth(operand, Expr::is_null), false),
            Syntax::IsNotUnknown(operand) => (self.test_truth(operand, Expr::is_not_null), false),
            Syntax::IsDistinctFrom(left, right) => (self.infix(left, DISTINCT, right), false),
            Syntax::IsNotDistinctFrom(left, right) => (self.infix(left, DISTINCT, right), true),
            Syntax::Between { expr, negated, low, high } => (self.between(expr, low, high), *negated),
            Syntax::InList { expr, list, negated } => (self.in_list(expr, list), *negated),
            Syntax::InSubquery { expr, subquery, negated } => {
                (self.compare_with_subquery(expr, "=", subquery, false), *negated)
            }
            Syntax::Exists { subquery, negated } => (self.exists(subquery), *negated),
            Syntax::AnyOp { left, compare_op, right, .. } => {
                (self.quantified(left, &symbol_of(compare_op), right, false), false)
            }
            Syntax::AllOp { left, compare_op, right } => {
                (self.quantified(left, &symbol_of(compare_op), right, true), false)
            }
            Syntax::Like { negated, any, expr, pattern, escape_char: None } => {
                (self.like(expr, if *negated { "!~~" } else { "~~" }, pattern, *any), false)
            }
            Syntax::ILike { negated, any, expr, pattern, escape_char: None } => {
                (self.like(expr, if *negated { "!~~*" } else { "~~*" }, pattern, *any), false)
            }
            other => return Err(unsupported(format_args!("the expression {other}"))),
        };
        if negated { Ok(Typed::boolean(!outcome?.expr)) } else { outcome }
    }

    pub fn operator(&mut self, symbol: &str, operands: Vec<Typed>) -> Result<Typed> {
        if let Some((operator, _)) = comparison(symbol) {
            let mut sides = self.comparables(symbol, operands)?;
            let right = sides.remove(1);
            let left = sides.remove(0);
            // The optimiser would apply one join's equality of NULL to the joins next to it.
            if symbol == DISTINCT && left.as_literal().is_none() && right.as_literal().is_none() {
                return Ok(Typed::boolean(lists::join_key(vec![left]).not_eq(lists::join_key(vec![right]))));
            }
            return Ok(Typed::boolean(binary_expr(left, operator, right)));
        }

        let own = match (symbol, Arithmetic::of_symbol(symbol), &operands[..]) {
            (_, Some(operation), [_, _]) => operation.plan(&operands)?,
            ("^", ..) => math::plan("power", &operands)?,
            ("~~" | "~~*" | "!~~" | "!~~*", _, [text, pattern]) => like(symbol, text, pattern),
            (_, _, [_, _]) => math::bitwise(symbol, &operands)?,
            _ => None,
        };
        match own {
            Some(value) => Ok(value),
            None => self.overload(symbol, &operands)?.ok_or_else(|| undefined_operator(symbol, &operands)),
        }
    }

    /// An expression that Arrow orders as PostgreSQL orders the value.
    pub fn comparable(&mut self, value: Typed) -> Result<Expr> {
        let operands = [value];
        let key = match operands[0].ty.name() {
            "json" => None,
            "interval" | "jsonb" => self.overload("_sort_key", &operands)?,
            _ => return Ok(operands[0].expr.clone()),
        };
        key.map(|key| key.expr).ok_or_else(|| undefined_operator("=", &operands))
    }

    /// Prepares values to be compared with each other.
    pub fn comparables(&mut self, symbol: &str, values: Vec<Typed>) -> Result<Vec<Expr>> {
        let mut ty = operand_type(&values).ok_or_else(|| undefined_operator(symbol, &values))?;
        if ty.name() == "varchar" {
            ty = DataType::Utf8.into();
        }

        let mut exprs = Vec::new();
        for value in values {
            if matches!(symbol, "<" | "<=" | ">" | ">=") {
                self.mark_ordered(&value);
            }
            // A column whose values do not change stays bare, for seeks and lookups.
            let value = if value.ty.data == ty.data && !value.is_untyped() { value } else { self.cast(value, &ty)? };
            exprs.push(self.comparable(value)?);
        }
        Ok(exprs)
    }

    /// The members of a written row, or else the value itself.
    pub fn row_members(&mut self, syntax: &Syntax) -> Result<Vec<Typed>> {
        match without_brackets(syntax) {
            Syntax::Tuple(members) => self.expressions(members),
            other => arguments_of(other, "row")
                .unwrap_or(vec![other])
                .into_iter()
                .map(|member| self.expression(member))
                .collect(),
        }
    }

    pub fn compare_rows(&mut self, symbol: &str, left: Vec<Typed>, right: Vec<Typed>) -> Result<Typed> {
        if left.len() != right.len() || !(1..=ROW_MEMBERS_MAX).contains(&left.len()) {
            let message = format!("compared rows must have the same number of columns, up to {ROW_MEMBERS_MAX}");
            return Err(SqlState::SYNTAX_ERROR.error(message));
        }
        let mut pairs = left.into_iter().zip(right).map(|(left, right)| vec![left, right]).rev();
        let mut outcome = self.operator(symbol, pairs.next().expect("the rows have a member"))?;

        for pair in pairs {
            outcome.expr = match symbol {
                "=" => self.operator(symbol, pair)?.expr.and(outcome.expr),
                "<>" | DISTINCT => self.operator(symbol, pair)?.expr.or(outcome.expr),
                "<" | "<=" | ">" | ">=" => {
                    let is_equal = self.operator("=", pair.clone())?.expr;
                    self.operator(&symbol[..1], pair)?.expr.or(is_equal.and(outcome.expr))
                }
                _ => return Err(unsupported(format_args!("the operator {symbol} for rows"))),
            };
        }
        Ok(outcome)
    }

    fn infix(&mut self, left: &Syntax, symbol: &str, right: &Syntax) -> Result<Typed> {
        let left = self.row_members(left)?;
        let right = self.row_members(right)?;
        self.compare_rows(symbol, left, right)
    }

    fn logical(&mut self, left: &Syntax, operator: Operator, right: &Syntax) -> Result<Typed> {
        let left = self.condition(left)?;
        let right = self.condition(right)?;

        // A condition on several columns may be that of a join, which the optimiser must see.
        if !may_fail(&right) || (operator == Operator::And && left.column_refs().len() > 1) || is_join(&right) {
            return Ok(Typed::boolean(binary_expr(left, operator, right)));
        }

        let decisive = operator == Operator::Or;
        let unknown = binary_expr(lit(ScalarValue::Boolean(None)), operator, right.clone());
        Ok(Typed::boolean(lazy_case(left, vec![(lit(decisive), lit(decisive)), (lit(!decisive), right)], unknown)))
    }

    fn test_truth(&mut self, operand: &Syntax, test: fn(Expr) -> Expr) -> Result<Typed> {
        self.condition(operand).map(test).map(Typed::boolean)
    }

    fn test_members(&mut self, operand: &Syntax, test: fn(Expr) -> Expr) -> Result<Typed> {
        let value = self.expression(operand)?;
        let Some(members) = lists::members(&value) else { return Ok(Typed::boolean(test(value.expr))) };
        let tests = members.into_iter().map(|(_, member)| test(member.expr)).collect();
        Ok(Typed::boolean(nodes::combine(tests, Expr::and).unwrap_or(lit(true))))
    }

    fn between(&mut self, operand: &Syntax, low: &Syntax, high: &Syntax) -> Result<Typed> {
        let operand = self.row_members(operand)?;
        let low = self.row_members(low)?;
        let high = self.row_members(high)?;
        let is_above = self.compare_rows(">=", operand.clone(), low)?.expr;
        Ok(Typed::boolean(is_above.and(self.compare_rows("<=", operand, high)?.expr)))
    }

    fn in_list(&mut self, operand: &Syntax, list: &[Syntax]) -> Result<Typed> {
        let mut members = self.row_members(operand)?;
        if members.len() == 1 {
            let list = self.expressions(list)?;
            return self.one_of(members.remove(0), list).map(Typed::boolean);
        }
        let rows = list.iter().map(|row| self.row_members(row)).collect::<Result<_>>()?;
        self.compare_with_each(&members, "=", rows, false)
    }

    fn one_of(&mut self, operand: Typed, mut list: Vec<Typed>) -> Result<Expr> {
        list.push(operand);
        let mut list = self.comparables("=", list)?;
        let operand = list.pop().expect("the operand has been added");
        if list.is_empty() {
            return Ok(lit(false));
        }

        // The optimiser merges lists as if their elements were distinct constants other than NULL.
        let is_constant = |element: &Expr| element.as_literal().is_some_and(|constant| !constant.is_null());
        let (mut constants, others): (Vec<_>, Vec<_>) = list.into_iter().partition(is_constant);
        add_signed_zeros(&mut constants);

        check_size(&operand, others.len())?;
        let mut tests: Vec<_> = others.into_iter().map(|other| operand.clone().eq(other)).collect();
        if !constants.is_empty() {
            tests.push(operand.in_list(constants, false));
        }
        Ok(nodes::combine(tests, Expr::or).expect("the list has an element"))
    }

    fn compare_with_each(
        &mut self,
        members: &[Typed],
        symbol: &str,
        rows: Vec<Vec<Typed>>,
        is_all: bool,
    ) -> Result<Typed> {
        for member in members {
            check_size(&member.expr, rows.len())?;
        }
        let tests =
            rows.into_iter().map(|row| self.compare_rows(symbol, members.to_vec(), row)).collect::<Result<_>>()?;
        let combined = nodes::combine(Typed::exprs(tests), if is_all { Expr::and } else { Expr::or });
        Ok(Typed::boolean(combined.unwrap_or(lit(is_all))))
    }

    fn like(&mut self, text: &Syntax, symbol: &str, pattern: &Syntax, is_any: bool) -> Result<Typed> {
        match arguments_of(pattern, "all").as_deref() {
            Some([patterns]) => self.quantified(text, symbol, patterns, true),
            _ if is_any => self.quantified(text, symbol, pattern, false),
            _ => self.infix(text, symbol, pattern),
        }
    }

    fn quantified(&mut self, left: &Syntax, symbol: &str, right: &Syntax, is_all: bool) -> Result<Typed> {
        if let Syntax::Subquery(query) = without_brackets(right) {
            return self.compare_with_subquery(left, symbol, query, is_all);
        }
        let value = self.expression(left)?;
        let mut array = self.expression(right)?;
        if array.is_untyped() {
            let ty = numeric::fitted(&value.ty.array(), std::slice::from_ref(&array));
            array = self.cast(array, &ty)?;
        }

        match (lists::constant_elements(&array), symbol, is_all) {
            (Some(list), "=", false) => Ok(Typed::boolean(self.one_of(value, list)?)),
            (Some(list), "<>", true) => Ok(Typed::boolean(!self.one_of(value, list)?)),
            (Some(list), ..) => self.compare_with_each(
                &[value],
                symbol,
                list.into_iter().map(|element| vec![element]).collect(),
                is_all,
            ),
            (None, ..) => self.compare_with_array(value, symbol, array, is_all),
        }
    }

    fn compare_with_array(&self, value: Typed, symbol: &str, array: Typed, is_all: bool) -> Result<Typed> {
        let Some(element) = array.ty.element() else {
            return Err(SqlState::WRONG_OBJECT_TYPE.error("ANY and ALL need an array or a subquery"));
        };
        let operands = [value.clone(), Typed::new(array.expr.clone(), element)];
        let ty = operand_type(&operands).ok_or_else(|| undefined_operator(symbol, &operands))?;
        let value = self.cast(value, &ty)?;
        if array.expr.as_literal().is_some_and(ScalarValue::is_null) {
            return Ok(Typed::constant(ScalarValue::Boolean(None)));
        }
        let Some((_, accepted)) = comparison(symbol).filter(|_| !matches!(ty.name(), "interval" | "json" | "jsonb"))
        else {
            return Err(unsupported(format_args!("{symbol} with ANY or ALL of a {ty}[] that is not a constant")));
        };

        // ALL holds unless any element is in another order.
        let orders = [Less, Equal, Greater].into_iter().filter(|order| accepted.contains(order) != is_all).collect();
        let any = lists::compare_any(value, orders, self.cast(array, &ty.array())?);
        Ok(if is_all { Typed::boolean(!any.expr) } else { any })
    }
}

/// Gives the constants of an IN or CASE both zeros if they have one, since they are searched by the bits of a float.
pub(super) fn add_signed_zeros(list: &mut Vec<Expr>) {
    for zeros in [[lit(0.0_f32), lit(-0.0_f32)], [lit(0.0_f64), lit(-0.0_f64)]] {
        let (present, missing): (Vec<_>, Vec<_>) = zeros.into_iter().partition(|zero| list.contains(zero));
        if !present.is_empty() {
            list.extend(missing);
        }
    }
}

pub(super) fn is_join(condition: &Expr) -> bool {
    let Expr::BinaryExpr(binary) = condition else { return false };
    binary.op == Operator::Eq && binary.left.any_column_refs() && binary.right.any_column_refs()
}

fn symbol_of(operator: &BinaryOperator) -> String {
    match operator {
        BinaryOperator::PGCustomBinaryOperator(path) => path.join(".").trim_start_matches("pg_catalog.").to_owned(),
        other => other.to_string(),
    }
}

/// A comparison, and the orders of its operands for which it holds.
fn comparison(symbol: &str) -> Option<(Operator, &'static [Ordering])> {
    Some(match symbol {
        "=" => (Operator::Eq, &[Equal]),
        "<>" => (Operator::NotEq, &[Less, Greater]),
        "<" => (Operator::Lt, &[Less]),
        "<=" => (Operator::LtEq, &[Less, Equal]),
        ">" => (Operator::Gt, &[Greater]),
        ">=" => (Operator::GtEq, &[Greater, Equal]),
        DISTINCT => (Operator::IsDistinctFrom, &[Less, Greater]),
        _ => return None,
    })
}

fn like(symbol: &str, text: &Typed, pattern: &Typed) -> Option<Typed> {
    let operand = |value: &Typed| value.ty.is_string().then(|| Box::new(value.expr.clone()));
    let like = Like::new(symbol.starts_with('!'), operand(text)?, operand(pattern)?, Some('\\'), symbol.ends_with('*'));
    Some(Typed::boolean(Expr::Like(like)))
}

fn undefined_operator(symbol: &str, operands: &[Typed]) -> Error {
    SqlState::UNDEFINED_FUNCTION.error(format_args!("operator {symbol} does not exist for {}", type_list(operands)))
}
