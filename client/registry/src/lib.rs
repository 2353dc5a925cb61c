//! Avro, Protobuf and JSON Schema for `highwater-client` and `highwater-streams`, in Confluent's wire format.
//!
//! ```text
//! let registry = Registry::new(&Config::default().set("schema.registry.url", "http://localhost:8081"))?;
//! let orders = Topic::<String, Order>::new("orders").values(registry.avro("orders-value", ORDER_SCHEMA)?);
//! ```
//!
//! A type is converted by way of its serde form, whose fields have the schema's names. A record is read with the schema that
//! it names, so a field that older schemas lack needs `#[serde(default)]`. It is a crate of its own because the three
//! languages take long to compile.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use highwater_base::config::TlsConfig;
use highwater_client::{Config, Error, Serde, SerdeError};
use highwater_environment::http::Endpoint;
use highwater_formats::framing::{Framed, SchemaRef};
use highwater_formats::registry_client::{Definition, MEDIA_TYPE, RegistryClient, RegistryError, Transport};
use highwater_formats::transcoder::{FramingEncoder, JsonForm, Transcoder};
use highwater_formats::{ParsedSchema, SchemaType};
use highwater_http::{Method, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A request blocks its thread, and must not outlast the session of a group.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The most writers' schemas that one serde keeps.
const SCHEMAS_MAX: usize = 256;

/// A schema registry. Each schema is registered or fetched once, when it is first needed, and the thread waits for that.
#[derive(Clone)]
pub struct Registry {
    client: Arc<RegistryClient<Connection>>,
    registers: bool,
}

/// The format of one subject.
pub struct Format {
    registry: Registry,
    subject: String,
    definition: Definition,
    cache: Mutex<Cache>,
}

struct Cache {
    own: Transcoder,
    encoder: Option<FramingEncoder>,
    writers: BTreeMap<SchemaRef, Transcoder>,
}

#[doc(hidden)]
pub struct Connection {
    endpoint: Endpoint,
    authorization: Option<String>,
}

impl Registry {
    /// Takes `schema.registry.url`, `basic.auth.user.info` as `USER:PASSWORD`, `bearer.auth.token`,
    /// `auto.register.schemas` and `schema.registry.ssl.*`.
    ///
    /// # Errors
    /// A key is missing or invalid, or credentials would be sent without TLS beyond this machine.
    pub fn new(config: &Config) -> Result<Self, Error> {
        let get = |key: &str| config.keys().get(key).map(|value| value.trim());
        let url =
            get("schema.registry.url").ok_or_else(|| Error::Config("schema.registry.url is required".to_owned()))?;
        let ssl = config
            .keys()
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("schema.registry.")?.to_owned(), value.clone())));
        let ssl = ssl.chain([("security.protocol".to_owned(), "SSL".to_owned())]).collect();
        let tls = TlsConfig::of_client(&ssl).map_err(|error| Error::Config(format!("schema.registry: {error}")))?;
        let endpoint = Endpoint::new(url, tls.as_ref(), TIMEOUT)
            .map_err(|error| Error::Config(format!("schema.registry.url: {error}")))?;
        let basic = get("basic.auth.user.info").map(|info| format!("Basic {}", BASE64.encode(info)));
        let authorization = basic.or_else(|| get("bearer.auth.token").map(|token| format!("Bearer {token}")));
        if authorization.is_some() && !endpoint.is_private() {
            return Err(Error::Config("credentials need a schema.registry.url with https".to_owned()));
        }
        let registers = get("auto.register.schemas").is_none_or(|it| !it.eq_ignore_ascii_case("false"));
        Ok(Self { client: Arc::new(RegistryClient::new(Connection { endpoint, authorization })), registers })
    }

    /// Avro. The subject is usually the topic's name with `-key` or `-value`.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn avro(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        self.format(subject, SchemaType::Avro, schema)
    }

    /// The first message of a Protobuf file.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn protobuf(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        self.format(subject, SchemaType::Protobuf, schema)
    }

    /// JSON that is validated when it is written.
    ///
    /// # Errors
    /// The schema is invalid.
    pub fn json_schema(&self, subject: &str, schema: &str) -> Result<Format, Error> {
        self.format(subject, SchemaType::Json, schema)
    }

    /// For SQL, which has formats of its own.
    #[doc(hidden)]
    pub fn client(&self) -> &RegistryClient<Connection> {
        &self.client
    }

    fn format(&self, subject: &str, schema_type: SchemaType, text: &str) -> Result<Format, Error> {
        let text = text.trim_start_matches('\u{feff}');
        let parsed = ParsedSchema::parse(schema_type, text, &[])
            .map_err(|error| Error::Config(format!("the schema of {subject}: {error}")))?;
        Ok(Format {
            registry: self.clone(),
            subject: subject.to_owned(),
            definition: Definition { schema_type, text: text.to_owned(), references: Vec::new() },
            cache: Mutex::new(Cache {
                own: Transcoder::new(parsed, JsonForm::Plain),
                encoder: None,
                writers: BTreeMap::new(),
            }),
        })
    }
}

impl Format {
    /// No record is at fault if its own schema is rejected, so that error is never one to skip a record for.
    fn id(&self) -> Result<i32, SerdeError> {
        let (client, subject) = (&self.registry.client, &self.subject);
        let id = if self.registry.registers {
            client.register(subject, &self.definition, false)
        } else {
            client.look_up(subject, &self.definition, false).map(|version| version.id)
        };
        id.map_err(|error| SerdeError::transient(format_args!("cannot get the id of the schema of {subject}: {error}")))
    }

    fn fetch(&self, schema: SchemaRef) -> Result<Transcoder, SerdeError> {
        let client = &self.registry.client;
        let closure = client.schema(schema).and_then(|definition| client.resolve(definition)).map_err(
            |error: RegistryError| {
                let message = format!("cannot get schema {schema}: {error}");
                if error.code().is_some_and(|code| code.0 == 40403) {
                    SerdeError::new(message)
                } else {
                    SerdeError::transient(message)
                }
            },
        )?;
        Ok(Transcoder::new(closure.parse().map_err(SerdeError::new)?, JsonForm::Plain))
    }
}

impl<T: Serialize + DeserializeOwned> Serde<T> for Format {
    fn encode(&self, value: &T, out: &mut Vec<u8>) -> Result<(), SerdeError> {
        let text = serde_json::to_vec(value).map_err(SerdeError::new)?;
        let cache = &mut *self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        let encoder = match &mut cache.encoder {
            Some(encoder) => encoder,
            none => none.insert(cache.own.encoder(self.id()?, &[0]).map_err(SerdeError::new)?),
        };
        encoder.encode(&text).map(|bytes| out.extend(bytes)).map_err(SerdeError::new)
    }

    fn decode(&self, bytes: &[u8]) -> Result<T, SerdeError> {
        let framed = Framed::with_header(None, bytes).map_err(SerdeError::new)?;
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if !cache.writers.contains_key(&framed.schema) {
            if cache.writers.len() == SCHEMAS_MAX {
                cache.writers.clear();
            }
            cache.writers.insert(framed.schema, self.fetch(framed.schema)?);
        }
        let text =
            cache.writers.get_mut(&framed.schema).expect("it is there now").decode(&framed).map_err(SerdeError::new)?;
        drop(cache);
        serde_json::from_str(&text).map_err(SerdeError::new)
    }
}

impl Transport for Connection {
    fn send(&self, method: Method, target: &str, body: Option<&[u8]>) -> Result<Response, String> {
        let authorization = self.authorization.as_deref().map(|value| ("Authorization", value));
        let headers: Vec<_> = [("Content-Type", MEDIA_TYPE)].into_iter().chain(authorization).collect();
        let sent = self.endpoint.send(&format!("{method:?}").to_uppercase(), target, &headers, body);
        sent.map(|(status, body)| Response::new(status, MEDIA_TYPE, body))
            .map_err(|error| format!("{}: {error}", self.endpoint.url()))
    }
}
