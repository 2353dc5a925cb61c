//! JSON lines.

use std::io::{self, Write};

use serde::Serialize;

/// Writes one object as one line.
pub fn write_line(out: &mut impl Write, row: &impl Serialize) -> io::Result<()> {
    serde_json::to_writer(&mut *out, row)?;
    out.write_all(b"\n")
}

/// Prints one object as one line.
pub fn print(row: &impl Serialize) -> io::Result<()> {
    write_line(&mut io::stdout().lock(), row)
}
