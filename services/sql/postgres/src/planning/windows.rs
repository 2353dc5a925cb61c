//! Window functions, their windows and their frames.

use datafusion::arrow::datatypes::{DataType, IntervalUnit};
use datafusion::common::ScalarValue;
use datafusion::execution::FunctionRegistry as _;
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::{Expr, WindowFrame, WindowFrameBound, WindowFunctionDefinition, cast, lit, when};
use datafusion::sql::sqlparser::ast::{
    self, Ident, NamedWindowDefinition, NamedWindowExpr, WindowFrameUnits, WindowSpec, WindowType,
};

use super::binder::{Binder, Deferred, Stage, evaluate};
use super::calls::undefined_function;
use super::nodes;
use crate::dialect::numeric::Digits;
use crate::dialect::{Type, Typed, unsupported};
use crate::syntax::tree::fold;
use crate::{Result, SqlState};

/// The window functions of a statement. Each is a level of the plan.
const WINDOWS_MAX: usize = 100;
const RANKS: [&str; 4] = ["rank", "dense_rank", "percent_rank", "cume_dist"];
const POSITIONAL: [&str; 7] = ["row_number", "ntile", "lag", "lead", "first_value", "last_value", "nth_value"];

pub(super) fn is_window_function(name: &str) -> bool {
    RANKS.contains(&name) || POSITIONAL.contains(&name)
}

impl Binder<'_> {
    pub fn define_windows(&mut self, definitions: &[NamedWindowDefinition]) -> Result<()> {
        for NamedWindowDefinition(name, definition) in definitions {
            let window = match definition {
                NamedWindowExpr::NamedWindow(other) => self.named_window(other)?,
                NamedWindowExpr::WindowSpec(window) => self.inherit(window)?,
            };
            if self.scope.windows.insert(fold(name), window).is_some() {
                return Err(SqlState::WINDOWING_ERROR.error(format_args!("window {name} is defined twice")));
            }
        }
        Ok(())
    }

    pub fn window_call(&mut self, name: &str, arguments: Vec<Typed>, window: &WindowType) -> Result<Typed> {
        let window = self.window(window)?;
        let (args, ty) = match (name, &arguments[..]) {
            ("row_number" | "rank" | "dense_rank", []) => (Vec::new(), DataType::Int64.into()),
            ("percent_rank" | "cume_dist", []) => (Vec::new(), DataType::Float64.into()),
            ("ntile", [count]) => (vec![self.row_offset(count, 1)?], DataType::Int32.into()),
            ("lag" | "lead" | "first_value" | "last_value", [value]) => (vec![value.expr.clone()], value.ty.clone()),
            ("nth_value", [value, offset]) => (vec![value.expr.clone(), self.row_offset(offset, 1)?], value.ty.clone()),
            ("lag" | "lead", [value, offset]) => {
                (vec![value.expr.clone(), self.row_offset(offset, i64::MIN)?], value.ty.clone())
            }
            ("lag" | "lead", [value, offset, default]) => {
                // DataFusion takes only a constant as the default.
                let offset = self.row_offset(offset, i64::MIN)?;
                let exists =
                    self.defer_window(name, vec![lit(true), offset.clone()], DataType::Boolean.into(), &window)?;
                let found = self.defer_window(name, vec![value.expr.clone(), offset], value.ty.clone(), &window)?;
                let mut values = self.unify(vec![found, default.clone()])?;
                let default = values.remove(1);
                return Ok(Typed::new(when(exists.expr, values.remove(0).expr).otherwise(default.expr)?, default.ty));
            }
            _ => return Err(undefined_function(name, &arguments)),
        };
        self.defer_window(name, args, ty, &window)
    }

    /// The partitions, order and frame of an OVER.
    pub fn window(&mut self, window: &WindowType) -> Result<WindowFunctionParams> {
        let window = match window {
            WindowType::NamedWindow(name) => self.named_window(name)?,
            WindowType::WindowSpec(window) => self.inherit(window)?,
        };
        // A definition must not use a window, least of all itself.
        let definitions = std::mem::take(&mut self.scope.windows);
        let partition = self.expressions(&window.partition_by)?;
        let mut partition_by = partition.into_iter().map(|key| self.comparable(key)).collect::<Result<Vec<_>>>()?;
        partition_by.retain(|key| key.as_literal().is_none());

        let mut order_by = Vec::new();
        let mut types = Vec::new();
        for key in &window.order_by {
            let value = self.expression(&key.expr)?;
            types.push(value.ty.clone());
            order_by.push(self.sort_key(value, key)?);
        }
        let window_frame = match &window.window_frame {
            Some(frame) => self.frame(frame, &types)?,
            None => WindowFrame::new((!order_by.is_empty()).then_some(false)),
        };
        window_frame
            .regularize_order_bys(&mut order_by)
            .map_err(|error| SqlState::WINDOWING_ERROR.error(error.message()))?;
        self.scope.windows = definitions;

        let args = Vec::new();
        Ok(WindowFunctionParams {
            args,
            partition_by,
            order_by,
            window_frame,
            filter: None,
            null_treatment: None,
            distinct: false,
        })
    }

    /// Adds the column of a deferred window function to a stage.
    pub fn add_window(&mut self, stage: &mut Stage, mut expr: Expr, name: &str, is_grouped: bool) -> Result<()> {
        self.window_count += 1;
        if self.window_count > WINDOWS_MAX {
            let message = format!("a statement has at most {WINDOWS_MAX} window functions");
            return Err(SqlState::STATEMENT_TOO_COMPLEX.error(message));
        }

        // Without an order of its own, a function sees the rows as a sorted subquery gives them.
        if let Expr::WindowFunction(function) = &mut expr
            && function.params.order_by.is_empty()
            && !is_grouped
            && !matches!(&function.fun, WindowFunctionDefinition::WindowUDF(own) if RANKS.contains(&own.name()))
        {
            function.params.order_by.clone_from(&self.scope.order);
        }
        let expr = self.compute(stage, expr)?;
        stage.plan = nodes::window(stage.plan.clone(), expr.alias(name))?;
        Ok(())
    }

    fn defer_window(&mut self, name: &str, args: Vec<Expr>, ty: Type, window: &WindowFunctionParams) -> Result<Typed> {
        let fun = self.environment.state.udwf(name)?.into();
        let function = WindowFunction { fun, params: WindowFunctionParams { args, ..window.clone() } };
        let mut value = self.defer(name, Deferred::Window(function.into()), ty);

        // DataFusion counts in unsigned integers.
        if matches!(name, "row_number" | "rank" | "dense_rank" | "ntile") {
            value.expr = cast(value.expr, value.ty.data.clone());
        }
        Ok(value)
    }

    fn row_offset(&self, value: &Typed, least: i64) -> Result<Expr> {
        let value = self.cast(value.clone(), &DataType::Int32.into())?;
        match self.constant_integer(value, "a number of rows")? {
            Some(offset) if offset >= least => Ok(lit(offset)),
            None if self.lacks_parameter_values() => Ok(lit(1_i64)),
            _ => {
                Err(SqlState::INVALID_PARAMETER_VALUE
                    .error("the number of rows of a window function is NULL or too small"))
            }
        }
    }

    fn named_window(&self, name: &Ident) -> Result<WindowSpec> {
        let window = self.scope.windows.get(&fold(name)).cloned();
        window.ok_or_else(|| SqlState::UNDEFINED_OBJECT.error(format_args!("window {name} does not exist")))
    }

    fn inherit(&self, window: &WindowSpec) -> Result<WindowSpec> {
        let Some(name) = &window.window_name else { return Ok(window.clone()) };
        let mut base = self.named_window(name)?;
        let has_two_orders = !base.order_by.is_empty() && !window.order_by.is_empty();
        if has_two_orders || base.window_frame.is_some() || !window.partition_by.is_empty() {
            return Err(SqlState::WINDOWING_ERROR.error(format_args!("a clause of window {name} cannot be replaced")));
        }
        base.order_by.extend(window.order_by.iter().cloned());
        base.window_frame.clone_from(&window.window_frame);
        Ok(base)
    }

    fn frame(&mut self, frame: &ast::WindowFrame, keys: &[Type]) -> Result<WindowFrame> {
        use ast::WindowFrameBound::{CurrentRow, Following, Preceding};

        let end = frame.end_bound.as_ref().unwrap_or(&CurrentRow);
        if let (Following(None), _)
        | (_, Preceding(None))
        | (CurrentRow | Following(_), Preceding(_))
        | (Following(_), CurrentRow) = (&frame.start_bound, end)
        {
            return Err(SqlState::WINDOWING_ERROR.error("the frame ends before it starts"));
        }
        let key = keys.first().filter(|_| frame.units == WindowFrameUnits::Range);
        let mut bound = |bound: &ast::WindowFrameBound| match bound {
            CurrentRow => Ok(WindowFrameBound::CurrentRow),
            Preceding(offset) => self.frame_offset(offset.as_deref(), key).map(WindowFrameBound::Preceding),
            Following(offset) => self.frame_offset(offset.as_deref(), key).map(WindowFrameBound::Following),
        };
        Ok(WindowFrame::new_bounds(frame.units.into(), bound(&frame.start_bound)?, bound(end)?))
    }

    /// A distance in the values of a key, or else in rows or groups. NULL is unbounded.
    fn frame_offset(&mut self, offset: Option<&ast::Expr>, key: Option<&Type>) -> Result<ScalarValue> {
        let Some(offset) = offset else { return Ok(ScalarValue::UInt64(None)) };
        let offset = self.expression(offset)?;
        let ty = match key {
            None => DataType::Int64.into(),
            Some(key) if key.is_number() && Digits::of(&offset).scale <= Digits::of_type(&key.data).scale => {
                key.clone()
            }
            Some(key) if matches!(key.name(), "date" | "timestamp" | "timestamptz") => {
                DataType::Interval(IntervalUnit::MonthDayNano).into()
            }
            Some(key) => return Err(unsupported(format_args!("RANGE with this offset for {key}"))),
        };

        let zero = ScalarValue::new_zero(&ty.data)?;
        let distance = match evaluate(&self.cast(offset, &ty)?.expr)? {
            Some(distance) if distance >= zero => distance,
            Some(_) if self.lacks_parameter_values() => zero,
            _ => {
                return Err(SqlState::INVALID_PRECEDING_OR_FOLLOWING_SIZE
                    .error("a frame's offset must be a constant of at least 0"));
            }
        };
        Ok(if key.is_some() { distance } else { distance.cast_to(&DataType::UInt64)? })
    }

    /// Whether NULL stands in for the parameters, and the statement will be bound again.
    fn lacks_parameter_values(&self) -> bool {
        self.platform.is_some() && !self.parameters.is_empty()
    }
}
