//! A scalar function that is built from closures, so that all of them share one implementation of DataFusion's trait.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result as DataFusionResult, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};

use super::value::check_size;
use crate::execution::check_stop;
use crate::{Result, SqlState};

type Coercion = dyn Fn(&[DataType]) -> Option<Vec<DataType>> + Send + Sync;
type Body = dyn Fn(&Call) -> Result<ArrayRef> + Send + Sync;

/// A scalar function. Two with the same name and the same result type are equal, so whatever else the body depends
/// on within a statement must be an argument or a part of the name.
pub(crate) struct Scalar {
    name: String,
    signature: Signature,
    arguments: Arguments,
    result: FieldRef,
    body: Box<Body>,
    expands_constants: bool,
}

/// The types that a function's arguments are cast to, by Arrow's rules.
pub(crate) enum Arguments {
    /// Any number of any type, unchanged.
    Any,
    /// One of each of these types.
    Exact(Vec<DataType>),
    /// Computed from the given types. `None` rejects the call.
    Coerced(Box<Coercion>),
}

/// The type of a function's result, which is always nullable.
pub(crate) enum Returns {
    /// This type.
    Type(DataType),
    /// The type and mark of this field.
    Field(Field),
}

/// One evaluation of a function.
pub(crate) struct Call {
    /// The arguments, each with `rows` elements.
    pub arrays: Vec<ArrayRef>,
    /// The arguments' types and marks.
    pub fields: Vec<FieldRef>,
    /// The number of elements in the result: 1 if all arguments are constants.
    pub rows: usize,
    /// The type of the result.
    pub result: FieldRef,
}

impl Scalar {
    /// A function whose result depends only on its arguments within a statement.
    pub fn new(
        name: &str,
        arguments: Arguments,
        returns: Returns,
        body: impl Fn(&Call) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Self {
        let signature = arguments.signature();
        let result = Arc::new(match returns {
            Returns::Type(data_type) => Field::new(name, data_type, true),
            Returns::Field(field) => field.with_name(name).with_nullable(true),
        });
        Self { name: name.to_owned(), signature, arguments, result, body: Box::new(body), expands_constants: true }
    }

    /// Passes each constant argument as an array of one element.
    pub(super) fn with_single_constants(self) -> Self {
        Self { expands_constants: false, ..self }
    }

    /// The function as DataFusion registers and calls it.
    pub fn build(self) -> Arc<ScalarUDF> {
        Arc::new(ScalarUDF::new_from_impl(self))
    }
}

impl Arguments {
    fn signature(&self) -> Signature {
        let types = match self {
            Self::Any => TypeSignature::OneOf(vec![TypeSignature::Nullary, TypeSignature::VariadicAny]),
            Self::Exact(types) if types.is_empty() => TypeSignature::Nullary,
            Self::Exact(_) | Self::Coerced(_) => TypeSignature::UserDefined,
        };
        Signature::new(types, Volatility::Immutable)
    }
}

impl ScalarUDFImpl for Scalar {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> DataFusionResult<Vec<DataType>> {
        let coerced = match &self.arguments {
            Arguments::Any => Some(given.to_vec()),
            Arguments::Exact(types) => (types.len() == given.len()).then(|| types.clone()),
            Arguments::Coerced(coerce) => coerce(given),
        };
        coerced.ok_or_else(|| {
            let message = format!("function {} does not exist for these arguments", self.name);
            SqlState::UNDEFINED_FUNCTION.error(message).into()
        })
    }

    fn return_type(&self, _types: &[DataType]) -> DataFusionResult<DataType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _arguments: ReturnFieldArgs<'_>) -> DataFusionResult<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn invoke_with_args(&self, arguments: ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
        check_stop()?;
        let constant = arguments.args.iter().all(|value| matches!(value, ColumnarValue::Scalar(_)));
        let rows = if constant { 1 } else { arguments.number_rows };
        let copies = if self.expands_constants { rows } else { 1 };

        let mut arrays = Vec::with_capacity(arguments.args.len());
        for argument in arguments.args {
            if let ColumnarValue::Scalar(value) = &argument
                && copies > 1
            {
                check_size(value.size().saturating_mul(copies))?;
            }
            arrays.push(argument.into_array(copies)?);
        }

        let result = (self.body)(&Call { arrays, fields: arguments.arg_fields, rows, result: arguments.return_field })?;
        if constant {
            return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?));
        }
        Ok(ColumnarValue::Array(result))
    }
}

impl fmt::Debug for Scalar {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.name)
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name && self.result == other.result
    }
}

impl Eq for Scalar {}

impl Hash for Scalar {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // The elimination of common subexpressions compares only the names and hashes of functions.
        self.result.hash(state);
    }
}
