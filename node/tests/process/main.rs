//! The binary as a real process: serving, queried, killed, and sent invalid input.

#![allow(clippy::unwrap_used)]

mod access;
mod audit;
mod bad_input;
mod bearer;
mod bootstrap;
mod broker;
mod cli;
mod cluster;
mod crash;
mod damage;
mod descriptors;
mod discovery;
mod encryption;
mod environment;
mod formats;
mod metrics;
mod own_certificates;
mod pipelining;
mod pki;
mod registry;
#[cfg(target_os = "linux")]
mod resources;
mod rest_admin;
mod rest_consume;
mod rest_produce;
mod restore;
mod schema_cli;
mod serve;
mod share_consume;
mod share_groups;
mod shell;
mod tiered;
mod tls;
mod top;
mod transactions;
mod validation;
