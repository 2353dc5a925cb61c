//! The result of a part of a query while it is planned: its steps, its columns and its key.
//!
//! A row's *internal key* is the bytes by which Streams stores and partitions it. A source's records are taken to have
//! these bytes only if their key format is KAFKA and they have no window.

use highwater_sql_expr::{Expr, Op, common_type};
use highwater_sql_syntax::ast::{Name, SourceKind};
use highwater_sql_syntax::{Result, Span, Type, fail};

use crate::plan::{Operation, Step};
use crate::source::{Encoding, KeyWindow, Slot};
use crate::{Columns, Source};

/// Rows, with what is known about them.
pub(super) struct Relation {
    pub step: Step,
    pub columns: Vec<Column>,
    /// A row's time, in a plain SELECT.
    pub time: Option<Expr>,
    pub kind: SourceKind,
    /// For each part of the key, the expressions that have its value.
    pub key: Vec<Vec<Expr>>,
    pub placement: Placement,
    /// With a window, the last two parts of the key are its bounds.
    pub window: Option<KeyWindow>,
    /// The bounds of a stored window, each with the milliseconds from it to the expiry of its rows.
    pub window_bounds: Vec<(Expr, i64)>,
}

#[derive(Clone)]
pub(crate) struct Column {
    pub qualifier: Option<String>,
    pub name: String,
    pub ty: Type,
    /// Whether `*` leaves it out.
    pub is_hidden: bool,
}

/// Which partitions the rows are in.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Placement {
    /// Partitioned by internal key, in a topic with this many partitions.
    Fixed(i32),
    /// Partitioned by internal key in a repartition topic, which gets as many partitions as the other side of a join.
    Repartitioned,
    /// Not partitioned by internal key, so a join or an aggregation needs a repartition.
    Elsewhere,
}

impl Relation {
    /// A stream without a key.
    pub fn new(step: Step, columns: Columns) -> Self {
        let columns =
            columns.into_iter().map(|(name, ty)| Column { qualifier: None, name, ty, is_hidden: false }).collect();
        Self {
            step,
            columns,
            time: None,
            kind: SourceKind::Stream,
            key: Vec::new(),
            placement: Placement::Elsewhere,
            window: None,
            window_bounds: Vec::new(),
        }
    }

    pub fn scan(source: &Source) -> Self {
        let layout = source.layout();
        let mut columns = Vec::new();
        for &(name, ty, slot) in &layout {
            columns.push(Column {
                qualifier: None,
                name: name.to_owned(),
                ty: ty.clone(),
                is_hidden: slot.is_pseudo(),
            });
        }

        let has_internal_keys = source.key.encoding == Encoding::Kafka && source.window.is_none();
        Self {
            step: Step::leaf(Operation::Scan(source.clone().into(), (0..layout.len()).collect()), layout.len()),
            time: layout.iter().position(|(.., slot)| *slot == Slot::Time).map(|at| columns[at].at(at)),
            kind: source.kind,
            key: (0..source.key_types().len()).map(|at| vec![columns[at].at(at)]).collect(),
            placement: if has_internal_keys { Placement::Fixed(source.partitions) } else { Placement::Elsewhere },
            window: source.window,
            window_bounds: Vec::new(),
            columns,
        }
    }

    pub fn result_columns(&self) -> Columns {
        self.columns.iter().map(|column| (column.name.clone(), column.ty.clone())).collect()
    }

    pub fn all_columns(&self) -> Vec<Expr> {
        self.columns.iter().enumerate().map(|(at, column)| column.at(at)).collect()
    }

    pub fn is_keyed_by(&self, exprs: &[Expr]) -> bool {
        self.key.len() == exprs.len() && self.key.iter().zip(exprs).all(|(part, expr)| part.contains(expr))
    }

    pub fn rekeyed(self, key: &[Expr], keeps_nulls: bool) -> Self {
        Self {
            step: self.step.then(Operation::Rekey { key: key.to_vec(), keeps_nulls }),
            key: key.iter().map(|part| vec![part.clone()]).collect(),
            placement: Placement::Repartitioned,
            window: None,
            ..self
        }
    }

    /// `UNION ALL` with any number of queries, as one step.
    pub fn union(self, others: Vec<(Self, Span)>) -> Result<Self> {
        let mut columns = self.result_columns();
        for (other, span) in &others {
            other.widen(&mut columns).map_err(|error| error.at(*span))?;
        }

        let mut union = Step::leaf(Operation::Union, columns.len());
        union.inputs.push(self.cast(&columns)?);
        for (other, _) in others {
            union.inputs.push(other.cast(&columns)?);
        }
        Ok(Self::new(union, columns))
    }

    /// Widens the columns of a union so that they take this relation's too.
    fn widen(&self, columns: &mut Columns) -> Result<()> {
        if columns.len() != self.columns.len() {
            fail!("the queries of a UNION have {} and {} columns", columns.len(), self.columns.len());
        }
        for ((name, ty), own) in columns.iter_mut().zip(&self.columns) {
            let Some(common) = common_type(ty, &own.ty) else {
                fail!("the column {name} of a UNION is {ty} and {}", own.ty)
            };
            *ty = common;
        }
        Ok(())
    }

    fn cast(self, columns: &Columns) -> Result<Step> {
        let converted = self.all_columns().into_iter().zip(columns).map(|(column, (_, ty))| column.cast(ty));
        Ok(self.step.then(Operation::Project(converted.collect::<Result<_>>()?)))
    }
}

impl Column {
    /// The expression that reads it at a position of a row.
    pub fn at(&self, position: usize) -> Expr {
        Expr::leaf(Op::Column(position, self.name.clone()), self.ty.clone())
    }

    pub fn is_of(&self, qualifier: Option<&Name>) -> bool {
        qualifier.is_none_or(|wanted| self.qualifier.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(&wanted.text)))
    }
}
