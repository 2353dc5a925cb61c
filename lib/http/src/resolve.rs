//! Finds the route of a request, and checks the request against it.
//!
//! A path is split before it is decoded, so an encoded slash stays inside its parameter.

use std::collections::BTreeSet;

use crate::api::{placeholder, segments};
use crate::{Api, Method, Parameter, ParameterType, Request, RequestError, Route, media, percent};

/// A request that fits a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resolved<Op> {
    /// The route's operation.
    pub operation: Op,
    /// The values of its parameters.
    pub arguments: Arguments,
    /// The media type for the response, chosen by `Accept`.
    pub media_type: &'static str,
}

impl<Op: Copy> Api<Op> {
    /// Finds the route of a request, and checks the types of its parameters and its media types. Query parameters that
    /// the route does not have are ignored.
    ///
    /// # Errors
    /// No route matches, or the request does not fit the one that does.
    pub fn resolve(&self, request: &Request) -> Result<Resolved<Op>, RequestError> {
        let decode = |segment| {
            percent::decode(segment).map_err(|error| RequestError::Malformed(format!("the path {error} in {segment}")))
        };
        let path = segments(&request.path).map(decode).collect::<Result<Vec<_>, _>>()?;
        let route = self.find(request.method, &path)?;
        let arguments = Arguments::parse(route, &path, &request.query)?;
        if let Some(body) = route.body {
            media::check_body(&request.headers, body.media_types)?;
        }
        let media_type = match route.replies.first().and_then(|reply| reply.body) {
            Some(success) => media::choose(&request.headers, success.media_types)?,
            None => self.error.media_types[0],
        };
        Ok(Resolved { operation: route.operation, arguments, media_type })
    }

    fn find(&self, method: Method, path: &[String]) -> Result<&Route<Op>, RequestError> {
        let mut allowed = BTreeSet::new();
        for route in self.routes.iter().filter(|route| matches(route.path, path)) {
            if route.method == method {
                return Ok(route);
            }
            allowed.insert(route.method);
        }
        if allowed.is_empty() {
            return Err(RequestError::NotFound);
        }
        let name = |method: Method| if method == Method::Get { "GET, HEAD" } else { method.name() };
        Err(RequestError::MethodNotAllowed { allow: allowed.into_iter().map(name).collect::<Vec<_>>().join(", ") })
    }
}

/// The decoded parameters of a request, from its path and its query. Of a repeated one, the first value counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arguments(Vec<(&'static str, String)>);

impl Arguments {
    /// A text parameter. One in the path is always present, and never empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find_map(|(key, value)| (*key == name).then_some(value.as_str()))
    }

    /// Every value of a repeated parameter.
    pub fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| *key == name).map(|(_, value)| value.as_str())
    }

    /// Whether a Boolean parameter is present and true.
    pub fn flag(&self, name: &str) -> bool {
        self.text(name).and_then(parse_boolean).unwrap_or(false)
    }

    /// An integer parameter.
    pub fn integer(&self, name: &str) -> Option<i32> {
        self.text(name)?.parse().ok()
    }

    /// A [`Long`](ParameterType::Long) parameter.
    pub fn long(&self, name: &str) -> Option<i64> {
        self.text(name)?.parse().ok()
    }

    fn parse<Op>(route: &Route<Op>, path: &[String], query: &str) -> Result<Self, RequestError> {
        let declared = |name: &str| route.parameters.iter().find(|parameter| parameter.name == name);
        let mut arguments = Self::default();
        for (index, name) in route.placeholders() {
            let parameter = declared(name).expect("a route declares the parameters in its path");
            arguments.push(parameter, path[index].clone())?;
        }
        for pair in query.split('&') {
            let decode = |text| {
                percent::decode_query(text)
                    .map_err(|error| RequestError::Malformed(format!("the query {error} in {pair}")))
            };
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            if let Some(parameter) = declared(&decode(name)?) {
                arguments.push(parameter, decode(value)?)?;
            }
        }
        Ok(arguments)
    }

    fn push(&mut self, parameter: &Parameter, value: String) -> Result<(), RequestError> {
        let (is_valid, expected) = match parameter.kind {
            ParameterType::Text | ParameterType::Texts => (true, "text"),
            ParameterType::Boolean => (parse_boolean(&value).is_some(), "true or false"),
            ParameterType::Integer => (value.parse::<i32>().is_ok(), "an integer of 32 bits"),
            ParameterType::Long => (value.parse::<i64>().is_ok(), "an integer of 64 bits"),
        };
        // Some clients send an option that is not set as `name=`.
        if !is_valid && !value.is_empty() {
            let name = parameter.name;
            return Err(RequestError::Malformed(format!("the parameter {name} must be {expected}, not {value:?}")));
        }
        self.0.push((parameter.name, value));
        Ok(())
    }
}

fn matches(template: &str, path: &[String]) -> bool {
    let fits = |(expected, segment): (&str, &String)| match placeholder(expected) {
        Some(_) => !segment.is_empty(),
        None => expected == segment,
    };
    segments(template).count() == path.len() && segments(template).zip(path).all(fits)
}

fn parse_boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}
