//! Cluster administration and metadata.

use highwater_http::{NamedSchema, Route};

use crate::routes::Operation;

pub(crate) const ROUTES: &[Route<Operation>] = &[];
pub(crate) const SCHEMAS: &[NamedSchema] = &[];
