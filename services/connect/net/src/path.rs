//! Resolves a path from a configuration, and checks it against the folders that the operator allows.

use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};

use highwater_connect_api::{Access, Error, Result};

/// Returns the absolute path without symbolic links that `path` names, if `access` allows it. It need not exist.
pub fn allowed_path(access: &Access, path: impl AsRef<Path>) -> Result<PathBuf> {
    let path = path.as_ref();
    let invalid = |error| Error::config(format_args!("cannot resolve the path {}: {error}", path.display()));
    // Resolved one component at a time, because `canonicalize` fails for a path that does not exist yet.
    let mut resolved = PathBuf::new();
    for component in std::path::absolute(path).map_err(invalid)?.components() {
        if component == Component::ParentDir {
            resolved.pop();
            continue;
        }

        resolved.push(component);
        match resolved.canonicalize() {
            Ok(real) => resolved = real,
            // Creating a file through a dangling link would create it wherever the link points.
            Err(error) if error.kind() == ErrorKind::NotFound && !resolved.is_symlink() => {}
            Err(error) => return Err(access.check_path(&resolved).err().unwrap_or_else(|| invalid(error))),
        }
    }

    access.check_path(&resolved)?;
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn neither_dots_nor_links_lead_out_of_an_allowed_folder() {
        let root = tempfile::tempdir().unwrap();
        let (inside, outside) = (root.path().canonicalize().unwrap().join("in"), root.path().join("out"));
        [&inside, &outside].iter().for_each(|folder| std::fs::create_dir(folder).unwrap());
        symlink(&outside, inside.join("link")).unwrap();
        symlink(outside.join("missing"), inside.join("dangling")).unwrap();
        let access = Access { folders: Some(vec![inside.clone()]), ..Access::OPERATOR };

        assert_eq!(allowed_path(&access, inside.join("new/../a/b.txt")), Ok(inside.join("a/b.txt")));
        for path in ["../out/a", "link/a", "new/../link/a", "dangling"] {
            assert!(allowed_path(&access, inside.join(path)).is_err(), "{path}");
        }
    }
}
