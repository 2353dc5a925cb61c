//! SpoolDir's sources, which read the files of a folder and then move or delete them.
//!
//! * A file leaves the folder only after a commit of all its records, and only if it is still the file that was read.
//! * A file that is known to be open for writing is not removed, and its incomplete last line is not read.
//! * An offset applies to a file only if the file starts with the bytes that the offset was taken after.
//!
//! Deliberately absent: several tasks for one folder, and compressed files.

mod cleanup;
mod folder;
mod header;
mod input;
mod json;
mod keys;
mod layout;
mod mapping;
mod progress;
mod schema;
mod settings;
mod spooler;
mod table;
#[cfg(test)]
mod tests;
mod values;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use highwater_connect_api::{
    Access, Committed, Config, Connector, Context, Delivery, Description, Direction, Error, OffsetChange, Pending,
    Problem, Result, Source, SourceBatch, SourceOffset, SourceOffsets, Task,
};

use self::header::LastHeader;
use self::progress::Progress;
use self::settings::{Format, Settings};
use self::spooler::Spooler;
use crate::unblock;

/// A poll has to return after about a second.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(1);

pub(crate) fn connectors() -> [Arc<dyn Connector>; 4] {
    let formats = [Format::Csv, Format::Json, Format::SchemalessJson, Format::Lines];
    formats.map(|format| Arc::new(SpoolDir { format, description: keys::describe(format) }) as Arc<dyn Connector>)
}

struct SpoolDir {
    format: Format,
    description: Description,
}

impl Connector for SpoolDir {
    fn description(&self) -> &Description {
        &self.description
    }

    fn direction(&self) -> Direction {
        Direction::Source
    }

    fn delivery(&self, _config: &Config) -> Delivery {
        Delivery::ExactlyOnce
    }

    fn check(&self, config: &Config, access: &Access) -> Vec<Problem> {
        Settings::new(self.format, config, access).err().into_iter().collect()
    }

    fn topics(&self, config: &Config) -> Vec<String> {
        vec![config.string("topic").to_owned()]
    }

    fn start(&self, context: Context, offsets: SourceOffsets) -> Pending<'_, Result<Task>> {
        Box::pin(async move {
            let settings = Settings::new(self.format, &context.config, &context.access)?;
            let idle_wait = Duration::from_millis(context.config.integer("empty.poll.wait.ms")).min(IDLE_WAIT_MAX);
            let spooler = Spooler::new(settings, &offsets, context.warnings, context.is_trial);
            Ok(Task::Source(Box::new(SpoolSource { spooler: Some(spooler), idle_wait, is_idle: false })))
        })
    }

    fn alter_offsets<'a>(&'a self, _context: &'a Context, change: &'a OffsetChange) -> Pending<'a, Result<()>> {
        Box::pin(async move {
            let OffsetChange::Source(changes) = change else { return Ok(()) };
            let mut offsets = changes.iter().filter_map(|change| change.offset.as_ref());
            if offsets.all(|offset| Progress::parse(offset).is_some() || LastHeader::parse(offset).is_some()) {
                return Ok(());
            }
            Err(Error::config("the offset is not one that this connector has written")
                .with_remedy("Delete a file's offset to read the file again."))
        })
    }
}

/// The task.
struct SpoolSource {
    /// It is on another thread during a poll or a confirmation.
    spooler: Option<Spooler>,
    idle_wait: Duration,
    is_idle: bool,
}

impl SpoolSource {
    async fn run<T: Send + 'static>(&mut self, work: fn(&mut Spooler, SystemTime) -> Result<T>) -> Result<T> {
        let mut spooler = self.spooler.take().expect("a source is dropped after a failed or cancelled call");
        let (output, spooler) = unblock(move || Ok((work(&mut spooler, SystemTime::now())?, spooler))).await?;
        self.spooler = Some(spooler);
        Ok(output)
    }
}

impl Source for SpoolSource {
    fn poll(&mut self) -> Pending<'_, Result<SourceBatch>> {
        Box::pin(async move {
            // Waiting after the poll would delay the commit.
            if self.is_idle {
                tokio::time::sleep(self.idle_wait).await;
            }
            let batch = self.run(Spooler::poll).await?;
            self.is_idle = !batch.has_more;
            Ok(batch)
        })
    }

    fn handle_skipped(&mut self, count: u64) -> Vec<SourceOffset> {
        self.spooler.as_mut().expect("the poll has returned").handle_skipped(count)
    }

    fn confirm<'a>(&'a mut self, _committed: &'a Committed) -> Pending<'a, Result<()>> {
        self.is_idle = false;
        Box::pin(self.run(Spooler::confirm))
    }
}
