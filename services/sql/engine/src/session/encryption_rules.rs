//! Refuses a statement that would write fields in clear text which their schema wants encrypted.

use highwater_formats::registry_client::encryption_refusal;

use crate::source::Part;
use crate::{Error, Platform, Result, Source};

/// If the registry fails, the writer's own check decides later.
pub(super) fn check(platform: &dyn Platform, sink: &Source) -> Result<()> {
    for part in [Part::Key, Part::Value] {
        let format = sink.format(part);
        if format.encoding.without_envelope().language().is_none() {
            continue;
        }

        let subject = sink.subject(part);
        match platform.services().registry.has_encryption_rules(&subject, format.schema_id) {
            Ok(true) => return Err(Error::new(encryption_refusal(&subject))),
            Ok(false) => {}
            Err(_) => break,
        }
    }
    Ok(())
}
