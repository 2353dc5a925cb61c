//! The folder with a run's results.

mod junit;
mod timeline;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_program::terminal::sanitize::printable;

use crate::history::Actor;
use crate::process::Log;
use crate::round::Outcome;
use crate::schedule::{self, Step};
use crate::story::Story;
use crate::traffic::Hazard;
use crate::{Result, Undecided};

/// It shows that the folder's contents may be replaced, and is locked during a run.
const MARKER: &str = ".highwater-test";
const JUNIT: &str = "junit.xml";
const TIMELINE: &str = "timeline.html";
const LOGS: &str = "logs";
const SCRATCH: &str = "scratch";

const INTERRUPTED: &str = "The test was interrupted, or is still running.";

pub struct Report {
    pub cases: Vec<Case>,
    pub warnings: BTreeSet<Hazard>,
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

/// The logs of a round's processes. Dropping it writes them, so an interrupted round has them too.
pub struct RoundLogs {
    pub by_actor: Vec<(Actor, Log)>,
    folder: PathBuf,
}

impl Report {
    /// Takes a folder that is empty, or has the results of an earlier run.
    pub fn create(dir: &Path, title: String) -> Result<Self> {
        let lock = claim(dir).map_err(|error| {
            Undecided(format!("cannot use the folder {}: {error}; name another with --report", dir.display()))
        })?;

        let report = Self { cases: Vec::new(), warnings: BTreeSet::new(), dir: dir.to_owned(), title, _lock: lock };
        report.write_junit(Some(INTERRUPTED))?;
        Ok(report)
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
        self.write_junit(Some(INTERRUPTED))
    }

    /// `unfinished` is the reason why the run has no verdict. It is an error in the file, which would otherwise show a pass.
    pub fn write_junit(&self, unfinished: Option<&str>) -> Result<()> {
        let verdict = unfinished.map(|reason| Verdict::Undecided(Undecided(reason.to_owned())));
        let last = verdict.map(|verdict| Case { name: "unfinished".to_owned(), duration: Duration::ZERO, verdict });
        let cases: Vec<_> = self.cases.iter().chain(&last).collect();
        write(&self.dir.join(JUNIT), junit::document(&self.title, &cases, &self.warnings).as_bytes())
    }

    pub fn write_schedule(&self, rounds: &[Vec<Step>]) -> Result<()> {
        write(&self.schedule(), schedule::to_text(rounds).as_bytes())
    }

    pub fn write_timeline(&self, round: &str, outcome: &Outcome) -> Result<()> {
        let mut page = Vec::new();
        timeline::of_round(round, &self.title, outcome).write_html(&mut page)?;
        write(&self.dir.join(TIMELINE), &page)
    }

    pub fn logs_of(&self, round: &str) -> RoundLogs {
        let folder = self.dir.join(LOGS).join(round.replace('/', "-of-").replace(' ', "-"));
        RoundLogs { by_actor: Vec::new(), folder }
    }
}

impl Drop for RoundLogs {
    fn drop(&mut self) {
        for (actor, log) in &self.by_actor {
            let path = self.folder.join(format!("{actor}.log").replace(' ', "-"));
            if let Err(Undecided(reason)) = write(&path, &log.bytes()) {
                eprintln!("highwater: {}", printable(&reason));
            }
        }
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
