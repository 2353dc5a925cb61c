//! Connectors that are programs in any language. `docs/connect/programs.md` specifies their protocol.
//!
//! * Only the operator's `plugin.path` decides what is run. A configuration selects a program by the class that it has
//!   declared, and nothing from a configuration reaches a command line or an environment.
//! * What a program prints is foreign input: it is bounded in size and time, and checked before it is used.
//! * A program's process group ends with its task, and with the worker however that ends.
//!
//! Deliberately absent: a sandbox. A program is the operator's code, and runs as the worker's user.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod manifest;
mod process;
mod program;
mod sink;
mod source;
#[cfg(test)]
mod tests;
mod warnings;

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_connect_api::{Connector, Error};

use self::program::Program;

/// What the file name of a program starts with. Folders of Java's plug-ins have scripts that must not be run.
const NAME_PREFIX: &str = "connector-";
/// The most programs in all folders together. They are all started at once.
const PROGRAMS_MAX: usize = 128;

/// Asks the programs in `folders` to describe themselves, and returns their connectors.
///
/// A program is a script or a binary whose file name starts with `connector-`. Other files are skipped. There is an
/// error for each folder that cannot be read, and for each program that is broken or repeats a class.
pub async fn discover(folders: &[PathBuf]) -> (Vec<Arc<dyn Connector>>, Vec<Error>) {
    let mut paths = Vec::new();
    let mut errors = Vec::new();
    // Java's `plugin.path` may also name a jar.
    for folder in folders.iter().filter(|folder| !folder.is_file()) {
        match programs_in(folder) {
            Ok(found) => paths.extend(found),
            Err(error) => errors.push(
                Error::config(format_args!("cannot read the folder {}: {error}", folder.display()))
                    .with_remedy("Create it, or remove it from plugin.path."),
            ),
        }
    }
    if paths.len() > PROGRAMS_MAX {
        errors.push(Error::config(format_args!(
            "plugin.path has more than {PROGRAMS_MAX} programs; the rest are skipped"
        )));
    }

    let loading: Vec<_> = paths.into_iter().take(PROGRAMS_MAX).map(|path| tokio::spawn(Program::load(path))).collect();
    let mut connectors: Vec<Arc<dyn Connector>> = Vec::new();
    for program in loading {
        let program = match program.await.map_err(Error::failed).flatten() {
            Ok(program) => program,
            Err(error) => {
                errors.push(error);
                continue;
            }
        };

        let class = program.description().class();
        if connectors.iter().any(|earlier| earlier.description().class() == class) {
            let path = program.path().display();
            let error = Error::config(format_args!("the program {path} declares {class}, as an earlier one does"));
            errors.push(error.with_remedy("Remove one of them."));
        } else {
            connectors.push(Arc::new(program));
        }
    }
    (connectors, errors)
}

fn programs_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(std::path::absolute(folder)?)?;
    let mut paths = entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| is_program(path));
    paths.sort();
    Ok(paths)
}

/// A script counts even if it is not executable, so that the operator learns why it does not run.
fn is_program(path: &Path) -> bool {
    let is_named = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(NAME_PREFIX.as_bytes()));
    let Some(metadata) = fs::metadata(path).ok().filter(|metadata| is_named && metadata.is_file()) else {
        return false;
    };

    let mut start = [0; 2];
    match File::open(path).and_then(|mut file| file.read_exact(&mut start)).map(|()| &start) {
        Ok(b"#!") => true,
        // A jar, whatever its permissions.
        Ok(b"PK") => false,
        _ => metadata.permissions().mode() & 0o111 != 0,
    }
}
