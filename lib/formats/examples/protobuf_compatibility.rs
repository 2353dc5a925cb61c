//! Our side of `tests/compat/protobuf-compatibility`.
//!
//! Each input line is `[writer, reader]` in JSON. Each output line has the incompatibilities and the reader's texts.

use std::error::Error;
use std::io::{self, Write};

use highwater_formats::protobuf::Schema;
use serde_json::json;

fn main() -> Result<(), Box<dyn Error>> {
    let mut out = io::stdout().lock();
    for line in io::stdin().lines() {
        let [writer, reader]: [String; 2] = serde_json::from_str(&line?)?;
        let parse = |text: &str| Schema::parse(text, &[]).map_err(|error| format!("{error} in {text}"));
        let writer = parse(&writer)?;
        let reader = parse(&reader)?;
        let found: Vec<_> = reader.check_reads(&writer).iter().map(ToString::to_string).collect();
        let result = json!({ "found": found, "canonical": reader.canonical(), "normalized": reader.normalized() });
        writeln!(out, "{result}")?;
    }
    Ok(())
}
