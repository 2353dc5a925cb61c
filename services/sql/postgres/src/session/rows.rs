//! A result that is sent in parts. It holds one batch, and the query runs only while more rows are asked for.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use datafusion::arrow::array::{ArrayRef, RecordBatch, StringArray};
use datafusion::arrow::datatypes::{DataType, Field, Schema};

use super::Client;
use super::interruption::check_deadline;
use super::settings::{Settings, spelling};
use crate::functions::Zone;
use crate::types::{Datum, PgType, to_text};
use crate::{Cursor, Result, SqlState};

/// A column of a result.
#[derive(Clone, Debug)]
pub struct Column {
    /// Need not be unique.
    pub name: String,
    /// The type of its values.
    pub ty: PgType,
    /// The precision and scale of a `numeric`.
    pub digits: Option<(u8, u8)>,
    /// Whether its values are in the binary format.
    pub is_binary: bool,
}

pub(super) struct Rows {
    /// `None` after its last batch.
    cursor: Option<Box<Cursor>>,
    /// See [`Client::admit`].
    share: Option<Box<dyn Any>>,
    /// See [`Select`](super::select::Select).
    assignments: Vec<usize>,
    batch: RecordBatch,
    /// The next row of `batch`.
    position: usize,
    pub has_started: bool,
}

impl Column {
    pub(super) fn of(field: &Field) -> Self {
        let digits = match field.data_type() {
            DataType::Decimal128(precision, scale @ 0..) => Some((*precision, scale.unsigned_abs())),
            _ => None,
        };
        Self { name: field.name().clone(), ty: PgType::of(field), digits, is_binary: false }
    }

    fn encode(&self, array: &ArrayRef, row: usize, zone: &Zone) -> Result<Option<Vec<u8>>> {
        let Some(datum) = Datum::at(array, row)? else { return Ok(None) };
        Ok(Some(match datum {
            _ if self.is_binary => datum.into_binary(self.ty.base)?,
            Datum::Timestamp(micros, Some(_)) => Datum::Timestamp(micros, Some(zone.clone())).into_text()?.into_bytes(),
            _ => datum.into_text()?.into_bytes(),
        }))
    }

    /// A client would misread values of another type than the one that it was told.
    fn check(&self, array: &ArrayRef) -> Result<()> {
        if self.ty.describes(array.data_type()) || array.logical_null_count() == array.len() {
            return Ok(());
        }
        let planned = self.ty.sql_name();
        let message = format_args!("column \"{}\" was planned as {planned}, but is {}", self.name, array.data_type());
        Err(SqlState::INTERNAL_ERROR.error(message))
    }
}

impl Rows {
    pub fn of_query(cursor: Cursor, assignments: Vec<usize>, share: Option<Box<dyn Any>>) -> Self {
        let empty = Self::of_batch(RecordBatch::new_empty(Arc::new(Schema::empty())));
        Self { cursor: Some(Box::new(cursor)), share, assignments, ..empty }
    }

    pub fn of_batch(batch: RecordBatch) -> Self {
        Self { cursor: None, share: None, assignments: Vec::new(), batch, position: 0, has_started: false }
    }

    pub fn is_running(&self) -> bool {
        self.cursor.is_some()
    }

    /// Sends up to `limit` rows, or skips them if there are no `columns`. Returns their number.
    pub fn send(
        &mut self,
        limit: u64,
        columns: Option<&[Column]>,
        settings: &mut Settings,
        client: &mut dyn Client,
    ) -> Result<u64> {
        let deadline = settings.statement_timeout().map(|timeout| Instant::now() + timeout);
        let zone = Zone::of_session(settings.value("timezone")?)?;

        let mut count = 0;
        while count < limit && self.load(deadline, client)? {
            let mut values = Vec::new();
            for (column, array) in columns.unwrap_or_default().iter().zip(self.batch.columns()) {
                if count == 0 || self.position == 0 {
                    column.check(array)?;
                }
                values.push(column.encode(array, self.position, &zone)?);
            }
            self.assign(&mut values, settings)?;
            if columns.is_some() {
                client.row(values)?;
            }

            self.has_started = true;
            self.position += 1;
            count += 1;
        }
        self.maybe_warn(client);
        Ok(count)
    }

    /// Waits until `batch` has a row at `position`. Returns false at the end.
    fn load(&mut self, deadline: Option<Instant>, client: &mut dyn Client) -> Result<bool> {
        while self.position == self.batch.num_rows() {
            self.position = 0;
            self.batch = RecordBatch::new_empty(self.batch.schema());
            let Some(cursor) = &mut self.cursor else { return Ok(false) };

            let batch = cursor.next(&mut |done, total| {
                check_deadline(deadline)?;
                client.progress(done, total)
            })?;
            if let Some(batch) = batch {
                self.batch = batch;
            } else {
                self.maybe_warn(client);
                self.cursor = None;
                self.share.take();
            }
        }
        Ok(true)
    }

    /// Applies the present row's calls of `set_config`, and puts their results into `values`.
    fn assign(&self, values: &mut [Option<Vec<u8>>], settings: &mut Settings) -> Result<()> {
        let text = |column: usize| to_text(self.batch.column(column), self.position);
        let first_hidden = self.batch.num_columns() - 2 * self.assignments.len();

        for (column, hidden) in self.assignments.iter().zip((first_hidden..).step_by(2)) {
            let name = text(hidden)?.unwrap_or_default();
            let is_local = text(hidden + 1)?.is_some_and(|truth| truth == "t");
            settings.set(&name, text(*column)?.as_deref(), is_local)?;
            if let Some(value) = values.get_mut(*column) {
                *value = Some(settings.value(&name)?.into());
            }
        }
        Ok(())
    }

    fn maybe_warn(&mut self, client: &mut dyn Client) {
        let Some(cursor) = &mut self.cursor else { return };
        for warning in cursor.take_notices().into_iter().chain(cursor.take_warning()) {
            client.warn(&warning);
        }
    }
}

/// The result of `SHOW`, for one parameter or for all.
pub(super) fn show(settings: &Settings, name: Option<&str>) -> Result<RecordBatch> {
    let all = &settings.current;
    let columns = match name {
        Some(name) => vec![(spelling(name), vec![settings.value(name)?])],
        None => vec![
            ("name", all.keys().map(|name| spelling(name)).collect()),
            ("setting", all.values().map(String::as_str).collect()),
            ("description", vec![""; all.len()]),
        ],
    };
    let arrays = columns.into_iter().map(|(name, texts)| (name, Arc::new(StringArray::from(texts)) as ArrayRef));
    Ok(RecordBatch::try_from_iter(arrays)?)
}
