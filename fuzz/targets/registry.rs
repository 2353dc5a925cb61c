//! Any records in `_schemas` and any requests: no panic, a consistent state, and only records that can be read back.

#![no_main]

use highwater_base::time::WallMs;
use highwater_http::{Method, Request};
use highwater_registry::api::{Cache, Call, Compatibility, Context};
use highwater_registry::state::State;
use libfuzzer_sys::fuzz_target;

// Each line is `record KEY VALUE` or `METHOD TARGET BODY`, so the registry's golden scripts make a corpus.
fuzz_target!(|script: &str| {
    let (mut state, mut cache) = (State::default(), Cache::default());
    let default_compatibility = Compatibility::FullTransitive;
    let context =
        Context { authorizer: None, cluster_id: "cluster", now: WallMs(0), default_compatibility, id_floor: 0 };
    for line in script.lines() {
        let mut words = line.splitn(3, ' ');
        let [method, target, body] = [(); 3].map(|()| words.next().unwrap_or_default());
        let request = Request::new(Method::parse(method), target).with_body("application/json", body.to_owned());
        if method == "record" {
            _ = state.apply(Some(target.as_bytes()), (!body.is_empty()).then_some(body.as_bytes()));
        } else if let Ok(call) = Call::parse(request) {
            for (key, value) in call.decide(&state, &mut cache, &context).records {
                state.apply(Some(&key), value.as_deref()).expect("the registry reads what it writes");
            }
        }
    }
    state.check();
});
