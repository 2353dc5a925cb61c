//! A query whose rows arrive in pages of bounded size, over several polls.

use std::time::Duration;

use highwater_connect_api::Result;
use mysql_async::Value;
use mysql_async::prelude::Queryable;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::connection::{Connection, cells, explain, malformed, timed_out};

const PAGE_ROWS_MAX: usize = 1024;
const PAGE_BYTES_MAX: usize = 1 << 20;
/// Long enough for the server to sort a table whose key has only prefixes of its columns.
const PAGE_TIMEOUT: Duration = Duration::from_secs(900);

pub type Cells = Vec<Value>;

/// The driver's result borrows its connection, so both live in a Tokio task.
pub struct Query {
    pages: Receiver<Result<Page>>,
    task: JoinHandle<()>,
    /// Set while a page is awaited.
    deadline: Option<Instant>,
}

/// Some rows. A page is empty only if the whole result is.
#[derive(Default)]
pub struct Page {
    pub rows: Vec<Cells>,
    /// Whether the table has no further row.
    pub is_last: bool,
    /// The query's final page returns the connection.
    pub connection: Option<Connection>,
}

impl Query {
    /// A row beyond `rows_max` is not returned. It only shows that the table goes on.
    pub fn start(connection: Connection, sql: String, rows_max: Option<usize>) -> Self {
        let (sender, pages) = channel(1);
        let task = tokio::spawn(async move {
            let last = run(connection, sql, rows_max, &sender).await;
            // If the receiver is gone, this task is being aborted.
            let _ = sender.send(last.map_err(explain)).await;
        });
        Self { pages, task, deadline: None }
    }

    /// The next page. None is lost if the future is dropped.
    pub async fn next(&mut self) -> Result<Page> {
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + PAGE_TIMEOUT);
        let page = timeout_at(deadline, self.pages.recv()).await.map_err(|_| timed_out())?;
        self.deadline = None;
        page.ok_or_else(|| malformed("a query's rows cannot be read"))?
    }
}

impl Drop for Query {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub fn row_bytes(row: &Cells) -> usize {
    row.iter().map(|cell| size_of::<Value>() + if let Value::Bytes(bytes) = cell { bytes.len() } else { 0 }).sum()
}

/// Sends all pages but the final one, which it returns.
async fn run(
    mut connection: Connection,
    sql: String,
    rows_max: Option<usize>,
    pages: &Sender<Result<Page>>,
) -> mysql_async::Result<Page> {
    let rows_max = rows_max.unwrap_or(usize::MAX);
    let mut result = connection.driver.query_iter(sql).await?;
    let mut page = Page::default();
    let mut page_bytes = 0;
    let mut count = 0;

    while let Some(row) = result.next().await? {
        count += 1;
        if count > rows_max {
            continue;
        }
        if page.rows.len() >= PAGE_ROWS_MAX || page_bytes >= PAGE_BYTES_MAX {
            let _ = pages.send(Ok(std::mem::take(&mut page))).await;
            page_bytes = 0;
        }

        let row = cells(row);
        page_bytes += row_bytes(&row);
        page.rows.push(row);
    }

    result.drop_result().await?;
    Ok(Page { rows: page.rows, is_last: count <= rows_max, connection: Some(connection) })
}
