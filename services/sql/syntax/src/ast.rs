//! Statements as they are written. Durations are in milliseconds.

#![expect(missing_docs, reason = "the items are named after their keywords, which the manual describes")]

use serde::{Deserialize, Serialize};

use crate::{Span, Type};

#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Query(Box<Query>),
    Create(Box<Create>),
    InsertValues {
        target: Name,
        columns: Vec<Name>,
        rows: Vec<Vec<Expr>>,
    },
    InsertSelect {
        target: Name,
        properties: Properties,
        query: Box<Query>,
    },
    Alter {
        kind: SourceKind,
        name: Name,
        columns: Vec<Column>,
    },
    /// `ALTER ... OWNER TO`.
    Transfer {
        kind: Owned,
        name: Name,
        user: String,
    },
    Drop {
        kind: SourceKind,
        name: Name,
        if_exists: bool,
        deletes_topic: bool,
    },
    CreateType {
        name: Name,
        ty: Type,
        if_not_exists: bool,
    },
    DropType {
        name: Name,
        if_exists: bool,
    },
    /// `TERMINATE`, `PAUSE` or `RESUME` of the named query, or of all with `None`.
    Control(Control, Option<Name>),
    /// `ALTER QUERY ... ON ERROR` or `SKIP RECORD`.
    Handle(Name, Handling),
    Show(Listing),
    Describe(Name),
    DescribeAll(SourceKind),
    DescribeFunction(Name),
    Explain {
        target: Explained,
        analyzes: bool,
    },
    Print {
        topic: String,
        from_beginning: bool,
        interval: u64,
        limit: Option<u64>,
    },
    /// `UNSET` has no value.
    Set(String, Option<String>),
    /// `UNDEFINE` has no value.
    Define(Name, Option<String>),
    Connector(Connector),
    Assert(Assert),
    RunScript(String),
}

/// An identifier: in capitals, unless it was quoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub text: String,
    pub span: Span,
}

/// The keys and values of a `WITH` clause. A quoted key keeps its case.
pub type Properties = Vec<(Name, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceKind {
    Stream,
    Table,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Create {
    pub kind: SourceKind,
    pub name: Name,
    pub replaces: bool,
    pub is_read_only: bool,
    pub if_not_exists: bool,
    pub columns: Vec<Column>,
    pub properties: Properties,
    pub query: Option<Query>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    pub name: Name,
    pub ty: Type,
    pub role: Role,
}

/// The part of a record that has a column.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Value,
    Key,
    Headers,
    Header(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Control {
    Terminate,
    Pause,
    Resume,
}

/// What a persistent query is to do with records that fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handling {
    OnError(OnError),
    SkipRecord { topic: String, partition: i32, offset: i64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnError {
    Stop,
    Skip,
    DeadLetter,
}

/// What can have an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owned {
    Query,
    Source(SourceKind),
    Type,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    Sources(SourceKind),
    Topics { all: bool },
    Queries,
    Functions,
    Properties,
    Types,
    Variables,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Explained {
    Running(Name),
    Statement(Box<Statement>),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Connector {
    Create {
        name: Name,
        config: Properties,
        if_not_exists: bool,
    },
    Drop {
        name: Name,
        if_exists: bool,
    },
    Describe(Name),
    /// With `source` or `sink`, only those.
    List(Option<&'static str>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Assert {
    pub exists: bool,
    pub object: Asserted,
    pub timeout: Option<i64>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Asserted {
    Topic(String, Properties),
    Schema { subject: Option<String>, id: Option<u64> },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub with: Vec<(Name, Query)>,
    pub first: Select,
    /// Each with whether it is `UNION ALL`.
    pub unions: Vec<(Select, bool)>,
    pub order_by: Vec<Order>,
    pub emit: Option<Emit>,
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emit {
    Changes,
    Final,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    pub expr: Expr,
    pub is_descending: bool,
    pub has_nulls_first: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Select {
    pub span: Span,
    pub is_distinct: bool,
    pub items: Vec<Item>,
    pub from: Option<Relation>,
    pub joins: Vec<Join>,
    pub window: Option<(Window, Span)>,
    /// Of the window.
    pub time_zone: Option<String>,
    pub filter: Option<Expr>,
    pub group_by: Vec<Expr>,
    pub partition_by: Vec<Expr>,
    pub having: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Item {
    /// `*` or `alias.*`.
    All(Option<Name>, Span),
    /// `expression->*`.
    Fields(Expr),
    Expr(Expr, Option<Name>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    pub origin: Origin,
    pub alias: Option<Name>,
    pub span: Span,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Origin {
    Named { schema: Option<Name>, name: Name },
    Subquery(Box<Query>),
}

#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub kind: JoinKind,
    pub right: Relation,
    pub within: Option<Within>,
    /// A cross join has none.
    pub on: Option<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

/// How much earlier and later than the left record the right one may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Within {
    pub before: i64,
    pub after: i64,
    pub grace: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    pub shape: Shape,
    pub retention: Option<i64>,
    pub grace: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// A tumbling window advances by its size.
    Hopping {
        size: i64,
        advance: i64,
    },
    Session {
        gap: i64,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Expr {
    pub kind: ExprKind,
    pub span: Span,
    /// The height of the expression's tree, not counting subqueries.
    pub depth: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub enum ExprKind {
    Null,
    Boolean(bool),
    Number(String),
    Text(String),
    /// `$1` is 0.
    Parameter(usize),
    Column(Option<Name>, Name),
    /// An operator, by the name of its function: `a BETWEEN b AND c` is `BETWEEN` with three operands. `CASE` has
    /// conditions and results in turn, and then the default.
    Operator(&'static str, Vec<Expr>),
    /// `COUNT(*)` has no argument.
    Call {
        name: Name,
        args: Vec<Expr>,
        is_distinct: bool,
    },
    Over(Box<Over>),
    Cast(Box<Expr>, Type),
    Field(Box<Expr>, Name),
    Struct(Vec<(Name, Expr)>),
    Lambda(Vec<Name>, Box<Expr>),
    Subquery(Box<Query>),
    Exists(Box<Query>),
    InQuery(Box<Expr>, Box<Query>),
}

/// A call with `OVER`.
#[derive(Clone, Debug, PartialEq)]
pub struct Over {
    pub name: Name,
    pub args: Vec<Expr>,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<Order>,
    pub frame: Frame,
    pub grace: Option<i64>,
}

/// How many rows or milliseconds a frame starts before the current row, at which it ends. `None` is `UNBOUNDED`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Frame {
    Rows(Option<i64>),
    Range(Option<i64>),
}

impl Owned {
    pub fn noun(self) -> &'static str {
        match self {
            Self::Query => "query",
            Self::Source(kind) => kind.noun(),
            Self::Type => "type",
        }
    }
}

impl SourceKind {
    /// `stream` or `table`.
    pub fn noun(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Table => "table",
        }
    }
}

impl JoinKind {
    /// For the left and the right side, whether its rows stay without a partner.
    pub fn preserved(self) -> [bool; 2] {
        [matches!(self, Self::Left | Self::Full), matches!(self, Self::Right | Self::Full)]
    }
}

impl Query {
    /// The streams, tables and topics that it reads, also in subqueries.
    pub fn source_names(&self) -> Vec<&Name> {
        let mut names = self.first.source_names();
        names.extend(self.unions.iter().flat_map(|(select, _)| select.source_names()));
        names.extend(self.order_by.iter().flat_map(|order| order.expr.source_names()));

        // A `WITH` query hides a source of its name only from what follows it.
        for (alias, query) in self.with.iter().rev() {
            names.retain(|name| name.text != alias.text);
            names.extend(query.source_names());
        }
        names
    }
}

impl Select {
    /// Whether one of its columns has a call with `OVER`.
    pub fn has_over(&self) -> bool {
        self.items.iter().any(|item| matches!(item, Item::Fields(expr) | Item::Expr(expr, _) if expr.has_over()))
    }

    fn source_names(&self) -> Vec<&Name> {
        let mut names = Vec::new();
        for relation in self.from.iter().chain(self.joins.iter().map(|join| &join.right)) {
            match &relation.origin {
                Origin::Named { name, .. } => names.push(name),
                Origin::Subquery(query) => names.extend(query.source_names()),
            }
        }

        let items = self.items.iter().filter_map(|item| match item {
            Item::Fields(expr) | Item::Expr(expr, _) => Some(expr),
            Item::All(..) => None,
        });
        let conditions = self.joins.iter().filter_map(|join| join.on.as_ref()).chain(&self.filter).chain(&self.having);
        let keys = self.group_by.iter().chain(&self.partition_by);
        names.extend(items.chain(conditions).chain(keys).flat_map(Expr::source_names));
        names
    }
}

impl Expr {
    fn has_over(&self) -> bool {
        matches!(self.kind, ExprKind::Over(_)) || self.kind.children().into_iter().any(Self::has_over)
    }

    fn source_names(&self) -> Vec<&Name> {
        let mut names: Vec<_> = self.kind.children().into_iter().flat_map(Self::source_names).collect();
        if let ExprKind::Subquery(query) | ExprKind::Exists(query) | ExprKind::InQuery(_, query) = &self.kind {
            names.extend(query.source_names());
        }
        names
    }
}

impl ExprKind {
    /// The expressions directly inside it, without those of subqueries.
    pub fn children(&self) -> Vec<&Expr> {
        match self {
            Self::Operator(_, args) | Self::Call { args, .. } => args.iter().collect(),
            Self::Cast(inner, _) | Self::Field(inner, _) | Self::Lambda(_, inner) | Self::InQuery(inner, _) => {
                vec![inner]
            }
            Self::Over(over) => {
                let sorted = over.order_by.iter().map(|order| &order.expr);
                over.args.iter().chain(&over.partition_by).chain(sorted).collect()
            }
            Self::Struct(fields) => fields.iter().map(|(_, value)| value).collect(),
            Self::Null | Self::Boolean(_) | Self::Number(_) | Self::Text(_) | Self::Parameter(_) => Vec::new(),
            Self::Column(..) | Self::Subquery(_) | Self::Exists(_) => Vec::new(),
        }
    }
}

/// The milliseconds of a unit such as `HOUR` or `HOURS`.
pub fn unit_ms(unit: &str) -> Option<i64> {
    let units = [("MILLISECOND", 1), ("SECOND", 1000), ("MINUTE", 60_000), ("HOUR", 3_600_000), ("DAY", 86_400_000)];
    units.into_iter().find(|(name, _)| unit.strip_suffix('S').unwrap_or(unit) == *name).map(|(_, ms)| ms)
}
