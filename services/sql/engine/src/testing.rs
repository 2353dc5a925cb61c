//! `highwater sql test`: statements in a [`Sandbox`], against their expected output.

mod records;

use std::fmt::Write as _;

use highwater_sql_expr::Value;
use highwater_sql_expr::json::{self, Times};
use highwater_sql_expr::value::Text;
use highwater_sql_syntax::{Piece, Result, Type, split};

pub use self::records::check_records;
use crate::{Outcome, Output, Sandbox, Session};

/// Starts a line of expected output. To SQL it is a comment.
const MARK: &str = "-->";

#[derive(Default)]
struct Lines {
    types: Vec<Type>,
    lines: Vec<String>,
}

/// Runs a script, and returns it with its `-->` lines replaced by each statement's actual output. A test passes if that
/// changes nothing. By default, push queries start at the earliest offset.
///
/// # Errors
/// The script cannot be divided into statements.
pub fn transcript(mut session: Session, script: &str) -> Result<String> {
    let lines = script.lines().filter(|line| !line.starts_with(MARK));
    let script: String = lines.flat_map(|line| [line, "\n"]).collect();

    let sandbox = Sandbox::default();
    if session.property("auto.offset.reset").is_none() {
        session.set("auto.offset.reset", Some("earliest"))?;
    }

    let mut transcript = String::new();
    let mut copied = 0;
    for piece in split(&script)? {
        // A statement's output follows the line in which it ends.
        let end = piece.text.as_ptr().addr() - script.as_ptr().addr() + piece.text.len();
        let line_end = script[end..].find('\n').map_or(script.len(), |at| end + at + 1);
        transcript += &script[copied..line_end];
        copied = line_end;

        for line in output_of(&mut session, &sandbox, piece.text).iter().flat_map(|text| text.lines()) {
            _ = writeln!(transcript, "{MARK} {}", line.trim_end());
        }
    }
    Ok(transcript + &script[copied..])
}

fn output_of(session: &mut Session, sandbox: &Sandbox, text: &str) -> Vec<String> {
    let mut output = Lines::default();
    match session.execute(sandbox, Piece { text, line: 1 }, &[], &mut output) {
        // An entity is a response in ksqlDB's JSON. `currentStatus` only acknowledges a statement such as `CREATE`.
        Ok(Outcome::Entity(entity)) if entity.0["@type"] != "currentStatus" => {
            output.lines.push(entity.text());
            output.lines.extend(entity.table().into_iter().flat_map(|(_, rows)| rows).map(|row| row.join(" | ")));
        }
        Ok(Outcome::Entity(_) | Outcome::Rows(_)) => {}
        Err(error) => output.lines.push(format!("error: {error}")),
    }
    output.lines.extend(sandbox.take_stops());
    output.lines
}

impl Output for Lines {
    fn begin(&mut self, columns: &[(String, Type)], _: bool) -> Result<()> {
        self.types = columns.iter().map(|(_, ty)| ty.clone()).collect();
        let names: Vec<_> = columns.iter().map(|(name, _)| name.as_str()).collect();
        // The planner calls unnamed columns `KSQL_COL_n`. A header of only such names is left out.
        if names.iter().any(|name| !name.starts_with("KSQL_COL_")) {
            self.lines.push(names.join(" | "));
        }
        Ok(())
    }

    fn row(&mut self, row: &[Value], is_deletion: bool) -> Result<()> {
        let cell = |(value, ty): (&Value, &Type)| {
            if ty.is_nested() { json::to_string(value, ty, Times::Text) } else { Text(value, ty).to_string() }
        };
        let cells: Vec<_> = row.iter().zip(&self.types).map(cell).collect();
        self.lines.push(cells.join(" | ") + if is_deletion { " (deleted)" } else { "" });
        Ok(())
    }

    fn progress(&mut self, _: u64, _: u64) -> Result<()> {
        Ok(())
    }

    fn warn(&mut self, message: &str) {
        self.lines.push(format!("warning: {message}"));
    }
}
