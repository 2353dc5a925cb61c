//! Warnings about a new source or query, from the schemas that its topics already have.

use highwater_formats::registry_client::clear_text_warning;

use crate::source::Part;
use crate::{Platform, Source};

/// A warning for each schema of these sinks that has encryption rules. A registry that fails is not asked again.
pub(super) fn of_encryption_rules<'a>(
    platform: &dyn Platform,
    sinks: impl IntoIterator<Item = &'a Source>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    for (sink, part) in sinks.into_iter().flat_map(|sink| [(sink, Part::Key), (sink, Part::Value)]) {
        let format = sink.format(part);
        if format.encoding.without_envelope().language().is_none() {
            continue;
        }

        let subject = sink.subject(part);
        match platform.services().registry.has_encryption_rules(&subject, format.schema_id) {
            Ok(true) => warnings.push(clear_text_warning(&subject)),
            Ok(false) => {}
            Err(_) => break,
        }
    }
    warnings
}
