//! The first pass over a statement, before other modules rewrite its expressions.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, Expr, Ident, ObjectName, Select, SelectItem, SetExpr, Statement, TrimWhereField,
    UnaryOperator, Value, VisitMut as _, VisitorMut,
};

use crate::dialect::type_names::base_name;
use crate::relations::PSEUDOCOLUMNS;
use crate::syntax::tree::{fold, take, without_brackets};

/// What a statement refers to.
#[derive(Default)]
pub(super) struct Mentions {
    pub pseudocolumns: Vec<&'static str>,
    pub parameter_count: usize,
}

/// Gives each result column an alias, and each operator its precedence in PostgreSQL.
pub(super) fn prepare(statement: &mut Statement) -> Mentions {
    let mut mentions = Mentions::default();
    let ControlFlow::Continue(()) = statement.visit(&mut mentions);
    mentions
}

pub(super) fn path_of(name: &ObjectName) -> Vec<String> {
    name.0.iter().map(|part| part.as_ident().map_or_else(|| part.to_string(), fold)).collect()
}

/// The name of a function or collation, without the schema that all of them are in.
pub(super) fn builtin_name(name: &ObjectName) -> String {
    path_of(name).join(".").trim_start_matches("pg_catalog.").to_owned()
}

/// The position of a parameter such as `$1`, from 0.
pub(super) fn parameter_index(placeholder: &str) -> Option<usize> {
    usize::from(placeholder.strip_prefix('$')?.parse::<u16>().ok()?).checked_sub(1)
}

/// The name of a result column that has no alias.
pub(super) fn column_name(expr: &Expr) -> String {
    own_name(expr).unwrap_or_else(|| match without_brackets(expr) {
        Expr::Cast { data_type, .. } => base_name(data_type),
        Expr::TypedString(typed) => base_name(&typed.data_type),
        Expr::Collate { expr, .. } => column_name(expr),
        Expr::Interval(_) => "interval".to_owned(),
        Expr::Case { .. } => "case".to_owned(),
        _ => "?column?".to_owned(),
    })
}

impl Mentions {
    fn add_name(&mut self, identifier: &Ident) {
        let name = fold(identifier);
        let new = PSEUDOCOLUMNS.into_iter().find(|known| *known == name && !self.pseudocolumns.contains(known));
        self.pseudocolumns.extend(new);
    }
}

impl VisitorMut for Mentions {
    type Break = Infallible;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) = item {
                let alias = Ident::with_quote('"', column_name(expr));
                *item = SelectItem::ExprWithAlias { expr: take(expr), alias };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Identifier(name) => self.add_name(name),
            Expr::CompoundIdentifier(path) => self.add_name(&path[path.len() - 1]),
            Expr::Value(value) => {
                if let Value::Placeholder(placeholder) = &value.value
                    && let Some(index) = parameter_index(placeholder)
                {
                    self.parameter_count = self.parameter_count.max(index + 1);
                }
            }
            _ => correct_precedence(expr),
        }
        ControlFlow::Continue(())
    }
}

/// The parser reads `a IS DISTINCT FROM b AND c` as `a IS DISTINCT FROM (b AND c)`, and `-a ^ b` as `-(a ^ b)`. This
/// moves such an operator up, also above the `NOT` and `AND` before it. Written brackets are nodes, and so stay.
fn correct_precedence(expr: &mut Expr) {
    let (operand, weaker): (_, &[BinaryOperator]) = match expr {
        Expr::IsDistinctFrom(_, operand)
        | Expr::IsNotDistinctFrom(_, operand)
        | Expr::UnaryOp { op: UnaryOperator::Not, expr: operand }
        | Expr::BinaryOp { op: BinaryOperator::And, right: operand, .. } => {
            (operand, &[BinaryOperator::And, BinaryOperator::Or])
        }
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand }
        | Expr::BinaryOp { op: BinaryOperator::PGExp, right: operand, .. } => (operand, &[BinaryOperator::PGExp]),
        _ => return,
    };
    match take(operand) {
        Expr::BinaryOp { left, op, right } if weaker.contains(&op) => {
            *operand = left;
            correct_precedence(expr);
            *expr = Expr::BinaryOp { left: Box::new(take(expr)), op, right };
        }
        other => **operand = other,
    }
}

/// A name that a cast around the expression keeps.
fn own_name(expr: &Expr) -> Option<String> {
    let name = match expr {
        Expr::Identifier(name) => return Some(fold(name)),
        Expr::CompoundIdentifier(path) => return path.last().map(fold),
        Expr::Function(function) => return path_of(&function.name).pop(),
        Expr::Nested(expr) | Expr::Cast { expr, .. } | Expr::Collate { expr, .. } => return own_name(expr),
        Expr::Case { else_result, .. } => return own_name(else_result.as_ref()?),
        Expr::Subquery(query) => return first_column_name(&query.body),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let member = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(member) => Some(member),
                AccessExpr::Subscript(_) => None,
            });
            return own_name(member.unwrap_or(root));
        }
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Tuple(_) => "row",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Extract { .. } => "extract",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::Position { .. } => "position",
        Expr::Overlay { .. } => "overlay",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        _ => return None,
    };
    Some(name.to_owned())
}

fn first_column_name(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
            _ => None,
        },
        SetExpr::Query(query) => first_column_name(&query.body),
        SetExpr::SetOperation { left, .. } => first_column_name(left),
        _ => Some("column1".to_owned()),
    }
}
