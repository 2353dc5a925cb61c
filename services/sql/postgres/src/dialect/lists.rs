//! The arrays and rows that the language itself creates and takes apart.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray as _, BooleanArray, Decimal128Builder, Int64Array, ListArray, StructArray, make_comparator,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::{SortOptions, interleave};
use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::utils::normalize_float_zero;
use datafusion::logical_expr::{Expr, lit};

use super::{Type, Typed, check_batch_bytes, numeric};
use crate::functions::scalar::{Arguments, Call, Returns, Scalar};
use crate::{Result, SqlState};

/// The numbers that `generate_series` creates at once, for one batch of rows.
const SERIES_LENGTH_MAX: usize = 2_000_000;

/// An array of values that have the type `element`.
pub(crate) fn array(values: Vec<Typed>, element: &Type) -> Typed {
    let constants: Option<Vec<_>> = values.iter().map(|value| value.expr.as_literal().cloned()).collect();
    if let Some(constants) = constants {
        let list = ScalarValue::new_list_nullable(&constants, &element.data);
        return Typed::new(lit(ScalarValue::List(list)), element.array());
    }

    Typed::call("array", values, element.array(), |call| {
        check_arguments(call)?;
        let columns: Vec<&dyn Array> = call.arrays.iter().map(AsRef::as_ref).collect();
        let width = columns.len();
        let positions: Vec<_> = (0..call.rows * width).map(|index| (index % width, index / width)).collect();
        list_of(interleave(&columns, &positions)?, vec![width; call.rows])
    })
}

/// The elements of a constant array that is not NULL.
pub(crate) fn constant_elements(array: &Typed) -> Option<Vec<Typed>> {
    let ScalarValue::List(list) = array.expr.as_literal()? else { return None };
    let values = list.iter().next()??;
    let ty = array.ty.element()?;
    let element = |index| Some(Typed::new(lit(ScalarValue::try_from_array(&values, index).ok()?), ty.clone()));
    (0..values.len()).map(element).collect()
}

/// Whether a value is in one of these orders to any element of an array; NULL if that depends on a NULL.
pub(crate) fn compare_any(value: Typed, orders: Vec<Ordering>, array: Typed) -> Typed {
    Typed::call(&format!("any{orders:?}"), vec![value, array], DataType::Boolean.into(), move |call| {
        let values = &call.arrays[0];
        let lists = call.arrays[1].as_list::<i32>();
        let compare = make_comparator(values, lists.values(), SortOptions::default())?;

        let any = |row: usize| {
            let mut outcome = Some(false);
            for index in lists.value_offsets()[row] as usize..lists.value_offsets()[row + 1] as usize {
                if values.is_null(row) || lists.values().is_null(index) {
                    outcome = None;
                } else if orders.contains(&compare(row, index)) {
                    return Some(true);
                }
            }
            outcome
        };
        Ok(Arc::new((0..call.rows).map(|row| any(row).filter(|_| lists.is_valid(row))).collect::<BooleanArray>()))
    })
}

/// The numbers from 1 to the length of the longest of some arrays.
pub(crate) fn ordinals(arrays: Vec<Typed>) -> Typed {
    Typed::call("ordinals", arrays, Type::from(DataType::Int64).array(), |call| {
        let longest = |row| {
            let lists = call.arrays.iter().filter(|array| array.is_valid(row));
            lists.map(|array| array.as_list::<i32>().value_length(row) as usize).max().unwrap_or(0)
        };
        let lengths: Vec<_> = (0..call.rows).map(longest).collect();
        let numbers: Int64Array = lengths.iter().flat_map(|length| (1_i64..).take(*length)).collect();
        list_of(Arc::new(numbers), lengths)
    })
}

/// The array of a series. Its start, end and step have one exact type.
pub(crate) fn series(arguments: Vec<Typed>) -> Typed {
    let ty = arguments[0].ty.clone();
    Typed::call("generate_series", arguments, ty.array(), move |call| generate_series(call, &ty))
}

/// A value of type `record`.
pub(crate) fn record(members: Vec<(String, Typed)>) -> Typed {
    let fields: Fields = members.iter().map(|(name, value)| value.ty.field(name)).collect();
    let values = members.into_iter().map(|(_, value)| value).collect();
    Typed::call("row", values, DataType::Struct(fields.clone()).into(), move |call| {
        check_arguments(call)?;
        Ok(Arc::new(StructArray::try_new_with_length(fields.clone(), call.arrays.clone(), None, call.rows)?))
    })
}

/// The names and values of the members of a `record`; `None` for another type.
pub(crate) fn members(record: &Typed) -> Option<Vec<(String, Typed)>> {
    let DataType::Struct(fields) = &record.ty.data else { return None };
    let mut members = Vec::new();
    for (index, field) in fields.iter().enumerate() {
        let value = Typed::call(&format!("member_{index}"), vec![record.clone()], Type::of(field), move |call| {
            Ok(call.arrays[0].as_struct().flatten().1.swap_remove(index))
        });
        members.push((field.name().clone(), value));
    }
    Some(members)
}

/// A key for joins in which NULL equals NULL. Unlike `IS NOT DISTINCT FROM`, it can be hashed together with other keys.
pub(crate) fn join_key(values: Vec<Expr>) -> Expr {
    let function = Scalar::new("join_key", Arguments::Any, Returns::Type(DataType::Binary), |call| {
        let fields = call.arrays.iter().map(|array| SortField::new(array.data_type().clone())).collect();
        let columns: Vec<_> = call.arrays.iter().map(normalize_float_zero).collect();
        Ok(Arc::new(RowConverter::new(fields)?.convert_columns(&columns)?.try_into_binary()?))
    });
    function.build().call(values)
}

fn generate_series(call: &Call, ty: &Type) -> Result<ArrayRef> {
    let columns = call.arrays.iter().map(numeric::unscaled).collect::<Result<Vec<_>>>()?;
    let mut numbers = Decimal128Builder::new();
    let mut lengths = vec![0; call.rows];
    for row in (0..call.rows).filter(|row| columns.iter().all(|column| column.is_valid(*row))) {
        let last = columns[1].value(row);
        let step = columns[2].value(row);
        if step == 0 {
            return Err(SqlState::INVALID_PARAMETER_VALUE.error("the step of a series must not be zero"));
        }

        let series = std::iter::successors(Some(columns[0].value(row)), |number| number.checked_add(step));
        for number in series.take_while(|number| if step > 0 { *number <= last } else { *number >= last }) {
            if numbers.values_slice().len() == SERIES_LENGTH_MAX {
                let message =
                    format!("a series of over {SERIES_LENGTH_MAX} numbers must be in FROM, with constant integers");
                return Err(SqlState::PROGRAM_LIMIT_EXCEEDED.error(message));
            }
            numbers.append_value(number);
            lengths[row] += 1;
        }
    }
    list_of(numeric::narrow(numbers.finish(), ty)?, lengths)
}

/// One large value can be an argument many times.
fn check_arguments(call: &Call) -> Result<()> {
    let sizes = call.arrays.iter().map(|array| array.to_data().get_slice_memory_size());
    check_batch_bytes(sizes.sum::<Result<usize, _>>()?)
}

fn list_of(values: ArrayRef, lengths: Vec<usize>) -> Result<ArrayRef> {
    let field = Arc::new(Field::new_list_field(values.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), values, None)?))
}
