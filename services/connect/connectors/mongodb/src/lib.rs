//! A sink for MongoDB.
