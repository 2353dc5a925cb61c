//! The table function `pg_get_keywords`, which reads the view `pg_keywords`.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Ident, ObjectName, Statement, TableFactor, VisitMut as _, VisitorMut};

use super::definitions::PG_CATALOG;
use crate::syntax::tree::split;

pub(super) fn rewrite(statement: &mut Statement) {
    let ControlFlow::Continue(()) = statement.visit(&mut Calls);
}

struct Calls;

impl VisitorMut for Calls {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table { name, args, with_ordinality: false, .. } = factor
            && args.as_ref().is_some_and(|list| list.args.is_empty())
            && split(name).1 == "pg_get_keywords"
        {
            *name = ObjectName::from(vec![Ident::new(PG_CATALOG.name), Ident::new("pg_keywords")]);
            *args = None;
        }
        ControlFlow::Continue(())
    }
}
