//! Functions on arrays of one dimension. DataFusion's differ for NULL, empty arrays and subscripts below 1.

use datafusion::arrow::array::{Array, ArrayRef, BooleanArray, Scalar, make_comparator};
use datafusion::arrow::compute::kernels::cmp::not_distinct;
use datafusion::arrow::compute::kernels::zip::zip;
use datafusion::arrow::compute::{SortOptions, concat, filter, not, sort_to_indices};

use super::row::Row;
use super::value::{Value, slice_bytes};
use super::{Definition, nullable, strict};
use crate::types::to_text;
use crate::{Result, SqlState};

pub(super) const FUNCTIONS: &[Definition] = &[
    strict("[](anyarray, int8) anyelement", element),
    strict("[:](anyarray, int8, int8) anyarray", slice),
    nullable("|| array_cat(anyarray, anyarray) anyarray", concatenate),
    nullable("|| array_append(anyarray, anyelement) anyarray", |row| join(row, &row.elements(0), &row.single(1))),
    nullable("|| array_prepend(anyelement, anyarray) anyarray", |row| join(row, &row.single(0), &row.elements(1))),
    strict("@>(anyarray, anyarray) bool", |row| Ok((count_found(row, 1, 0)? == row.elements(1).len()).into())),
    strict("<@(anyarray, anyarray) bool", |row| Ok((count_found(row, 0, 1)? == row.elements(0).len()).into())),
    strict("&&(anyarray, anyarray) bool", |row| Ok((count_found(row, 0, 1)? > 0).into())),
    strict("array_dims(anyarray) text", |row| Ok(length(row).map(|length| format!("[1:{length}]")).into())),
    strict("array_length array_upper(anyarray, int4) int4", |row| Ok(length(row).into())),
    strict("array_lower(anyarray, int4) int4", |row| Ok(length(row).and(Some(1_i64)).into())),
    strict("array_ndims(anyarray) int4", |row| Ok(length(row).and(Some(1_i64)).into())),
    nullable("array_position(anyarray, anyelement, int4?) int4", position),
    nullable("array_positions(anyarray, anyelement) int4[]", positions),
    nullable("array_remove(anyarray, anyelement) anyarray", remove),
    nullable("array_replace(anyarray, anyelement, anyelement) anyarray", replace),
    nullable("array_to_string(anyarray, text, text?) text", array_to_string),
    strict("cardinality(anyarray) int4", |row| Ok(row.elements(0).len().into())),
    strict("generate_subscripts(anyarray, int4) setof int4", subscripts),
];

/// The length in the dimension that the second argument names. An empty array has no dimensions.
fn length(row: &Row<'_>) -> Option<usize> {
    let length = row.elements(0).len();
    (length > 0 && row.optional_integer(1).unwrap_or(1) == 1).then_some(length)
}

fn subscripts<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let length = length(row).unwrap_or(0);
    row.reserve(length * size_of::<i64>())?;
    Ok(Value::integers((1..=length as i64).collect()))
}

fn element<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let elements = row.elements(0);
    let subscript = usize::try_from(row.integer(1)).ok().filter(|subscript| (1..=elements.len()).contains(subscript));
    Ok(subscript.map(|subscript| Value::Elements(elements.slice(subscript - 1, 1))).into())
}

fn slice<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let elements = row.elements(0);
    let end = row.integer(2).clamp(0, elements.len() as i64);
    let start = row.integer(1).clamp(1, end + 1) - 1;
    Ok(Value::Elements(elements.slice(start as usize, (end - start) as usize)))
}

fn concatenate<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    if row.is_null(0) && row.is_null(1) {
        return Ok(Value::Null);
    }
    join(row, &row.elements(0), &row.elements(1))
}

fn join<'a>(row: &Row<'a>, left: &ArrayRef, right: &ArrayRef) -> Result<Value<'a>> {
    row.reserve(slice_bytes(left) + slice_bytes(right))?;
    Ok(Value::Elements(concat(&[left, right])?))
}

/// Equal values of these types may have different representations.
fn require_searchable(row: &Row<'_>) -> Result<()> {
    if let name @ ("interval" | "json" | "jsonb") = row.type_name(0) {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error(format_args!("an array of {name} cannot be searched")));
    }
    Ok(())
}

/// How many elements of one argument are in the other. NULL is never found.
fn count_found(row: &Row<'_>, sought: usize, searched: usize) -> Result<usize> {
    require_searchable(row)?;
    let sought = row.elements(sought);
    let searched = row.elements(searched);
    let order = sort_to_indices(&searched, None, None)?;
    let compare = make_comparator(&searched, &sought, SortOptions::default())?;

    let is_found = |index| order.values().binary_search_by(|candidate| compare(*candidate as usize, index)).is_ok();
    Ok((0..sought.len()).filter(|index| sought.is_valid(*index) && is_found(*index)).count())
}

/// Which elements are the second argument; `None` if the array is NULL.
fn occurrences(row: &Row<'_>) -> Result<Option<BooleanArray>> {
    require_searchable(row)?;
    if row.is_null(0) {
        return Ok(None);
    }
    Ok(Some(not_distinct(&row.elements(0), &Scalar::new(row.single(1)))?))
}

fn position<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(found) = occurrences(row)? else { return Ok(Value::Null) };
    let start = row.optional_integer(2).unwrap_or(1);
    Ok(found.values().set_indices().map(|index| index as i64 + 1).find(|subscript| *subscript >= start).into())
}

fn positions<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(found) = occurrences(row)? else { return Ok(Value::Null) };
    row.reserve(found.true_count() * size_of::<i64>())?;
    Ok(Value::integers(found.values().set_indices().map(|index| index as i64 + 1).collect()))
}

fn remove<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(found) = occurrences(row)? else { return Ok(Value::Null) };
    Ok(Value::Elements(filter(&row.elements(0), &not(&found)?)?))
}

fn replace<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    let Some(found) = occurrences(row)? else { return Ok(Value::Null) };
    let elements = row.elements(0);
    let replacement = row.single(2);

    row.reserve(slice_bytes(&elements) + found.true_count() * slice_bytes(&replacement))?;
    Ok(Value::Elements(zip(&found, &Scalar::new(replacement), &elements)?))
}

fn array_to_string<'a>(row: &Row<'a>) -> Result<Value<'a>> {
    if row.is_null(0) || row.is_null(1) {
        return Ok(Value::Null);
    }

    let elements = row.elements(0);
    let mut result = String::new();
    let mut separator = "";
    for index in 0..elements.len() {
        let text = to_text(&elements, index)?;
        let Some(text) = text.as_deref().or(row.optional_text(2)) else { continue };
        row.append(&mut result, separator)?;
        row.append(&mut result, text)?;
        separator = row.text(1);
    }
    Ok(result.into())
}
