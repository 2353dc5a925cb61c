//! The types of a function's parameters and result, and how well a call fits them.
//!
//! Source: the chapter "Type Conversion" of PostgreSQL's manual. Where that finds a call ambiguous, the first of the
//! overloads in the table is chosen.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, FieldRef};

use crate::types::PgType;
use crate::{Result, SqlState};

/// Each type is cast implicitly to those after it.
const WIDENINGS: &[&[&str]] = &[
    &["int2", "int4", "int8", "numeric", "float4", "float8"],
    &["date", "timestamp", "timestamptz"],
    &["time", "interval"],
    &["char", "name", "bpchar", "varchar", "text"],
];
const PREFERRED: &[&str] = &["text", "float8", "timestamptz"];
/// The cost of a cast outweighs any choice of types for untyped arguments.
const CAST_COST: usize = 16;

#[derive(Clone)]
pub(super) struct Signature {
    parameters: Vec<Type>,
    required: usize,
    is_variadic: bool,
    result: Type,
    pub returns_set: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Type {
    Exact(PgType),
    Any,
    AnyNonArray,
    /// An array of the type that all `AnyArray` and `AnyElement` arguments have in common.
    AnyArray,
    AnyElement,
    /// A `numeric` result with this scale.
    Numeric(i8),
    /// A result with a text `key`, and a `value` of this type.
    Entry(PgType),
}

impl Signature {
    /// Splits `name alias(type, optional?, repeated...) [setof] type` into the names and the signature.
    pub fn parse(text: &str) -> (&str, Self) {
        let (names, rest) = text.split_once('(').expect("a signature has parameters");
        let (parameters, result) = rest.split_once(") ").expect("a signature has a result");
        let words = parameters.split_terminator(", ");

        let signature = Self {
            parameters: words.clone().map(|word| Type::parse(word.trim_end_matches(['?', '.']))).collect(),
            required: words.filter(|word| !word.ends_with(['?', '.'])).count(),
            is_variadic: parameters.ends_with("..."),
            result: Type::parse(result.trim_start_matches("setof ")),
            returns_set: result.starts_with("setof "),
        };
        (names, signature)
    }

    /// Lower for a closer fit; `None` if the arguments do not fit.
    pub fn cost(&self, arguments: &[Option<PgType>], is_operator: bool) -> Option<usize> {
        if arguments.len() < self.required || (arguments.len() > self.parameters.len() && !self.is_variadic) {
            return None;
        }

        // An untyped operand is first assumed to have the type of the other one.
        let is_symmetric = is_operator && self.parameter(0) == self.parameter(1);
        let costs = arguments.iter().enumerate().map(|(position, argument)| match argument {
            Some(given) => self.parameter(position).cost(*given),
            None if is_symmetric => Some(0),
            None => Some(self.parameter(position).untyped_cost()),
        });
        costs.sum()
    }

    /// The fields of the parameters and of the result, for arguments that fit.
    pub fn bind(&self, arguments: &[Option<FieldRef>], zone: &str) -> Result<(Vec<Field>, Field)> {
        let element = self.common_element(arguments, zone)?;
        let field_of = |position: usize| self.parameter(position).field(arguments[position].as_deref(), &element, zone);
        let parameters = (0..arguments.len()).map(field_of).collect();

        let result = self.result.field(None, &element, zone);
        Ok((parameters, if self.returns_set { list_of(&result) } else { result }))
    }

    fn parameter(&self, position: usize) -> Type {
        self.parameters[position.min(self.parameters.len() - 1)]
    }

    fn common_element(&self, arguments: &[Option<FieldRef>], zone: &str) -> Result<Field> {
        let mut common = None;
        for (position, argument) in arguments.iter().enumerate() {
            let Some(argument) = argument else { continue };
            let data_type = match (self.parameter(position), argument.data_type()) {
                (Type::AnyArray, DataType::List(element)) => element.data_type(),
                (Type::AnyArray | Type::AnyElement, data_type) => data_type,
                _ => continue,
            };
            if data_type.is_nested() {
                let message = "array functions support neither several dimensions nor arrays of records";
                return Err(SqlState::FEATURE_NOT_SUPPORTED.error(message));
            }

            let mut element = PgType { is_array: false, ..PgType::of(argument) }.field("", zone);
            if data_type.is_decimal() {
                element.set_data_type(data_type.clone());
            }
            common = Some(match common {
                Some(earlier) => wider(earlier, element)?,
                None => element,
            });
        }
        Ok(common.unwrap_or_else(text_field))
    }
}

impl Type {
    fn parse(word: &str) -> Self {
        let named = |name| PgType::named(name).expect("a signature names known types");
        match word.trim_end_matches(')').split_once('(').unwrap_or((word, "")) {
            ("any", _) => Self::Any,
            ("anynonarray", _) => Self::AnyNonArray,
            ("anyarray", _) => Self::AnyArray,
            ("anyelement", _) => Self::AnyElement,
            ("entry", value) => Self::Entry(named(value)),
            ("scale", digits) => Self::Numeric(digits.parse().expect("a scale is a number")),
            _ => Self::Exact(named(word)),
        }
    }

    fn cost(self, given: PgType) -> Option<usize> {
        match self {
            Self::Exact(wanted) if wanted == given => Some(0),
            Self::Exact(wanted) => widens(given, wanted).then(|| CAST_COST + self.untyped_cost()),
            Self::Any => Some(2 * CAST_COST),
            Self::AnyArray => given.is_array.then_some(2 * CAST_COST),
            Self::AnyNonArray | Self::AnyElement => (!given.is_array).then_some(2 * CAST_COST),
            Self::Numeric(_) | Self::Entry(_) => None,
        }
    }

    fn untyped_cost(self) -> usize {
        let is_named = |name: &&str| matches!(self, Self::Exact(ty) if !ty.is_array && ty.base.name == *name);
        1 + PREFERRED.iter().position(is_named).unwrap_or(PREFERRED.len())
    }

    fn field(self, given: Option<&Field>, element: &Field, zone: &str) -> Field {
        match self {
            Self::Exact(ty) => match given {
                Some(given) if given.data_type().is_decimal() && PgType::of(given) == ty => given.clone(),
                _ => ty.field("", zone),
            },
            Self::Any | Self::AnyNonArray => given.cloned().unwrap_or_else(text_field),
            Self::AnyArray => list_of(element),
            Self::AnyElement => element.clone(),
            Self::Numeric(scale) => Field::new("", DataType::Decimal128(16 + scale.unsigned_abs(), scale), true),
            Self::Entry(value) => {
                let fields = [text_field().with_name("key"), value.field("value", zone)];
                Field::new("", DataType::Struct(fields.map(Arc::new).into()), true)
            }
        }
    }
}

fn widens(from: PgType, to: PgType) -> bool {
    let follows =
        |chain: &&[&str]| chain.iter().skip_while(|name| **name != from.base.name).any(|name| *name == to.base.name);
    let is_oid = to.base.name == "oid" && from.base.name.starts_with("int");
    from == to || (from.is_array == to.is_array && (is_oid || WIDENINGS.iter().any(follows)))
}

fn wider(left: Field, right: Field) -> Result<Field> {
    let left_type = PgType::of(&left);
    let right_type = PgType::of(&right);
    let scale_of = |field: &Field| if let DataType::Decimal128(_, scale) = field.data_type() { *scale } else { 0 };
    let decimal = DataType::Decimal128(DECIMAL128_MAX_PRECISION, scale_of(&left).max(scale_of(&right)));

    let wider = if widens(left_type, right_type) {
        right
    } else if widens(right_type, left_type) {
        left
    } else {
        let message = format!("elements of types {} and {} do not match", left_type.sql_name(), right_type.sql_name());
        return Err(SqlState::UNDEFINED_FUNCTION.error(message));
    };
    Ok(if wider.data_type().is_decimal() { wider.with_data_type(decimal) } else { wider })
}

/// A list with the mark of its elements.
fn list_of(element: &Field) -> Field {
    element.clone().with_data_type(DataType::new_list(element.data_type().clone(), true))
}

fn text_field() -> Field {
    Field::new("", DataType::Utf8, true)
}
