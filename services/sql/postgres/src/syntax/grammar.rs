//! PostgreSQL's grammar with bounds on the parser's time and stack.
//!
//! The parser backtracks, so a syntax error inside nested constructs takes exponential time, and its own limit on
//! recursion misses some rules. It consults its dialect at every step, which is the only place to stop it.

use std::any::TypeId;
use std::cell::Cell;

use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};

use crate::SqlState;
use crate::error::unwind;

const STEPS_MIN: usize = 100_000;
const STEPS_PER_TOKEN: usize = 30;
/// More than the parser uses between two steps, even without optimisation.
const STACK_RESERVE_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct Grammar {
    steps_left: Cell<usize>,
}

impl Grammar {
    pub fn new(tokens: usize) -> Self {
        Self { steps_left: Cell::new(STEPS_MIN + tokens * STEPS_PER_TOKEN) }
    }

    fn step(&self) -> PostgreSqlDialect {
        // The parser would take a returned error as a reason to try the next alternative.
        let Some(left) = self.steps_left.get().checked_sub(1) else {
            let message = "the statement takes too long to parse: look for a syntax error in its most nested part";
            unwind(SqlState::STATEMENT_TOO_COMPLEX.error(message));
        };
        self.steps_left.set(left);

        if stacker::remaining_stack().is_some_and(|bytes| bytes < STACK_RESERVE_BYTES) {
            unwind(super::too_deep());
        }
        PostgreSqlDialect {}
    }
}

macro_rules! delegate {
    ($($method:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $method(&self, $($argument: $type),*) -> $result {
            self.step().$method($($argument),*)
        })*
    };
}

// `supports_named_fn_args_with_expr_name` is left out: with it, each argument of each call is parsed twice.
impl Dialect for Grammar {
    delegate! {
        dialect() -> TypeId;
        is_identifier_start(character: char) -> bool;
        is_identifier_part(character: char) -> bool;
        is_reserved_for_identifier(keyword: Keyword) -> bool;
        get_next_precedence(parser: &Parser<'_>) -> Option<Result<u8, ParserError>>;
        prec_value(precedence: Precedence) -> u8;
        allow_extract_custom() -> bool;
        allow_extract_single_quotes() -> bool;
        supports_alter_column_type_using() -> bool;
        supports_array_typedef_with_brackets() -> bool;
        supports_bitwise_shift_operators() -> bool;
        supports_comma_separated_trim() -> bool;
        supports_comment_on() -> bool;
        supports_create_index_with_clause() -> bool;
        supports_create_table_like_parenthesized() -> bool;
        supports_empty_projections() -> bool;
        supports_explain_with_utility_options() -> bool;
        supports_factorial_operator() -> bool;
        supports_filter_during_aggregation() -> bool;
        supports_geometric_types() -> bool;
        supports_group_by_expr() -> bool;
        supports_insert_table_alias() -> bool;
        supports_interval_options() -> bool;
        supports_listen_notify() -> bool;
        supports_load_extension() -> bool;
        supports_notnull_operator() -> bool;
        supports_select_wildcard_with_alias() -> bool;
        supports_set_names() -> bool;
        supports_xml_expressions() -> bool;
    }
}
