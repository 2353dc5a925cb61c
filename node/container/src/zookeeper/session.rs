//! A short session with ZooKeeper or its stand-in, without authentication or TLS.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use super::protocol::{self, Reader, Writer};
use super::roster::Roster;
use crate::net::Location;

const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The request id of every request, since only one is in flight.
const XID: i32 = 1;
const ALL_PERMISSIONS: i32 = 31;
const PERSISTENT: i32 = 0;

/// An open session. It expires after its connection has closed.
pub(super) struct Session {
    stream: TcpStream,
    /// The path at the end of `zookeeper.connect`, which separates clusters.
    chroot: String,
}

impl Session {
    /// Connects to the first server in a `zookeeper.connect` that accepts.
    pub fn open(connect: &str) -> io::Result<Self> {
        let (servers, chroot) = connect.split_at(connect.find('/').unwrap_or(connect.len()));
        let mut connected = Err(io::ErrorKind::NotFound.into());
        for server in Location::list(servers, protocol::CLIENT_PORT) {
            connected = connected.or_else(|_: io::Error| server.connect());
        }

        let mut session = Self { stream: connected?, chroot: chroot.trim_end_matches('/').to_owned() };
        session.stream.set_read_timeout(Some(RESPONSE_WAIT_MAX))?;
        // The protocol's version, the last zxid, the timeout, and no earlier session with its password.
        session.exchange(Writer::default().int(0).long(0).int(protocol::SESSION_TIMEOUT_MS).long(0).string([0; 16]))?;
        Ok(session)
    }

    /// This container's address in the network that it shares with ZooKeeper, and so with the other brokers.
    pub fn own_host(&self) -> io::Result<String> {
        Ok(self.stream.local_addr()?.ip().to_string())
    }

    pub fn has_kafka_controller(&mut self) -> io::Result<bool> {
        Ok(self.read(&format!("{}/controller", self.chroot))?.is_some())
    }

    /// The roster with its version, if there is one.
    pub fn read_roster(&mut self) -> io::Result<Option<(Roster, i32)>> {
        let Some(response) = self.read(&self.roster_path())? else { return Ok(None) };
        let mut fields = Reader(&response);
        let roster = serde_json::from_str(fields.string()?)?;
        fields.raw(protocol::STAT_MARGIN_BYTES)?;
        Ok(Some((roster, fields.int()?)))
    }

    /// Writes the roster. It fails if another broker has done so since `version` was read.
    pub fn write_roster(&mut self, roster: &Roster, version: Option<i32>) -> io::Result<()> {
        let data = serde_json::to_string(roster)?;
        let begin = |operation| Writer::default().int(XID).int(operation).string(self.roster_path()).string(&data);
        let request = match version {
            Some(version) => begin(protocol::SET_DATA).int(version),
            // One ACL, which is Kafka's default.
            None => {
                begin(protocol::CREATE).int(1).int(ALL_PERMISSIONS).string("world").string("anyone").int(PERSISTENT)
            }
        };
        self.call(request)?.map(drop).ok_or_else(|| io::Error::other("the znode was deleted"))
    }

    /// It lies beside the chroot, which need not exist.
    fn roster_path(&self) -> String {
        format!("{}{}", protocol::ROSTER_PATH, self.chroot.replace('/', ":"))
    }

    fn read(&mut self, path: &str) -> io::Result<Option<Vec<u8>>> {
        let without_watch = [0];
        self.call(Writer::default().int(XID).int(protocol::GET_DATA).string(path).raw(&without_watch))
    }

    /// The body of the response; `None` if the znode does not exist.
    fn call(&mut self, request: Writer) -> io::Result<Option<Vec<u8>>> {
        let response = self.exchange(request)?;
        let mut fields = Reader(&response);
        let _xid_and_zxid = fields.raw(12)?;
        match fields.int()? {
            protocol::OK => Ok(Some(fields.0.to_vec())),
            protocol::NO_NODE => Ok(None),
            code => Err(io::Error::other(format!("it responds with the error code {code}"))),
        }
    }

    fn exchange(&mut self, request: Writer) -> io::Result<Vec<u8>> {
        self.stream.write_all(&request.into_frame())?;

        let mut header = [0; 4];
        self.stream.read_exact(&mut header)?;
        let mut frame = protocol::frame_buffer(header)?;
        self.stream.read_exact(&mut frame)?;
        Ok(frame)
    }
}
