//! The value of `remote.storage.url`.

use std::path::PathBuf;

use highwater_metadata::config::REMOTE_URL;
use highwater_s3::is_url_part;

use crate::OpenError;

/// S3 allows 1,024 bytes for the prefix and an object's name together.
const BUCKET_URL_BYTES_MAX: usize = 768;

/// Where a store's objects are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// `s3://BUCKET/PREFIX`.
    Bucket {
        /// The bucket's name.
        name: String,
        /// Empty, or a path that ends with `/`.
        prefix: String,
    },
    /// `file:///FOLDER`. The path is taken literally, without percent-decoding.
    Folder(PathBuf),
}

impl Location {
    /// Parses a URL.
    ///
    /// # Errors
    /// It has neither form.
    pub fn parse(url: &str) -> Result<Self, OpenError> {
        let location = match url.split_once("://") {
            Some(("s3", path)) => Self::bucket(path.trim_end_matches('/')),
            Some(("file", path)) if path.starts_with('/') && path.len() > 1 => Ok(Self::Folder(path.into())),
            Some(("file", _)) => Err("a folder needs an absolute path, as in file:///var/lib/bucket"),
            Some(("http" | "https", _)) => {
                Err("use s3://BUCKET/PREFIX, and name the server in remote.storage.s3.endpoint")
            }
            _ => Err("it must be s3://BUCKET/PREFIX or file:///FOLDER"),
        };
        location.map_err(|reason| OpenError::invalid(REMOTE_URL, reason))
    }

    fn bucket(path: &str) -> Result<Self, &'static str> {
        if path.len() > BUCKET_URL_BYTES_MAX {
            return Err("the prefix is too long");
        }
        if !path.split('/').all(|part| is_url_part(part, "-._")) {
            return Err("the bucket and each part of the prefix must consist of letters, digits and -._");
        }
        Ok(match path.split_once('/') {
            Some((name, prefix)) => Self::Bucket { name: name.to_owned(), prefix: format!("{prefix}/") },
            None => Self::Bucket { name: path.to_owned(), prefix: String::new() },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_a_bucket_or_an_absolute_folder() {
        let lake = |prefix: &str| Location::Bucket { name: "lake".to_owned(), prefix: prefix.to_owned() };
        assert_eq!(Location::parse("s3://lake/").unwrap(), lake(""));
        assert_eq!(Location::parse("s3://lake/a/b").unwrap(), lake("a/b/"));
        assert_eq!(Location::parse("file:///a b").unwrap(), Location::Folder("/a b".into()));

        for url in ["lake", "s3://", "s3://lake//a", "s3://lake/..", "s3://me:s3cret@lake", "file://a", "gs://lake"] {
            let error = Location::parse(url).unwrap_err().to_string();
            assert!(error.starts_with("invalid remote.storage.url: ") && !error.contains("s3cret"), "{error}");
        }
    }
}
