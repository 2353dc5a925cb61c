//! Scalar functions and operators on text, arrays, JSON and times.
//!
//! Each module has its part of one table, [`TABLE`]. A call is resolved to a row of it when the statement is planned.
//! The row names DataFusion's function where that agrees with PostgreSQL, and otherwise computes one value at a time.
//!
//! Invariants:
//! * A function whose result can be much larger than its arguments checks the size before it allocates.
//! * A pattern, flag or unit that is not supported is an error.

mod arrays;
mod calendar;
mod date_format;
mod date_parse;
mod date_parts;
mod date_template;
mod groups;
mod intervals;
mod json;
mod json_build;
mod jsonb;
mod number_format;
mod pattern;
mod regexp;
mod row;
pub(crate) mod scalar;
mod signature;
mod structs;
mod syntax;
mod text;
mod text_format;
mod times;
mod value;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::logical_expr::ScalarUDF;

pub(crate) use self::calendar::Zone;
pub(crate) use self::jsonb::normalize as normalize_jsonb;
use self::row::{Compute, Evaluator};
use self::scalar::{Arguments, Returns, Scalar};
use self::signature::Signature;
pub(crate) use self::structs::DeclaredStructs;
pub(crate) use self::syntax::{complete_trim, rewrite};
pub(crate) use self::text_format::quote_ident;
pub(crate) use self::value::check_size;
use crate::notices::Notices;
use crate::types::PgType;
use crate::{Context, Result, SqlState};

/// The size of the latest results of all calls in a statement together.
const STATEMENT_BYTES_MAX: usize = 256 << 20;

/// Every function and operator. A name that starts with an underscore is only for the planner.
const TABLE: &[&[Definition]] = &[
    text::FUNCTIONS,
    text_format::FUNCTIONS,
    regexp::FUNCTIONS,
    arrays::FUNCTIONS,
    json::FUNCTIONS,
    jsonb::FUNCTIONS,
    json_build::FUNCTIONS,
    times::FUNCTIONS,
    intervals::FUNCTIONS,
    date_parts::FUNCTIONS,
    date_format::FUNCTIONS,
    date_parse::FUNCTIONS,
    number_format::FUNCTIONS,
];

static OVERLOADS: LazyLock<BTreeMap<&str, Vec<(Signature, Body)>>> = LazyLock::new(|| {
    let mut overloads = BTreeMap::<_, Vec<_>>::new();
    for definition in TABLE.iter().copied().flatten() {
        let (names, signature) = Signature::parse(definition.signature);
        for name in names.split(' ') {
            overloads.entry(name).or_default().push((signature.clone(), definition.body));
        }
    }
    overloads
});

/// The functions for one statement.
#[derive(Clone)]
pub(crate) struct Functions {
    shared: Arc<Shared>,
}

/// The overload for a call.
pub(crate) struct Resolved {
    pub function: Arc<ScalarUDF>,
    /// The types that the caller must cast the arguments to.
    pub parameters: Vec<Field>,
    /// The result is a list, of which each element becomes a row.
    pub returns_set: bool,
}

/// What the calls in a statement have in common.
struct Shared {
    zone_name: String,
    zone: Zone,
    /// The start of the statement, in microseconds from 1970.
    now: i64,
    result_bytes: AtomicUsize,
    structs: DeclaredStructs,
}

struct Definition {
    /// In the notation of [`Signature::parse`].
    signature: &'static str,
    body: Body,
}

#[derive(Clone, Copy)]
enum Body {
    Library(fn() -> Arc<ScalarUDF>),
    Rows { compute: Compute, is_strict: bool },
}

impl Functions {
    pub fn new(context: &Context, notices: Notices) -> Result<Self> {
        let shared = Shared {
            zone_name: context.time_zone().to_owned(),
            zone: Zone::of_session(context.time_zone())?,
            now: jiff::Timestamp::now().as_microsecond(),
            result_bytes: AtomicUsize::new(0),
            structs: DeclaredStructs::new(notices),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    pub fn structs(&self) -> &DeclaredStructs {
        &self.shared.structs
    }

    /// The overload of a function's name or an operator's symbol that needs the fewest casts. An argument is `None` if
    /// it has no type yet.
    pub fn resolve(&self, name: &str, arguments: &[Option<FieldRef>]) -> Result<Option<Resolved>> {
        let types: Vec<_> = arguments.iter().map(|argument| argument.as_deref().map(PgType::of)).collect();
        // An untyped operand beside a number is a number, and not a date or an interval.
        if matches!(name, "+" | "-" | "*" | "/") && types.iter().flatten().all(|ty| ty.base.category == 'N') {
            return Ok(None);
        }

        let is_operator = !name.contains(char::is_alphabetic);
        let overloads = OVERLOADS.get(name).into_iter().flatten();
        let fitting = overloads.filter_map(|overload| Some((overload.0.cost(&types, is_operator)?, overload)));
        let Some((_, (signature, body))) = fitting.min_by_key(|(cost, _)| *cost) else { return Ok(None) };

        let (parameters, result) = signature.bind(arguments, &self.shared.zone_name)?;
        let function = self.instantiate(name, *body, &parameters, result);
        Ok(Some(Resolved { function, parameters, returns_set: signature.returns_set }))
    }

    /// The function for a cast to JSON, or from one type of time to another.
    pub fn cast(&self, from: &Field, to: &Field) -> Option<Arc<ScalarUDF>> {
        let source = PgType::of(from);
        let target = PgType::of(to);
        if source == target || target.is_array {
            return None;
        }

        let name = format!("_to_{}", target.base.name);
        let resolved = self.resolve(&name, &[Some(Arc::new(from.clone()))]).ok()??;
        (source.base.category == 'S' || PgType::of(&resolved.parameters[0]) == source).then_some(resolved.function)
    }

    fn instantiate(&self, name: &str, body: Body, parameters: &[Field], result: Field) -> Arc<ScalarUDF> {
        let (compute, is_strict) = match body {
            Body::Library(function) => return function(),
            Body::Rows { compute, is_strict } => (compute, is_strict),
        };

        // The optimiser compares functions by name, and overloads may have the same Arrow types.
        let types: Vec<_> = parameters.iter().map(PgType::of).collect();
        let type_names: Vec<_> = types.iter().map(|ty| ty.base.name).collect();
        let name = format!("{name}[{}]", type_names.join(","));

        let arguments = Arguments::Exact(parameters.iter().map(|field| field.data_type().clone()).collect());
        let evaluator = Evaluator::new(Arc::clone(&self.shared), compute, is_strict, types);
        let function = Scalar::new(&name, arguments, Returns::Field(result), move |call| evaluator.evaluate(call));
        function.with_single_constants().build()
    }
}

impl Shared {
    /// Replaces the size of a call's latest result. Only growth fails, so a retry with smaller batches can succeed.
    fn account(&self, latest: &AtomicUsize, bytes: usize) -> Result<()> {
        let growth = bytes.saturating_sub(latest.load(Ordering::Relaxed));
        if self.result_bytes.load(Ordering::Relaxed) + growth > STATEMENT_BYTES_MAX {
            let limit = STATEMENT_BYTES_MAX >> 20;
            let message = format!("the results of the statement's functions need more than {limit} MiB");
            return Err(SqlState::OUT_OF_MEMORY.error(message));
        }

        self.result_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.result_bytes.fetch_sub(latest.swap(bytes, Ordering::Relaxed), Ordering::Relaxed);
        Ok(())
    }
}

/// The names of the functions and the symbols of the operators on text, arrays, JSON and times.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    OVERLOADS.keys().copied().filter(|name| !name.starts_with('_'))
}

/// A function whose result is NULL if any argument is.
const fn strict(signature: &'static str, compute: Compute) -> Definition {
    Definition { signature, body: Body::Rows { compute, is_strict: true } }
}

/// A function that is called for NULL too.
const fn nullable(signature: &'static str, compute: Compute) -> Definition {
    Definition { signature, body: Body::Rows { compute, is_strict: false } }
}

/// A function of DataFusion.
const fn library(signature: &'static str, function: fn() -> Arc<ScalarUDF>) -> Definition {
    Definition { signature, body: Body::Library(function) }
}
