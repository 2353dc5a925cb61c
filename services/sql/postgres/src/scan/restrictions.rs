//! The filters that become seeks and lookups. DataFusion applies them again, so a restriction may admit more rows.

use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use highwater_sql_engine::{Comparison, Origin, Restriction, Type, Value};

use crate::relations::Column;

/// What a filter says about one key column or pseudocolumn.
pub(super) fn restriction(filter: &Expr, columns: &[Column]) -> Option<Restriction> {
    match filter {
        Expr::InList(InList { expr, list, negated: false }) => compare(expr, Operator::Eq, list, columns),
        // The optimiser turns short lists into alternatives.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            let list = |side| restriction(side, columns).filter(|found| found.comparison == Comparison::OneOf);
            let mut merged = list(left)?;
            merged.values.extend(list(right).filter(|other| other.column == merged.column)?.values);
            Some(merged)
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => compare(left, *op, std::slice::from_ref(right), columns)
            .or_else(|| compare(right, op.swap()?, std::slice::from_ref(left), columns)),
        _ => None,
    }
}

fn compare(operand: &Expr, operator: Operator, constants: &[Expr], columns: &[Column]) -> Option<Restriction> {
    let name = &operand.try_as_col()?.name;
    let column = columns.iter().find(|column| column.field.name() == name && column.origin != Origin::Value)?;

    let comparison = match operator {
        Operator::Eq => Comparison::OneOf,
        // A time is rounded down to milliseconds, which may be the very value of a row that is below it.
        Operator::Lt if column.origin == Origin::Position => Comparison::Below,
        Operator::Lt | Operator::LtEq => Comparison::AtMost,
        Operator::Gt => Comparison::Above,
        Operator::GtEq => Comparison::AtLeast,
        _ => return None,
    };
    let values = constants.iter().map(|constant| value_of(constant.as_literal()?, &column.ty));
    Some(Restriction { column: column.position, comparison, values: values.collect::<Option<_>>()? })
}

fn value_of(constant: &ScalarValue, ty: &Type) -> Option<Value> {
    Some(match (constant, ty) {
        (ScalarValue::Int32(number), Type::Int) => Value::Int32((*number)?),
        (ScalarValue::Int64(number), Type::BigInt) => Value::Int64((*number)?),
        (ScalarValue::Date32(days), Type::Date) => Value::Date((*days)?),
        (ScalarValue::Binary(bytes), Type::Bytes) => Value::Bytes(bytes.clone()?.into()),
        (ScalarValue::TimestampMicrosecond(Some(time), _), Type::BigInt) => Value::Int64(time.div_euclid(1000)),
        (ScalarValue::TimestampMicrosecond(Some(time), _), Type::Timestamp) => Value::Timestamp(time.div_euclid(1000)),
        (text, Type::String) => Value::String(text.try_as_str()??.to_owned()),
        _ => return None,
    })
}
