//! The operating system.

mod open_sockets;
mod socket;
mod threads;

pub use highwater_object_store::Store;
pub use highwater_program::signals::Signals;

pub use self::open_sockets::OpenSockets;
pub use self::socket::{Handed, Reserved, Socket, listen};
pub use self::threads::{EXHAUSTION_REMEDY, block_on, start_thread, start_worker};
