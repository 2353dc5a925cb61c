//! The implementation for Linux. A call that an old kernel or a sandbox lacks falls back to the portable one.

mod exclusive;
mod files;
mod mapping;
mod page_cache;
mod processes;
mod quotas;
mod rings;
mod sockets;

pub use self::exclusive::*;
pub use self::files::*;
pub use self::mapping::*;
pub use self::page_cache::*;
pub use self::processes::*;
pub use self::quotas::*;
pub use self::rings::*;
pub use self::sockets::*;
