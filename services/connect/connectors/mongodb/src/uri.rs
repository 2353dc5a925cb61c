//! Reads `connection.uri`.
//!
//! The driver gets only options from a fixed list, none of which makes it open a file or contact another host. No
//! message repeats the part of the URI that can contain a password.

use std::time::Duration;

use highwater_connect_api::{Access, Config, Error, Problem, Properties};
use highwater_connect_net::Tls;
use mongodb::bson::{Bson, Document, doc};
use mongodb::options::{
    AuthMechanism, ConnectionString, Credential, HostInfo, ServerAddress, ServerApi, ServerApiVersion,
};
use percent_encoding::percent_decode_str;

use crate::keys::{Checked, given};
use crate::seed_list::{SeedList, name_servers};
use crate::tunnel::Member;

const URI: &str = "connection.uri";
const MECHANISMS: [&str; 4] = ["SCRAM-SHA-256", "SCRAM-SHA-1", "MONGODB-X509", "PLAIN"];
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Options about reads, pools, retries and compression, which do not change what is written.
const WITHOUT_EFFECT: &[&str] = &[
    "compressors",
    "heartbeatfrequencyms",
    "localthresholdms",
    "maxconnecting",
    "maxlifetimems",
    "maxpoolsize",
    "maxstalenessseconds",
    "minpoolsize",
    "readconcernlevel",
    "readpreference",
    "readpreferencetags",
    "retryreads",
    "retrywrites",
    "servermonitoringmode",
    "uuidrepresentation",
    "waitqueuemultiple",
    "waitqueuetimeoutms",
    "zlibcompressionlevel",
];

/// How to reach a standalone server, a replica set or a sharded cluster.
pub(crate) struct Deployment {
    pub seeds: Vec<Member>,
    pub replica_set: Option<String>,
    /// Whether only the seeds may be used.
    pub is_direct: bool,
    pub tls: Option<Tls>,
    pub credential: Option<Credential>,
    pub app_name: Option<String>,
    pub server_api: Option<ServerApi>,
    pub write_concern: Document,
    pub connect_timeout: Duration,
    pub selection_timeout: Duration,
    pub command_timeout: Option<Duration>,
    pub idle_time_max: Option<Duration>,
}

/// The options of a URI that are not read yet, by their names in lower case, and still percent-encoded.
struct Options(Properties);

impl Deployment {
    /// Looks up the servers of a `mongodb+srv` URI, if its name is allowed.
    pub(crate) async fn resolve(config: &Config, access: &Access) -> Result<Self, Error> {
        let unresolved = Self::unresolved(config, access)?;
        let Some(seeds) = SeedList::parse(config.string(URI).trim()) else { return Ok(unresolved) };
        Ok(Self::parse(&seeds.resolve(&name_servers()).await?, config, access)?)
    }

    /// Takes the name of a `mongodb+srv` URI for a server.
    pub(crate) fn unresolved(config: &Config, access: &Access) -> Checked<Self> {
        let uri = config.string(URI).trim();
        let plain = SeedList::parse(uri).map(|seeds| seeds.unresolved());
        Self::parse(plain.as_deref().unwrap_or(uri), config, access)
    }

    fn parse(uri: &str, config: &Config, access: &Access) -> Checked<Self> {
        let (base, query) = uri.split_once('?').unwrap_or((uri, ""));
        let mut options = Options::parse(query)?;

        let deployment = Self {
            seeds: seeds(base, access)?,
            replica_set: options.text("replicaset"),
            is_direct: options.flag(&["directconnection"])? == Some(true),
            tls: tls(&mut options, config, access)?,
            credential: credential(base, &mut options)?,
            app_name: options.text("appname"),
            server_api: server_api(config),
            write_concern: write_concern(&mut options)?,
            connect_timeout: options.duration("connecttimeoutms")?.unwrap_or(DEFAULT_TIMEOUT),
            selection_timeout: options.duration("serverselectiontimeoutms")?.unwrap_or(DEFAULT_TIMEOUT),
            command_timeout: options.duration("timeoutms")?.or(options.duration("sockettimeoutms")?),
            idle_time_max: options.duration("maxidletimems")?,
        };
        match options.0.keys().find(|name| !WITHOUT_EFFECT.contains(&name.as_str())) {
            Some(name) => Err(Problem::new(URI, format_args!("the option {name} is not supported; remove it"))),
            None => Ok(deployment),
        }
    }
}

impl Options {
    fn parse(query: &str) -> Checked<Self> {
        // The question mark may have been part of a password.
        if query.contains('@') {
            return Err(malformed());
        }

        let mut options = Properties::new();
        for option in query.split(['&', ';']).filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').ok_or_else(malformed)?;
            options.insert(name.to_ascii_lowercase(), value.to_owned());
        }
        Ok(Self(options))
    }

    fn text(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(|value| percent_decode_str(&value).decode_utf8_lossy().into_owned())
    }

    /// Reads a boolean that has several names. It is true if any of them is.
    fn flag(&mut self, names: &[&str]) -> Checked<Option<bool>> {
        let mut flag = None;
        for name in names {
            let Some(text) = self.text(name) else { continue };
            let invalid = |_| Problem::new(URI, format_args!("the option {name} must be true or false"));
            let value: bool = text.to_ascii_lowercase().parse().map_err(invalid)?;
            flag = flag.max(Some(value));
        }
        Ok(flag)
    }

    fn milliseconds(&mut self, name: &str) -> Checked<Option<u32>> {
        let invalid = |_| Problem::new(URI, format_args!("the option {name} must be a number of milliseconds"));
        self.text(name).map(|text| text.parse().map_err(invalid)).transpose()
    }

    /// Reads a timeout, for which 0 is the same as none.
    fn duration(&mut self, name: &str) -> Checked<Option<Duration>> {
        Ok(self.milliseconds(name)?.filter(|ms| *ms > 0).map(|ms| Duration::from_millis(ms.into())))
    }
}

fn seeds(base: &str, access: &Access) -> Checked<Vec<Member>> {
    let parsed = ConnectionString::parse(base).map_err(|_| malformed())?;
    let HostInfo::HostIdentifiers(addresses) = parsed.host_info else { return Err(malformed()) };

    let checked = |address: ServerAddress| {
        let member = Member::new(address)?;
        access.check_host(&member.host).map(|()| member)
    };
    addresses.into_iter().map(checked).collect::<Result<_, _>>().map_err(|error| Problem::new(URI, error))
}

fn credential(base: &str, options: &mut Options) -> Checked<Option<Credential>> {
    let mut passed = Vec::new();
    if let Some(mechanism) = options.text("authmechanism").filter(|mechanism| mechanism != "DEFAULT") {
        if !MECHANISMS.contains(&mechanism.as_str()) {
            return Err(Problem::new(URI, format_args!("authMechanism must be one of {}", MECHANISMS.join(", "))));
        }
        passed.push(format!("authMechanism={mechanism}"));
    }
    if let Some(source) = options.0.remove("authsource") {
        passed.push(format!("authSource={source}"));
    }

    let parsed = ConnectionString::parse(format!("{base}?{}", passed.join("&")))
        .map_err(|_| Problem::new(URI, "the user, the password or authSource does not fit authMechanism"))?;
    let Some(mut credential) = parsed.credential else { return Ok(None) };
    if credential.source.is_none() && credential.mechanism != Some(AuthMechanism::MongoDbX509) {
        credential.source = parsed.default_database;
    }
    Ok(Some(credential))
}

fn write_concern(options: &mut Options) -> Checked<Document> {
    let members = options.text("w").unwrap_or_else(|| "majority".to_owned());
    let members = members.parse().map_or(Bson::String(members), Bson::Int32);
    if options.flag(&["journal"])? == Some(false) || members.as_i32().is_some_and(|count| count < 1) {
        return Err(Problem::new(URI, "with w=0 or journal=false, a crash would lose records; remove the option"));
    }

    let timeout_ms = options.milliseconds("wtimeoutms")?.unwrap_or(0);
    Ok(doc! { "w": members, "j": true, "wtimeout": i64::from(timeout_ms) })
}

fn tls(options: &mut Options, config: &Config, access: &Access) -> Checked<Option<Tls>> {
    let mut keys = stores(options, config);
    let accepts_any_server = options.flag(&["tlsallowinvalidcertificates"])? == Some(true);
    let accepts_any_name = options.flag(&["tlsinsecure", "tlsallowinvalidhostnames", "sslinvalidhostnameallowed"])?;
    if accepts_any_name == Some(true) {
        keys.insert("ssl.endpoint.identification.algorithm".to_owned(), String::new());
    }

    let is_implied = accepts_any_server || !keys.is_empty();
    if !options.flag(&["tls", "ssl"])?.unwrap_or(is_implied) {
        return Ok(None);
    }
    let tls = if accepts_any_server { Tls::unverified(access, &keys) } else { Tls::for_database(access, &keys) };
    tls.map(Some).map_err(|error| Problem::new(URI, error))
}

/// The files for TLS and their passwords, as Kafka's `ssl.*` keys.
fn stores(options: &mut Options, config: &Config) -> Properties {
    let configured = |key| given(config, key).map(str::to_owned);
    let identity = options.text("tlscertificatekeyfile");
    let keys = [
        ("ssl.ca.location", options.text("tlscafile")),
        ("ssl.certificate.location", identity.clone()),
        ("ssl.key.location", identity),
        ("ssl.key.password", options.text("tlscertificatekeyfilepassword")),
        ("ssl.truststore.location", configured("connection.ssl.truststore")),
        ("ssl.truststore.password", configured("connection.ssl.truststorePassword")),
        ("ssl.keystore.location", configured("connection.ssl.keystore")),
        ("ssl.keystore.password", configured("connection.ssl.keystorePassword")),
    ];
    keys.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

fn server_api(config: &Config) -> Option<ServerApi> {
    given(config, "server.api.version")?;
    let mut api = ServerApi::builder().version(ServerApiVersion::V1).build();
    api.strict = Some(config.boolean("server.api.strict"));
    api.deprecation_errors = Some(config.boolean("server.api.deprecation.errors"));
    Some(api)
}

fn malformed() -> Problem {
    Problem::new(
        URI,
        "must start with mongodb:// or mongodb+srv://, and continue with \
         [USER:PASSWORD@]HOST[:PORT][,...][/DATABASE][?OPTIONS]; \
         percent-encode the characters :/?#[]@% in the user, the password and the options",
    )
}
