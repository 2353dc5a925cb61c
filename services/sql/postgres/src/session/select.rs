//! A query, with its calls of `set_config` taken out, since a plan cannot change its session.
//!
//! Such a call must be a whole item of the outermost select list. Its new value takes its place, and its other two
//! arguments become columns at the end, which the client does not get.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, SelectItem, SetExpr, Statement,
    visit_statements,
};

use super::command::read_only;
use crate::Result;

pub(super) struct Select {
    pub statement: Box<Statement>,
    /// The position of each call of `set_config` in the select list.
    pub assignments: Vec<usize>,
}

impl Select {
    pub fn new(mut statement: Statement) -> Result<Self> {
        let writes = visit_statements(&statement, |nested| match nested {
            Statement::Query(_) | Statement::Explain { .. } => ControlFlow::Continue(()),
            _ => ControlFlow::Break(()),
        });
        if writes.is_break() {
            return Err(read_only());
        }

        let mut assignments = Vec::new();
        if let Statement::Query(query) = &mut statement
            && let SetExpr::Select(select) = &mut *query.body
        {
            if select.into.is_some() {
                return Err(read_only());
            }
            assignments = extract_assignments(&mut select.projection);
        }
        Ok(Self { statement: Box::new(statement), assignments })
    }
}

fn extract_assignments(items: &mut Vec<SelectItem>) -> Vec<usize> {
    let mut positions = Vec::new();
    for position in 0..items.len() {
        let (call, alias) = match &items[position] {
            SelectItem::UnnamedExpr(expr) => (expr, Ident::new("set_config")),
            SelectItem::ExprWithAlias { expr, alias } => (expr, alias.clone()),
            // The positions after a wildcard are not known yet.
            _ => break,
        };
        let Some([name, value, is_local]) = arguments_of_set_config(call) else { continue };

        items[position] = item(value, DataType::Text, alias);
        items.push(item(name, DataType::Text, Ident::new(format!("set_config_name_{position}"))));
        items.push(item(is_local, DataType::Boolean, Ident::new(format!("set_config_is_local_{position}"))));
        positions.push(position);
    }
    positions
}

fn arguments_of_set_config(call: &Expr) -> Option<[Expr; 3]> {
    let Expr::Function(function) = call else { return None };
    let FunctionArguments::List(list) = &function.args else { return None };
    if !matches!(&*function.name.to_string().to_lowercase(), "set_config" | "pg_catalog.set_config") {
        return None;
    }

    let arguments = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr.clone()),
        _ => None,
    });
    arguments.collect::<Option<Vec<_>>>()?.try_into().ok()
}

fn item(expr: Expr, data_type: DataType, alias: Ident) -> SelectItem {
    let expr = Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, array: false, format: None };
    SelectItem::ExprWithAlias { expr, alias }
}
