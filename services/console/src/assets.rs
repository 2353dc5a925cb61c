//! The files of the pages. They are the same for everybody, and hold no data.

use highwater_http::{Method, Request, Response};

/// Scripts can create no markup from text, since Trusted Types are required and no policy is allowed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! files {
    ($($name:literal)+) => { &[$(($name, include_str!(concat!("../web/", $name)))),+] };
}

const FILES: &[(&str, &str)] = files!(
    "index.html" "style.css" "icon.svg" "main.js" "api.js" "chart.js" "dialog.js" "diff.js" "dom.js" "export.js"
    "format.js" "layout.js" "table.js" "view.js" "widgets.js" "pages/access.js" "pages/cluster.js" "pages/connector.js"
    "pages/connector-form.js" "pages/flow.js" "pages/group.js" "pages/produce.js" "pages/records.js" "pages/schema.js"
    "pages/sign-in.js" "pages/sql.js" "pages/topic.js" "pages/transactions.js" "pages/top.js" "oidc.js"
    "time.js" "sql/completion.js" "sql/editor.js" "sql/tokens.js" "pages/broker.js" "pages/configuration.js"
    "pages/connector-offsets.js" "pages/connector-skipped.js" "pages/failures.js" "pages/queries.js"
    "pages/record-search.js" "pages/resend.js" "pages/topic-empty.js" "pages/audit.js" "pages/share-group.js"
    "internal.js" "pages/connector-classes.js" "pages/dead-letters.js" "pages/sql-result.js" "sql/script.js"
);

pub(crate) fn respond(request: &Request) -> Response {
    // Relative, so that it works behind a proxy that adds a prefix.
    let Some(name) = request.path.strip_prefix("/console/") else {
        return Response::empty(302).with_header("location", "console/").with_header("cache-control", "no-store");
    };
    let name = if name.is_empty() { "index.html" } else { name };
    let Some((_, text)) = FILES.iter().find(|(known, _)| *known == name && request.method == Method::Get) else {
        return as_data(Response::new(404, "text/plain", "The console has no such file.\n"));
    };
    let media_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Response::new(200, media_type, *text)
        .with_header("content-security-policy", POLICY)
        .with_header("referrer-policy", "same-origin")
        .with_header("cross-origin-opener-policy", "same-origin")
        .with_header("cache-control", "no-cache")
}

/// Keeps a response out of caches, and inert if a browser is led to open it.
pub(crate) fn as_data(response: Response) -> Response {
    response
        .with_header("content-security-policy", "default-src 'none'; sandbox")
        .with_header("cache-control", "no-store")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_module_that_a_script_imports_is_served() {
        for (name, text) in FILES {
            let folder = name.trim_end_matches(|character| character != '/');
            let imports = text.lines().filter_map(|line| line.split_once(" from \".")?.1.strip_suffix("\";"));
            for import in imports {
                let path = import.strip_prefix("./").map_or_else(|| format!("{folder}{}", &import[1..]), str::to_owned);
                assert_eq!(
                    respond(&Request::new(Method::Get, &format!("/console/{path}"))).status,
                    200,
                    "{name}: {path}"
                );
            }
        }
    }
}
