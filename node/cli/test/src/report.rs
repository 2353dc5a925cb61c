//! The folder with a run's results.

mod junit;
mod timeline;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::history::Actor;
use crate::process::Log;
use crate::round::Outcome;
use crate::schedule::{self, Step};
use crate::story::Story;
use crate::{Result, Undecided};

/// It shows that the folder's contents may be replaced, and is locked during a run.
const MARKER: &str = ".highwater-test";
const JUNIT: &str = "junit.xml";
const TIMELINE: &str = "timeline.html";
const LOGS: &str = "logs";
const SCRATCH: &str = "scratch";

pub struct Report {
    pub cases: Vec<Case>,
    dir: PathBuf,
    /// The command, without the arguments that may have secrets.
    title: String,
    _lock: File,
}

pub struct Case {
    pub name: String,
    pub duration: Duration,
    pub verdict: Verdict,
}

pub enum Verdict {
    Passed,
    Skipped(&'static str),
    Undecided(Undecided),
    Violated(Story),
}

impl Report {
    /// Takes a folder that is empty, or has the results of an earlier run.
    pub fn create(dir: &Path, title: String) -> Result<Self> {
        let lock = claim(dir).map_err(|error| {
            Undecided(format!("cannot use the folder {}: {error}; name another with --report", dir.display()))
        })?;
        Ok(Self { cases: Vec::new(), dir: dir.to_owned(), title, _lock: lock })
    }

    /// Where a round keeps its data.
    pub fn scratch(&self) -> PathBuf {
        self.dir.join(SCRATCH)
    }

    pub fn schedule(&self) -> PathBuf {
        self.dir.join("schedule")
    }

    pub fn first_undecided(&self) -> Option<&str> {
        self.cases.iter().find_map(|case| if let Verdict::Undecided(it) = &case.verdict { Some(&*it.0) } else { None })
    }

    pub fn add(&mut self, case: Case) -> Result<()> {
        self.cases.push(case);
        write(&self.dir.join(JUNIT), junit::document(&self.title, &self.cases).as_bytes())
    }

    pub fn write_schedule(&self, rounds: &[Vec<Step>]) -> Result<()> {
        write(&self.schedule(), schedule::to_text(rounds).as_bytes())
    }

    pub fn write_timeline(&self, round: &str, outcome: &Outcome) -> Result<()> {
        let mut page = Vec::new();
        timeline::of_round(round, &self.title, outcome).write_html(&mut page)?;
        write(&self.dir.join(TIMELINE), &page)
    }

    pub fn write_logs(&self, round: &str, logs: &[(Actor, Log)]) -> Result<()> {
        let folder = self.dir.join(LOGS).join(round.replace('/', "-of-").replace(' ', "-"));
        for (actor, log) in logs {
            write(&folder.join(format!("{actor}.log").replace(' ', "-")), &log.bytes())?;
        }
        Ok(())
    }
}

fn claim(dir: &Path) -> io::Result<File> {
    fs::create_dir_all(dir)?;
    if !dir.join(MARKER).exists() && fs::read_dir(dir)?.next().is_some() {
        return Err(io::Error::other("it has other files"));
    }
    let lock = File::create(dir.join(MARKER))?;
    lock.try_lock().map_err(|_| io::Error::other("another test is using it"))?;

    for path in [JUNIT, TIMELINE, LOGS, SCRATCH].map(|name| dir.join(name)) {
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else if path.exists() {
            fs::remove_file(path)?;
        }
    }
    Ok(lock)
}

fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let written = path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(path, bytes));
    written.map_err(|error| Undecided(format!("cannot write {}: {error}", path.display())))
}
