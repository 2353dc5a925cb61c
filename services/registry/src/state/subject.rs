//! Names: contexts, subjects and their versions.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

/// A namespace of subjects with ids of its own. The default context, `.`, sorts first.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContextName(Option<Arc<str>>);

impl ContextName {
    /// Reads `name`, `.name` or `:.name:`. A name has no colon, since one ends it in a subject.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim_matches(':');
        (!text.contains(':')).then(|| Self::named(text.strip_prefix('.').unwrap_or(text)))
    }

    /// Whether this is `.`.
    pub fn is_default(&self) -> bool {
        self.0.is_none()
    }

    /// The scope of the context's own settings, which sorts before all of its subjects.
    pub fn scope(&self) -> Subject {
        Subject { context: self.clone(), name: Arc::default() }
    }

    /// The first name that sorts after this one.
    pub(crate) fn successor(&self) -> Self {
        Self::named(&format!("{}\0", self.name()))
    }

    fn named(name: &str) -> Self {
        Self((!name.is_empty()).then(|| name.into()))
    }

    fn name(&self) -> &str {
        self.0.as_deref().unwrap_or_default()
    }
}

impl fmt::Display for ContextName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, ".{}", self.name())
    }
}

/// A subject, written `name` or `:.context:name`.
///
/// Settings belong to a *scope*, which has this type too: an empty name stands for the whole context, and the default
/// value for the whole registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The context.
    pub context: ContextName,
    /// The name within the context.
    pub name: Arc<str>,
}

impl Subject {
    /// Reads a name that may have a context. Every text is one.
    pub fn parse(text: &str) -> Self {
        Self::default().resolve(text)
    }

    /// Reads a name in a reference or an alias of this subject: without a context, it is in this subject's.
    pub fn resolve(&self, text: &str) -> Self {
        let Some(qualified) = text.strip_prefix(":.") else {
            return Self { context: self.context.clone(), name: text.into() };
        };
        let (context, name) = qualified.split_once(':').unwrap_or((qualified, ""));
        Self { context: ContextName::named(context), name: name.into() }
    }

    /// One version of this subject.
    pub fn at(&self, version: Version) -> SubjectVersion {
        SubjectVersion { subject: self.clone(), version }
    }

    /// Whether this is the scope of the whole registry.
    pub fn is_global(&self) -> bool {
        self.name.is_empty() && self.context.is_default()
    }

    /// The topic of a subject named `TOPIC-key` or `TOPIC-value`.
    pub fn topic(&self) -> Option<&str> {
        self.name.strip_suffix("-value").or_else(|| self.name.strip_suffix("-key")).filter(|topic| !topic.is_empty())
    }

    /// Whether this scope includes `subject`.
    pub(crate) fn covers(&self, subject: &Self) -> bool {
        self.is_global() || self == subject || (self.name.is_empty() && self.context == subject.context)
    }

    /// The scopes whose settings apply here, nearest first. The last is Confluent's context for defaults.
    pub(crate) fn scopes(&self) -> impl Iterator<Item = Self> {
        [self.clone(), self.context.scope(), Self::default(), ContextName::named("__GLOBAL").scope()].into_iter()
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The name in `:.:` + `:.a:b` needs its context, or it would be read back as `b` in the context `.a`.
        if !self.context.is_default() || self.name.starts_with(":.") {
            write!(f, ":{}:", self.context)?;
        }
        f.write_str(&self.name)
    }
}

impl Serialize for Subject {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The number of a version within its subject, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version(pub i32);

impl Version {
    /// How requests name the latest version.
    pub(crate) const LATEST: Self = Self(-1);
    pub(crate) const MIN: Self = Self(i32::MIN);
    pub(crate) const MAX: Self = Self(i32::MAX);
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// One version of one subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct SubjectVersion {
    /// The subject.
    pub subject: Subject,
    /// The version.
    pub version: Version,
}

impl fmt::Display for SubjectVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of subject '{}'", self.version, self.subject)
    }
}
