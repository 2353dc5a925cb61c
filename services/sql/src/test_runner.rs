//! `sql test`: runs SQL scripts without a broker, and compares their output or their records with the expected ones.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use highwater_program::failure::Failure;
use highwater_program::terminal::sanitize::printable;
use highwater_sql_engine::{Session, Settings, testing};
use highwater_text::Comments;

use crate::config::{read, split_pair};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Scripts, in which the lines that start with `-->` are the expected output of the statement above them.
    #[arg(value_name = "FILE", required_unless_present = "sql_file", conflicts_with = "sql_file")]
    scripts: Vec<PathBuf>,
    /// Write the output into the scripts instead.
    #[arg(long, conflicts_with = "sql_file")]
    update: bool,
    /// Statements, as for ksqlDB's test runner.
    #[arg(long, short = 's', value_name = "FILE", requires_all = ["input_file", "output_file"])]
    sql_file: Option<PathBuf>,
    /// The records to write, as JSON.
    #[arg(long, short = 'i', value_name = "FILE", requires = "sql_file")]
    input_file: Option<PathBuf>,
    /// The records to expect, as JSON.
    #[arg(long, short = 'o', value_name = "FILE", requires = "sql_file")]
    output_file: Option<PathBuf>,
    /// Set a key as SET does, before the first statement; repeatable.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl Args {
    fn session(&self) -> Result<Session, Failure> {
        let mut session = Session::new(Settings::default());
        for pair in &self.set {
            let (key, value) = split_pair(pair)?;
            if !session.set(key, Some(value)).map_err(Failure::usage)? {
                return Err(Failure::usage(format_args!("--set: {key} has no effect on a test")));
            }
        }
        Ok(session)
    }
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let mut results = args
        .scripts
        .iter()
        .map(|path| Ok((path, check_script(args.session()?, path, args.update)?)))
        .collect::<Result<Vec<_>, Failure>>()?;
    if let (Some(script), Some(inputs), Some(outputs)) = (&args.sql_file, &args.input_file, &args.output_file) {
        let statements = read(script, Comments::Sql)?;
        let inputs = read(inputs, Comments::None)?;
        let outputs = read(outputs, Comments::None)?;
        let outcome = testing::check_records(args.session()?, &statements, &inputs, &outputs);
        results.push((script, outcome.err().map(|error| error.message)));
    }
    for (path, difference) in &results {
        writeln!(std::io::stdout(), "{}: {}", path.display(), printable(difference.as_deref().unwrap_or("passed")))?;
    }
    match results.iter().filter(|(_, difference)| difference.is_some()).count() {
        0 => Ok(()),
        failed => Err(Failure::failed(format_args!("{failed} of {} tests failed", results.len()))),
    }
}

/// The first difference, if there is one.
fn check_script(session: Session, path: &Path, updates: bool) -> Result<Option<String>, Failure> {
    // An update writes the comments back, so it must not replace bytes in them.
    let expected = read(path, if updates { Comments::None } else { Comments::Sql })?;
    let found = match testing::transcript(session, &expected) {
        Ok(found) if updates => return std::fs::write(path, found).map(|()| None).map_err(Failure::failed),
        Ok(found) => found,
        Err(error) => return Ok(Some(error.message)),
    };
    // The sentinel makes a difference in length visible, since `zip` stops at the shorter text.
    let [expected, found] = [&expected, &found].map(|text| text.lines().map(str::trim_end).chain(["the end"]));
    let difference = expected.zip(found).zip(1..).find(|((expected, found), _)| expected != found);
    Ok(difference
        .map(|((expected, found), line)| format!("line {line} differs\n  expected: {expected}\n  found:    {found}")))
}
