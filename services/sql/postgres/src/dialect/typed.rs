//! Expressions with their PostgreSQL types. DataFusion knows only Arrow's, and loses the marks that refine them.

use std::cell::OnceCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::ScalarValue;
use datafusion::common::metadata::FieldMetadata;
use datafusion::logical_expr::{Expr, lit};

use super::numeric;
use crate::Result;
use crate::functions::scalar::{Arguments, Call, Returns, Scalar};
use crate::types::{PgType, marked};

/// In each of these lists, a type is cast implicitly to the later ones.
const PROMOTIONS: [&[&str]; 4] = [
    &["int2", "int4", "int8", "numeric", "float4", "float8"],
    &["int2", "int4", "int8", "oid"],
    &["regclass", "regnamespace", "regproc", "regrole", "regtype", "char", "bpchar", "varchar", "name", "text"],
    &["date", "timestamp", "timestamptz"],
];

/// An expression and its type.
#[derive(Clone, Debug)]
pub(crate) struct Typed {
    pub expr: Expr,
    pub ty: Type,
    pub typing: Typing,
}

/// Whether the context of an expression chooses its type. Until then it is `text`.
#[derive(Clone, Debug)]
pub(crate) enum Typing {
    Fixed,
    /// A string or NULL.
    Literal,
    /// A parameter, whose first cast sets the cell.
    Parameter(Rc<OnceCell<Type>>),
}

/// A PostgreSQL type, and the Arrow type that holds its values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Type {
    pub pg: PgType,
    pub data: DataType,
}

impl Typed {
    pub fn new(expr: Expr, ty: Type) -> Self {
        Self { expr, ty, typing: Typing::Fixed }
    }

    pub fn boolean(expr: Expr) -> Self {
        Self::new(expr, DataType::Boolean.into())
    }

    pub fn constant(value: ScalarValue) -> Self {
        let ty = value.data_type().into();
        Self::new(lit(value), ty)
    }

    /// A string literal, or NULL.
    pub fn untyped(text: Option<&str>) -> Self {
        Self { typing: Typing::Literal, ..Self::constant(text.into()) }
    }

    /// A call of `body`, which must depend only on the name, the types and the arguments.
    pub fn call(
        name: &str,
        arguments: Vec<Self>,
        ty: Type,
        body: impl Fn(&Call) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Self {
        // The optimiser takes functions of the same name for the same function.
        let name = if ty.is_marked() { format!("{name}[{ty}]") } else { format!("{name}[{}]", ty.data) };
        let function = Scalar::new(&name, Arguments::Any, Returns::Field(ty.field("")), body).build();
        Self::new(function.call(Self::exprs(arguments)), ty)
    }

    /// The same value, of which the optimiser knows nothing but the type.
    pub fn opaque(self) -> Self {
        let ty = self.ty.clone();
        Self::call("opaque", vec![self], ty, |call| Ok(Arc::clone(&call.arrays[0])))
    }

    pub fn exprs(values: Vec<Self>) -> Vec<Expr> {
        values.into_iter().map(|value| value.expr).collect()
    }

    pub fn is_untyped(&self) -> bool {
        !matches!(self.typing, Typing::Fixed)
    }

    /// The expression with its mark, for a function that reads the fields of its arguments.
    pub fn into_argument(self) -> Expr {
        let ty = self.ty.clone();
        match self.expr {
            _ if !ty.is_marked() => self.expr,
            Expr::Literal(value, _) => Expr::Literal(value, Some(FieldMetadata::from(&ty.field("")))),
            _ => Self::call("mark", vec![self], ty, |call| Ok(Arc::clone(&call.arrays[0]))).expr,
        }
    }
}

impl Type {
    pub fn of(field: &Field) -> Self {
        Self { pg: PgType::of(field), data: field.data_type().clone() }
    }

    /// The type that all of the values are cast to implicitly, if there is one.
    pub fn common(values: &[Typed]) -> Option<Self> {
        let mut types = values.iter().filter(|value| !value.is_untyped()).map(|value| &value.ty);
        let Some(first) = types.next() else { return Some(DataType::Utf8.into()) };
        let widest = types.try_fold(first, Self::wider)?;
        Some(numeric::fitted(widest, values))
    }

    pub fn field(&self, name: &str) -> Field {
        let field = Field::new(name, self.data.clone(), true);
        if self.is_marked() { marked(field, self.pg.base.name) } else { field }
    }

    /// Its name in `pg_type`, or `array`.
    pub fn name(&self) -> &'static str {
        if self.pg.is_array { "array" } else { self.pg.base.name }
    }

    pub fn array(&self) -> Self {
        Self { pg: PgType { is_array: true, ..self.pg }, data: DataType::new_list(self.data.clone(), true) }
    }

    pub fn element(&self) -> Option<Self> {
        let DataType::List(element) = &self.data else { return None };
        let data = element.data_type().clone();
        Some(Self { pg: PgType { is_array: matches!(data, DataType::List(_)), ..self.pg }, data })
    }

    pub fn is_marked(&self) -> bool {
        Self::from(self.data.clone()).pg != self.pg
    }

    pub fn is_integer(&self) -> bool {
        matches!(self.name(), "int2" | "int4" | "int8")
    }

    pub fn is_exact(&self) -> bool {
        self.is_integer() || self.name() == "numeric"
    }

    pub fn is_number(&self) -> bool {
        self.is_exact() || self.data.is_floating()
    }

    pub fn is_string(&self) -> bool {
        self.data.is_string() && !matches!(self.name(), "json" | "jsonb" | "uuid")
    }

    fn wider<'a>(&'a self, other: &'a Self) -> Option<&'a Self> {
        if self.pg.is_array != other.pg.is_array {
            return None;
        }
        if self.pg == other.pg {
            return Some(self);
        }
        PROMOTIONS.iter().find_map(|names| {
            let rank = |ty: &Self| names.iter().position(|name| *name == ty.pg.base.name);
            Some(if rank(self)? > rank(other)? { self } else { other })
        })
    }
}

impl From<DataType> for Type {
    fn from(data: DataType) -> Self {
        Self::of(&Field::new("", data, true))
    }
}

impl fmt::Display for Type {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.pg.sql_name())
    }
}
