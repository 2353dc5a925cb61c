//! Deleting versions, subjects and contexts.
//!
//! A soft-deleted schema is still served by id, so what it refers to cannot be deleted permanently.

use highwater_http::Response;

use super::{Changes, Failure, Handler, Outcome, parse_context};
use crate::state::{Key, SubjectVersion, Version};

impl Handler<'_> {
    pub(super) fn delete_subject(self, changes: &mut Changes<'_>) -> Outcome {
        let subject = self.subject()?;
        let is_permanent = self.flag("permanent");
        let (last, _) = self.select(&subject, Version::LATEST, true)?;
        match (is_permanent, self.state.is_live(&subject) == Some(true)) {
            (false, false) => return Err(Failure::subject_soft_deleted(&subject)),
            (true, true) => return Err(Failure::subject_not_soft_deleted(&subject)),
            (false, true) | (true, false) => self.check_writable(&subject)?,
        }

        let versions =
            self.state.versions(&subject).filter(|(_, registration)| registration.is_deleted == is_permanent);
        let versions: Vec<_> = versions.map(|(at, _)| at).collect();
        for at in &versions {
            self.check_unreferenced(at, |referrer| referrer.subject == subject)?;
        }

        if is_permanent {
            for at in &versions {
                changes.remove_version(at);
            }
        } else {
            changes.soft_delete_subject(last);
        }
        changes.remove_settings(&subject);
        self.ok(&versions.iter().map(|at| at.version).collect::<Vec<_>>())
    }

    pub(super) fn delete_version(self, changes: &mut Changes<'_>) -> Outcome {
        let subject = self.subject()?;
        let version = self.requested_version()?;
        let is_permanent = self.flag("permanent");
        let (at, registration) = self.select(&subject, version, is_permanent || version != Version::LATEST)?;
        match (is_permanent, registration.is_deleted) {
            (false, true) => return Err(Failure::version_soft_deleted(at)),
            (true, false) => return Err(Failure::version_not_soft_deleted(at)),
            (false, false) | (true, true) => self.check_writable(&subject)?,
        }
        self.check_unreferenced(at, |referrer| referrer == at)?;

        if is_permanent {
            changes.remove_version(at);
        } else {
            changes.put_version(at, registration.clone().with_deleted(true));
        }
        self.ok(&at.version)
    }

    pub(super) fn delete_context(self, changes: &mut Changes<'_>) -> Outcome {
        let context = parse_context(self.call.arguments.text("context").expect("the path has a context"))?;
        if context.is_default() {
            return Err(Failure::not_permitted("The default context cannot be deleted"));
        }
        self.check_writable(&context.scope())?;
        if self.state.subjects_in(&context.scope()).next().is_some() {
            return Err(Failure::context_not_empty(context));
        }

        if self.state.is_declared(&context) {
            changes.remove(&Key::Context(context));
        }
        Ok(Response::empty(204))
    }

    /// Fails if a remaining version refers to `at`. A soft-deleted one only prevents a permanent deletion.
    fn check_unreferenced(
        self,
        at: &SubjectVersion,
        is_deleted_with_it: impl Fn(&SubjectVersion) -> bool,
    ) -> Result<(), Failure> {
        let is_permanent = self.flag("permanent");
        let mut referrers = self.state.referrers(at).filter(|(referrer, _)| !is_deleted_with_it(referrer));
        if !referrers.any(|(_, referrer)| is_permanent || !referrer.is_deleted) {
            return Ok(());
        }
        Err(Failure::referenced(at, if is_permanent { "delete them permanently first" } else { "delete them first" }))
    }
}
