//! The receive and send functions of types. They cannot be called, but drivers choose their decoders by these names.
//!
//! `pg_proc` lists them only in a statement that names `typreceive` or `typsend`. For a tool's list of functions it
//! stays empty, since such a query can be planned only after `pruning`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Statement, visit_expressions};

use crate::syntax::tree::fold;
use crate::types::PgType;

/// The oid and the name that a function has in PostgreSQL.
type Function = (u32, &'static str);

const FUNCTIONS: &[(&str, [Function; 2])] = &[
    ("array", [(2400, "array_recv"), (2401, "array_send")]),
    ("bool", [(2436, "boolrecv"), (2437, "boolsend")]),
    ("bpchar", [(2430, "bpcharrecv"), (2431, "bpcharsend")]),
    ("bytea", [(2412, "bytearecv"), (2413, "byteasend")]),
    ("char", [(2434, "charrecv"), (2435, "charsend")]),
    ("date", [(2468, "date_recv"), (2469, "date_send")]),
    ("float4", [(2424, "float4recv"), (2425, "float4send")]),
    ("float8", [(2426, "float8recv"), (2427, "float8send")]),
    ("int2", [(2404, "int2recv"), (2405, "int2send")]),
    ("int4", [(2406, "int4recv"), (2407, "int4send")]),
    ("int8", [(2408, "int8recv"), (2409, "int8send")]),
    ("interval", [(2478, "interval_recv"), (2479, "interval_send")]),
    ("json", [(323, "json_recv"), (324, "json_send")]),
    ("jsonb", [(3805, "jsonb_recv"), (3803, "jsonb_send")]),
    ("name", [(2422, "namerecv"), (2423, "namesend")]),
    ("numeric", [(2460, "numeric_recv"), (2461, "numeric_send")]),
    ("oid", [(2418, "oidrecv"), (2419, "oidsend")]),
    ("record", [(2402, "record_recv"), (2403, "record_send")]),
    ("regclass", [(2452, "regclassrecv"), (2453, "regclasssend")]),
    ("regnamespace", [(4087, "regnamespacerecv"), (4088, "regnamespacesend")]),
    ("regproc", [(2444, "regprocrecv"), (2445, "regprocsend")]),
    ("regrole", [(4094, "regrolerecv"), (4095, "regrolesend")]),
    ("regtype", [(2454, "regtyperecv"), (2455, "regtypesend")]),
    ("text", [(2414, "textrecv"), (2415, "textsend")]),
    ("time", [(2470, "time_recv"), (2471, "time_send")]),
    ("timestamp", [(2474, "timestamp_recv"), (2475, "timestamp_send")]),
    ("timestamptz", [(2476, "timestamptz_recv"), (2477, "timestamptz_send")]),
    ("uuid", [(2961, "uuid_recv"), (2962, "uuid_send")]),
    ("varchar", [(2432, "varcharrecv"), (2433, "varcharsend")]),
    ("void", [(3120, "void_recv"), (3121, "void_send")]),
];

pub(super) fn all() -> impl Iterator<Item = Function> {
    FUNCTIONS.iter().flat_map(|(_, functions)| *functions)
}

/// The names of a type's receive function and send function.
pub(super) fn names_of(ty: PgType) -> [&'static str; 2] {
    let wanted = if ty.is_array { "array" } else { ty.base.name };
    let (_, functions) = FUNCTIONS.iter().find(|(name, _)| *name == wanted).expect("each type has its functions");
    functions.map(|(_, name)| name)
}

/// Whether an expression is one of the two columns of `pg_type` that refer to these functions.
pub(super) fn is_column(expr: &Expr) -> bool {
    let name = match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(path) => path.last(),
        _ => None,
    };
    name.is_some_and(|name| matches!(fold(name).as_str(), "typreceive" | "typsend"))
}

pub(super) fn is_mentioned(statement: &Statement) -> bool {
    visit_expressions(
        statement,
        |expr| if is_column(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) },
    )
    .is_break()
}
