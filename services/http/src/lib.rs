//! HTTP requests and responses as values, route tables and OpenAPI.
