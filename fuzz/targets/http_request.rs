//! A request's target and headers against a route table: resolved or rejected, never a panic. Any name survives
//! percent-encoding.

#![no_main]

use highwater_http::{Api, Content, Method, Parameter, ParameterType, Request, Route, percent};
use libfuzzer_sys::fuzz_target;

const JSON: Content = Content { media_types: &["application/json"], schema: "Any" };
const API: Api<()> = Api {
    title: "",
    version: "",
    routes: &[Route::new(Method::Post, "/{name}", (), "").body(JSON).parameters(&[
        Parameter::new("name", ParameterType::Text, ""),
        Parameter::new("b", ParameterType::Boolean, ""),
        Parameter::new("i", ParameterType::Integer, ""),
    ])],
    schemas: &[],
    error: JSON,
};

fuzz_target!(|input: (&str, &str, &str)| {
    let (target, content_type, accept) = input;
    let request = Request::new(Method::Post, target).with_header("content-type", content_type);
    let _rejected = API.resolve(&request.with_header("accept", accept)).is_err();
    if !target.is_empty() {
        let request = Request::new(Method::Post, &format!("/{}", percent::encode(target)));
        assert_eq!(API.resolve(&request).expect("an encoded name is valid").arguments.text("name"), Some(target));
    }
});
