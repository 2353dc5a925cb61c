//! Parses statements, and rejects those on which the library would recurse too deeply or plan for too long.

mod grammar;
mod in_lists;
pub(crate) mod tree;

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, Statement, TableFactor, Visit as _, Visitor};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use highwater_text::without_bom;

use self::grammar::Grammar;
use crate::error::contain;
use crate::{Error, Result, SqlState};

const TEXT_BYTES_MAX: usize = 256 << 10;
/// The levels of brackets, and of the parser's recursion.
const NESTING_MAX: usize = 100;
/// The levels of an expression, where each operator of a chain such as `a OR b OR c` is one.
const DEPTH_MAX: usize = 300;
/// The tokens other than constants and commas. The parser builds chains in a loop, but they are dropped recursively.
const TOKENS_MAX: usize = 16_000;
const SET_OPERATIONS_MAX: usize = 200;
/// The queries and relations of a statement, with each `WITH` query counted at each use.
const SOURCES_MAX: usize = 200;
/// The parser's stack. It has its own, so that what it accepts does not depend on the calling thread.
const STACK_BYTES: usize = 16 << 20;

/// Parses the statements of a text.
///
/// # Errors
/// One is malformed, or exceeds a limit.
pub fn parse(text: &str) -> Result<Vec<Statement>> {
    parse_tokens(tokenize(text)?)
}

/// The tokens of a text that is within the limits.
pub(crate) fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>> {
    if text.len() > TEXT_BYTES_MAX {
        let message = format_args!("a statement has at most {} KiB", TEXT_BYTES_MAX >> 10);
        return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
    }

    let mut tokenizer = Tokenizer::new(&PostgreSqlDialect {}, without_bom(text));
    let tokens = contain(|| Ok(tokenizer.tokenize_with_location().map_err(ParserError::from)?))?;
    check_tokens(&tokens)?;
    Ok(tokens)
}

/// Parses the result of [`tokenize`], or a part of it.
pub(crate) fn parse_tokens(tokens: Vec<TokenWithSpan>) -> Result<Vec<Statement>> {
    let tokens = in_lists::wrap_first_subqueries(crate::functions::complete_trim(tokens));
    let grammar = Grammar::new(tokens.len());
    let parser = Parser::new(&grammar).with_recursion_limit(NESTING_MAX);
    let parse = || contain(|| Ok(parser.with_tokens_with_locations(tokens).parse_statements()?));
    let statements = stacker::grow(STACK_BYTES, parse)?;
    for statement in &statements {
        if let ControlFlow::Break(error) = statement.visit(&mut Size::default()) {
            return Err(error);
        }
    }
    Ok(statements)
}

pub(crate) fn too_deep() -> Error {
    too_complex(NESTING_MAX, "levels of nesting")
}

fn too_complex(limit: usize, what: &str) -> Error {
    SqlState::STATEMENT_TOO_COMPLEX.error(format_args!("a statement has at most {limit} {what}"))
}

fn check_tokens(tokens: &[TokenWithSpan]) -> Result<()> {
    let mut nesting = 0_usize;
    let mut set_operations = 0;
    let mut count = 0;
    let mut subscripts = 0;
    let mut previous = &Token::EOF;
    for token in tokens.iter().map(|token| &token.token).filter(|token| !matches!(token, Token::Whitespace(_))) {
        // A chain such as `a[1][2]` or `(a).b.c` is flat in the syntax tree, but not in a plan or a type.
        match (std::mem::replace(&mut previous, token), token) {
            (Token::RBracket, Token::LBracket) | (_, Token::Period) => subscripts += 1,
            // Other dialects' way to write a type, which nests without brackets.
            (Token::Word(word), Token::Lt) if word.keyword == Keyword::ARRAY => {
                return Err(
                    SqlState::SYNTAX_ERROR.error("syntax error at \"<\": write an array's type as in integer[]")
                );
            }
            (Token::RBracket | Token::Word(_), _) => subscripts = 0,
            _ => {}
        }

        match token {
            Token::Comma | Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) => continue,
            Token::LParen | Token::LBracket => nesting += 1,
            Token::RParen | Token::RBracket => nesting = nesting.saturating_sub(1),
            Token::Word(word)
                if matches!(word.keyword, Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT | Keyword::MINUS) =>
            {
                set_operations += 1;
            }
            _ => {}
        }
        count += 1;
        if nesting + subscripts > NESTING_MAX {
            return Err(too_deep());
        }
    }

    if set_operations > SET_OPERATIONS_MAX {
        return Err(too_complex(SET_OPERATIONS_MAX, "set operations"));
    }
    if count > TOKENS_MAX {
        return Err(too_complex(TOKENS_MAX, "names, keywords and operators"));
    }
    Ok(())
}

/// Measures a statement as it is after the planner has copied each `WITH` query to its uses.
#[derive(Default)]
struct Size {
    depth: usize,
    sources: usize,
    /// The value of `sources` at the start of each enclosing query.
    starts: Vec<usize>,
    /// The name of each `WITH` query, by its address.
    names: HashMap<*const Query, String>,
    /// The most sources of a `WITH` query of each name.
    named_sources: HashMap<String, usize>,
}

impl Size {
    fn add_sources(&mut self, count: usize) -> ControlFlow<Error> {
        self.sources += count;
        if self.sources > SOURCES_MAX {
            return ControlFlow::Break(too_complex(SOURCES_MAX, "relations and subqueries"));
        }
        ControlFlow::Continue(())
    }
}

impl Visitor for Size {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        for named in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.names.insert(&raw const *named.query, named.alias.name.value.to_lowercase());
        }
        self.starts.push(self.sources);
        self.add_sources(1)
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        let start = self.starts.pop().expect("each query has begun");
        if let Some(name) = self.names.remove(&std::ptr::from_ref(query)) {
            let most = self.named_sources.entry(name).or_default();
            *most = (self.sources - start).max(*most);
            self.sources = start + 1;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        let TableFactor::Table { name, .. } = factor else { return self.add_sources(1) };
        let name = name.0.last().and_then(|part| part.as_ident()).map(|name| name.value.to_lowercase());
        self.add_sources(name.and_then(|name| self.named_sources.get(&name).copied()).unwrap_or(1))
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return ControlFlow::Break(too_complex(DEPTH_MAX, "levels of operators"));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }
}
