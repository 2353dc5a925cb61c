//! The interactive loop: several lines, history and completion.

use std::collections::BTreeSet;
use std::path::PathBuf;

use highwater_program::failure::Failure;
use highwater_sql_engine::{Discard, Entity, Outcome, Piece};
use highwater_sql_expr::{AGGREGATES, Function};
use highwater_sql_syntax::is_complete;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Editor, Helper};

use super::{Backend, Shell, report};

const KEYWORDS: &str = "ALTER ANALYZE ASSERT BETWEEN CHANGES CONNECTOR CONNECTORS CREATE DEFINE DESCRIBE DISTINCT DROP EMIT EXISTS EXPLAIN \
    FINAL FROM FUNCTIONS GRACE GROUP HAVING HOPPING INSERT INTO JOIN KAFKA_TOPIC KEY_FORMAT LIMIT ORDER PARTITION PARTITIONS PAUSE PRIMARY \
    PRINT PROPERTIES QUERIES RESUME ROWOFFSET ROWPARTITION ROWTIME SELECT SESSION SHOW STREAM STREAMS TABLE TABLES TERMINATE TOPICS \
    TUMBLING UNION VALUES VALUE_FORMAT WHERE WINDOW WINDOWEND WINDOWSTART WITH WITHIN";
const POSTGRES_KEYWORDS: &str = "ANALYZE BETWEEN DISTINCT EXCEPT EXISTS EXPLAIN FILTER FROM GROUP HAVING INTERSECT \
    INTERVAL JOIN LIMIT OFFSET ORDER OVER PARTITION ROWOFFSET ROWPARTITION ROWTIME SELECT SHOW UNION VALUES WHERE WITH";
const HISTORY_MAX: usize = 1000;

struct Words {
    /// What can be completed, in capitals.
    words: BTreeSet<String>,
    /// Whether an input has whole statements only, in the shell's dialect.
    is_complete: fn(&str) -> bool,
}

pub(super) fn run(shell: &mut Shell) -> Result<(), Failure> {
    let config = rustyline::Config::builder()
        .completion_type(CompletionType::List)
        .max_history_size(HISTORY_MAX)
        .map_err(Failure::failed)?;
    let mut editor = Editor::<Words, FileHistory>::with_config(config.build()).map_err(Failure::failed)?;
    let history = std::env::var_os("HOME").map(|home| PathBuf::from(home).join(".highwater_sql_history"));
    if let Some(path) = &history {
        _ = editor.load_history(path);
    }

    match &shell.backend {
        Backend::Remote(remote) => println!("Statements go to {}.", remote.url()),
        Backend::Local(_) if shell.postgres.is_some() => println!("There is no server: queries run here, on topics."),
        Backend::Local(_) => println!("There is no server: queries run here, and declarations last until you leave."),
    }
    println!("A statement ends with ';'. Ctrl-C ends a query, and Ctrl-D the shell.");
    editor.set_helper(Some(Words::of(shell)));

    loop {
        let input = match editor.readline("sql> ") {
            Ok(input) if is_exit(&input) => return Ok(()),
            Ok(input) => input,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(Failure::failed(error)),
        };

        let upper = input.to_uppercase();
        // A connector's configuration has passwords.
        if !["PASSWORD", "SECRET", "TOKEN", "CONNECTOR"].iter().any(|word| upper.contains(word)) {
            _ = editor.add_history_entry(input.trim());
            if let Some(path) = &history {
                _ = editor.append_history(path);
            }
        }

        if let Err(error) = shell.script(&input, 0) {
            report(&error);
        }
        // These statements change the names that can be completed.
        if ["CREATE", "ALTER", "DROP"].iter().any(|word| upper.contains(word)) {
            editor.set_helper(Some(Words::of(shell)));
        }
    }
}

fn is_exit(input: &str) -> bool {
    matches!(&*input.trim().trim_end_matches(';').to_lowercase(), "exit" | "quit" | "\\q")
}

impl Words {
    /// Keywords, functions, and the names of topics, sources and columns.
    fn of(shell: &mut Shell) -> Self {
        let aggregates = AGGREGATES.iter().map(|aggregate| aggregate.name);
        let functions = Function::all().map(|function| function.name).chain(aggregates);
        let is_postgres = shell.postgres.is_some();
        let mut words: BTreeSet<_> = if is_postgres {
            POSTGRES_KEYWORDS.split(' ').map(str::to_owned).collect()
        } else {
            KEYWORDS.split(' ').chain(functions).map(str::to_owned).collect()
        };

        for (text, list) in [
            ("SHOW TOPICS", "topics"),
            ("DESCRIBE STREAMS", "sourceDescriptions"),
            ("DESCRIBE TABLES", "sourceDescriptions"),
        ] {
            let Ok(Outcome::Entity(Entity(entity))) = shell.execute(Piece { text, line: 1 }, &mut Discard(None)) else {
                continue;
            };
            for entry in entity[list].as_array().into_iter().flatten() {
                let columns = entry["fields"].as_array().into_iter().flatten();
                let names = columns.chain([entry]).filter_map(|named| named["name"].as_str());
                words.extend(names.map(str::to_uppercase));
            }
        }
        words.retain(|word| word.chars().all(is_word_part));
        Self { words, is_complete: if is_postgres { highwater_sql_postgres::is_complete } else { is_complete } }
    }
}

fn is_word_part(next: char) -> bool {
    next.is_alphanumeric() || next == '_'
}

impl Completer for Words {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let start = line[..position].trim_end_matches(is_word_part).len();
        let typed = &line[start..position];
        let prefix = line[start..position].to_uppercase();
        let found = self.words.range(prefix.clone()..).take_while(|word| word.starts_with(&prefix));
        Ok((start, found.map(|word| if typed == prefix { word.clone() } else { word.to_lowercase() }).collect()))
    }
}

impl Validator for Words {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        Ok(if (self.is_complete)(context.input()) || is_exit(context.input()) {
            ValidationResult::Valid(None)
        } else {
            ValidationResult::Incomplete
        })
    }
}

impl Hinter for Words {
    type Hint = String;
}

impl Highlighter for Words {}

impl Helper for Words {}
