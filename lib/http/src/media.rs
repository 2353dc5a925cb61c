//! Media types: whether a body can be read, and which type a response gets.

use crate::{Headers, RequestError};

/// Checks that a body has one of `media_types`, in UTF-8 and without a content coding. A missing type is accepted.
pub(crate) fn check_body(headers: &Headers, media_types: &[&str]) -> Result<(), RequestError> {
    let unsupported = |message| Err(RequestError::UnsupportedMedia(message));
    if let Some(coding) = headers.elements("content-encoding").find(|coding| !coding.eq_ignore_ascii_case("identity")) {
        return unsupported(format!("Content-Encoding {coding} is not supported: send the body uncompressed"));
    }
    let Some(content_type) = headers.get("content-type") else { return Ok(()) };
    let name = essence(content_type);
    if !media_types.iter().any(|known| known.eq_ignore_ascii_case(name)) {
        return unsupported(format!("Content-Type is {name}, and must be one of {}", media_types.join(", ")));
    }
    let is_utf8 = |charset: &str| ["utf-8", "utf8"].iter().any(|name| name.eq_ignore_ascii_case(charset));
    match parameter(content_type, "charset") {
        Some(charset) if !is_utf8(charset) => unsupported(format!("the charset is {charset}, and must be UTF-8")),
        _ => Ok(()),
    }
}

/// The media type that `Accept` gives the highest weight; among equals, the first of `available`.
pub(crate) fn choose(headers: &Headers, available: &[&'static str]) -> Result<&'static str, RequestError> {
    let mut ranges: Vec<&str> = headers.elements("accept").collect();
    if ranges.is_empty() {
        ranges.push("*/*");
    }
    let weighted = available.iter().rev().map(|media_type| (*media_type, weight(&ranges, media_type)));
    let best = weighted.filter(|(_, weight)| *weight > 0.0).max_by(|(_, left), (_, right)| left.total_cmp(right));
    best.map(|(media_type, _)| media_type)
        .ok_or_else(|| RequestError::NotAcceptable { available: available.join(", ") })
}

/// The weight of the most specific range that covers a media type, or 0.
fn weight(ranges: &[&str], media_type: &str) -> f32 {
    let family = format!("{}/*", media_type.split_once('/').map_or(media_type, |(family, _)| family));
    let named = |name: &str| ranges.iter().find(|range| essence(range).eq_ignore_ascii_case(name));
    let Some(range) = [media_type, &family, "*/*"].into_iter().find_map(named) else { return 0.0 };
    parameter(range, "q").and_then(|weight| weight.parse().ok()).unwrap_or(1.0)
}

/// A media type without its parameters.
fn essence(media_type: &str) -> &str {
    media_type.split_once(';').map_or(media_type, |(essence, _)| essence).trim()
}

fn parameter<'a>(media_type: &'a str, name: &str) -> Option<&'a str> {
    let mut parameters = media_type.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
    parameters.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().trim_matches('"'))
}
