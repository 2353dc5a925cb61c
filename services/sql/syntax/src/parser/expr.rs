//! Expressions, by precedence climbing.

use super::{Parser, check_depth};
use crate::ast::{Expr, ExprKind, Name, Query};
use crate::tokens::Token;
use crate::{Result, Span, Type, fail};

/// The binary operators above comparisons, from the loosest, each with the name of its function.
const ARITHMETIC: [&[(&str, &str)]; 3] =
    [&[("||", "||")], &[("+", "+"), ("-", "-")], &[("*", "*"), ("/", "/"), ("%", "%")]];
const COMPARISONS: &[(&str, &str)] = &[("=", "="), ("<>", "<>"), ("<", "<"), ("<=", "<="), (">", ">"), (">=", ">=")];

impl Parser<'_> {
    pub(super) fn expr(&mut self) -> Result<Expr> {
        self.nested(|parser| parser.chain("OR", |parser| parser.chain("AND", Self::negation)))
    }

    /// Parses `a AND b AND c`, or the same with `OR`, into one node, so that its length does not count as depth.
    fn chain(&mut self, operator: &'static str, operand: fn(&mut Self) -> Result<Expr>) -> Result<Expr> {
        let start = self.span();
        let mut operands = vec![operand(self)?];
        while self.take(operator) {
            operands.push(operand(self)?);
        }
        if operands.len() == 1 { Ok(operands.remove(0)) } else { self.operator(start, operator, operands) }
    }

    fn negation(&mut self) -> Result<Expr> {
        let start = self.span();
        match self.after("NOT", |parser| parser.nested(Self::negation))? {
            Some(operand) => self.operator(start, "NOT", vec![operand]),
            None => self.predicate(),
        }
    }

    fn predicate(&mut self) -> Result<Expr> {
        let start = self.span();
        let left = self.arithmetic(0)?;
        if let Some(name) = self.choose(COMPARISONS) {
            let right = self.arithmetic(0)?;
            return self.operator(start, name, vec![left, right]);
        }

        // NOT follows IS, and precedes the other operators: `a IS NOT NULL`, `a NOT IN (1)`.
        let is_test = self.take("IS");
        let is_negated = self.take("NOT");
        let (name, rest) = if is_test && self.take("DISTINCT FROM") {
            ("IS DISTINCT FROM", vec![self.arithmetic(0)?])
        } else if is_test {
            self.expect("NULL").map(|()| ("IS NULL", Vec::new()))?
        } else if self.take("BETWEEN") {
            ("BETWEEN", vec![self.arithmetic(0)?, self.expect("AND").and_then(|()| self.arithmetic(0))?])
        } else if let Some(name) = self.choose(&[("LIKE", "LIKE"), ("ILIKE", "ILIKE")]) {
            (name, [self.arithmetic(0)?].into_iter().chain(self.after("ESCAPE", Self::primary)?).collect())
        } else if self.take("IN (") {
            if let Some(query) = self.subquery()? {
                let test = self.node(start, ExprKind::InQuery(left.into(), query));
                return test.and_then(|test| self.negated(test, is_negated));
            }
            ("IN", self.list_until(")", Self::expr)?)
        } else {
            return if is_negated { Err(self.expected("BETWEEN, IN or LIKE")) } else { Ok(left) };
        };

        let operands = [left].into_iter().chain(rest).collect();
        self.operator(start, name, operands).and_then(|test| self.negated(test, is_negated))
    }

    fn negated(&self, test: Expr, is_negated: bool) -> Result<Expr> {
        if is_negated { self.operator(test.span, "NOT", vec![test]) } else { Ok(test) }
    }

    fn arithmetic(&mut self, level: usize) -> Result<Expr> {
        let Some(operators) = ARITHMETIC.get(level) else { return self.signed() };
        let start = self.span();
        let mut left = self.arithmetic(level + 1)?;
        while let Some(name) = self.choose(operators) {
            let right = self.arithmetic(level + 1)?;
            left = self.operator(start, name, vec![left, right])?;
        }
        Ok(left)
    }

    fn signed(&mut self) -> Result<Expr> {
        let start = self.span();
        let Some(is_negative) = self.choose(&[("-", true), ("+", false)]) else { return self.postfix() };
        let operand = self.nested(Self::signed)?;
        match &operand.kind {
            _ if !is_negative => Ok(operand),
            // The least BIGINT has no positive counterpart.
            ExprKind::Number(digits) if !digits.starts_with('-') => {
                self.node(start, ExprKind::Number(format!("-{digits}")))
            }
            _ => self.operator(start, "NEGATE", vec![operand]),
        }
    }

    fn postfix(&mut self) -> Result<Expr> {
        let start = self.span();
        let mut value = self.primary()?;
        loop {
            let kind = if self.take("[") {
                ExprKind::Operator("[]", vec![value, self.closed("]")?])
            } else if !self.peek(1).is("*") && self.take("->") {
                ExprKind::Field(value.into(), self.word()?)
            } else if self.take("::") {
                ExprKind::Cast(value.into(), self.ty()?)
            } else {
                return Ok(value);
            };
            value = self.node(start, kind)?;
        }
    }

    fn primary(&mut self) -> Result<Expr> {
        let start = self.span();
        let kind = if let Some(kind) = self.literal_value() {
            kind
        } else if self.take("(") {
            match self.subquery()? {
                Some(query) => ExprKind::Subquery(query),
                None => return self.closed(")"),
            }
        } else if self.take("CASE") {
            self.case()?
        } else if self.take("CAST (") {
            let kind = ExprKind::Cast(self.closed("AS")?.into(), self.ty()?);
            self.expect(")").map(|()| kind)?
        } else if self.take("EXISTS (") {
            ExprKind::Exists(self.subquery()?.ok_or_else(|| self.expected("SELECT"))?)
        } else if self.take("ARRAY [") {
            ExprKind::Operator("ARRAY", self.list_until("]", Self::expr)?)
        } else if self.take("MAP (") {
            let entries = self.list_until(")", |parser| Ok([parser.closed(":=")?, parser.expr()?]))?;
            ExprKind::Operator("MAP", entries.into_flattened())
        } else if self.take("STRUCT (") {
            let field = |parser: &mut Self| Ok((parser.word()?, parser.expect(":=").and_then(|()| parser.expr())?));
            ExprKind::Struct(self.list_until(")", field)?)
        } else {
            self.named()?
        };
        self.node(start, kind)
    }

    fn literal_value(&mut self) -> Option<ExprKind> {
        let kind = match self.peek(0) {
            Token::Number(digits) => ExprKind::Number(digits.clone()),
            Token::Text(text) => ExprKind::Text(text.clone()),
            Token::Word(word) if word == "NULL" => ExprKind::Null,
            Token::Word(word) if word == "TRUE" || word == "FALSE" => ExprKind::Boolean(word == "TRUE"),
            symbol @ Token::Symbol(_) => ExprKind::Parameter(symbol.parameter()?),
            Token::Word(_) | Token::Quoted(_) | Token::End => return None,
        };
        self.skip(1);
        Some(kind)
    }

    /// A column, a call, or a literal such as `DATE '2020-01-31'`.
    fn named(&mut self) -> Result<ExprKind> {
        if !self.is_name(0) {
            return Err(self.expected("an expression"));
        }
        if matches!(self.peek(1), Token::Text(_))
            && let Some(ty) = self.choose(&[("DATE", Type::Date), ("TIME", Type::Time), ("TIMESTAMP", Type::Timestamp)])
        {
            return Ok(ExprKind::Cast(self.primary()?.into(), ty));
        }

        let first = self.name()?;
        let second = self.after(".", Self::word)?;
        let (qualifier, name) = match second {
            Some(second) => (Some(first), second),
            None => (None, first),
        };
        if !self.take("(") {
            return Ok(ExprKind::Column(qualifier, name));
        }

        let is_distinct = self.take("DISTINCT");
        let args = if self.take("* )") { Vec::new() } else { self.list_until(")", Self::argument)? };
        if !self.take("OVER (") {
            return Ok(ExprKind::Call { name, args, is_distinct });
        }
        if is_distinct {
            fail!(name.span => "a call with OVER cannot have DISTINCT");
        }
        Ok(ExprKind::Over(self.over(name, args)?.into()))
    }

    /// An argument of a call: an expression, or a lambda such as `x => x + 1` or `(x, y) => x + y`.
    fn argument(&mut self) -> Result<Expr> {
        let start = self.span();
        let parameters: Vec<Name> = if self.peek(1).is("=>") {
            vec![self.name()?]
        } else if self.is_parameter_list() {
            self.skip(1);
            self.list_until(")", Self::name)?
        } else {
            return self.expr();
        };
        let body = self.expect("=>").and_then(|()| self.expr())?;
        self.node(start, ExprKind::Lambda(parameters, body.into()))
    }

    /// Whether `(x,` or `(x) =>` is next, which no expression starts with.
    fn is_parameter_list(&self) -> bool {
        self.peek(0).is("(")
            && (self.peek(2).is(",") || self.peek(2).is(")") && self.peek(3).is("=>"))
            && self.is_name(1)
    }

    /// `CASE x WHEN` has `x` as its first operand, and results after the values that it is compared with.
    fn case(&mut self) -> Result<ExprKind> {
        let has_operand = !self.peek(0).is("WHEN");
        let mut operands: Vec<_> = has_operand.then(|| self.expr()).transpose()?.into_iter().collect();

        self.expect("WHEN")?;
        loop {
            operands.extend([self.closed("THEN")?, self.expr()?]);
            if !self.take("WHEN") {
                break;
            }
        }

        let null = Expr { kind: ExprKind::Null, span: self.span(), depth: 1 };
        operands.push(self.after("ELSE", Self::expr)?.unwrap_or(null));
        self.expect("END").map(|()| ExprKind::Operator(if has_operand { "CASE OF" } else { "CASE" }, operands))
    }

    /// After an opening parenthesis: a query and the closing one, if a query is next.
    pub(super) fn subquery(&mut self) -> Result<Option<Box<Query>>> {
        if !self.peek(0).is("SELECT") && !self.peek(0).is("WITH") {
            return Ok(None);
        }
        let query = self.nested(Self::query)?;
        self.expect(")").map(|()| Some(query.into()))
    }

    /// An expression, and the word after it.
    fn closed(&mut self, end: &'static str) -> Result<Expr> {
        let expr = self.expr()?;
        self.expect(end).map(|()| expr)
    }

    fn operator(&self, start: Span, name: &'static str, operands: Vec<Expr>) -> Result<Expr> {
        self.node(start, ExprKind::Operator(name, operands))
    }

    fn node(&self, start: Span, kind: ExprKind) -> Result<Expr> {
        let span = self.since(start);
        let depth = 1 + kind.children().iter().map(|child| child.depth).max().unwrap_or(0);
        check_depth(self.depth + depth, span).map(|()| Expr { kind, span, depth })
    }
}
