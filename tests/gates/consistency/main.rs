//! Checks that things which are maintained separately agree: the docs and the code, the simulated and the real disk, the
//! broker's log and the timeline's parser, the configuration keys and the known differences from Kafka.

#![allow(clippy::unwrap_used)]

mod admin_requests;
mod core_modules;
mod crates;
mod differences;
mod disk;
mod docs;
mod manual;
mod planted;
mod repository;
mod timeline;
