//! The Highwater binary.

use std::process::ExitCode;

/// A request's frame is a few hundred kilobytes, and glibc gives such pieces back to the system at once: touching them
/// again for every request costs more than all the rest (measured: 2.7 s of CPU for each GB produced, against 1.1 s).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    abort_on_panic();
    highwater::args::run()
}

/// A bug in one thread must not leave the others serving: the whole broker ends, and is recovered when it starts again.
fn abort_on_panic() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort();
    }));
}
