//! A container in place of ZooKeeper. It stores the brokers' rosters, and responds to health checks.
//!
//! Deliberately absent: everything that other clients of ZooKeeper need, and replication. The members of an ensemble
//! relay to its first, so that all have the same rosters.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Once;
use std::time::Duration;

use highwater_program::failure::Failure;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::protocol::{self, Reader, Writer};
use crate::net::{self, Location};
use crate::variables::Variables;
use crate::{note, warn};

const FILE: &str = "zookeeper-rosters.json";
const ROSTERS_MAX: usize = 64;
/// How long a connection may last.
const CONNECTION_TIME_MAX: Duration = Duration::from_secs(30);

/// The version and the data of each znode, by path.
type Znodes = BTreeMap<String, (i32, String)>;

struct StandIn {
    file: PathBuf,
    znodes: RefCell<Znodes>,
    /// The ensemble's first member, if that is another container.
    leader: Option<Location>,
    foreign_client: Once,
}

/// Serves until SIGTERM or SIGINT, with its file in `directory`.
pub(crate) fn run(variables: &Variables, directory: &Path) -> Result<(), Failure> {
    // Members that do not know each other would give their brokers different clusters.
    if variables.get("SERVER_COUNT").is_some_and(|count| count != "1") && first_member(variables).is_none() {
        return Err(Failure::usage("SERVER_COUNT names no members; set ZOOKEEPER_SERVERS and ZOOKEEPER_SERVER_ID"));
    }

    let file = directory.join(FILE);
    let znodes = load(&file).map_err(|error| Failure::failed(format_args!("{}: {error}", file.display())))?;

    let mut listeners = vec![listener(variables)];
    let mut leader = None;
    match first_member(variables) {
        Some((address, true)) => listeners.push(Location::new("", address.port)),
        Some((address, false)) => leader = Some(address),
        None => {}
    }

    let stand_in = Rc::new(StandIn { file, znodes: RefCell::new(znodes), leader, foreign_client: Once::new() });
    net::run_server(async move {
        for listener in &listeners {
            let stand_in = Rc::clone(&stand_in);
            listener.serve(move |client| Rc::clone(&stand_in).serve(client)).await?;
        }
        note(format_args!("standing in for ZooKeeper on port {}, for Highwater's brokers only", listeners[0].port));
        Ok(())
    })
}

/// The address for clients.
pub(crate) fn listener(variables: &Variables) -> Location {
    let port = variables.first_of(&["ZOOKEEPER_CLIENT_PORT", "ZOO_PORT_NUMBER", "ZOO_PORT"]);
    Location::new("", port.and_then(|port| port.parse().ok()).unwrap_or(protocol::CLIENT_PORT))
}

impl StandIn {
    async fn serve(self: Rc<Self>, client: TcpStream) -> io::Result<()> {
        tokio::time::timeout(CONNECTION_TIME_MAX, self.converse(client)).await?
    }

    async fn converse(&self, mut client: TcpStream) -> io::Result<()> {
        let header = client.read_u32().await?.to_be_bytes();
        if header.iter().all(u8::is_ascii_lowercase) {
            return respond_to_word(&header, client).await;
        }
        if let Some(leader) = &self.leader {
            let mut server = net::connect_upstream(leader).await?;
            server.write_all(&header).await?;
            return net::relay(client, server).await;
        }

        // The protocol's version, the timeout, and a session with its password.
        client.read_exact(&mut protocol::frame_buffer(header)?).await?;
        let session = Writer::default().int(0).int(protocol::SESSION_TIMEOUT_MS).long(1).string([0; 16]);
        client.write_all(&session.into_frame()).await?;

        loop {
            let mut request = protocol::frame_buffer(client.read_u32().await?.to_be_bytes())?;
            client.read_exact(&mut request).await?;
            client.write_all(&self.respond(Reader(&request))?.into_frame()).await?;
        }
    }

    fn respond(&self, mut request: Reader<'_>) -> io::Result<Writer> {
        let response = Writer::default().int(request.int()?).long(0);
        let operation = request.int()?;
        let path = request.string().unwrap_or_default();
        let stored = self.znodes.borrow().get(path).cloned();
        let is_storable = path.starts_with(protocol::ROSTER_PATH) && self.znodes.borrow().len() < ROSTERS_MAX;

        Ok(match (operation, stored) {
            (protocol::GET_DATA | protocol::SET_DATA, None) => response.int(protocol::NO_NODE),
            (protocol::GET_DATA, Some((version, data))) => with_stat(response.int(protocol::OK).string(data), version),
            (protocol::SET_DATA, Some((version, _))) => {
                let data = request.string()?;
                if request.int()? != version {
                    return Ok(response.int(protocol::BAD_VERSION));
                }
                self.store(path, version.wrapping_add(1), data)?;
                with_stat(response.int(protocol::OK), version.wrapping_add(1))
            }
            (protocol::CREATE, Some(_)) => response.int(protocol::NODE_EXISTS),
            (protocol::CREATE, None) if is_storable => {
                self.store(path, 0, request.string()?)?;
                response.int(protocol::OK).string(path)
            }
            _ => {
                self.foreign_client
                    .call_once(|| warn("a client needs a real ZooKeeper; keep this block's original image"));
                response.int(protocol::UNIMPLEMENTED)
            }
        })
    }

    fn store(&self, path: &str, version: i32, data: &str) -> io::Result<()> {
        let mut znodes = self.znodes.borrow().clone();
        znodes.insert(path.to_owned(), (version, data.to_owned()));
        save(&self.file, &znodes).inspect_err(|error| warn(format_args!("{}: {error}", self.file.display())))?;
        self.znodes.replace(znodes);
        Ok(())
    }
}

/// Responds to one of ZooKeeper's four-letter words.
async fn respond_to_word(word: &[u8], mut client: TcpStream) -> io::Result<()> {
    let response = match word {
        b"ruok" => "imok",
        b"isro" => "rw",
        b"mntr" => "zk_server_state\tstandalone\n",
        _ => "Zookeeper version: none, Highwater stands in\nMode: standalone\n",
    };
    client.write_all(response.as_bytes()).await?;
    client.shutdown().await?;

    // Closing with the line's end unread would reset the connection.
    client.read(&mut [0; 16]).await.map(drop)
}

fn with_stat(response: Writer, version: i32) -> Writer {
    response.raw(&[0; protocol::STAT_MARGIN_BYTES]).int(version).raw(&[0; protocol::STAT_MARGIN_BYTES])
}

/// The peer address of an ensemble's first member, and whether that is this container.
fn first_member(variables: &Variables) -> Option<(Location, bool)> {
    let list = variables.first_of(&["ZOOKEEPER_SERVERS", "ZOO_SERVERS"])?;
    let members: Vec<_> = list.split([';', ',', ' ', '\n']).filter(|member| member.contains(':')).collect();
    let [first, _, ..] = members[..] else { return None };

    let (id, address) = first.trim_start_matches("server.").split_once('=').unwrap_or(("1", first));
    let mut fields = address.split(':');
    let address = Location::new(fields.next()?, fields.next()?.parse().ok()?);
    let own_id = variables.first_of(&["ZOOKEEPER_SERVER_ID", "ZOO_MY_ID", "ZOO_SERVER_ID"]).unwrap_or("1");
    Some((address, own_id == id))
}

fn load(file: &Path) -> io::Result<Znodes> {
    match fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Znodes::new()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

fn save(path: &Path, znodes: &Znodes) -> io::Result<()> {
    let unfinished = path.with_extension("new");
    let mut file = File::create(&unfinished)?;
    file.write_all(&serde_json::to_vec(znodes)?)?;
    file.sync_all()?;
    fs::rename(unfinished, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_images_list_names_the_first_member() {
        for (variables, expected) in [
            ("ZOOKEEPER_SERVERS=a:2888:3888", None),
            ("ZOOKEEPER_SERVERS=a:2888:3888;b:1:2 ZOOKEEPER_SERVER_ID=2", Some(false)),
            ("ZOO_SERVERS=server.5=a:2888:3888;2181\nserver.6=b:1:2;2181 ZOO_MY_ID=5", Some(true)),
            ("ZOO_SERVERS=a:2888:3888,b:1:2 ZOO_SERVER_ID=1", Some(true)),
        ] {
            let expected = expected.map(|is_own| (Location::new("a", 2888), is_own));
            assert_eq!(first_member(&Variables::parse(variables)), expected, "{variables}");
        }
    }
}
