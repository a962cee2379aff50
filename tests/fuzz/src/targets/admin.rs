//! The admin API's JSON, and the datagrams between PID 1 and its children.

use kodo_api::{self as api, FileRefused, OperatorCommand};
use kodo_node::io::{Reply, Request, ServiceId, Token};
use kodo_processes::admin::{FileRead, FromAdmin, FromNode};
use kodo_processes::probe::{FromProbe, ProbeRequest, ProbeResult, ToProbe};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::Target;

/// Bodies of the API's requests and answers.
pub const JSON: Target = Target {
    name: "admin-json",
    run: run_json,
    examples: json_examples,
    words: &[
        b"{",
        b"[",
        b"\"node\":",
        b"\"on\":true",
        b"\"kind\":\"kernel-panic\"",
        b"null",
        b"1e400",
        b"-0",
        b"18446744073709551616",
        b"\"\\ud800\"",
        b"\\u0000",
        "\u{202e}".as_bytes(),
    ],
    longest: 8192,
    inputs: 20_000,
};

/// The datagrams of children. A child may be compromised, so PID 1 must survive anything that it
/// sends.
pub const RELAY: Target = Target {
    name: "admin-relay",
    run: run_relay,
    examples: datagram_examples,
    words: &[&[0x80], &[0xff, 0xff, 0xff, 0xff, 0x0f], &[0], &[31]],
    longest: kodo_processes::channel::DATAGRAM + 16,
    inputs: 20_000,
};

fn run_json(bytes: &[u8]) {
    for name in OperatorCommand::NAMES {
        if let Ok(command) = OperatorCommand::read(name, bytes) {
            let (name, body) = command.request();
            assert_eq!(OperatorCommand::read(&name, body.as_bytes()).ok(), Some(command));
        }
    }
    check_json_round_trip::<api::FileRead>(bytes);
    // The `kodo` command reads these from nodes, which may have another version.
    check_json_round_trip::<api::Status>(bytes);
    check_json_round_trip::<api::Log>(bytes);
    check_json_round_trip::<api::Done>(bytes);
    check_json_round_trip::<api::Error>(bytes);
}

/// A value that was parsed must be the same after it is written and parsed again.
fn check_json_round_trip<T: DeserializeOwned + Serialize + PartialEq + core::fmt::Debug>(
    bytes: &[u8],
) {
    if let Ok(value) = serde_json::from_slice::<T>(bytes) {
        let text = serde_json::to_vec(&value).expect("it came from JSON");
        let again: T = serde_json::from_slice(&text).expect("we read what we write");
        let text_again = serde_json::to_vec(&again).expect("it came from JSON");
        assert_eq!(text, text_again);
    }
}

fn run_relay(bytes: &[u8]) {
    check_datagram_round_trip::<FromAdmin>(bytes);
    check_datagram_round_trip::<FromNode>(bytes);
    check_datagram_round_trip::<ToProbe>(bytes);
    check_datagram_round_trip::<ProbeRequest>(bytes);
    check_datagram_round_trip::<FromProbe>(bytes);
}

fn check_datagram_round_trip<
    T: for<'de> Deserialize<'de> + Serialize + PartialEq + core::fmt::Debug,
>(
    bytes: &[u8],
) {
    if let Ok(message) = kodo_processes::channel::decode::<T>(bytes) {
        let mut buffer = vec![0; kodo_processes::channel::DATAGRAM];
        let written = kodo_processes::channel::encode(&message, &mut buffer)
            .expect("it came from a datagram");
        assert_eq!(kodo_processes::channel::decode::<T>(written), Ok(message));
    }
}

fn json_examples() -> Vec<Vec<u8>> {
    let mut documents: Vec<Vec<u8>> = [
        r#"{"node":"node1","on":true}"#,
        r#"{"group":"www","node":"node2"}"#,
        r#"{"group":"www","node":"node2","once":true}"#,
        r#"{"on":true}"#,
        r#"{"group":"www","on":false}"#,
        r#"{"group":"www"}"#,
        r#"{"kind":"pid1-stuck"}"#,
        r#"{"kind":"power-off"}"#,
        r#"{"nodes":2,"of":2,"forgotten_by":""}"#,
        r#"{"error":"no","hint":"ask again"}"#,
        r#"{"hash":"0123456789abcdef"}"#,
        r#"{"hash":"0123456789abcdef","changes":["group www: prefer: a -> b"],"staged":true}"#,
        r#"{"lines":[{"seq":0,"at_us":5,"level":"warn","text":"late"}],"next":1}"#,
    ]
    .iter()
    .map(|text| text.as_bytes().to_vec())
    .collect();
    let status = api::Status::from(&super::node::status());
    documents.push(serde_json::to_vec(&status).expect("a status becomes JSON"));
    documents
}

fn datagram_examples() -> Vec<Vec<u8>> {
    let token = Token(7);
    let operator = heapless::String::try_from("operator").expect("short");
    let command = kodo_engine::surface::Command::TakeoverAnyway;
    let requests =
        [Request::Status, Request::Log { from: 3 }, Request::Command { command, operator }];
    let mut datagrams: Vec<Vec<u8>> = requests
        .into_iter()
        .map(|request| encode_datagram(&FromAdmin::Ask { token, request }))
        .collect();
    let operator = heapless::String::try_from("operator").expect("short");
    datagrams.push(encode_datagram(&FromAdmin::File { token, operator, stage: true }));
    for verdict in [
        Err(FileRefused::Wrong("line 7".to_owned())),
        Ok(FileRead {
            settings: None,
            hash: 1,
            changes: vec!["group www: prefer: a -> b".to_owned()],
            staged: true,
            key_step: Some(api::KeyStep::Add),
        }),
    ] {
        datagrams.push(encode_datagram(&FromNode::File { token, verdict }));
    }
    let reply = Reply::Status(super::node::status());
    datagrams.push(encode_datagram(&FromNode::Reply { token, reply: Box::new(reply) }));
    datagrams.push(encode_datagram(&FromProbe::Result(ProbeResult { token, result: Ok(0) })));
    datagrams.push(encode_datagram(&FromProbe::Certificate { service: ServiceId(1), days: 9 }));
    datagrams
}

fn encode_datagram<T: Serialize>(message: &T) -> Vec<u8> {
    let mut buffer = vec![0; kodo_processes::channel::DATAGRAM];
    kodo_processes::channel::encode(message, &mut buffer).expect("it fits").to_vec()
}
