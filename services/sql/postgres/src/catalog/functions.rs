//! The system functions. They run on a few rows of the catalog, so they take and return values as text.
//!
//! Source: the section "System Information Functions and Operators" of PostgreSQL's manual.

use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::str::FromStr;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, StringArray};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::logical_expr::ScalarUDF;
use datafusion::sql::sqlparser::ast::{Statement, visit_expressions, visit_relations};

use super::casts::oid_function;
use super::definitions::PUBLIC;
use super::objects::{self, Object};
use super::snapshot::Snapshot;
use super::table::array_of;
use crate::functions::scalar::{Arguments, Call, Returns, Scalar};
use crate::syntax::tree::{called, split};
use crate::types::{self, PgType};
use crate::{DATABASE, Result, SqlState};

type Text = Result<Option<String>>;
type Body = fn(&Snapshot, &[String]) -> Text;

/// The name, the number of arguments, the type of the result, and the body. NULL as an argument gives NULL.
const FUNCTIONS: &[(&str, RangeInclusive<usize>, &str, Body)] = &[
    ("current_catalog", 0..=0, "name", |_, _| text(DATABASE)),
    ("current_database", 0..=0, "name", |_, _| text(DATABASE)),
    ("current_role", 0..=0, "name", current_user),
    ("current_schema", 0..=0, "name", |_, _| text(PUBLIC.name)),
    ("current_schemas", 1..=1, "name[]", current_schemas),
    ("current_setting", 1..=2, "text", current_setting),
    ("current_user", 0..=0, "name", current_user),
    ("getdatabaseencoding", 0..=0, "name", |_, _| text(ENCODING)),
    ("has_any_column_privilege", 2..=3, "bool", has_table_privilege),
    ("has_column_privilege", 3..=4, "bool", has_column_privilege),
    ("has_database_privilege", 2..=3, "bool", has_database_privilege),
    ("has_schema_privilege", 2..=3, "bool", |snapshot, given| has_usage(Object::Schema, snapshot, given)),
    ("has_table_privilege", 2..=3, "bool", has_table_privilege),
    ("has_type_privilege", 2..=3, "bool", |snapshot, given| has_usage(Object::Type, snapshot, given)),
    // A session holds no advisory locks, since there is no function that takes one.
    ("pg_advisory_unlock_all", 0..=0, "void", |_, _| text("")),
    ("pg_backend_pid", 0..=0, "int4", |snapshot, _| snapshot.context.process_id.map_or(Ok(None), text)),
    ("pg_client_encoding", 0..=0, "name", |_, _| text(ENCODING)),
    ("pg_encoding_to_char", 1..=1, "name", |_, given| text(if given[0] == ENCODING_NUMBER { ENCODING } else { "" })),
    ("pg_get_userbyid", 1..=1, "name", pg_get_userbyid),
    ("pg_is_in_recovery", 0..=0, "bool", |_, _| text(false)),
    ("pg_is_other_temp_schema", 1..=1, "bool", |_, _| text(false)),
    ("pg_my_temp_schema", 0..=0, "oid", |_, _| text(0)),
    ("pg_size_pretty", 1..=1, "text", pg_size_pretty),
    ("pg_stat_get_numscans", 1..=1, "int8", |_, _| text(0)),
    ("pg_table_is_visible", 1..=1, "bool", pg_table_is_visible),
    ("pg_type_is_visible", 1..=1, "bool", pg_type_is_visible),
    ("session_user", 0..=0, "name", current_user),
    ("user", 0..=0, "name", current_user),
    ("version", 0..=0, "text", version),
];

/// The functions about what does not exist here: comments, indexes, views, files and the like. Their result is NULL,
/// as it is in PostgreSQL for an oid that names no such object.
const OF_ABSENT_OBJECTS: &[(&str, RangeInclusive<usize>, &str)] = &[
    ("col_description", 2..=2, "text"),
    ("obj_description", 1..=2, "text"),
    ("pg_collation_is_visible", 1..=1, "bool"),
    ("pg_database_size", 1..=1, "int8"),
    ("pg_function_is_visible", 1..=1, "bool"),
    ("pg_get_constraintdef", 1..=2, "text"),
    ("pg_get_expr", 2..=3, "text"),
    ("pg_get_function_arguments", 1..=1, "text"),
    ("pg_get_function_identity_arguments", 1..=1, "text"),
    ("pg_get_function_result", 1..=1, "text"),
    ("pg_get_functiondef", 1..=1, "text"),
    ("pg_get_indexdef", 1..=3, "text"),
    ("pg_get_partkeydef", 1..=1, "text"),
    ("pg_get_ruledef", 1..=2, "text"),
    ("pg_get_serial_sequence", 2..=2, "text"),
    ("pg_get_statisticsobjdef_columns", 1..=1, "text"),
    ("pg_get_triggerdef", 1..=2, "text"),
    ("pg_get_viewdef", 1..=2, "text"),
    ("pg_indexes_size", 1..=1, "int8"),
    ("pg_relation_size", 1..=2, "int8"),
    ("pg_table_size", 1..=1, "int8"),
    ("pg_tablespace_location", 1..=1, "text"),
    ("pg_total_relation_size", 1..=1, "int8"),
    ("shobj_description", 2..=2, "text"),
];

const ENCODING: &str = "UTF8";
const ENCODING_NUMBER: &str = "6";
const TABLE_PRIVILEGES: &[&str] =
    &["select", "insert", "update", "delete", "truncate", "references", "trigger", "rule"];

/// Every system function, for one statement.
pub(super) fn all(snapshot: &Arc<Snapshot>) -> Vec<Arc<ScalarUDF>> {
    let mut all = vec![format_type(snapshot), pg_typeof()];
    for (name, counts, result, body) in FUNCTIONS {
        all.push(strict(snapshot, name, counts.clone(), result, *body));
    }
    for (name, counts, result) in OF_ABSENT_OBJECTS {
        all.push(strict(snapshot, name, counts.clone(), result, |_, _| Ok(None)));
    }

    for object in Object::ALL {
        let ty = object.type_name();
        all.push(strict(snapshot, ty, 1..=1, ty, move |snapshot, given| {
            object.text(snapshot, object.oid(snapshot, &given[0])?).map(Some)
        }));
        all.push(strict(snapshot, &format!("to_{ty}"), 1..=1, ty, move |snapshot, given| {
            object.find(snapshot, &given[0])?.map(|oid| object.text(snapshot, oid)).transpose()
        }));
        all.push(strict(snapshot, &oid_function(object), 1..=1, "oid", move |snapshot, given| {
            text(object.oid(snapshot, &given[0])?)
        }));
    }
    all
}

/// Asks the brokers for what a statement's functions need, since a running function must not block.
pub(super) fn prefetch(statement: &Statement, snapshot: &Snapshot) -> Result<()> {
    let mut names = BTreeSet::new();
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        names.extend(called(expr));
        ControlFlow::Continue(())
    });
    let _: ControlFlow<()> = visit_relations(statement, |name| {
        names.insert(split(name).1);
        ControlFlow::Continue(())
    });

    let calls_any = |functions: &[&str]| functions.iter().any(|name| names.contains(*name));
    if calls_any(&["regclass", "regclass_oid", "to_regclass", "pg_table_is_visible"]) {
        snapshot.entries()?;
    }
    if calls_any(&["has_table_privilege", "has_any_column_privilege", "has_column_privilege"]) {
        snapshot.readable_topics()?;
    }
    Ok(())
}

fn strict(
    snapshot: &Arc<Snapshot>,
    name: &str,
    counts: RangeInclusive<usize>,
    result: &str,
    body: impl Fn(&Snapshot, &[String]) -> Text + Send + Sync + 'static,
) -> Arc<ScalarUDF> {
    let snapshot = Arc::clone(snapshot);
    let of_row = move |given: Vec<Option<String>>| match given.into_iter().collect::<Option<Vec<_>>>() {
        Some(given) => body(&snapshot, &given),
        None => Ok(None),
    };
    Scalar::new(name, arguments(counts), Returns::Field(field(result)), move |call| map_rows(call, &of_row)).build()
}

fn arguments(counts: RangeInclusive<usize>) -> Arguments {
    if *counts.end() == 0 {
        return Arguments::Exact(Vec::new());
    }
    Arguments::Coerced(Box::new(move |given| counts.contains(&given.len()).then(|| given.to_vec())))
}

fn field(type_name: &str) -> Field {
    PgType::named(type_name).expect("system functions return known types").field("", "UTC")
}

fn map_rows(call: &Call, of_row: &dyn Fn(Vec<Option<String>>) -> Text) -> Result<ArrayRef> {
    let mut results = Vec::new();
    for row in 0..call.rows {
        let given = call.arrays.iter().map(|array| types::to_text(array, row)).collect::<Result<_>>()?;
        results.push(of_row(given)?);
    }
    Ok(array_of(&results.iter().map(Option::as_deref).collect::<Vec<_>>(), &call.result)?)
}

fn text(value: impl ToString) -> Text {
    Ok(Some(value.to_string()))
}

fn integer<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| SqlState::INVALID_TEXT_REPRESENTATION.error(format_args!("invalid integer: \"{text}\"")))
}

fn is_true(text: &str) -> bool {
    types::parse_bool(text) == Some(true)
}

fn format_type(snapshot: &Arc<Snapshot>) -> Arc<ScalarUDF> {
    let snapshot = Arc::clone(snapshot);
    let of_row = move |given: Vec<Option<String>>| {
        let Some(name) = &given[0] else { return Ok(None) };
        let oid = Object::Type.oid(&snapshot, name)?;
        let modifier = given[1].as_deref().map_or(Ok(-1), integer)?;
        match PgType::with_oid(oid) {
            Some(ty) => text(objects::modified_type_name(ty, modifier)),
            None => text(if oid == 0 { "-" } else { "???" }),
        }
    };
    Scalar::new("format_type", arguments(2..=2), Returns::Type(DataType::Utf8), move |call| map_rows(call, &of_row))
        .build()
}

fn pg_typeof() -> Arc<ScalarUDF> {
    let body = |call: &Call| -> Result<ArrayRef> {
        Ok(Arc::new(StringArray::from(vec![PgType::of(&call.fields[0]).sql_name().as_str(); call.rows])))
    };
    Scalar::new("pg_typeof", arguments(1..=1), Returns::Field(field("regtype")), body).build()
}

fn version(snapshot: &Snapshot, _: &[String]) -> Text {
    let number = setting(snapshot, "server_version")?.split(' ').next().unwrap_or_default();
    text(format!("PostgreSQL {number} (Highwater {})", env!("CARGO_PKG_VERSION")))
}

fn current_user(snapshot: &Snapshot, _: &[String]) -> Text {
    text(&snapshot.context.user)
}

fn current_schemas(_: &Snapshot, given: &[String]) -> Text {
    text(if is_true(&given[0]) { "{pg_catalog,public}" } else { "{public}" })
}

fn current_setting(snapshot: &Snapshot, given: &[String]) -> Text {
    let may_be_missing = given.get(1).is_some_and(|flag| is_true(flag));
    match setting(snapshot, &given[0]) {
        Err(_) if may_be_missing => Ok(None),
        value => text(value?),
    }
}

fn setting<'a>(snapshot: &'a Snapshot, name: &str) -> Result<&'a String> {
    let unknown = || SqlState::UNDEFINED_OBJECT.error(format_args!("unrecognized configuration parameter \"{name}\""));
    snapshot.context.settings.get(&name.to_ascii_lowercase()).ok_or_else(unknown)
}

fn pg_get_userbyid(snapshot: &Snapshot, given: &[String]) -> Text {
    let oid = Object::Role.oid(snapshot, &given[0])?;
    match objects::roles(snapshot).into_iter().find(|(known, _)| *known == oid) {
        Some((_, name)) => text(name),
        None => text(format!("unknown (OID={oid})")),
    }
}

fn pg_table_is_visible(snapshot: &Snapshot, given: &[String]) -> Text {
    let oid = Object::Relation.oid(snapshot, &given[0])?;
    Ok(snapshot.entries()?.get(&oid).map(|entry| entry.is_visible().to_string()))
}

fn pg_type_is_visible(snapshot: &Snapshot, given: &[String]) -> Text {
    Ok(PgType::with_oid(Object::Type.oid(snapshot, &given[0])?).map(|_| true.to_string()))
}

/// A size takes the first unit in which it is below 10,240.
fn pg_size_pretty(_: &Snapshot, given: &[String]) -> Text {
    let bytes = i128::from(integer::<i64>(&given[0])?);
    let mut divisor = 1;
    for unit in ["bytes", "kB", "MB", "GB", "TB", "PB"] {
        let rounded = (bytes.abs() + divisor / 2) / divisor;
        if rounded < 10_240 {
            return text(format!("{} {unit}", rounded * bytes.signum()));
        }
        divisor *= 1024;
    }
    unreachable!("a bigint is at most 8,192 PB")
}

fn has_table_privilege(snapshot: &Snapshot, given: &[String]) -> Text {
    let (relation, asks_for_select) = inquiry(snapshot, given, TABLE_PRIVILEGES)?;
    let Some(entry) = snapshot.entries()?.get(&Object::Relation.oid(snapshot, relation)?) else { return Ok(None) };
    let readable = snapshot.readable_topics()?;
    text(asks_for_select && entry.topic().is_none_or(|topic| readable.contains(topic)))
}

/// Permissions are on topics, so the column makes no difference.
fn has_column_privilege(snapshot: &Snapshot, given: &[String]) -> Text {
    let mut without_column = given.to_vec();
    without_column.remove(given.len() - 2);
    has_table_privilege(snapshot, &without_column)
}

fn has_database_privilege(snapshot: &Snapshot, given: &[String]) -> Text {
    text(inquiry(snapshot, given, &["connect", "create", "temporary", "temp"])?.1)
}

fn has_usage(object: Object, snapshot: &Snapshot, given: &[String]) -> Text {
    let (name, asks_for_usage) = inquiry(snapshot, given, &["usage", "create"])?;
    Ok(object.name(snapshot, object.oid(snapshot, name)?)?.map(|_| asks_for_usage.to_string()))
}

/// Reads the arguments `[user,] object, privileges`. Returns the object, and whether the privileges include the first
/// of those that are known, which is the only one that anybody has.
fn inquiry<'a>(snapshot: &Snapshot, given: &'a [String], known: &[&str]) -> Result<(&'a str, bool)> {
    let (users, [object, privileges]) = given.split_last_chunk().expect("an inquiry has two arguments or three");
    if users.iter().any(|user| *user != snapshot.context.user) {
        return Err(SqlState::FEATURE_NOT_SUPPORTED.error("only the privileges of current_user can be queried"));
    }

    let mut includes_first = false;
    for privilege in privileges.to_ascii_lowercase().split(',').map(str::trim) {
        if !known.contains(&privilege.trim_end_matches(" with grant option")) {
            let message = format!("unrecognized privilege type: \"{privilege}\"");
            return Err(SqlState::INVALID_PARAMETER_VALUE.error(message));
        }
        includes_first |= privilege == known[0];
    }
    Ok((object, includes_first))
}
