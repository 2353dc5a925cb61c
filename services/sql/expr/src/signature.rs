//! Matches the arguments of a call against the signatures of its function.
//!
//! A signature reads `STRING, INT? -> STRING`, and `|` separates overloads. `?` marks an optional parameter, and `...`
//! one that may be repeated. A single letter is a variable for the common type of its arguments, and `N` only for
//! numbers. `ANY` takes every type as it is. `FN<T, U>` is a lambda from `T` to `U`.

use std::collections::BTreeMap;

use highwater_sql_syntax::{Error, Result, Type, did_you_mean, fail, parse_type};

use crate::{AGGREGATES, Expr, Function, Op, common_type, decimal};

/// Binds the body of the lambda that is the argument at an index, given the types of its parameters.
pub type BindLambda<'a> = &'a mut dyn FnMut(usize, Vec<Type>) -> Result<Expr>;

/// The types that the single letters of a signature stand for.
#[derive(Default)]
struct Variables<'a>(BTreeMap<&'a str, Type>);

impl Expr {
    /// Calls a function or an operator that has no lambda.
    ///
    /// # Errors
    /// There is no such function for these types.
    pub fn call(name: &str, args: Vec<Self>) -> Result<Self> {
        Self::call_with_lambdas(name, args.into_iter().map(Some).collect(), &mut |_, _| fail!("there is no lambda"))
    }

    /// Calls a function. An argument that is `None` is a lambda.
    ///
    /// # Errors
    /// There is no such function for these types, or a lambda has an error.
    pub fn call_with_lambdas(name: &str, args: Vec<Option<Self>>, bind: BindLambda<'_>) -> Result<Self> {
        let Some(function) = Function::named(name) else {
            let aggregates = AGGREGATES.iter().map(|aggregate| aggregate.name);
            let names = Function::all().map(|function| function.name).chain(aggregates);
            fail!("there is no function {name}{}", did_you_mean(name, names))
        };

        // The operands of exact arithmetic keep their own scales.
        if let Some(ty) = decimal_result_type(name, &args) {
            return Ok(Self::apply(name, ty, args.into_iter().flatten().collect()));
        }

        let (args, ty) = resolve(name, function.signature, args, bind)?;
        function.check_constants(&args)?;
        Ok(Self::apply(name, ty, args))
    }

    /// Converts all to their common type.
    ///
    /// # Errors
    /// They have none.
    pub fn unify(what: &str, args: Vec<Self>) -> Result<(Vec<Self>, Type)> {
        let types: Vec<_> = args.iter().take(10).map(|arg| arg.ty.to_string()).collect();
        resolve(what, "T... -> T", args.into_iter().map(Some).collect(), &mut |_, _| fail!("there is no lambda"))
            .or_else(|_| fail!("{what} have no common type: {}", types.join(", ")))
    }
}

/// The type of a call's result, if the call is arithmetic on decimals.
fn decimal_result_type(name: &str, args: &[Option<Expr>]) -> Option<Type> {
    let [Some(one), Some(other)] = args else { return None };
    if !matches!(name, "+" | "-" | "*" | "/" | "%") {
        return None;
    }
    let Type::Decimal(..) = common_type(&one.ty, &other.ty)? else { return None };
    Some(decimal::result_type(name, decimal::digits(&one.ty)?, decimal::digits(&other.ty)?))
}

/// Chooses the first overload that fits. Returns the converted arguments, and the type of the result.
pub(crate) fn resolve(
    name: &str,
    signature: &str,
    args: Vec<Option<Expr>>,
    bind: BindLambda<'_>,
) -> Result<(Vec<Expr>, Type)> {
    let fitting = signature.split(" | ").find_map(|overload| {
        let (parameters, result) = overload.rsplit_once("-> ")?;
        let patterns = spread(&split(parameters), args.len())?;
        Some((Variables::of(&patterns, &args)?, patterns, result))
    });
    let Some((mut variables, patterns, result)) = fitting else {
        return Err(no_overload(name, signature, &args));
    };

    let mut converted = Vec::new();
    for (index, (arg, pattern)) in args.into_iter().zip(patterns).enumerate() {
        converted.push(match arg {
            Some(arg) if pattern == "ANY" => arg,
            Some(arg) => arg.coerce(&variables.instantiate(pattern))?,
            None => variables.lambda(pattern, |types| bind(index, types))?,
        });
    }
    Ok((converted, variables.instantiate(result)))
}

fn no_overload(name: &str, signature: &str, args: &[Option<Expr>]) -> Error {
    let describe = |arg: &Option<Expr>| arg.as_ref().map_or("a lambda".to_owned(), |arg| arg.ty.to_string());
    let given: Vec<_> = args.iter().take(10).map(describe).collect();

    let overloads = signature.split(" | ").filter_map(|overload| overload.rsplit_once("-> "));
    let taken: Vec<_> = overloads.map(|(parameters, _)| format!("({})", parameters.trim())).collect();
    Error::new(format_args!("{name} takes {}, and not ({})", taken.join(" or "), given.join(", ")))
}

/// Splits a list of patterns at the commas outside angle brackets.
fn split(list: &str) -> Vec<&str> {
    let mut depth = 0;
    let is_boundary = |next| {
        depth += i32::from(next == '<') - i32::from(next == '>');
        next == ',' && depth == 0
    };
    list.split(is_boundary).map(str::trim).filter(|pattern| !pattern.is_empty()).collect()
}

/// The pattern of each of `count` arguments.
fn spread<'a>(parameters: &[&'a str], count: usize) -> Option<Vec<&'a str>> {
    let required = parameters.iter().filter(|parameter| !parameter.ends_with('?')).count();
    let repeated = parameters.last().filter(|parameter| parameter.contains("..."));
    let pattern = |index| parameters.get(index).or(repeated).map(|parameter| parameter.trim_end_matches(['?', '.']));
    (0..count).map(pattern).collect::<Option<_>>().filter(|_| count >= required)
}

/// The name before `<`, and the patterns inside.
fn open(pattern: &str) -> Option<(&str, Vec<&str>)> {
    pattern.strip_suffix('>')?.split_once('<').map(|(name, inside)| (name, split(inside)))
}

fn is_variable(pattern: &str) -> bool {
    pattern.len() == 1
}

impl<'a> Variables<'a> {
    /// The variables for which all arguments fit, if there are any.
    fn of(patterns: &[&'a str], args: &[Option<Expr>]) -> Option<Self> {
        let mut values = Vec::new();
        for (pattern, arg) in patterns.iter().zip(args) {
            let wants_lambda = pattern.starts_with("FN<");
            if wants_lambda != arg.is_none() {
                return None;
            }
            if let Some(arg) = arg
                && *pattern != "ANY"
            {
                values.push((*pattern, arg));
            }
        }

        // A literal string takes the type that the other arguments have, so those bind the variables first.
        let is_text = |arg: &Expr| matches!(arg.op, Op::Literal(Some(_))) && arg.ty == Type::String;
        values.sort_by_key(|(_, arg)| is_text(arg));
        let mut variables = Self::default();
        for (pattern, arg) in &values {
            if !is_text(arg) || is_variable(pattern) && variables.instantiate(pattern) == Type::Null {
                variables.bind(pattern, &arg.ty)?;
            }
        }

        let fits = |(pattern, arg): &(&str, &Expr)| {
            let ty = variables.instantiate(pattern);
            // `coerce` consumes its expression but ignores the operands, so a copy without them is enough for a trial.
            let probe = Expr::leaf(arg.op.clone(), arg.ty.clone());
            is_text(arg) && is_variable(pattern) || probe.coerce(&ty).is_ok()
        };
        values.iter().all(fits).then_some(variables)
    }

    /// Widens the variables in `pattern` to include `ty`. `None` if there is no such type.
    fn bind(&mut self, pattern: &'a str, ty: &Type) -> Option<()> {
        match (open(pattern), ty) {
            (_, Type::Null) => {}
            (Some(("ARRAY", inside)), Type::Array(_)) | (Some(("MAP", inside)), Type::Map(..)) => {
                for (pattern, ty) in inside.into_iter().zip(ty.parts()) {
                    self.bind(pattern, ty)?;
                }
            }
            (None, _) if is_variable(pattern) => {
                let common = common_type(&self.instantiate(pattern), ty)
                    .filter(|common| pattern != "N" || common.is_number())?;
                self.0.insert(pattern, common);
            }
            _ => {}
        }
        Some(())
    }

    /// The type that `pattern` stands for. A variable that is not bound has the type of NULL.
    fn instantiate(&self, pattern: &str) -> Type {
        let part = |inside: &[&str], index: usize| Box::new(self.instantiate(inside[index]));
        match open(pattern) {
            Some(("ARRAY", inside)) => Type::Array(part(&inside, 0)),
            Some(("MAP", inside)) => Type::Map(part(&inside, 0), part(&inside, 1)),
            Some((_, fields)) => {
                let fields = fields.iter().filter_map(|field| field.split_once(' '));
                Type::Struct(fields.map(|(name, pattern)| (name.to_owned(), self.instantiate(pattern))).collect())
            }
            None if is_variable(pattern) => self.0.get(pattern).cloned().unwrap_or(Type::Null),
            None => parse_type(pattern).expect("the table has only valid types"),
        }
    }

    fn lambda(&mut self, pattern: &'a str, bind: impl FnOnce(Vec<Type>) -> Result<Expr>) -> Result<Expr> {
        let (_, mut parameters) = open(pattern).expect("it was matched as a lambda");
        let result = parameters.pop().expect("a lambda has a result");
        let mut body = bind(parameters.iter().map(|parameter| self.instantiate(parameter)).collect())?;
        match self.instantiate(result) {
            Type::Null => _ = self.0.insert(result, body.ty.clone()),
            wanted => {
                body = body.coerce(&wanted).map_err(|error| Error::new(format_args!("the lambda's result: {error}")))?
            }
        }
        Ok(Expr { op: Op::Lambda, ty: body.ty.clone(), args: vec![body] })
    }
}
