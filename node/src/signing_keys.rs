//! Periodically fetches the signing keys of bearer tokens (JWKS), and passes them to the shards.
//!
//! If the issuer is down, brokers still start, and tokens signed by the last known keys still authenticate.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use highwater_core::Input;
use highwater_core::config::{BearerConfig, BrokerConfig};
use highwater_environment::http;
use highwater_jwt::KeySet;
use highwater_security::sasl::SigningKeys;
use slog::{Logger, info, warn};

use crate::shard::{InboxSender, Message};

/// How soon the keys are asked for again after a failure.
const RETRY: Duration = Duration::from_secs(5);

/// Starts a thread for each listener that accepts bearer tokens. They end with the process.
///
/// # Errors
/// A thread cannot be spawned.
pub fn follow(config: &BrokerConfig, shards: &[InboxSender], log: &Logger) -> io::Result<()> {
    for (listener, login) in &config.access.logins {
        let Some(bearer) = login.bearer.clone() else { continue };
        let (listener, shards, log) =
            (listener.clone(), shards.to_vec(), log.new(slog::o!("listener" => listener.clone())));
        thread::Builder::new().name("signing-keys".to_owned()).spawn(move || run(&listener, &bearer, &shards, &log))?;
    }
    Ok(())
}

fn run(listener: &str, bearer: &BearerConfig, shards: &[InboxSender], log: &Logger) -> ! {
    let mut reported = String::new();
    loop {
        let keys = read(&bearer.keys_url);
        for (shard, keys) in shards.iter().filter_map(|shard| Some((shard, keys.as_ref().ok()?))) {
            shard.send(Message::Input(Input::SigningKeys { listener: listener.to_owned(), keys: Arc::clone(keys) }));
        }
        let state = format!("{keys:?}");
        match &keys {
            _ if state == reported => {}
            Ok(keys) => info!(log, "loaded the signing keys for bearer tokens"; "keys" => ?keys),
            Err(error) => warn!(log, "cannot read sasl.oauthbearer.jwks.endpoint.url"; "reason" => %error),
        }
        reported = state;
        thread::sleep(if keys.is_ok() { bearer.keys_refresh } else { bearer.keys_refresh.min(RETRY) });
    }
}

fn read(url: &str) -> Result<Arc<dyn SigningKeys>, Box<dyn Error>> {
    Ok(Arc::new(KeySet::parse(&http::get(url)?)?))
}
