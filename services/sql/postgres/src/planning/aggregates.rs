//! PostgreSQL's aggregates, composed of DataFusion's. So they stay vectorised, and can spill.

use datafusion::arrow::datatypes::{DECIMAL256_MAX_PRECISION, DataType};
use datafusion::execution::FunctionRegistry as _;
use datafusion::functions_aggregate::expr_fn::count;
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{Expr, SortExpr, cast, lit};
use datafusion::sql::sqlparser::ast::{
    DuplicateTreatment, Function, FunctionArgumentClause, FunctionArgumentList, OrderByExpr,
};

use super::binder::{Binder, Deferred, evaluate};
use super::calls::undefined_function;
use crate::dialect::numeric::{Digits, PRECISION_MAX};
use crate::dialect::summaries::{self, OrderedSet};
use crate::dialect::{Type, Typed, casts, lists, moving_sum, unsupported};
use crate::execution::windows::arrays;
use crate::{Result, SqlState};

/// The digits that DataFusion adds to a decimal for its sum. It does not check a sum for overflow.
const SUM_DIGITS: i32 = 10;
const GENERAL: [&str; 14] = [
    "count",
    "sum",
    "avg",
    "min",
    "max",
    "array_agg",
    "string_agg",
    "bool_and",
    "bool_or",
    "every",
    "bit_and",
    "bit_or",
    "bit_xor",
    "grouping",
];
const DEVIATIONS: [&str; 6] = ["stddev", "stddev_samp", "stddev_pop", "variance", "var_samp", "var_pop"];
const REGRESSIONS: [&str; 11] = [
    "corr",
    "covar_pop",
    "covar_samp",
    "regr_avgx",
    "regr_avgy",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
];
const ORDERED_SETS: [&str; 3] = ["percentile_cont", "percentile_disc", "mode"];

/// What a call says about the rows that it aggregates.
#[derive(Clone)]
struct Rows {
    distinct: bool,
    filter: Option<Expr>,
    order: Vec<SortExpr>,
    window: Option<WindowFunctionParams>,
}

pub(crate) fn is_aggregate(name: &str) -> bool {
    [&GENERAL[..], &DEVIATIONS, &REGRESSIONS, &ORDERED_SETS].iter().any(|names| names.contains(&name))
}

impl Rows {
    /// Whether they are a frame that rows also leave.
    fn is_moving(&self) -> bool {
        self.window.as_ref().is_some_and(|window| !window.window_frame.is_ever_expanding())
    }
}

impl Binder<'_> {
    pub fn aggregate_call(
        &mut self,
        name: &str,
        arguments: Vec<Typed>,
        call: &Function,
        list: &FunctionArgumentList,
    ) -> Result<Typed> {
        let mut rows = Rows {
            distinct: list.duplicate_treatment == Some(DuplicateTreatment::Distinct),
            filter: call.filter.as_ref().map(|filter| self.condition(filter)).transpose()?,
            order: Vec::new(),
            window: call.over.as_ref().map(|window| self.window(window)).transpose()?,
        };
        let order = match &list.clauses[..] {
            [] if rows.distinct => arguments.iter().take(1).map(|value| value.expr.clone().sort(true, false)).collect(),
            [] if rows.window.is_some() => Vec::new(),
            [] => self.scope.order.clone(),
            [FunctionArgumentClause::OrderBy(order)] => self.sort_keys(order, None)?,
            _ => return Err(unsupported(call)),
        };
        if matches!(name, "array_agg" | "string_agg") {
            rows.order = order;
        }

        match (&call.within_group[..], ORDERED_SETS.contains(&name)) {
            ([], false) => self.aggregate(name, arguments, rows),
            ([key], true) if !rows.distinct && rows.window.is_none() => self.ordered_set(name, &arguments, key, rows),
            _ => {
                Err(SqlState::WRONG_OBJECT_TYPE.error(format_args!("WITHIN GROUP is missing or not allowed in {call}")))
            }
        }
    }

    pub fn count_rows(&mut self) {
        self.defer("count", Deferred::Aggregate(count(lit(1_i64))), DataType::Int64.into());
    }

    fn aggregate(&mut self, name: &str, arguments: Vec<Typed>, rows: Rows) -> Result<Typed> {
        let Some(ty) = arguments.first().map(|first| first.ty.clone()) else {
            return Err(undefined_function(name, &[]));
        };
        let is_summable = ty.is_number() || ty.name() == "interval";
        let are_numbers = arguments.iter().all(|argument| argument.ty.is_number());

        match (name, &arguments[..]) {
            ("count", [value]) => self.count(value.clone(), rows),
            ("sum", [value]) if is_summable => self.sum(value.clone(), rows),
            ("avg", [value]) if is_summable => self.average(value.clone(), rows),
            ("min" | "max", [value]) => self.min_or_max(name, value.clone(), rows),
            ("bool_and" | "bool_or", [_]) if ty.name() == "bool" => self.apply(name, arguments, ty, rows),
            ("every", [_]) if ty.name() == "bool" => self.apply("bool_and", arguments, ty, rows),
            ("bit_and" | "bit_or", [_]) if rows.is_moving() => {
                Err(unsupported(format_args!("{name} over a moving frame")))
            }
            ("bit_and" | "bit_or" | "bit_xor", [_]) if ty.is_integer() => self.apply(name, arguments, ty, rows),
            ("array_agg", [_]) => self.apply(name, arguments, ty.array(), rows),
            ("string_agg", [value, separator]) if ty.is_string() && separator.ty.is_string() => {
                self.concatenation(value.clone(), separator.clone(), rows)
            }
            ("grouping", _) => self.apply(name, arguments, DataType::Int32.into(), rows),
            (_, [_]) if DEVIATIONS.contains(&name) && are_numbers => {
                let result = self.of_floats(if name == "variance" { "var_samp" } else { name }, arguments, rows)?;
                if ty.is_exact() { self.cast(result, &Digits::INEXACT.ty()) } else { Ok(result) }
            }
            (_, [_, _]) if REGRESSIONS.contains(&name) && are_numbers && !rows.distinct => {
                self.of_floats(name, arguments, rows)
            }
            _ => Err(undefined_function(name, &arguments)),
        }
    }

    fn count(&mut self, mut value: Typed, rows: Rows) -> Result<Typed> {
        if rows.distinct {
            value.expr = self.comparable(value.clone())?;
        }
        self.apply("count", vec![value], DataType::Int64.into(), rows)
    }

    fn sum(&mut self, value: Typed, rows: Rows) -> Result<Typed> {
        match value.ty.name() {
            "int2" | "int4" => {
                let ty = Type::from(DataType::Int64);
                self.apply("sum", vec![self.cast(value, &ty)?], ty, rows)
            }
            "float4" | "float8" => {
                let name = if rows.is_moving() { moving_sum::NAME } else { "sum" };
                casts::cast(self.of_floats(name, vec![value.clone()], rows)?, &value.ty)
            }
            "interval" if rows.distinct => Err(unsupported("the sum of distinct intervals")),
            "interval" => {
                let sums = summaries::interval_parts(&value).into_iter().map(|part| self.sum(part, rows.clone()));
                summaries::interval_of(sums.collect::<Result<_>>()?)
            }
            _ => self.decimal_sum(value, rows),
        }
    }

    fn decimal_sum(&mut self, value: Typed, rows: Rows) -> Result<Typed> {
        let digits = Digits::of_type(&value.ty.data);
        let total = Digits { whole: digits.whole + SUM_DIGITS, ..digits };
        if total.precision() <= PRECISION_MAX {
            return self.apply("sum", vec![self.cast(value, &digits.ty())?], total.ty(), rows);
        }

        let wide = Type::from(DataType::Decimal256(DECIMAL256_MAX_PRECISION, digits.scale as i8));
        let widened = Typed::new(cast(value.expr, wide.data.clone()), wide.clone());
        casts::cast(self.apply("sum", vec![widened], wide, rows)?, &total.ty())
    }

    fn average(&mut self, mut value: Typed, rows: Rows) -> Result<Typed> {
        if value.ty.data.is_floating() {
            value = self.cast(value, &DataType::Float64.into())?;
        }
        let sum = self.sum(value.clone(), rows.clone())?;
        let mut count = self.count(value, rows)?;
        if sum.ty.is_integer() {
            count = self.cast(count, &Digits::of_type(&DataType::Int64).ty())?;
        }
        self.operator("/", vec![sum, count])
    }

    /// Unlike DataFusion's `string_agg`, several of its `array_agg` can have different orders.
    fn concatenation(&mut self, value: Typed, separator: Typed, rows: Rows) -> Result<Typed> {
        if evaluate(&separator.expr)?.is_none() {
            return Err(unsupported("a separator that is not a constant"));
        }
        let separator = self.coalesce(vec![separator, Typed::untyped(Some(""))])?;
        let values = self.collect(value, rows)?;
        self.scalar_call("array_to_string", vec![values, separator])
    }

    /// The array of the values that are not NULL; NULL if there are none.
    fn collect(&mut self, value: Typed, mut rows: Rows) -> Result<Typed> {
        rows.filter = rows.filter.into_iter().chain([value.expr.clone().is_not_null()]).reduce(Expr::and);
        let ty = value.ty.array();
        self.apply("array_agg", vec![value], ty, rows)
    }

    fn min_or_max(&mut self, name: &str, value: Typed, rows: Rows) -> Result<Typed> {
        self.mark_ordered(&value);
        let ty = value.ty.clone();
        match ty.name() {
            "bool" | "json" | "jsonb" | "record" => Err(undefined_function(name, &[value])),
            "interval" => {
                let order = vec![self.comparable(value.clone())?.sort(name == "min", false)];
                self.apply("first_value", vec![value], ty, Rows { order, distinct: false, ..rows })
            }
            // DataFusion starts each group at a finite float, and has no order for NaN.
            "float4" | "float8" => {
                let rank = summaries::rank_of_float(self.cast(value, &DataType::Float64.into())?);
                let best = self.apply(name, vec![rank], DataType::Int64.into(), rows)?;
                self.cast(summaries::float_of_rank(best), &ty)
            }
            _ => self.apply(name, vec![value], ty, rows),
        }
    }

    fn of_floats(&mut self, name: &str, arguments: Vec<Typed>, rows: Rows) -> Result<Typed> {
        let ty = DataType::Float64.into();
        self.apply(name, casts::cast_all(arguments, &ty)?, ty, rows)
    }

    fn ordered_set(&mut self, name: &str, arguments: &[Typed], key: &OrderByExpr, rows: Rows) -> Result<Typed> {
        let float = Type::from(DataType::Float64);
        let value = self.expression(&key.expr)?;
        let (kind, value) = match (name, arguments) {
            _ if self.comparable(value.clone())? != value.expr => {
                return Err(unsupported(format_args!("{name} of {}", value.ty)));
            }
            ("percentile_cont", [_]) if value.ty.is_number() => (OrderedSet::Continuous, self.cast(value, &float)?),
            ("percentile_disc", [_]) => (OrderedSet::Discrete, value),
            ("mode", []) => (OrderedSet::Mode, value),
            _ => return Err(undefined_function(name, &[arguments, &[value]].concat())),
        };

        let ty = value.ty.clone();
        let values = self.collect(value, rows)?;
        let pick = |fraction: Vec<Typed>| {
            let arguments = [vec![values.clone()], casts::cast_all(fraction, &float)?].concat();
            Ok(kind.plan(arguments, ty.clone(), key.options.asc == Some(false)))
        };

        let Some(fractions) = arguments.first().and_then(lists::constant_elements) else {
            return pick(arguments.to_vec());
        };
        let picked =
            lists::array(fractions.into_iter().map(|fraction| pick(vec![fraction])).collect::<Result<_>>()?, &ty);
        Ok(Typed::new(datafusion::logical_expr::when(values.expr.is_not_null(), picked.expr).end()?, picked.ty))
    }

    /// Defers an aggregate of DataFusion, whose result has the type `ty`.
    fn apply(&mut self, name: &str, arguments: Vec<Typed>, ty: Type, rows: Rows) -> Result<Typed> {
        let function = self.environment.state.udaf(name)?;
        let args = Typed::exprs(arguments);
        let filter = rows.filter.map(Box::new);

        match rows.window {
            Some(_) if rows.distinct || !rows.order.is_empty() => {
                Err(unsupported("an aggregate over a window that needs distinct or sorted values"))
            }
            Some(window) => {
                let function = match ty.element() {
                    Some(element) if name == "array_agg" => arrays::function(element.data),
                    _ => function,
                };
                let params = WindowFunctionParams { args, filter, ..window };
                let call = WindowFunction { fun: function.into(), params };
                // The optimiser takes a running aggregate for sorted, and overlooks that it starts with NULLs.
                Ok(self.defer(name, Deferred::Window(call.into()), ty).opaque())
            }
            None if args.iter().any(Expr::contains_outer) && !args.iter().any(Expr::any_column_refs) => {
                Err(unsupported("an aggregate of only the columns of an enclosing query"))
            }
            None => {
                let call = AggregateFunction::new_udf(function, args, rows.distinct, filter, rows.order, None);
                Ok(self.defer(name, Deferred::Aggregate(Expr::AggregateFunction(call)), ty))
            }
        }
    }
}
