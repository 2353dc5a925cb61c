mod limits;

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use highwater_base::Address;
use highwater_base::time::Now;
use highwater_http::{Request, Response};
use highwater_metadata::Image;
use serde_json::{Value, json};

use super::*;
use crate::{Host, Rejections, Runtime, Task, Transport};

const ORDER: &str = r#"{"type":"record","name":"shop.Order","fields":[{"name":"note","type":["null","string"]}]}"#;
const GUID: [u8; 16] = [0x11; 16];
const AVRO: Format = Format::Schema(SchemaType::Avro);

/// A registry with fixed contents, which denies everything to callers at one address.
#[derive(Default)]
struct FixedRegistry {
    requests: RefCell<Vec<String>>,
    denied: Cell<Option<[u8; 4]>>,
    now: Cell<Now>,
    offloaded: Cell<usize>,
    rejections: Rejections,
}

fn respond(request: &str) -> (u16, Value) {
    let error = |status, code: u32| (status, json!({"error_code": code, "message": "no"}));
    let order = |subject| json!({"subject": subject, "version": 3, "id": 1, "schema": ORDER});
    let protobuf = "syntax = 'proto3'; message A { int64 id = 1; } message B { bool is_set = 1; }";
    let reference = json!({"name": "shop.Order", "subject": "t-value", "version": 3});
    let found = match request {
        "GET /schemas/ids/1" | "GET /schemas/guids/11111111-1111-1111-1111-111111111111" => json!({"schema": ORDER}),
        "GET /schemas/ids/2" => json!({"schemaType": "PROTOBUF", "schema": protobuf}),
        "GET /schemas/ids/3" => json!({"schemaType": "JSON", "schema": r#"{"required":["id"]}"#}),
        "GET /schemas/ids/4" => {
            json!({"schema": r#"{"type":"array","items":"shop.Order"}"#, "references": [reference]})
        }
        "GET /schemas/ids/1/versions" => {
            json!([{"subject": "shop.Order", "version": 1}, {"subject": "t-value", "version": 3}])
        }
        "GET /schemas/ids/2/versions" | "GET /schemas/ids/3/versions" | "GET /schemas/ids/4/versions" => {
            json!([{"subject": "other", "version": 1}])
        }
        "GET /subjects/t-value/versions/latest" | "GET /subjects/t-value/versions/3" | "POST /subjects/t-value" => {
            order("t-value")
        }
        "POST /subjects/t-shop.Order/versions" => order("t-shop.Order"),
        "POST /subjects/strict/versions" => return error(409, 409),
        "POST /subjects/down" => return error(503, 50003),
        _ => return error(404, 40401),
    };
    (200, found)
}

impl Runtime for FixedRegistry {
    fn now(&self) -> Now {
        self.now.get()
    }

    fn random(&self) -> u64 {
        unreachable!("records need no random numbers")
    }

    fn sleep_until(&self, _: Instant) -> Task<'static, ()> {
        // Every wait times out at once.
        Box::pin(async {})
    }

    fn spawn(&self, _: Task<'static, ()>) {
        unreachable!("records need no task")
    }
}

impl Host for FixedRegistry {
    fn image(&self) -> Arc<Image> {
        unreachable!("records need no metadata")
    }

    fn offload(&self, job: Box<dyn FnOnce() + Send>) {
        self.offloaded.update(|count| count + 1);
        job();
    }

    fn rejections(&self) -> &Rejections {
        &self.rejections
    }

    fn own_address(&self) -> Address {
        unreachable!("records need no connection")
    }

    fn transport(&self) -> Box<dyn Transport> {
        unreachable!("records need no connection")
    }

    fn registry(&self, request: Request) -> Task<'static, Response> {
        let line = format!("{} {}", request.method, request.path);
        let is_denied = self.denied.get().is_some_and(|address| request.caller == caller(address));
        let (status, body) =
            if is_denied { (403, json!({"error_code": 40301, "message": "no"})) } else { respond(&line) };
        self.requests.borrow_mut().push(line);
        Box::pin(async move { Response::json(status, "application/json", &body) })
    }
}

const ALICE: [u8; 4] = [127, 0, 0, 2];
const BOB: [u8; 4] = [127, 0, 0, 3];

fn caller(address: [u8; 4]) -> Caller {
    Caller { principal: highwater_security::Principal::anonymous(), address: address.into() }
}

fn setup() -> (Rc<FixedRegistry>, Rc<Proxy>) {
    let registry = Rc::new(FixedRegistry::default());
    (Rc::clone(&registry), Proxy::new(registry))
}

fn run<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the registry responds at once")
    };
    output
}

fn encoder(proxy: &Proxy, address: [u8; 4], choice: &SchemaChoice) -> Result<Encoder, Failure> {
    run(Encoder::with_schema(proxy, &caller(address), "t", Part::Value, choice))
}

fn by_id(id: i32) -> SchemaChoice {
    SchemaChoice { id: Some(id), ..SchemaChoice::default() }
}

fn record(value: &[u8]) -> Record {
    Record { offset: 0, timestamp: 0, key: None, value: Some(Bytes::copy_from_slice(value)), headers: Vec::new() }
}

fn decode(decoder: &mut Decoder, proxy: &Proxy, format: Format, record: &Record) -> Result<String, u32> {
    let decoded = run(decoder.decode(proxy, format, record, Part::Value));
    decoded.map(|json| json.unwrap().get().to_owned()).map_err(|failure| failure.error_code)
}

#[test]
fn a_choice_leads_to_a_version_or_to_its_error_code() {
    use SubjectNameStrategy::{RecordName, TopicName, TopicRecordName};
    let (_, proxy) = setup();
    let latest = SchemaChoice::default;
    let text = |text: &str| SchemaChoice { text: Some(text.to_owned()), ..latest() };
    let subject = |name: &str| Some(name.to_owned());
    for (choice, expected) in [
        (latest(), Ok(("t-value", 3))),
        (SchemaChoice { version: Some(3), ..latest() }, Ok(("t-value", 3))),
        (text(ORDER), Ok(("t-value", 3))),
        (SchemaChoice { strategy: Some(TopicRecordName), ..text(ORDER) }, Ok(("t-shop.Order", 3))),
        (by_id(1), Ok(("t-value", 3))),
        (SchemaChoice { strategy: Some(RecordName), ..by_id(1) }, Ok(("shop.Order", 1))),
        (by_id(2), Ok(("other", 1))),
        (SchemaChoice { strategy: Some(TopicName), ..by_id(2) }, Err(42202)),
        (by_id(9), Err(42202)),
        (SchemaChoice { subject: subject("unknown"), ..latest() }, Err(42202)),
        (SchemaChoice { strategy: Some(RecordName), ..latest() }, Err(422)),
        (SchemaChoice { kind: Some(SchemaType::Json), ..latest() }, Err(422)),
        (SchemaChoice { version: Some(3), ..by_id(1) }, Err(422)),
        (text("{"), Err(42205)),
        (SchemaChoice { subject: subject("strict"), ..text(ORDER) }, Err(409)),
        (SchemaChoice { subject: subject("down"), ..text(ORDER) }, Err(503)),
    ] {
        let encoder = encoder(&proxy, ALICE, &choice).map_err(|failure| failure.error_code);
        let chosen = encoder.as_ref().map(|it| it.schema().unwrap()).map(|it| (it.subject.as_str(), it.version));
        assert_eq!(chosen.map_err(|code| *code), expected, "{choice:?}");
    }
}

#[test]
fn data_becomes_a_framed_payload_and_the_same_data_again() {
    let (_, proxy) = setup();
    for (id, text, payload, misfit) in [
        (1, r#"{"note":{"string":"a"}}"#, &b"\0\0\0\0\x01\x02\x02a"[..], r#"{"note":1}"#),
        (2, r#"{"id":"5"}"#, b"\0\0\0\0\x02\0\x08\x05", r#"{"id":true}"#),
        (3, r#"{"id": 1.0}"#, b"\0\0\0\0\x03{\"id\": 1.0}", "{}"),
        (4, r#"[{"note":null}]"#, b"\0\0\0\0\x04\x02\0\0", "[1]"),
    ] {
        let encoder = encoder(&proxy, ALICE, &by_id(id)).unwrap();
        let encode = |text: &str| run(encoder.encode(&proxy, &raw(text.to_owned())));
        assert_eq!(encode(text).unwrap().unwrap(), payload);
        assert_eq!(encode("null"), Ok(None));
        assert_eq!(encode(misfit).unwrap_err().error_code, 42203);
        let format = Format::Schema(encoder.schema().unwrap().kind);
        assert_eq!(decode(&mut Decoder::new(&caller(ALICE)), &proxy, format, &record(payload)).unwrap(), text);
    }
}

#[test]
fn a_payload_has_the_first_format_that_fits() {
    let (_, proxy) = setup();
    let with_header = |prefix: &[u8], value| Record {
        headers: vec![(VALUE_HEADER.to_owned(), Some(Bytes::copy_from_slice(prefix)))],
        ..record(value)
    };
    let protobuf = Format::Schema(SchemaType::Protobuf);
    for (record, format, text) in [
        (with_header(&[[1].as_slice(), &GUID].concat(), b"\0"), AVRO, r#"{"note":null}"#),
        (with_header(b"\0\0\0\0\x02\x02\x02", b"\x08\x01"), protobuf, r#"{"isSet":true}"#),
        (record(b" {\"a\":\r\n1.50}\n"), Format::Json, r#"{"a":1.50}"#),
        (record(b"two\nlines"), Format::String, r#""two\nlines""#),
        (record(b"\0\0\0\0\x09"), Format::Binary, r#""AAAAAAk=""#),
        (record(b"\xff"), Format::Binary, r#""/w==""#),
    ] {
        let (found, json) = run(Decoder::new(&caller(ALICE)).detect(&proxy, &record, Part::Value)).unwrap();
        assert_eq!((found, json.get()), (format, text));
    }
}

#[test]
fn a_payload_in_another_format_is_an_error() {
    let (_, proxy) = setup();
    for (format, payload, expected) in [
        (Format::String, &b"\xff"[..], 422),
        (Format::Json, b"1\n2", 422),
        (AVRO, b"{}", 42203),
        (AVRO, b"\0\0\0\0\x01\x04", 42203),
        (AVRO, b"\0\0\0\0\x02\0", 42203),
        (AVRO, b"\0\0\0\0\x09", 42203),
        (Format::Schema(SchemaType::Json), b"\0\0\0\0\x03{}", 42203),
    ] {
        assert_eq!(decode(&mut Decoder::new(&caller(ALICE)), &proxy, format, &record(payload)), Err(expected));
    }
}

#[test]
fn a_cached_schema_is_denied_to_a_caller_whom_the_registry_denies() {
    let (registry, proxy) = setup();
    let mut alice = Decoder::new(&caller(ALICE));
    let order = record(b"\0\0\0\0\x01\0");
    registry.denied.set(Some(BOB));
    assert!(decode(&mut alice, &proxy, AVRO, &order).is_ok());
    assert_eq!(decode(&mut Decoder::new(&caller(BOB)), &proxy, AVRO, &order), Err(40301));
    assert_eq!(encoder(&proxy, BOB, &by_id(1)).err().unwrap().error_code, 40301);

    registry.denied.set(Some(ALICE));
    registry.now.update(|now| Now { mono: now.mono + LOOKUP_AGE_MAX, ..now });
    assert_eq!(decode(&mut alice, &proxy, AVRO, &order), Err(40301));
}

#[test]
fn records_share_a_lookup_and_decoders_share_a_parse() {
    let (registry, proxy) = setup();
    let mut alice = Decoder::new(&caller(ALICE));
    let mut bob = Decoder::new(&caller(BOB));
    for id in [1, 9, 1, 9] {
        assert_eq!(decode(&mut alice, &proxy, AVRO, &record(&[0, 0, 0, 0, id, 0])).is_ok(), id == 1);
    }
    assert_eq!(*registry.requests.borrow(), ["GET /schemas/ids/1", "GET /schemas/ids/9"]);
    let [first, second] =
        [&mut alice, &mut bob].map(|it| run(it.transcoder(&proxy, SchemaRef::Id(1), Part::Value)).unwrap());
    assert!(Rc::ptr_eq(&first, &second));
}

#[test]
fn a_protobuf_message_is_chosen_by_its_name() {
    let (_, proxy) = setup();
    let named = |id, name: &str| encoder(&proxy, ALICE, &SchemaChoice { message: Some(name.to_owned()), ..by_id(id) });
    let encoded = run(named(2, "B").unwrap().encode(&proxy, &raw(r#"{"isSet":true}"#.to_owned())));
    assert_eq!(encoded.unwrap().unwrap(), &b"\0\0\0\0\x02\x02\x02\x08\x01"[..]);

    assert_eq!(named(2, "C").err().unwrap().status, 422);
    assert_eq!(named(1, "shop.Order").err().unwrap().status, 422);
}
