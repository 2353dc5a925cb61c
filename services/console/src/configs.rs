//! The configuration of a topic or a broker, with its documentation.

use highwater_client_machine::Target;
use highwater_client_machine::admin::configs::{self, Resource};
use highwater_rest::Failure;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, ok, only};

pub(crate) async fn describe(call: &Call, target: Target, resource: Resource<'_>) -> Outcome {
    let mut request = configs::describe([resource], None);
    request.include_documentation = true;
    let result = only(call.session()?.call(target, request).await?.results)?;
    Failure::check(result.error_code, result.error_message.as_deref())?;

    let rows = result.configs.iter().map(|config| {
        json!({
            "name": config.name,
            "value": config.value,
            "source": config.config_source,
            "is_own": config.config_source == resource.source(),
            "is_read_only": config.read_only,
            "is_sensitive": config.is_sensitive,
            "documentation": config.documentation,
        })
    });
    ok(&rows.collect::<Value>())
}
