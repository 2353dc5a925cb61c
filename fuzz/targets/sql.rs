//! A script of SQL: its statements, their variables, and the errors that point into them.
#![no_main]

use highwater_sql_syntax::{is_complete, parameter_count, parse, parse_type, split, substitute};

libfuzzer_sys::fuzz_target!(|script: &str| {
    let _ = (is_complete(script), parse_type(script));
    let variables = [("a".to_owned(), "'é".to_owned())].into();
    for piece in split(script).into_iter().flatten() {
        let _ = (parameter_count(piece.text), substitute(piece.text, &variables));
        if let Err(error) = parse(piece.text) {
            assert!(error.render(piece.text, piece.line).contains(&error.message));
        }
    }
});
