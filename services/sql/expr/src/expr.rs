//! An expression whose names are resolved and whose types are known.

use std::fmt;

use highwater_sql_syntax::{DECIMAL_DIGITS_MAX, DEPTH_MAX, Error, Result, Type, fail};
use serde::{Deserialize, Serialize};

use crate::cast::{self, is_castable};
use crate::value::{Text, is_null};
use crate::{Value, common_type, decimal};

/// A tree of operations. A plan stores it in postfix order, since JSON has a limit on nesting.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "Vec<Stored>", try_from = "Vec<Stored>")]
pub struct Expr {
    /// What it does.
    pub op: Op,
    /// The type of its result.
    pub ty: Type,
    /// Its operands.
    pub args: Vec<Expr>,
}

/// What an [`Expr`] does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Op {
    /// A value of the input row, by its position. The name is for people.
    Column(usize, String),
    /// The text of a scalar, or `None` for NULL.
    Literal(Option<String>),
    /// The result of a subquery: an index into [`Context::subqueries`](crate::Context::subqueries).
    Subquery(usize),
    /// A function of parameters, whose only operand is its body.
    Lambda,
    /// A parameter of the enclosing lambdas, counted from the outermost.
    Variable(usize),
    /// A row of [`FUNCTIONS`](crate::FUNCTIONS).
    Call(String),
}

/// An operation, its type, and the number of its operands.
type Stored = (Op, Type, usize);

impl Expr {
    /// An expression without operands.
    pub fn leaf(op: Op, ty: Type) -> Self {
        Self { op, ty, args: Vec::new() }
    }

    /// The literal for a scalar: any value but an array, a map or a struct.
    pub fn literal(value: &Value, ty: Type) -> Self {
        Self::leaf(Op::Literal((!is_null(value)).then(|| Text(value, &ty).to_string())), ty)
    }

    /// A number as it is written: an INTEGER or a BIGINT if it fits, a DOUBLE with an exponent, and else a DECIMAL.
    ///
    /// # Errors
    /// It is not a number.
    pub fn number(text: &str) -> Result<Self> {
        let digits = text.trim_start_matches(['-', '0']);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let ty = match text.parse::<i64>() {
            Ok(number) if i32::try_from(number).is_ok() => Type::Int,
            Ok(_) => Type::BigInt,
            Err(_) if text.contains(['e', 'E']) || whole.len() + fraction.len() > DECIMAL_DIGITS_MAX.into() => {
                Type::Double
            }
            Err(_) => decimal::ty(whole.len() as u8, fraction.len() as u8),
        };
        Ok(Self::literal(&cast::parse(text, &ty)?, ty))
    }

    /// A call whose types are known to be right.
    pub fn apply(name: &str, ty: Type, args: Vec<Self>) -> Self {
        Self { op: Op::Call(name.to_owned()), ty, args }
    }

    /// The conjunction of some conditions, if there are any.
    pub fn all(mut tests: Vec<Self>) -> Option<Self> {
        if tests.len() > 1 { Some(Self::apply("AND", Type::Boolean, tests)) } else { tests.pop() }
    }

    /// The conditions of which it is the conjunction.
    pub fn conjuncts(self) -> Vec<Self> {
        if self.is_call("AND") { self.args.into_iter().flat_map(Self::conjuncts).collect() } else { vec![self] }
    }

    /// Whether it calls this function.
    pub fn is_call(&self, name: &str) -> bool {
        matches!(&self.op, Op::Call(called) if called == name)
    }

    /// The value of a literal.
    pub fn value(&self) -> Option<Value> {
        let Op::Literal(text) = &self.op else { return None };
        text.as_ref().map_or(Some(Value::Null), |text| cast::parse(text, &self.ty).ok())
    }

    /// `self->name`.
    ///
    /// # Errors
    /// There is no such field.
    pub fn field(self, name: &str) -> Result<Self> {
        let Type::Struct(fields) = &self.ty else { fail!("-> needs a STRUCT, and this is {}", self.ty) };
        let Some(at) = cast::position(fields, name) else {
            fail!(
                "there is no field {name}{}",
                highwater_sql_syntax::did_you_mean(name, fields.iter().map(|field| &*field.0))
            )
        };
        Ok(Self::apply("->", fields[at].1.clone(), vec![self, Self::literal(&Value::Int32(at as i32), Type::Int)]))
    }

    /// `CAST(self AS to)`.
    ///
    /// # Errors
    /// There is no such cast.
    pub fn cast(self, to: &Type) -> Result<Self> {
        if !is_castable(&self.ty, to) {
            fail!("{} cannot be cast to {to}", self.ty);
        }
        Ok(match self.value().map(|value| cast::cast(value, &self.ty, to)) {
            _ if self.ty == *to => self,
            Some(Ok(value)) => Self::literal(&value, to.clone()),
            Some(Err(_)) | None => Self::apply("CAST", to.clone(), vec![self]),
        })
    }

    /// Converts it without a cast: to a wider type, or a literal string to what it spells.
    ///
    /// # Errors
    /// It needs a cast.
    pub fn coerce(self, to: &Type) -> Result<Self> {
        match &self.op {
            Op::Literal(Some(text)) if self.ty == Type::String => {
                Ok(Self::literal(&cast::parse(text, to)?, to.clone()))
            }
            _ if common_type(&self.ty, to).as_ref() == Some(to) || common_type(to, &self.ty).as_ref() == Some(to) => {
                self.cast(to)
            }
            _ => fail!("expected {to}, and this is {}", self.ty),
        }
    }

    /// Whether any of its operations passes a test.
    pub fn any(&self, test: &mut impl FnMut(&Self) -> bool) -> bool {
        test(self) || self.args.iter().any(|arg| arg.any(test))
    }

    /// Visits the position of each column in it.
    pub fn columns(&mut self, visit: &mut impl FnMut(&mut usize)) {
        if let Op::Column(position, _) = &mut self.op {
            visit(position);
        }
        for arg in &mut self.args {
            arg.columns(visit);
        }
    }

    fn store(self, out: &mut Vec<Stored>) {
        let count = self.args.len();
        for arg in self.args {
            arg.store(out);
        }
        out.push((self.op, self.ty, count));
    }
}

impl From<Expr> for Vec<Stored> {
    fn from(expr: Expr) -> Self {
        let mut stored = Vec::new();
        expr.store(&mut stored);
        stored
    }
}

impl TryFrom<Vec<Stored>> for Expr {
    type Error = Error;

    fn try_from(stored: Vec<Stored>) -> Result<Self> {
        let malformed = || Error::new("an expression is malformed");

        // The nodes are in postfix order, so the arguments of each are on top of the stack, with their depths.
        let mut stack = Vec::new();
        for (op, ty, count) in stored {
            let first_arg = stack.len().checked_sub(count).ok_or_else(malformed)?;
            let (args, depths): (Vec<_>, Vec<usize>) = stack.drain(first_arg..).unzip();

            // Conversions and the expansion of operators add levels to those of the statement.
            let depth = 1 + depths.into_iter().max().unwrap_or(0);
            if depth > 4 * DEPTH_MAX {
                return Err(malformed());
            }
            stack.push((Self { op, ty, args }, depth));
        }
        stack.pop().filter(|_| stack.is_empty()).map(|(expr, _)| expr).ok_or_else(malformed)
    }
}

/// For plans that people read. It does not depend on the positions of columns.
impl fmt::Display for Expr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args: Vec<_> = self.args.iter().map(ToString::to_string).collect();
        match (&self.op, &args[..]) {
            (Op::Column(_, name), _) => f.write_str(name),
            (Op::Literal(None), _) => f.write_str("NULL"),
            (Op::Literal(Some(text)), _) if self.ty.is_number() || self.ty == Type::Boolean => f.write_str(text),
            (Op::Literal(Some(text)), _) => write!(f, "'{}'", text.replace('\'', "''")),
            (Op::Subquery(index), _) => write!(f, "subquery {}", index + 1),
            (Op::Lambda, _) => write!(f, "=> {}", args.concat()),
            (Op::Variable(index), _) => write!(f, "x{}", index + 1),
            (Op::Call(name), [value]) if name == "CAST" => write!(f, "CAST({value} AS {})", self.ty),
            (Op::Call(name), [value, index]) if name == "[]" => write!(f, "{value}[{index}]"),
            (Op::Call(name), [value, at])
                if name == "->"
                    && let Type::Struct(fields) = &self.args[0].ty
                    && let Some((field, _)) = at.parse().ok().and_then(|at: usize| fields.get(at)) =>
            {
                write!(f, "{value}->{field}")
            }
            (Op::Call(name), _) if name == "AND" || name == "OR" || !name.starts_with(char::is_alphabetic) => {
                write!(f, "({})", args.join(&format!(" {name} ")))
            }
            (Op::Call(name), _) => write!(f, "{name}({})", args.join(", ")),
        }
    }
}
