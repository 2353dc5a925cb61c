//! Every client here can reach nothing but loopback, whatever the code under test does.

use std::sync::Mutex;

use highwater_connect_api::{Hosts, Properties};
use highwater_connect_net::mock::{Server, response, run};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

const INSTANCE_KEYS: &str =
    r#"{"AccessKeyId":"instance","SecretAccessKey":"s","Token":"t","Expiration":"2999-01-01T00:00:00Z"}"#;

/// A metadata service, and a store that takes every write. Returns its URL and the heads of its requests.
async fn mock() -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, requests) = (format!("http://{}", listener.local_addr().unwrap()), Arc::<Mutex<Vec<String>>>::default());
    let seen = Arc::clone(&requests);
    tokio::spawn(async move {
        loop {
            let (mut stream, mut head) = (BufReader::new(listener.accept().await.unwrap().0), String::new());
            while stream.read_line(&mut head).await.unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            stream.read_exact(&mut vec![0; length.unwrap_or(0)]).await.unwrap();
            let body = if head.contains("security-credentials/role") { INSTANCE_KEYS } else { "role" };
            seen.lock().unwrap().push(head);
            let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\netag: \"1\"\r\ncontent-length: {}", body.len());
            stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
        }
    });
    (url, requests)
}

fn loopback() -> Access {
    Access { hosts: Hosts::Only(vec!["127.0.0.1".to_owned()]), ..Access::OPERATOR }
}

/// The id of the key that a configuration gets or its error, and how many requests the mock has had.
async fn key_id(keys: &[(&str, &str)], access: Access, has_variables: bool) -> (String, usize) {
    let (url, requests) = mock().await;
    let config = crate::keys::config(&[&[("s3.bucket.name", "lake")], keys].concat());
    let variable = Box::new(move |name: &str| match name {
        "AWS_EC2_METADATA_SERVICE_ENDPOINT" | "AWS_ENDPOINT_URL_STS" => Some(url.clone()),
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" if has_variables => Some("environment".to_owned()),
        _ => None,
    });
    let environment = Environment { variable, services: loopback() };
    let found = match Bucket::new(&config, &access).unwrap().credentials(&config, &access, environment) {
        Ok(provider) => provider.get_credential().await.unwrap().key_id.clone(),
        Err(error) => error.cause,
    };
    (found, requests.lock().unwrap().len())
}

#[tokio::test]
async fn credentials_come_only_from_where_the_operator_allows() {
    let keys = [("aws.access.key.id", "configured"), ("aws.secret.access.key", "s")];
    let with_instance = |access| Access { has_instance_credentials: true, ..access };
    let none = ("there are no credentials for S3".to_owned(), 0);

    assert_eq!(key_id(&keys, with_instance(Access::OPERATOR), true).await, ("configured".to_owned(), 0));
    assert_eq!(key_id(&[], Access::OPERATOR, true).await, ("environment".to_owned(), 0));
    assert_eq!(key_id(&[], with_instance(Access::OPERATOR), false).await, ("instance".to_owned(), 3));
    assert_eq!(key_id(&[], Access::OPERATOR, false).await, none);
    assert_eq!(key_id(&[], loopback(), true).await, none);
    assert_eq!(
        key_id(&[("store.url", "http://127.0.0.1:1")], with_instance(loopback()), true).await,
        ("the instance's credentials are not sent to a store.url".to_owned(), 0)
    );
}

#[tokio::test]
async fn a_store_that_ignores_conditions_is_refused_unless_they_are_off() {
    let (url, requests) = mock().await;
    for (is_conditional, expected) in [("true", Err(without_conditions())), ("false", Ok(()))] {
        let config = crate::keys::config(&[
            ("s3.bucket.name", "lake"),
            ("store.url", &url),
            ("aws.access.key.id", "id"),
            ("aws.secret.access.key", "s"),
            ("s3.conditional.writes", is_conditional),
        ]);
        let environment = Environment { variable: Box::new(|_| None), services: loopback() };
        let store = Bucket::new(&config, &loopback()).unwrap().client(&config, &Arc::new(loopback()), environment);
        assert_eq!(store.unwrap().probe("probe").await, expected);
    }
    assert!(requests.lock().unwrap()[1].contains("if-none-match: *"));
}

const ASSUMED_KEYS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>assumed</AccessKeyId><SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
    <Expiration>2999-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
const IDENTITY: &str = "AWS_ROLE_ARN=role AWS_WEB_IDENTITY_TOKEN_FILE=$FILE";
const AGENT: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI=$MOCK/agent";

/// STS, a container's agent and a store. It denies everything else, also the requests for instance metadata.
async fn mock_cloud() -> Server {
    Server::start(|request| {
        let keys = INSTANCE_KEYS.replace("instance", "pod");
        let has_token = request.uri().query().is_some_and(|query| query.contains("WebIdentityToken=s3cret"));
        let mut response = match request.uri().path() {
            "/sts" if has_token => response(200, ASSUMED_KEYS),
            "/agent" => response(200, keys),
            "/agent/expiring" => response(200, keys.replace("2999", "2000")),
            "/lake/a" => response(200, ""),
            _ => response(403, ""),
        };
        response.headers_mut().insert("etag", 1.into());
        response
    })
    .await
}

/// Writes twice with a restricted configuration, in a worker that has these variables. Returns the outcome, and the
/// path of each request with its token or the id of its key.
async fn write_as_pod(variables: &str, has_instance_credentials: bool) -> (Result<()>, String) {
    let server = mock_cloud().await;
    let token = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&token, "s3cret\n").unwrap();

    let endpoints = "AWS_ENDPOINT_URL_S3=$MOCK AWS_ENDPOINT_URL_STS=$MOCK/sts AWS_EC2_METADATA_SERVICE_ENDPOINT=$MOCK";
    let expand = |value: &str| value.replace("$MOCK", &server.url).replace("$FILE", token.path().to_str().unwrap());
    let pairs = endpoints.split(' ').chain(variables.split(' ')).filter_map(|pair| pair.split_once('='));
    let variables: Properties = pairs.map(|(name, value)| (name.to_owned(), expand(value))).collect();
    let environment =
        Environment { variable: Box::new(move |name| variables.get(name).cloned()), services: loopback() };

    let config = crate::keys::config(&[("s3.bucket.name", "lake"), ("store.url", &server.url)]);
    let access = Arc::new(Access { has_instance_credentials, ..loopback() });
    let write = async {
        let store = Bucket::new(&config, &access)?.client(&config, &access, environment)?;
        store.put("a", Bytes::new()).await?;
        store.put("a", Bytes::new()).await
    };
    let outcome = write.await;

    let mut requests = Vec::new();
    for request in server.take_requests() {
        let header = request.headers().get("authorization").map_or("", |value| value.to_str().unwrap());
        let identity = header.split(['=', '/']).nth(1).unwrap_or(header);
        requests.push(format!("{}:{identity}", request.uri().path()));
    }
    (outcome, requests.join(" "))
}

#[test]
fn a_pods_role_signs_requests_only_if_the_operator_allows_it() {
    for (variables, expected) in [
        (format!("{IDENTITY} {AGENT}"), "/sts: /lake/a:assumed /lake/a:assumed"),
        (format!("{AGENT} AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=$FILE"), "/agent:s3cret /lake/a:pod /lake/a:pod"),
        (format!("{AGENT} AWS_CONTAINER_AUTHORIZATION_TOKEN=plain"), "/agent:plain /lake/a:pod /lake/a:pod"),
        (format!("{AGENT}/expiring"), "/agent/expiring: /lake/a:pod /agent/expiring: /lake/a:pod"),
    ] {
        assert_eq!(run(write_as_pod(&variables, true)), (Ok(()), expected.to_owned()));

        let (outcome, requests) = run(write_as_pod(&variables, false));
        assert_eq!(outcome.unwrap_err().cause, "there are no credentials for S3");
        assert_eq!(requests, "");
    }
}

#[test]
fn a_role_that_fails_reveals_no_token_and_does_not_fall_back_to_the_instance() {
    for (variables, cause, expected) in [
        ("AWS_ROLE_ARN=role".to_owned(), "only one of", ""),
        (format!("{IDENTITY} AWS_ENDPOINT_URL_STS=$MOCK/denied"), "403", "/denied:"),
        (format!("{AGENT}/denied"), "credentials agent: it responded with 403", "/agent/denied:"),
        (format!("{AGENT} AWS_ENDPOINT_URL_S3=$MOCK/other"), "not sent to a store.url", ""),
    ] {
        let (outcome, requests) = run(write_as_pod(&variables, true));
        let error = outcome.unwrap_err();
        assert!(error.cause.contains(cause) && !error.cause.contains("s3cret"), "{error}");
        assert_eq!(requests, expected);
    }
}
