//! Schemas, values and their codecs: Avro, Protobuf, JSON Schema, JSON and delimited text.
