//! Delivers the rows of a running statement: to the client, or to a portal that is fetched in parts.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use highwater_sql_engine::{Columns, Error, Output, Result, Type, Value};
use highwater_sql_syntax::fail;
use pgwire::messages::PgWireBackendMessage as Backend;
use pgwire::messages::data::DataRow;

use super::wire::Wire;
use super::{Login, values};

/// The most bytes of rows that wait for further `Execute` messages.
pub(super) const SUSPENDED_BYTES_MAX: usize = 64 << 20;
/// How often the password is checked again while a statement runs.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Rows<'a> {
    pub wire: &'a mut Wire,
    pub login: &'a Login,
    pub is_cancelled: &'a AtomicBool,
    pub formats: &'a [i16],
    /// Whether to send a `RowDescription` before the rows, as a simple query does.
    pub describes: bool,
    /// Where the rows go instead of to the client, and their bytes so far.
    pub held: Option<(&'a mut VecDeque<DataRow>, usize)>,
    pub columns: Columns,
    pub count: u64,
    pub checked_at: Instant,
}

impl Output for Rows<'_> {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.columns = columns.to_vec();
        if self.describes {
            self.wire.send(Backend::RowDescription(values::description(columns, &[]))).map_err(Error::new)
        } else {
            Ok(())
        }
    }

    fn row(&mut self, row: &[Value], _: bool) -> Result<()> {
        let row = values::row(&self.columns, row, self.formats);
        self.count += 1;
        let Some((held, bytes)) = &mut self.held else {
            return self.wire.send(Backend::DataRow(row)).map_err(Error::new);
        };
        *bytes += size_of::<DataRow>() + row.data.len();
        held.push_back(row);
        if *bytes > SUSPENDED_BYTES_MAX {
            fail!("a result that is fetched in parts has at most {} MiB", SUSPENDED_BYTES_MAX >> 20);
        }
        Ok(())
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        if self.is_cancelled.load(Ordering::Relaxed) || self.wire.is_closed() {
            fail!("canceling statement due to user request");
        }
        if self.checked_at.elapsed() >= CHECK_INTERVAL {
            self.checked_at = Instant::now();
            self.login.check().map_err(Error::new)?;
        }
        self.wire.flush().map_err(Error::new)
    }

    fn warn(&mut self, message: &str) {
        _ = self.wire.notice(message);
    }
}
