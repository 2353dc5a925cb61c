//! The bucket and the metadata service are one scripted server on loopback.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};

use highwater_metadata::config::BrokerConfig;

use super::*;
use crate::Store;

const KEYS: &str = "access.key.id=configured secret.access.key=s3cret";
const VARIABLES: &str = "AWS_ACCESS_KEY_ID=environment AWS_SECRET_ACCESS_KEY=s3cret";
const ROLE: &str = "instance.credentials.enable=true";
/// The ETag of every response (RFC 1321).
const MD5_OF_ABC: &str = "900150983cd24fb0d6963f7d28e17f72";

struct Mock {
    url: String,
    /// The heads of the requests.
    requests: Receiver<String>,
}

impl Mock {
    fn start(script: &[(u16, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let script: Vec<_> = script.iter().map(|&(status, body)| (status, body.to_owned())).collect();
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for ((status, body), mut socket) in script.into_iter().zip(listener.incoming().flatten()) {
                let mut reader = BufReader::new(&socket);
                let head: Vec<_> =
                    (&mut reader).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
                let sent = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                reader.read_exact(&mut vec![0; sent.unwrap_or(0)]).unwrap();
                sender.send(head.concat()).unwrap();

                let headers = format!("connection: close\r\netag: \"{MD5_OF_ABC}\"\r\ncontent-length: {}", body.len());
                write!(socket, "HTTP/1.1 {status} -\r\n{headers}\r\n\r\n{body}").unwrap();
            }
        });
        Self { url, requests }
    }

    /// `settings` has variables, and keys without `remote.storage.s3.`.
    fn open(&self, settings: &str) -> Result<Store, OpenError> {
        let settings = format!("endpoint={0} AWS_EC2_METADATA_SERVICE_ENDPOINT={0} {settings}", self.url);
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        let (variables, keys): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name.starts_with("AWS_"));

        let mut keys: BTreeMap<_, _> =
            keys.iter().map(|&(key, value)| (format!("remote.storage.s3.{key}"), value)).collect();
        keys.insert(REMOTE_URL.to_owned(), "s3://lake/prod");
        let config =
            BrokerConfig::from_pairs(keys.iter().map(|(key, value)| (key.as_str(), *value, "a test"))).unwrap();
        Store::open_with(&config, &|wanted| Some(variables.iter().find(|(name, _)| *name == wanted)?.1.to_owned()))
    }

    /// The id of the key that signs a request.
    fn signer(&self, settings: &str) -> String {
        let store = self.open(settings).unwrap();
        store.attempt(get()).unwrap();
        assert!(!format!("{store:?}").contains("s3cret"));
        let request = self.requests.try_iter().last().unwrap();
        request.split_once("Credential=").unwrap().1.split_once('/').unwrap().0.to_owned()
    }
}

fn get() -> Operation {
    Operation::Get { name: "a".to_owned(), range: None }
}

#[test]
fn the_metadata_service_is_asked_only_if_enabled() {
    let keys =
        r#"{"AccessKeyId":"instance","SecretAccessKey":"s3cret","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;
    let mock = Mock::start(&[(200, "token"), (200, "role"), (200, keys), (200, "")]);
    for settings in ["", &format!("{ROLE} AWS_ACCESS_KEY_ID=incomplete"), &format!("{ROLE} credentials.file=missing")] {
        assert!(matches!(mock.open(settings), Err(OpenError::Credentials(_))), "{settings}");
    }
    assert_eq!(mock.requests.try_iter().count(), 0);
    assert_eq!(mock.signer(ROLE), "instance");
}

#[test]
fn keys_take_precedence_over_variables_and_those_over_the_role() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    for profile in ["default", "other"] {
        writeln!(file, "[{profile}]\naws_access_key_id = {profile}\naws_secret_access_key = s3cret").unwrap();
    }
    let path = file.path().display();

    for (settings, expected) in [
        (format!("{KEYS} {VARIABLES} {ROLE}"), "configured"),
        (format!("credentials.file={path} {VARIABLES} {ROLE}"), "default"),
        (format!("{VARIABLES} {ROLE}"), "environment"),
        (format!("AWS_SHARED_CREDENTIALS_FILE={path} AWS_PROFILE=other {ROLE}"), "other"),
    ] {
        assert_eq!(Mock::start(&[(200, "")]).signer(&settings), expected);
    }
}

#[test]
fn an_error_names_its_cause_and_is_not_retried() {
    for (status, code, kind, cause) in [
        (404, "<Code>NoSuchKey</Code>", "NotFound", ""),
        (404, "<Code>NoSuchBucket</Code>", "Rejected", "create the bucket"),
        (404, "", "Rejected", "responded with 404"),
        (403, "<Code>SignatureDoesNotMatch</Code>", "Rejected", "credentials are wrong"),
        (400, "<Code>ExpiredToken</Code>", "Rejected", "credentials have expired"),
        (503, "<Code>SlowDown</Code>", "Throttled", "SlowDown"),
        (502, "", "Unavailable", "responded with 502"),
    ] {
        let mock = Mock::start(&[(status, &format!("<Error>{code}<Token-0>s3cret</Token-0></Error>")), (200, "")]);
        let error = format!("{:?}", mock.open(KEYS).unwrap().attempt(get()).unwrap_err());
        assert!(error.starts_with(kind) && error.contains(cause) && !error.contains("s3cret"), "{error}");
    }
}

#[test]
fn a_list_continues_after_a_short_page() {
    let page = |name, rest| {
        let object = format!("<Key>prod/a/{name}</Key><Size>1</Size><LastModified>2025-01-01T00:00:00Z</LastModified>");
        format!("<ListBucketResult><Contents>{object}</Contents>{rest}</ListBucketResult>")
    };
    let mock =
        Mock::start(&[(200, &page("2", "<NextContinuationToken>t</NextContinuationToken>")), (200, &page("3", ""))]);

    let list = Operation::List { prefix: "a/".to_owned(), after: Some("a/1".to_owned()) };
    assert_eq!(mock.open(KEYS).unwrap().attempt(list).unwrap().names, ["a/2", "a/3"]);
    assert!(mock.requests.recv().unwrap().contains("start-after=prod%2Fa%2F1"));
    assert!(mock.requests.recv().unwrap().contains("continuation-token=t"));
}

fn put(text: &'static str) -> Operation {
    Operation::Put { name: "a".to_owned(), parts: vec![text.into()] }
}

/// SeaweedFS accepted a flipped bit, and the local copy was deleted.
#[test]
fn an_upload_is_read_back_unless_the_response_proves_it_intact() {
    for (sent, stored, requests, is_ok) in [("abc", "", 1, true), ("abd", "abd", 2, true), ("abd", "abc", 2, false)] {
        let mock = Mock::start(&[(200, ""), (200, stored)]);
        assert_eq!(mock.open(KEYS).unwrap().attempt(put(sent)).is_ok(), is_ok);
        assert_eq!(mock.requests.try_iter().count(), requests);
    }
}

#[test]
fn settings_shape_the_request_that_a_proxy_sees() {
    for (settings, expected) in [
        ("endpoint=http://localhost:1", "PUT http://localhost:1/lake/prod/a "),
        ("endpoint=http://localhost:1 virtual.hosted.enable=true", "PUT http://lake.localhost:1/prod/a "),
        ("endpoint=https://localhost:1", "CONNECT localhost:1 "),
        ("sse.algorithm=AES256", "x-amz-server-side-encryption: AES256"),
        ("sse.kms.key.id=k", "x-amz-server-side-encryption-aws-kms-key-id: k"),
    ] {
        let mock = Mock::start(&[(407, "")]);
        let store = mock.open(&format!("{KEYS} proxy.url={} {settings}", mock.url.replace("//", "//u:p@"))).unwrap();
        assert!(store.attempt(put("abc")).unwrap_err().to_string().contains("407"));
        let request = mock.requests.recv().unwrap();
        assert!(request.contains(expected) && request.contains("proxy-authorization: Basic dTpw"), "{request}");
    }
}

#[test]
fn a_swap_finds_out_whether_the_store_enforces_conditions() {
    let refused = (501, "<Error><Code>NotImplemented</Code></Error>");
    for (script, is_unconditional) in [
        (&[(200, "other")][..], Err(StoreError::Conflict)),
        (&[(200, "old"), (412, ""), (200, "")], Ok(false)),
        (&[(200, "old"), (412, ""), (412, ""), (200, "other")], Err(StoreError::Conflict)),
        (&[(200, "old"), (200, "")], Ok(true)),
        (&[(200, "old"), refused, refused, (200, "old"), (200, "")], Ok(true)),
    ] {
        let mock = Mock::start(script);
        let swap = Operation::Swap { name: "a".to_owned(), expected: Some("old".into()), body: "abc".into() };
        assert_eq!(mock.open(KEYS).unwrap().attempt(swap).map(|response| response.is_unconditional), is_unconditional);
    }
}
