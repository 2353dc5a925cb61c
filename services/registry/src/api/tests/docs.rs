//! What is generated from the route table.

use std::fmt::Write;

use super::*;

#[test]
fn the_openapi_document_has_every_route() {
    let (status, document) = Registry::default().json("GET", "/openapi.json", &Value::Null);
    let operations = document["paths"].as_object().unwrap().values().map(|path| path.as_object().unwrap().len());
    assert_eq!((status, operations.sum()), (200, API.routes.len()));
}

#[test]
fn the_docs_list_every_route() {
    let path = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/schemas/api.md"));
    let page = std::fs::read_to_string(path).unwrap();
    let head = "| Route | Query parameters | ACL | Purpose |\n|---|---|---|---|\n";
    let (before, rest) = page.split_once(head).unwrap();
    let mut table = String::new();
    for route in API.routes {
        let in_query =
            route.parameters.iter().filter(|parameter| !route.path.contains(&format!("{{{}}}", parameter.name)));
        let query = in_query.map(|parameter| parameter.name).collect::<Vec<_>>().join(", ");
        let unnamed = if route.operation.is_static() { "none" } else { "filtered" };
        let acl = route.operation.permission().map_or(unnamed.to_owned(), |operation| operation.to_string());
        writeln!(table, "| `{} {}` | {query} | {acl} | {} |", route.method, route.path, route.summary).unwrap();
    }
    check_file(path, &format!("{before}{head}{table}{}", &rest[rest.find("\n## ").unwrap()..]), "UPDATE_DOCS");
}
