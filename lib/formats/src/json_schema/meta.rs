//! The meta-schemas, which a `$ref` can name without a registered reference.

use referencing::meta;

use crate::json::Json;

/// The documents of the meta-schemas, each with its URI under `http` and under `https`.
pub(super) fn documents() -> Vec<(String, Json)> {
    let all = [
        &meta::DRAFT4,
        &meta::DRAFT6,
        &meta::DRAFT7,
        &meta::DRAFT201909,
        &meta::DRAFT201909_APPLICATOR,
        &meta::DRAFT201909_CONTENT,
        &meta::DRAFT201909_CORE,
        &meta::DRAFT201909_FORMAT,
        &meta::DRAFT201909_META_DATA,
        &meta::DRAFT201909_VALIDATION,
        &meta::DRAFT202012,
        &meta::DRAFT202012_APPLICATOR,
        &meta::DRAFT202012_CONTENT,
        &meta::DRAFT202012_CORE,
        &meta::DRAFT202012_FORMAT_ANNOTATION,
        &meta::DRAFT202012_META_DATA,
        &meta::DRAFT202012_UNEVALUATED,
        &meta::DRAFT202012_VALIDATION,
    ];

    let mut documents = Vec::new();
    for schema in all {
        // The graph has no dynamic scope. Unless a schema extends it, these references lead to the whole meta-schema.
        let whole = format!(r#""$ref":{}"#, schema["$schema"]);
        let text = schema
            .to_string()
            .replace(r##""$dynamicRef":"#meta""##, &whole)
            .replace(r##""$recursiveRef":"#""##, &whole);
        let document = Json::parse(&text).expect("a meta-schema is JSON");

        let id = schema["$id"].as_str().or(schema["id"].as_str());
        let (_, address) = id.and_then(|id| id.trim_end_matches('#').split_once(':')).expect("a meta-schema has a URI");
        documents.extend(["http", "https"].map(|scheme| (format!("{scheme}:{address}"), document.clone())));
    }
    documents
}
