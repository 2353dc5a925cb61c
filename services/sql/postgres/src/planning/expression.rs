//! Constants, casts, conditionals and the other expressions that are neither operators nor calls.

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Case, Expr, lit};
use datafusion::sql::sqlparser::ast::{
    self, AccessExpr, CaseWhen, CastKind, CeilFloorKind, DateTimeField, Expr as Syntax, ObjectName, Subscript, Value,
};

use super::binder::{Binder, undefined_column};
use super::limits::check_value;
use super::operators::add_signed_zeros;
use super::preparation::{builtin_name, parameter_index};
use crate::dialect::numeric::{self, Digits};
use crate::dialect::type_names::{self, Modifier};
use crate::dialect::{Type, Typed, Typing, casts, lists, unsupported};
use crate::syntax::tree::fold;
use crate::{Result, SqlState};

/// The collations that sort by code point.
const COLLATIONS: [&str; 4] = ["default", "C", "POSIX", "ucs_basic"];

impl Binder<'_> {
    pub fn expression(&mut self, syntax: &Syntax) -> Result<Typed> {
        let value = self.dispatch(syntax)?;
        check_value(&value)?;
        Ok(value)
    }

    pub fn expressions(&mut self, list: &[Syntax]) -> Result<Vec<Typed>> {
        list.iter().map(|syntax| self.expression(syntax)).collect()
    }

    pub fn condition(&mut self, syntax: &Syntax) -> Result<Expr> {
        let value = self.expression(syntax)?;
        if !value.is_untyped() && value.ty.name() != "bool" {
            return Err(
                SqlState::DATATYPE_MISMATCH.error(format_args!("a condition must be boolean, not {}", value.ty))
            );
        }
        Ok(self.cast(value, &DataType::Boolean.into())?.expr)
    }

    pub fn cast(&self, value: Typed, to: &Type) -> Result<Typed> {
        let is_plain = value.ty == *to || matches!(value.typing, Typing::Parameter(_));
        match self.environment.functions.cast(&value.ty.field(""), &to.field("")).filter(|_| !is_plain) {
            Some(function) => Ok(Typed::new(function.call(vec![value.into_argument()]), to.clone())),
            None => casts::cast(value, to),
        }
    }

    pub fn cast_each(&self, values: Vec<Typed>, types: &[Type]) -> Result<Vec<Typed>> {
        values.into_iter().zip(types).map(|(value, ty)| self.cast(value, ty)).collect()
    }

    /// Casts values to their common type.
    pub fn unify(&self, values: Vec<Typed>) -> Result<Vec<Typed>> {
        let ty = common_type(&values)?;
        values.into_iter().map(|value| self.cast(value, &ty)).collect()
    }

    pub fn coalesce(&self, values: Vec<Typed>) -> Result<Typed> {
        let mut values = self.unify(values)?;
        let last = values.pop().expect("COALESCE has an argument");
        if values.is_empty() {
            return Ok(last);
        }
        let branches =
            values.into_iter().map(|value| (Box::new(value.expr.clone().is_not_null()), Box::new(value.expr)));
        Ok(Typed::new(Expr::Case(Case::new(None, branches.collect(), Some(Box::new(last.expr)))), last.ty))
    }

    fn dispatch(&mut self, syntax: &Syntax) -> Result<Typed> {
        const PLAIN: CeilFloorKind = CeilFloorKind::DateTimeField(DateTimeField::NoDateTime);
        match syntax {
            Syntax::Nested(inner) => self.dispatch(inner),
            Syntax::Identifier(name) => self.resolve(&[fold(name)]),
            Syntax::CompoundIdentifier(path) => self.resolve(&path.iter().map(fold).collect::<Vec<_>>()),
            Syntax::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain),
            Syntax::Value(value) => self.literal(&value.value),
            Syntax::TypedString(typed) => self.written_cast(&Syntax::Value(typed.value.clone()), &typed.data_type),
            Syntax::Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            } => self.written_cast(expr, data_type),
            Syntax::Collate { expr, collation } => self.collate(expr, collation),
            Syntax::Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Syntax::Array(array) => self.array(&array.elem),
            Syntax::Tuple(members) => self.call_with("row", members),
            Syntax::Ceil { expr, field } if *field == PLAIN => self.call_with("ceil", std::slice::from_ref(expr)),
            Syntax::Floor { expr, field } if *field == PLAIN => self.call_with("floor", std::slice::from_ref(expr)),
            Syntax::Function(function) => self.call(function),
            Syntax::Subquery(query) => self.scalar_subquery(query),
            Syntax::UnaryOp { op, expr } => self.unary(*op, expr),
            Syntax::BinaryOp { left, op, right } => self.binary(left, op, right),
            other => self.predicate(other),
        }
    }

    fn call_with(&mut self, name: &str, arguments: &[Syntax]) -> Result<Typed> {
        let arguments = self.expressions(arguments)?;
        self.scalar_call(name, arguments)
    }

    fn literal(&self, value: &Value) -> Result<Typed> {
        match value {
            Value::Null => Ok(Typed::untyped(None)),
            Value::Boolean(truth) => Ok(Typed::boolean(lit(*truth))),
            Value::Number(digits, false) => number(digits),
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text)
            | Value::DollarQuotedString(ast::DollarQuotedString { value: text, .. }) => Ok(Typed::untyped(Some(text))),
            Value::Placeholder(name) => self.parameter(name),
            other => Err(unsupported(format_args!("the constant {other}"))),
        }
    }

    fn parameter(&self, name: &str) -> Result<Typed> {
        let Some(value) = parameter_index(name).and_then(|index| self.parameters.get(index)) else {
            return Err(SqlState::UNDEFINED_PARAMETER.error(format_args!("there is no parameter {name}")));
        };
        // The text of JSON has not been checked or normalised yet.
        if matches!(value.ty.name(), "json" | "jsonb") {
            return self.cast(Typed::new(value.expr.clone(), DataType::Utf8.into()), &value.ty);
        }
        Ok(value.clone())
    }

    fn written_cast(&mut self, operand: &Syntax, target: &ast::DataType) -> Result<Typed> {
        let (ty, modifier) = type_names::resolve(target, self.environment.context.time_zone())?;
        let fitted = |ty: &Type, values: &[Typed]| {
            if modifier == Modifier::Digits { ty.clone() } else { numeric::fitted(ty, values) }
        };

        // The elements need no type in common, and there may be none.
        if let (Syntax::Array(array), Some(element)) = (operand, ty.element()) {
            let values = self.expressions(&array.elem)?;
            let element = fitted(&element, &values);
            return self.array_of(values, &element);
        }

        let value = match operand {
            // It need not fit a `numeric`.
            Syntax::Value(ast::ValueWithSpan { value: Value::Number(digits, false), .. }) if ty.data.is_floating() => {
                Typed::untyped(Some(digits))
            }
            other => self.expression(other)?,
        };
        let ty = fitted(&ty, std::slice::from_ref(&value));
        let value = self.cast(value, &ty)?;
        Ok(if let Modifier::Length(length) = modifier { casts::truncate(value, length) } else { value })
    }

    fn collate(&mut self, operand: &Syntax, collation: &ObjectName) -> Result<Typed> {
        if !COLLATIONS.contains(&builtin_name(collation).as_str()) {
            return Err(SqlState::UNDEFINED_OBJECT.error(format_args!("collation {collation} does not exist")));
        }
        self.expression(operand)
    }

    fn case(&mut self, operand: Option<&Syntax>, branches: &[CaseWhen], otherwise: Option<&Syntax>) -> Result<Typed> {
        let mut operand = operand.map(|operand| self.expression(operand)).transpose()?;
        let mut tests = Vec::new();
        let mut results = Vec::new();
        for CaseWhen { condition, result } in branches {
            tests.push(if operand.is_some() {
                self.expression(condition)?
            } else {
                Typed::boolean(self.condition(condition)?)
            });
            results.push(self.expression(result)?);
        }
        results.push(otherwise.map_or_else(|| Ok(Typed::untyped(None)), |otherwise| self.expression(otherwise))?);
        let mut results = self.unify(results)?;
        let otherwise = results.pop().expect("the ELSE has been added");

        // The optimiser turns a boolean CASE without an operand into AND and OR, which evaluate every branch.
        if otherwise.ty.name() == "bool" {
            operand.get_or_insert(Typed::boolean(lit(true)));
        }
        tests.extend(operand);
        let mut tests = self.comparables("=", tests)?;
        let operand = tests.split_off(results.len()).pop().map(Box::new);

        let mut branches = Vec::new();
        for (test, result) in tests.into_iter().zip(results) {
            let mut equal_values = vec![test];
            // Only a CASE whose results are constants becomes a lookup table.
            if !result.expr.any_column_refs() {
                add_signed_zeros(&mut equal_values);
            }
            branches.extend(equal_values.into_iter().map(|value| (Box::new(value), Box::new(result.expr.clone()))));
        }
        Ok(Typed::new(Expr::Case(Case::new(operand, branches, Some(Box::new(otherwise.expr)))), otherwise.ty))
    }

    fn array(&mut self, elements: &[Syntax]) -> Result<Typed> {
        if elements.is_empty() {
            return Err(SqlState::INDETERMINATE_DATATYPE.error("an empty array needs a cast, as in ARRAY[]::integer[]"));
        }
        let values = self.expressions(elements)?;
        let element = common_type(&values)?;
        self.array_of(values, &element)
    }

    fn array_of(&self, values: Vec<Typed>, element: &Type) -> Result<Typed> {
        if values.iter().any(|value| value.ty.pg.is_array) {
            return Err(unsupported("an array of several dimensions"));
        }
        let values = values.into_iter().map(|value| self.cast(value, element)).collect::<Result<_>>()?;
        Ok(lists::array(values, element))
    }

    fn access(&mut self, root: &Syntax, mut chain: &[AccessExpr]) -> Result<Typed> {
        let mut value = if let Syntax::Identifier(first) = root {
            let mut path = vec![fold(first)];
            while let [AccessExpr::Dot(Syntax::Identifier(name)), rest @ ..] = chain {
                path.push(fold(name));
                chain = rest;
            }
            self.resolve(&path)?
        } else {
            self.expression(root)?
        };

        for access in chain {
            value = self.access_step(value, access)?;
        }
        Ok(value)
    }

    fn access_step(&mut self, value: Typed, access: &AccessExpr) -> Result<Typed> {
        match access {
            AccessExpr::Subscript(Subscript::Index { index }) => {
                let operands = vec![value, self.expression(index)?];
                self.operator("[]", operands)
            }
            AccessExpr::Subscript(Subscript::Slice {
                lower_bound: Some(lower),
                upper_bound: Some(upper),
                stride: None,
            }) => {
                let operands = vec![value, self.expression(lower)?, self.expression(upper)?];
                self.operator("[:]", operands)
            }
            AccessExpr::Dot(Syntax::Identifier(name)) => {
                let Some(members) = lists::members(&value) else {
                    return Err(SqlState::WRONG_OBJECT_TYPE.error(format_args!("type {} has no columns", value.ty)));
                };
                let name = fold(name);
                let member = members.into_iter().find(|(member, _)| *member == name);
                member.map(|(_, value)| value).ok_or_else(|| undefined_column(&name))
            }
            other => Err(unsupported(other)),
        }
    }
}

/// A constant of the first type that holds it: `integer`, `bigint` or `numeric`.
pub(super) fn number(text: &str) -> Result<Typed> {
    let text = text.replace('_', "");
    if let Ok(wide) = text.parse::<i64>() {
        return Ok(Typed::constant(i32::try_from(wide).map_or(wide.into(), Into::into)));
    }
    let digits = Digits::of_text(&text);
    if digits.precision() > numeric::PRECISION_MAX {
        let message = format!("a numeric has at most {} digits: cast {text} to float8", numeric::PRECISION_MAX);
        return Err(SqlState::NUMERIC_VALUE_OUT_OF_RANGE.error(message));
    }
    casts::cast(Typed::untyped(Some(&text)), &digits.ty())
}

pub(super) fn common_type(values: &[Typed]) -> Result<Type> {
    Type::common(values).ok_or_else(|| {
        SqlState::DATATYPE_MISMATCH.error(format_args!("the types {} cannot be matched", type_list(values)))
    })
}

/// The types of some values, for a message.
pub(super) fn type_list(values: &[Typed]) -> String {
    let name = |value: &Typed| if value.is_untyped() { "unknown".to_owned() } else { value.ty.to_string() };
    values.iter().map(name).collect::<Vec<_>>().join(", ")
}
