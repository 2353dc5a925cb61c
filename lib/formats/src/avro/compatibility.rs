//! Whether a reader's schema resolves all data of a writer's, by the specification's "Schema Resolution".
//!
//! A *pair* is a type of the reader and a type of the writer. Every pair counts as compatible until it breaks a rule
//! or a pair that it needs has failed, which settles recursive types. A work list takes the place of recursion, since
//! chains of named types can be of any length. A pair is examined once, and a reader's union tries one branch at a
//! time, the likeliest first.
//!
//! Rule names and paths are those of Java's `SchemaCompatibility`, which has no rule on logical types.

use std::collections::{BTreeMap, BTreeSet};

use super::graph::{Field, Graph, Logical, Named, Node, NodeId, Primitive, Record, Shape, Union};
use super::to_connect::text;
use crate::{CLOSURE_BYTES_MAX, INCOMPATIBILITIES_MAX, Incompatibility, meaning};

/// The budget of one comparison, in bytes of names looked up. Only types that meet many different types exhaust it.
const COST_MAX: usize = 8 * CLOSURE_BYTES_MAX;
/// What a look-up costs beyond the bytes of its name.
const LOOKUP_COST: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pair {
    reader: NodeId,
    writer: NodeId,
}

pub(super) fn check(reader: &Graph, writer: &Graph) -> Vec<Incompatibility> {
    let mut comparison = Comparison::new(reader, writer);
    let root = Pair { reader: reader.root, writer: writer.root };
    if comparison.settle(root) {
        return if comparison.has_failed(root) { comparison.report(root) } else { comparison.logical_changes(root) };
    }
    let message = "the schemas have too many combinations of types to compare".to_owned();
    vec![Incompatibility { rule: "COMPARISON_TOO_COMPLEX", path: "/".to_owned(), message }]
}

/// One condition for the compatibility of a pair, and the path to it from that pair.
struct Condition {
    step: String,
    need: Need,
}

enum Need {
    /// This pair must be compatible.
    Pair(Pair),
    /// The rule is broken.
    Broken(&'static str, String),
}

impl Condition {
    fn pair(step: impl Into<String>, reader: NodeId, writer: NodeId) -> Self {
        Self { step: step.into(), need: Need::Pair(Pair { reader, writer }) }
    }

    fn broken(step: impl Into<String>, rule: &'static str, message: String) -> Self {
        Self { step: step.into(), need: Need::Broken(rule, message) }
    }
}

#[derive(Default)]
struct PairState {
    failed: bool,
    /// The pairs that need this one.
    dependents: Vec<Pair>,
    /// How many branches have failed, if the pair is a choice.
    branches_failed: usize,
}

struct Comparison<'a> {
    reader: &'a Graph,
    writer: &'a Graph,
    pairs: BTreeMap<Pair, PairState>,
    /// For each of the reader's unions, the positions of its branches by every name under which they may be meant.
    unions: BTreeMap<NodeId, BTreeMap<&'a str, Vec<usize>>>,
    cost: usize,
}

impl<'a> Comparison<'a> {
    fn new(reader: &'a Graph, writer: &'a Graph) -> Self {
        Self { reader, writer, pairs: BTreeMap::new(), unions: BTreeMap::new(), cost: 0 }
    }

    /// Finds the pairs that fail. False if the budget ends first.
    fn settle(&mut self, root: Pair) -> bool {
        let mut unexamined = vec![root];
        self.pairs.insert(root, PairState::default());

        while let Some(pair) = unexamined.pop() {
            for Condition { step, need } in self.conditions(pair) {
                self.cost += LOOKUP_COST + step.len();
                match need {
                    Need::Pair(needed) if !self.has_failed(needed) => {
                        if !self.pairs.contains_key(&needed) {
                            unexamined.push(needed);
                        }
                        self.pairs.entry(needed).or_default().dependents.push(pair);
                    }
                    Need::Pair(_) => self.fail(pair, true, &mut unexamined),
                    Need::Broken(..) => self.fail(pair, false, &mut unexamined),
                }
            }
            if self.cost > COST_MAX {
                return false;
            }
        }
        true
    }

    /// Fails `pair` and all that need it. A choice whose branch failed (`by_another`) tries its next branch instead.
    fn fail(&mut self, pair: Pair, by_another: bool, unexamined: &mut Vec<Pair>) {
        let mut failing = vec![(pair, by_another)];
        while let Some((pair, by_another)) = failing.pop() {
            let retry = by_another && self.choice(pair).is_some();
            let state = self.pairs.entry(pair).or_default();
            if retry {
                state.branches_failed += 1;
                unexamined.push(pair);
            } else {
                state.failed = true;
                failing.extend(state.dependents.drain(..).map(|dependent| (dependent, true)));
            }
        }
    }

    /// Walks the failed pairs depth first, so that the reasons come in the order of the reader's text.
    fn report(&mut self, root: Pair) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut reported = BTreeSet::new();
        let mut path = String::new();

        // Each condition comes with the length of its parent's path.
        let mut pending = vec![(0, Condition::pair("", root.reader, root.writer))];
        while found.len() < INCOMPATIBILITIES_MAX
            && let Some((parent_end, Condition { step, need })) = pending.pop()
        {
            path.truncate(parent_end);
            path.push_str(&step);
            match need {
                Need::Broken(rule, message) => {
                    let path = if path.is_empty() { "/" } else { &path };
                    found.push(Incompatibility { rule, path: path.into(), message });
                }
                Need::Pair(pair) if self.has_failed(pair) && reported.insert(pair) => {
                    let reasons = self.reasons(pair, &reported);
                    pending.extend(reasons.into_iter().rev().map(|reason| (path.len(), reason)));
                }
                Need::Pair(_) => {}
            }
        }
        found
    }

    /// Where the reader resolves a type of the writer, but gives its values another meaning. This is no condition of a
    /// pair, since a reader's union chooses its branch without regard to logical types.
    fn logical_changes(&mut self, root: Pair) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        let mut visited = BTreeSet::new();
        let mut path = String::new();

        let mut pending = vec![(0, Condition::pair("", root.reader, root.writer))];
        while found.len() < INCOMPATIBILITIES_MAX
            && let Some((parent_end, Condition { step, need })) = pending.pop()
        {
            let Need::Pair(pair) = need else { continue };
            if !visited.insert(pair) {
                continue;
            }
            path.truncate(parent_end);
            path.push_str(&step);

            let reader = &self.reader[pair.reader];
            let writer = &self.writer[pair.writer];
            if let Some(ours) = meaning_beside(reader, writer)
                && let Some(theirs) = meaning_beside(writer, reader)
                && meaning::differs(&ours, &theirs)
            {
                let path = if path.is_empty() { "/" } else { &path };
                found.push(meaning::mismatch(path, &ours, &theirs));
            }
            pending.extend(self.conditions(pair).into_iter().rev().map(|condition| (path.len(), condition)));
        }
        found
    }

    /// The conditions of a failed pair. A union that lacks a branch also says why its likeliest branch does not fit.
    fn reasons(&mut self, pair: Pair, reported: &BTreeSet<Pair>) -> Vec<Condition> {
        if let Some(union) = self.choice(pair) {
            return self.choice_reasons(pair, union, String::new(), reported);
        }
        let Shape::Union(ours) = &self.reader[pair.reader].shape else { return self.conditions(pair) };
        let Shape::Union(theirs) = &self.writer[pair.writer].shape else { return self.conditions(pair) };

        let mut reasons = Vec::new();
        for (position, &branch) in theirs.branches.iter().enumerate() {
            let choice = Pair { writer: branch, ..pair };
            if self.has_failed(choice) {
                reasons.extend(self.choice_reasons(choice, ours, format!("/{position}"), reported));
            }
        }
        reasons
    }

    fn choice_reasons(&mut self, pair: Pair, union: &Union, step: String, reported: &BTreeSet<Pair>) -> Vec<Condition> {
        let missing = Condition { step, ..self.missing_branch(pair.writer) };
        match self.candidate(pair, union, 0).map(|position| (position, union.branches[position])) {
            None => vec![missing],
            // Without this, every recursive field of a changed record would be listed too.
            Some((_, branch)) if reported.contains(&Pair { reader: branch, ..pair }) => Vec::new(),
            Some((position, branch)) => vec![missing, Condition::pair(format!("/{position}"), branch, pair.writer)],
        }
    }

    fn has_failed(&self, pair: Pair) -> bool {
        self.pairs.get(&pair).is_some_and(|state| state.failed)
    }

    /// The reader's union, if the pair is a *choice*: one branch must read the writer's type, which is no union.
    fn choice(&self, Pair { reader, writer }: Pair) -> Option<&'a Union> {
        match (&self.reader[reader].shape, &self.writer[writer].shape) {
            (Shape::Union(union), theirs) if !matches!(theirs, Shape::Union(_)) => Some(union),
            _ => None,
        }
    }

    /// What must hold for a pair to be compatible.
    fn conditions(&mut self, pair: Pair) -> Vec<Condition> {
        let reader = &self.reader[pair.reader];
        let writer = &self.writer[pair.writer];
        let structure = match (&reader.shape, &writer.shape) {
            (_, Shape::Union(union)) => {
                return union.branches.iter().map(|&branch| Condition::pair("", pair.reader, branch)).collect();
            }
            (Shape::Union(union), _) => return vec![self.next_branch(pair, union)],
            (Shape::Primitive(ours), Shape::Primitive(theirs)) if readers(*theirs).contains(ours) => Vec::new(),
            (Shape::Array(ours), Shape::Array(theirs)) => vec![Condition::pair("/items", *ours, *theirs)],
            (Shape::Map(ours), Shape::Map(theirs)) => vec![Condition::pair("/values", *ours, *theirs)],
            (Shape::Fixed(ours), Shape::Fixed(theirs)) => size(*ours, *theirs).into_iter().collect(),
            (Shape::Enum { default: Some(_), .. }, Shape::Enum { .. }) => Vec::new(),
            (Shape::Enum { symbols: ours, .. }, Shape::Enum { symbols: theirs, .. }) => {
                self.symbols(ours, theirs).into_iter().collect()
            }
            (Shape::Record(ours), Shape::Record(theirs)) => ours
                .fields
                .iter()
                .enumerate()
                .filter_map(|(position, field)| self.field(position, field, theirs))
                .collect(),
            _ => return vec![type_mismatch(reader, writer)],
        };

        let name_mismatch = match (&reader.named, &writer.named) {
            (Some(ours), Some(theirs)) => self.name(ours, theirs),
            _ => None,
        };
        name_mismatch.into_iter().chain(structure).collect()
    }

    fn name(&mut self, reader: &Named, writer: &Named) -> Option<Condition> {
        self.charge([&reader.name, &writer.name].into_iter().chain(&reader.aliases).map(|name| name.full()));
        if reader.name.simple() == writer.name.simple() || reader.aliases.contains(&writer.name) {
            return None;
        }
        let ours = reader.name.full();
        let theirs = writer.name.full();
        let message =
            format!("the reader's {ours:.200} has neither the name nor an alias of the writer's {theirs:.200}");
        Some(Condition::broken("/name", "NAME_MISMATCH", message))
    }

    fn symbols(&mut self, reader: &[String], writer: &[String]) -> Option<Condition> {
        self.charge(reader.iter().chain(writer).map(String::as_str));

        let known: BTreeSet<_> = reader.iter().collect();
        let mut missing = writer.iter().filter(|symbol| !known.contains(symbol));
        let listed: Vec<_> = missing.by_ref().take(10).map(|symbol| format!("{symbol:.200}")).collect();
        let more = if missing.next().is_some() { " and more" } else { "" };
        let message = format!("the reader's enum has no default and lacks {}{more}", listed.join(", "));
        (!listed.is_empty()).then(|| Condition::broken("/symbols", "MISSING_ENUM_SYMBOLS", message))
    }

    /// The condition for the reader's field at `position`; none if its default replaces a missing field.
    fn field(&mut self, position: usize, field: &Field, writer: &Record) -> Option<Condition> {
        let names = || [&field.name].into_iter().chain(field.aliases.iter().filter(|&alias| *alias != field.name));
        self.charge(names().map(String::as_str));

        let mut sources = names().filter_map(|name| writer.field(name));
        let name = &field.name;
        let step = format!("/fields/{position}");
        match (sources.next(), sources.next()) {
            (Some(source), None) => Some(Condition::pair(step + "/type", field.ty, source.ty)),
            (Some(_), Some(_)) => {
                let message = format!("the name and aliases of the reader's field {name:.200} match several fields");
                Some(Condition::broken(step, "AMBIGUOUS_FIELD_ALIAS", message))
            }
            (None, _) if field.default.is_some() => None,
            (None, _) => {
                let message = format!("the reader's field {name:.200} has no default, and the writer lacks it");
                Some(Condition::broken(step, "READER_FIELD_MISSING_DEFAULT_VALUE", message))
            }
        }
    }

    fn next_branch(&mut self, pair: Pair, union: &Union) -> Condition {
        match self.candidate(pair, union, self.pairs[&pair].branches_failed) {
            Some(position) => Condition::pair("", union.branches[position], pair.writer),
            None => self.missing_branch(pair.writer),
        }
    }

    fn missing_branch(&self, writer: NodeId) -> Condition {
        let message = format!("no branch of the reader's union reads {:.200}", self.writer[writer].branch_name());
        Condition::broken("", "MISSING_UNION_BRANCH", message)
    }

    /// The position of the branch that is the `rank`th likeliest to read the writer's type, going by names alone.
    fn candidate(&mut self, pair: Pair, union: &Union, rank: usize) -> Option<usize> {
        if !self.unions.contains_key(&pair.reader) {
            let index = self.index_branches(union);
            self.unions.insert(pair.reader, index);
        }

        let writer = &self.writer[pair.writer];
        let names = match (&writer.shape, &writer.named) {
            (Shape::Primitive(primitive), _) => readers(*primitive).iter().map(|reader| reader.name()).collect(),
            (_, Some(named)) => vec![named.name.full(), named.name.simple()],
            (shape, None) => vec![shape.name()],
        };
        self.charge(names.iter().copied());
        names.into_iter().filter_map(|name| self.unions[&pair.reader].get(name)).flatten().nth(rank).copied()
    }

    fn index_branches(&mut self, union: &Union) -> BTreeMap<&'a str, Vec<usize>> {
        let mut index: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (position, &branch) in union.branches.iter().enumerate() {
            let node = &self.reader[branch];
            let mut names = BTreeSet::from([node.branch_name()]);
            if let Some(named) = &node.named {
                names.extend(named.aliases.iter().map(|alias| alias.full()).chain([named.name.simple()]));
            }
            self.charge(names.iter().copied());
            for name in names {
                index.entry(name).or_default().push(position);
            }
        }
        index
    }

    fn charge<'n>(&mut self, names: impl Iterator<Item = &'n str>) {
        self.cost += names.map(|name| LOOKUP_COST + name.len()).sum::<usize>();
    }
}

/// The type itself, and those to which it is promoted.
fn readers(writer: Primitive) -> &'static [Primitive] {
    use Primitive::{Boolean, Bytes, Double, Float, Int, Long, Null, String};
    match writer {
        Null => &[Null],
        Boolean => &[Boolean],
        Int => &[Int, Long, Float, Double],
        Long => &[Long, Float, Double],
        Float => &[Float, Double],
        Double => &[Double],
        Bytes => &[Bytes, String],
        String => &[String, Bytes],
    }
}

/// What the values of a type with a logical type mean. A decimal's precision only bounds them.
fn logical_meaning(node: &Node) -> Option<String> {
    if let Some(Logical::Decimal { scale, .. }) = node.logical {
        return Some(format!("decimal with scale {scale}"));
    }

    let name = text(&node.properties, "logicalType")?;
    // The codecs take these for their underlying types, but newer readers know them.
    let is_newer = matches!(
        (&node.shape, name),
        (Shape::Primitive(Primitive::Long), "timestamp-nanos" | "local-timestamp-nanos")
            | (Shape::Primitive(Primitive::Bytes), "big-decimal")
            | (Shape::Fixed(12), "duration")
            | (Shape::Fixed(16), "uuid")
    );
    (node.logical.is_some() || is_newer).then(|| name.to_owned())
}

/// The same, or else the time type that Connect's converter names. Text has a meaning beside bytes with a logical type:
/// Avro promotes one to the other unchanged.
fn meaning_beside(node: &Node, other: &Node) -> Option<String> {
    let is_text_beside_bytes = matches!(
        (&node.shape, &other.shape),
        (Shape::Primitive(Primitive::String), Shape::Primitive(Primitive::Bytes))
    );
    let temporal = text(&node.properties, "connect.name").filter(|name| meaning::is_temporal(name));
    logical_meaning(node).or_else(|| temporal.or(is_text_beside_bytes.then_some("string")).map(str::to_owned))
}

fn size(reader: usize, writer: usize) -> Option<Condition> {
    let message = format!("the reader's size is {reader}, the writer's {writer}");
    (reader != writer).then(|| Condition::broken("/size", "FIXED_SIZE_MISMATCH", message))
}

fn type_mismatch(reader: &Node, writer: &Node) -> Condition {
    let message = format!("the reader's {} cannot read the writer's {}", reader.shape.name(), writer.shape.name());
    Condition::broken("", "TYPE_MISMATCH", message)
}
