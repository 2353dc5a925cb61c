//! Consuming records.

use highwater_http::{NamedSchema, Route};

use crate::routes::Operation;

pub(crate) const ROUTES: &[Route<Operation>] = &[];
pub(crate) const SCHEMAS: &[NamedSchema] = &[];

/// The consumer instances of this broker.
#[derive(Default)]
pub(crate) struct Instances {}
