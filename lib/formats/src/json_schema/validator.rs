//! Validation by the `jsonschema` crate, within bounds.
//!
//! The crate is given the graph as one flat document of draft 2020-12 whose references are all local, so it has
//! nothing to retrieve and compiles without deep recursion.

mod lowering;

use std::collections::BTreeSet;

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, Keyword, PatternOptions, ValidationError};
use serde_json::{Value, json};

use super::backtracking::{BACKTRACKS_MAX, Backtracking};
use super::graph::{Graph, NodeId, Role};
use super::pattern::{self, PATTERN_BYTES_MAX};
use crate::json::excerpt;
use crate::model::CodecError;

/// The most subschemas that may be applied within each other. The crate recurses for each.
const NESTING_MAX: usize = 500;
/// The most different patterns of one validator, the memory that one is given at first, and that of all.
const PATTERNS_MAX: usize = 1000;
const COMPILED_PATTERN_BYTES_MAX: usize = 1 << 20;
const COMPILED_PATTERNS_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(super) struct Validator {
    compiled: jsonschema::Validator,
    backtracking: Option<Backtracking>,
    /// The most arrays and objects that a value may have within each other.
    depth_max: usize,
}

/// Why a schema has no [`Validator`].
#[derive(Debug, thiserror::Error)]
pub(super) enum CompileError {
    #[error("more than {PATTERNS_MAX} patterns, or one of more than {PATTERN_BYTES_MAX} bytes")]
    PatternLimits,
    #[error("a pattern that backtracks is too large")]
    BacktrackingTooLarge,
    #[error("the pattern {0} is invalid or too large")]
    Pattern(String),
    /// Any other error of the `jsonschema` crate.
    #[error("{0}")]
    Schema(String),
}

impl Validator {
    /// A validator of whole payloads. Fails if a pattern is invalid or the patterns exceed a limit.
    pub fn for_payloads(graph: &Graph) -> Result<Self, CompileError> {
        let patterns = patterns(graph, &graph.reachable(Graph::ROOT));
        check_sizes(&patterns)?;

        let backtracks = patterns.iter().any(|text| pattern::backtracking_parts(text) > 0);
        let build = |engine: Engine| {
            let mut validator = Self::with_engine(graph, Graph::ROOT, engine)?;
            if backtracks {
                let compiled = Backtracking::new(graph, Graph::ROOT, &patterns, engine.pattern_bytes_max);
                validator.backtracking = Some(compiled.ok_or(CompileError::BacktrackingTooLarge)?);
            }
            Ok(validator)
        };

        // An equal share of the memory is too little for one large pattern among many small ones.
        let engine = Engine { backtracks, ..Engine::sharing(patterns.iter().map(|text| automata(text)).sum()) };
        build(engine).or_else(|_: CompileError| build(engine.fitted_to(&patterns)?))
    }

    /// Fails if the patterns that `root` reaches cannot be matched in linear time within the limits.
    pub fn new(graph: &Graph, root: NodeId) -> Result<Self, CompileError> {
        let patterns = patterns(graph, &graph.reachable(root));
        check_sizes(&patterns)?;
        Self::with_engine(graph, root, Engine::sharing(patterns.len()))
    }

    fn with_engine(graph: &Graph, root: NodeId, engine: Engine) -> Result<Self, CompileError> {
        let nodes = graph.reachable(root);
        let schema = lowering::document(graph, root, &nodes);
        let height = nodes.iter().map(|&id| graph[id].height).max().unwrap_or(0);
        Ok(Self { compiled: engine.compile(&schema)?, backtracking: None, depth_max: NESTING_MAX / (height + 1) - 1 })
    }

    /// A validator of the strings that match `pattern`.
    pub fn for_pattern(pattern: &str) -> Option<Self> {
        let compiled = (pattern.len() <= PATTERN_BYTES_MAX).then(|| Engine::sharing(1).compile_pattern(pattern))?;
        Some(Self { compiled: compiled.ok()?, backtracking: None, depth_max: 0 })
    }

    pub fn validate(&self, value: &Value) -> Result<(), CodecError> {
        if depth(value) > self.depth_max {
            let message = format!("nested more than {} levels deep, the limit for this schema", self.depth_max);
            return Err(CodecError::new(message));
        }
        if let Some(backtracking) = &self.backtracking {
            backtracking.check(value)?;
        }
        if self.compiled.is_valid(value) {
            return Ok(());
        }
        self.compiled.validate(value).map_err(|error| explain(&error, value))
    }
}

/// The different patterns of `nodes`.
pub(super) fn patterns<'a>(graph: &'a Graph, nodes: &BTreeSet<NodeId>) -> BTreeSet<&'a str> {
    let of_values = nodes.iter().filter_map(|&id| graph[id].assertions.get("pattern")?.as_str());
    let of_names = nodes.iter().flat_map(|&id| graph[id].edges(Role::PatternProperties));
    of_values.chain(of_names.map(|edge| edge.name.as_str())).collect()
}

fn check_sizes(patterns: &BTreeSet<&str>) -> Result<(), CompileError> {
    if patterns.len() > PATTERNS_MAX || patterns.iter().any(|pattern| pattern.len() > PATTERN_BYTES_MAX) {
        return Err(CompileError::PatternLimits);
    }
    Ok(())
}

/// About how many automata a pattern becomes. One that backtracks is compiled four times, in parts.
fn automata(text: &str) -> usize {
    1 + 4 * pattern::backtracking_parts(text)
}

/// How patterns are compiled.
#[derive(Clone, Copy)]
struct Engine {
    backtracks: bool,
    pattern_bytes_max: usize,
    cache_bytes_max: usize,
}

impl Engine {
    /// Matches in linear time, and gives each of the automata the same memory.
    fn sharing(automata: usize) -> Self {
        let share = COMPILED_PATTERN_BYTES_MAX.min(COMPILED_PATTERNS_BYTES_MAX / automata.max(1));
        Self { backtracks: false, pattern_bytes_max: share, cache_bytes_max: share }
    }

    /// Allows the size of the largest of `patterns`, if they fit the memory together.
    fn fitted_to(mut self, patterns: &BTreeSet<&str>) -> Result<Self, CompileError> {
        let mut bytes_left = COMPILED_PATTERNS_BYTES_MAX;
        for text in patterns {
            // The crate does not report the size of a pattern, so its limit is doubled until it compiles.
            let available = bytes_left / automata(text);
            let mut trial = Self { pattern_bytes_max: available.min(4096), ..self };
            while let Err(error) = trial.compile_pattern(text) {
                if trial.pattern_bytes_max == available {
                    return Err(error);
                }
                trial.pattern_bytes_max = available.min(2 * trial.pattern_bytes_max);
            }

            bytes_left -= trial.pattern_bytes_max * automata(text);
            self.pattern_bytes_max = self.pattern_bytes_max.max(trial.pattern_bytes_max);
        }
        Ok(self)
    }

    fn compile_pattern(self, text: &str) -> Result<jsonschema::Validator, CompileError> {
        self.compile(&json!({"pattern": pattern::strict(text)}))
    }

    fn compile(self, schema: &Value) -> Result<jsonschema::Validator, CompileError> {
        let Self { backtracks, pattern_bytes_max, cache_bytes_max } = self;
        let options = jsonschema::options()
            .offline()
            .with_draft(Draft::Draft202012)
            .should_validate_formats(true)
            .with_keyword("uniqueItems", |_, _, _| Ok(Box::new(UniqueItems)));
        let options = if backtracks {
            // The crate may rewrite a pattern, so its limit is above the one that a document has passed.
            let limits = PatternOptions::fancy_regex().backtrack_limit(4 * BACKTRACKS_MAX);
            options.with_pattern_options(limits.size_limit(pattern_bytes_max).dfa_size_limit(cache_bytes_max))
        } else {
            options.with_pattern_options(
                PatternOptions::regex().size_limit(pattern_bytes_max).dfa_size_limit(cache_bytes_max),
            )
        };

        options.build(schema).map_err(|error| match error.kind() {
            ValidationErrorKind::Format { .. } => CompileError::Pattern(excerpt(&error.instance().to_string())),
            _ => CompileError::Schema(excerpt(&error.to_string())),
        })
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

fn explain(error: &ValidationError<'_>, root: &Value) -> CodecError {
    let mut keywords = error.schema_path().as_str().rsplit('/');
    let message = match error.kind() {
        ValidationErrorKind::FalseSchema if keywords.next() == Some("else") && keywords.nth(1) == Some("allOf") => {
            "value matches no branch of an anyOf, or not exactly one of a oneOf".to_owned()
        }
        ValidationErrorKind::FalseSchema => "no value is allowed".to_owned(),
        ValidationErrorKind::Not { .. } => "value matches the schema under `not`".to_owned(),
        _ => excerpt(&error.masked().to_string()),
    };

    let mut path = String::new();
    let mut value = root;
    for step in error.instance_path().as_str().split('/').skip(1) {
        let name = step.replace("~1", "/").replace("~0", "~");
        let index = name.parse::<usize>().ok().filter(|_| value.is_array());
        path += &index.map_or_else(|| format!(".{}", excerpt(&name)), |index| format!("[{index}]"));
        value = index.map_or_else(|| &value[&name], |index| &value[index]);
    }
    CodecError { path, message }
}

/// The crate's own `uniqueItems` hashes an array without its length, so that arrays which differ only in their
/// nesting all collide and take quadratic time.
struct UniqueItems;

impl<'i> Keyword<'i> for UniqueItems {
    fn validate(&self, instance: &'i Value) -> Result<(), ValidationError<'i>> {
        if self.is_valid(instance) { Ok(()) } else { Err(ValidationError::custom("value has non-unique elements")) }
    }

    fn is_valid(&self, instance: &'i Value) -> bool {
        let mut seen = BTreeSet::new();
        instance.as_array().into_iter().flatten().all(|item| seen.insert(item.to_string()))
    }
}
