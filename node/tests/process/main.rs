//! The binary as a process: served, asked, killed, and sent what nobody should send.

#![allow(clippy::unwrap_used)]

mod access;
mod bad_input;
mod broker;
mod cli;
mod cluster;
mod crash;
mod descriptors;
mod encryption;
mod formats;
mod metrics;
mod own_certificates;
mod pki;
mod serve;
mod shell;
mod tls;
