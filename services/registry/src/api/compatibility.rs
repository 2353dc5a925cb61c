//! Compares a new schema with earlier versions, as the subject's compatibility level requires.
//!
//! The *candidate* is the request's schema, with its subject and the configuration in effect there.

use highwater_formats::ParsedSchema;
use serde_json::json;

use super::registration::Candidate;
use super::{Failure, Handler, Loader, Op, Outcome};
use crate::state::{Compatibility, CompatibilityPolicy, Config, Found, Version};

impl<'a> Handler<'a> {
    pub(super) fn check_compatibility(self, loader: &mut Loader<'_>) -> Outcome {
        let version = (self.call.operation == Op::CheckVersion).then(|| self.requested_version()).transpose()?;
        let candidate = self.candidate(self.subject()?, loader)?;
        let subject = &candidate.subject;

        let versions = match version {
            None => self.versions_to_check(&candidate),
            // A subject's first schema is compatible.
            Some(Version::LATEST) => self.state.live_versions(subject).next_back().into_iter().collect(),
            Some(version) => vec![self.select(subject, version, false)?],
        };
        let versions = versions.into_iter().filter(|&found| is_in_group(&candidate, found)).collect();

        let messages = self.incompatibilities(&candidate, versions, loader)?;
        let mut verdict = json!({"is_compatible": messages.is_empty()});
        if self.flag("verbose") {
            verdict["messages"] = messages.into();
        }
        self.ok(&verdict)
    }

    /// The versions that a registration is checked against, latest first.
    pub(super) fn versions_to_check(self, candidate: &Candidate) -> Vec<Found<'a>> {
        let count = match self.level(&candidate.config) {
            Compatibility::None => 0,
            Compatibility::Backward | Compatibility::Forward | Compatibility::Full => 1,
            Compatibility::BackwardTransitive | Compatibility::ForwardTransitive | Compatibility::FullTransitive => {
                usize::MAX
            }
        };
        let versions = self.state.live_versions(&candidate.subject).rev();
        versions.filter(|&found| is_in_group(candidate, found)).take(count).collect()
    }

    /// Why the candidate is incompatible with the first of `versions` that it is incompatible with.
    /// A candidate that cannot be used for payloads is an error at every level.
    pub(super) fn incompatibilities(
        self,
        candidate: &Candidate,
        versions: Vec<Found<'_>>,
        loader: &mut Loader<'_>,
    ) -> Result<Vec<String>, Failure> {
        let new = loader.parse(&candidate.subject, &candidate.stored)?;
        new.check_usable().map_err(Failure::invalid_schema)?;

        let level = self.level(&candidate.config);
        let (is_backward, is_forward) = match level {
            Compatibility::None => return Ok(Vec::new()),
            Compatibility::Backward | Compatibility::BackwardTransitive => (true, false),
            Compatibility::Forward | Compatibility::ForwardTransitive => (false, true),
            Compatibility::Full | Compatibility::FullTransitive => (true, true),
        };
        let check_reads = match candidate.config.compatibility_policy {
            None | Some(CompatibilityPolicy::Strict) => ParsedSchema::check_reads,
            Some(CompatibilityPolicy::Lenient) => ParsedSchema::check_reads_leniently,
        };

        for (at, registration) in versions {
            let version = at.version;
            let old = match loader.parse(&at.subject, &registration.schema) {
                Ok(old) => old,
                // An exhausted budget says nothing about this version.
                Err(failure) if loader.has_used_one_in(1) => return Err(failure),
                Err(failure) => return Ok(vec![format!("version {version} cannot be compared: {}", failure.message)]),
            };

            let backward = if is_backward { check_reads(&new, &old) } else { Vec::new() };
            let forward = if is_forward { check_reads(&old, &new) } else { Vec::new() };
            let backward = backward.iter().map(|why| format!("the new schema cannot read version {version}: {why}"));
            let forward = forward.iter().map(|why| format!("version {version} cannot read the new schema: {why}"));
            let mut reasons: Vec<_> = backward.chain(forward).collect();
            if !reasons.is_empty() {
                reasons.push(format!("the compatibility level is {level}"));
                return Ok(reasons);
            }
        }
        Ok(Vec::new())
    }

    pub(super) fn level(self, config_in_effect: &Config) -> Compatibility {
        config_in_effect.compatibility_level.unwrap_or(self.context.default_compatibility)
    }
}

/// Whether a version agrees with the candidate in the metadata property that `compatibilityGroup` names, if it is set.
fn is_in_group(candidate: &Candidate, (_, registration): Found<'_>) -> bool {
    let group = candidate.config.compatibility_group.as_deref();
    group.is_none_or(|group| candidate.stored.property(group) == registration.schema.property(group))
}
