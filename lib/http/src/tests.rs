use serde_json::json;

use crate::Method::{Delete, Get, Post};
use crate::ParameterType::{Boolean, Integer, Long, Text, Texts};
use crate::{Api, Content, Method, NamedSchema, Parameter, Reply, Request, RequestError, Response, Route, percent};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Op {
    Root,
    Newest,
    Read,
    Write,
    Remove,
}

const VENDOR: &str = "application/vnd.notes+json";
const JSON: &str = "application/json";
const NOTE: Content = Content { media_types: &[VENDOR, JSON], schema: "Note" };
const NAME: Parameter = Parameter::new("name", Text, "The note.");
const API: Api<Op> = Api {
    title: "Notes",
    version: "1",
    routes: &[
        Route::new(Get, "/", Op::Root, "Does nothing."),
        Route::new(Get, "/notes/newest", Op::Newest, "Reads the newest note."),
        Route::new(Get, "/notes/{name}", Op::Read, "Reads a note.")
            .parameters(&[
                NAME,
                Parameter::new("deleted", Boolean, "Also a deleted one."),
                Parameter::new("limit", Integer, "Lines."),
                Parameter::new("tag", Texts, "Tags."),
            ])
            .replies(&[Reply::ok("The note.", NOTE), Reply::status(404, "No such note.")]),
        Route::new(Post, "/notes/{name}", Op::Write, "Writes a note.").parameters(&[NAME]).body(NOTE),
        Route::new(Delete, "/notes/{name}/lines/{line}", Op::Remove, "Removes a line.")
            .parameters(&[NAME, Parameter::new("line", Long, "The line.")])
            .replies(&[Reply::status(204, "Removed.")]),
    ],
    schemas: &[
        NamedSchema { name: "Note", json: r#"{"type": "object"}"# },
        NamedSchema { name: "Error", json: r#"{"type": "string"}"# },
    ],
    error: Content { media_types: &[JSON], schema: "Error" },
};

fn status(request: &Request) -> u16 {
    API.resolve(request).map_or_else(|error| error.status(), |_| 200)
}

#[test]
fn the_first_route_with_the_path_and_the_method_is_taken() {
    for (method, target, expected) in [
        (Get, "/", Ok(Op::Root)),
        (Get, "/notes/newest", Ok(Op::Newest)),
        (Post, "/notes/newest", Ok(Op::Write)),
        (Get, "/notes/a", Ok(Op::Read)),
        (Get, "/notes/a/", Ok(Op::Read)),
        (Get, "/n%6Ftes/a", Ok(Op::Read)),
        (Delete, "/notes/a/lines/1", Ok(Op::Remove)),
        (Get, "/notes/", Err(404)),
        (Get, "/notes/a/b", Err(404)),
        (Get, "/notes%2Fa", Err(404)),
        (Delete, "/notes//lines/1", Err(404)),
        (Method::Other, "*", Err(404)),
        (Method::Other, "/", Err(405)),
    ] {
        let resolved = API.resolve(&Request::new(method, target));
        assert_eq!(resolved.map(|found| found.operation).map_err(|error| error.status()), expected, "{target}");
    }
}

#[test]
fn a_wrong_method_is_told_the_allowed_ones() {
    let error = API.resolve(&Request::new(Delete, "/notes/newest")).unwrap_err();
    let response = error.response(|status, message| Response::json(status, JSON, &message));
    assert_eq!((response.status, response.headers.get("Allow")), (405, Some("GET, HEAD, POST")));
}

#[test]
fn any_name_survives_encoding_in_a_path_and_a_query() {
    for name in ["a/b", "%2F", "/", "a b+c", "🌊", "a?b#c&d=e", ":.context:subject", "..", "{name}"] {
        let target = format!("/notes/{0}?tag={0}", percent::encode(name));
        let arguments = API.resolve(&Request::new(Get, &target)).unwrap().arguments;
        assert_eq!((arguments.text("name"), arguments.text("tag")), (Some(name), Some(name)));
    }
    assert_eq!(percent::encode("a.b-c_~ /é"), "a.b-c_~%20%2F%C3%A9");
    assert_eq!(percent::encode(".."), "%2E%2E");
}

#[test]
fn parameters_have_their_types() {
    let arguments = |target| API.resolve(&Request::new(Get, target)).unwrap().arguments;
    let all = arguments("/notes/a+b?deleted=True&limit=-1&limit=2&tag=x+y&other=%FF&tag=&name=c");
    assert_eq!((all.text("name"), all.flag("deleted"), all.integer("limit")), (Some("a+b"), true, Some(-1)));
    let line = API.resolve(&Request::new(Delete, "/notes/a/lines/4294967296")).unwrap().arguments.long("line");
    assert_eq!(line, Some(1 << 32));
    assert_eq!(all.texts("tag").collect::<Vec<_>>(), ["x y", ""]);
    for target in ["/notes/a", "/notes/a?deleted&limit=", "/notes/a?deleted=false"] {
        assert_eq!((arguments(target).flag("deleted"), arguments(target).integer("limit")), (false, None));
    }
}

#[test]
fn a_malformed_target_is_rejected_with_its_place() {
    for (method, target, message) in [
        (Get, "/notes/%FF", "the path is not UTF-8 in %FF"),
        (Get, "/notes/a%2", "the path has a % without two hexadecimal digits in a%2"),
        (Get, "/notes/%+1", "the path has a % without two hexadecimal digits in %+1"),
        (Get, "/notes/a?tag=%C3", "the query is not UTF-8 in tag=%C3"),
        (Get, "/notes/a?deleted=1", r#"the parameter deleted must be true or false, not "1""#),
        (Get, "/notes/a?limit=2147483648", r#"the parameter limit must be an integer of 32 bits, not "2147483648""#),
        (Delete, "/notes/a/lines/x", r#"the parameter line must be an integer of 64 bits, not "x""#),
    ] {
        assert_eq!(API.resolve(&Request::new(method, target)), Err(RequestError::Malformed(message.to_owned())));
    }
}

#[test]
fn a_body_must_have_a_known_type_in_utf8_without_compression() {
    for (name, value, expected) in [
        ("Content-Type", VENDOR, 200),
        ("Content-Type", "Application/JSON ; Charset=\"UTF-8\"", 200),
        ("Content-Type", "application/json; charset=utf-16", 415),
        ("Content-Type", "application/x-www-form-urlencoded", 415),
        ("Content-Encoding", "identity", 200),
        ("Content-Encoding", "identity, gzip", 415),
    ] {
        assert_eq!(status(&Request::new(Post, "/notes/a").with_header(name, value)), expected, "{value}");
        assert_eq!(status(&Request::new(Get, "/notes/a").with_header(name, value)), 200, "a GET has no body");
    }
}

#[test]
fn the_most_specific_range_in_accept_gives_a_type_its_weight() {
    for (accept, expected) in [
        ("", Some(VENDOR)),
        ("*/*", Some(VENDOR)),
        ("application/json", Some(JSON)),
        ("application/json, application/vnd.notes+json", Some(VENDOR)),
        ("application/vnd.notes+json;q=0.5, application/*", Some(JSON)),
        ("*/*, application/vnd.notes+json; q=0", Some(JSON)),
        ("text/html, image/gif, *; q=.2, */*; q=.2", Some(VENDOR)),
        ("text/html", None),
        ("*/*;q=0", None),
    ] {
        let resolved = API.resolve(&Request::new(Get, "/notes/a").with_header("Accept", accept));
        assert_eq!(resolved.map(|found| found.media_type).map_err(|error| error.status()), expected.ok_or(406));
    }
}

#[test]
fn openapi_describes_parameters_bodies_and_every_status() {
    let document = API.openapi();
    let (read, write) = (&document["paths"]["/notes/{name}"]["get"], &document["paths"]["/notes/{name}"]["post"]);
    let reference = |name: &str| json!({ "schema": { "$ref": format!("#/components/schemas/{name}") } });
    assert_eq!(read["operationId"], "Read");
    assert_eq!((&read["parameters"][0]["in"], &read["parameters"][0]["required"]), (&json!("path"), &json!(true)));
    assert_eq!((&read["parameters"][1]["in"], &read["parameters"][1]["required"]), (&json!("query"), &json!(false)));
    assert_eq!(read["responses"]["200"]["content"], json!({ VENDOR: reference("Note"), JSON: reference("Note") }));
    assert_eq!(
        read["responses"]["404"],
        json!({ "description": "No such note.", "content": { JSON: reference("Error") } })
    );
    assert!(read["responses"]["401"].is_object() && read["responses"]["415"].is_null());
    assert!(write["responses"]["415"].is_object());
    assert_eq!(write["requestBody"]["content"][JSON], reference("Note"));
    let remove = &document["paths"]["/notes/{name}/lines/{line}"]["delete"];
    assert_eq!(remove["responses"]["204"], json!({ "description": "Removed." }));
}

#[test]
#[should_panic = "#/components/schemas/Error must be among the schemas"]
fn openapi_finds_a_schema_that_is_missing() {
    Api { schemas: &API.schemas[..1], ..API }.openapi();
}
