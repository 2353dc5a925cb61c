//! Turns a `mongodb+srv` URI into a plain one, whose hosts and options are then checked like configured ones.
//!
//! Source: MongoDB's specification "Initial DNS Seedlist Discovery". The driver's own lookup needs a whole resolver
//! library for these two queries. They use TCP, which has no limit on a response (RFC 7766).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use highwater_connect_api::{Error, Result};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const DNS_PORT: u16 = 53;
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// DNS is not authenticated, so it may not set options such as those of TLS.
const TXT_OPTIONS: [&str; 3] = ["authsource", "replicaset", "loadbalanced"];
const REMEDY: &str = "Check the name in connection.uri, or list the hosts with mongodb:// and tls=true.";

/// The parts of a `mongodb+srv` URI.
pub(crate) struct SeedList<'a> {
    /// With its `@`.
    credentials: &'a str,
    name: &'a str,
    database: &'a str,
    options: &'a str,
}

impl<'a> SeedList<'a> {
    /// `None` for any other URI.
    pub(crate) fn parse(uri: &'a str) -> Option<Self> {
        let rest = uri.strip_prefix("mongodb+srv://")?;
        let (base, options) = rest.split_once('?').unwrap_or((rest, ""));
        let (credentials, address) = base.split_at(base.rfind('@').map_or(0, |at| at + 1));
        let (name, database) = address.split_once('/').unwrap_or((address, ""));
        Some(Self { credentials, name, database, options })
    }

    /// The plain URI with the name as its host, which can be checked without a lookup.
    pub(crate) fn unresolved(&self) -> String {
        self.plain(self.name, "")
    }

    /// The plain URI with the hosts of the name's SRV records, and the options of its TXT record.
    pub(crate) async fn resolve(&self, servers: &[SocketAddr]) -> Result<String> {
        let mut hosts = Vec::new();
        for record in look_up(servers, &format!("_mongodb._tcp.{}", self.name), TYPE::SRV).await? {
            if let RData::SRV(service) = record {
                let host = service.target.to_string();
                self.check_host(&host)?;
                hosts.push(format!("{host}:{}", service.port));
            }
        }
        if hosts.is_empty() {
            return Err(Error::config(format_args!("{} has no SRV record", self.name)).with_remedy(REMEDY));
        }

        let mut defaults = Vec::new();
        for record in look_up(servers, self.name, TYPE::TXT).await? {
            if let RData::TXT(text) = record {
                defaults.push(String::try_from(text).map_err(Error::config)?);
            }
        }
        let defaults = defaults.join("&");
        if !option_names(&defaults).all(|name| TXT_OPTIONS.contains(&name.as_str())) {
            let cause = format!("the TXT record of {} has an option other than authSource and replicaSet", self.name);
            return Err(Error::config(cause).with_remedy(REMEDY));
        }
        Ok(self.plain(&hosts.join(","), &defaults))
    }

    /// A host must be in the name's domain, or a forged response could send the password anywhere.
    fn check_host(&self, host: &str) -> Result<()> {
        let parent = self.name.split_once('.').map(|(_, parent)| parent).filter(|parent| parent.contains('.'));
        let domain = parent.unwrap_or(self.name).to_ascii_lowercase();
        let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if is_name && host.to_ascii_lowercase().ends_with(&format!(".{domain}")) {
            return Ok(());
        }
        Err(Error::config(format_args!("an SRV record names {host:?}, which is outside {domain}")).with_remedy(REMEDY))
    }

    /// The URI's own options come last, and so take precedence.
    fn plain(&self, hosts: &str, defaults: &str) -> String {
        let Self { credentials, database, options, .. } = self;
        let tls = if option_names(options).any(|name| name == "tls" || name == "ssl") { "" } else { "tls=true" };
        let query: Vec<_> = [tls, defaults, options].into_iter().filter(|part| !part.is_empty()).collect();
        format!("mongodb://{credentials}{hosts}/{database}?{}", query.join("&"))
    }
}

/// The name servers of this machine.
pub(crate) fn name_servers() -> Vec<SocketAddr> {
    let text = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let addresses = text.lines().filter_map(|line| line.strip_prefix("nameserver")?.split_whitespace().next());
    addresses.filter_map(|address| Some(SocketAddr::new(address.parse().ok()?, DNS_PORT))).collect()
}

fn option_names(query: &str) -> impl Iterator<Item = String> {
    let options = query.split(['&', ';']).filter(|option| !option.is_empty());
    options.map(|option| option.split_once('=').map_or(option, |(name, _)| name).to_ascii_lowercase())
}

/// The records from the first server that responds.
async fn look_up(servers: &[SocketAddr], name: &str, kind: TYPE) -> Result<Vec<RData<'static>>> {
    let invalid = |_| Error::config("mongodb+srv takes one name, without a port").with_remedy(REMEDY);
    let mut query = Packet::new_query(1);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    query.questions.push(Question::new(Name::new(name).map_err(invalid)?, kind.into(), CLASS::IN.into(), false));
    let query = query.build_bytes_vec().map_err(invalid)?;

    let mut failure = io::Error::other("/etc/resolv.conf has no name server");
    for server in servers {
        match timeout(QUERY_TIMEOUT, ask(*server, &query)).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(records) => return Ok(records),
            Err(error) => failure = error,
        }
    }
    Err(Error::unavailable(format_args!("cannot look up {name} over TCP: {failure}")).with_remedy(REMEDY))
}

async fn ask(server: SocketAddr, query: &[u8]) -> io::Result<Vec<RData<'static>>> {
    let mut stream = TcpStream::connect(server).await?;
    write_message(&mut stream, query).await?;
    let bytes = read_message(&mut stream).await?;

    let response = Packet::parse(&bytes).map_err(io::Error::other)?;
    if !matches!(response.rcode(), RCODE::NoError | RCODE::NameError) {
        return Err(io::Error::other(format!("the name server responds with {:?}", response.rcode())));
    }
    Ok(response.answers.into_iter().map(|record| record.rdata.into_owned()).collect())
}

async fn write_message(stream: &mut TcpStream, message: &[u8]) -> io::Result<()> {
    stream.write_all(&[&(message.len() as u16).to_be_bytes(), message].concat()).await
}

async fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut message = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

#[cfg(test)]
mod tests {
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;
    use tokio::net::TcpListener;

    use super::*;

    /// Resolves a URI with a name server that has one record of each type.
    async fn resolve(options: &str, host: &'static str, text: &'static str) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        tokio::spawn(async move {
            let service = SRV { priority: 0, weight: 0, port: 7, target: Name::new_unchecked(host) };
            for (name, data) in [
                ("_mongodb._tcp.db.shop.test", RData::SRV(service)),
                ("db.shop.test", RData::TXT(text.try_into().unwrap())),
            ] {
                let (mut stream, _) = listener.accept().await.unwrap();
                let query = read_message(&mut stream).await.unwrap();
                let mut response = Packet::parse(&query).unwrap().into_reply();
                assert_eq!(response.questions[0].qname.to_string(), name);

                response.answers.push(ResourceRecord::new(Name::new_unchecked(name), CLASS::IN, 60, data));
                write_message(&mut stream, &response.build_bytes_vec_compressed().unwrap()).await.unwrap();
            }
        });
        SeedList::parse(&format!("mongodb+srv://u:p@db.shop.test{options}")).unwrap().resolve(&[server]).await
    }

    #[tokio::test]
    async fn records_supply_the_hosts_and_the_defaults() {
        for (options, expected) in
            [("", "/?tls=true&replicaSet=rs"), ("/shop?ssl=false", "/shop?replicaSet=rs&ssl=false")]
        {
            let uri = resolve(options, "a.shop.test", "replicaSet=rs").await.unwrap();
            assert_eq!(uri, format!("mongodb://u:p@a.shop.test:7{expected}"));
        }
    }

    #[tokio::test]
    async fn records_can_neither_leave_the_domain_nor_weaken_tls() {
        for (host, text, expected) in [
            ("a.workshop.test", "replicaSet=rs", "outside shop.test"),
            ("other.test,a.shop.test", "replicaSet=rs", "outside shop.test"),
            ("a.shop.test", "replicaSet=rs;tlsInsecure=true", "TXT record"),
        ] {
            assert!(resolve("", host, text).await.unwrap_err().cause.contains(expected), "{host} {text}");
        }
    }
}
