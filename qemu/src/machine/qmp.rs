//! QEMU's control protocol (QMP): one JSON message a line.
//!
//! Owns the format of requests and messages. Does not wait for answers.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use serde_json::{Value, json};

/// A message from QEMU.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Output {
    /// The answer to a request: its result, or the error.
    Answer(u64, Result<Value, String>),
    /// An event, and when it happened by the wall clock.
    Event { name: String, data: Value, at: Duration },
    /// The greeting, or a kind of message that this reader does not know.
    Other,
}

/// Parses a message.
pub(super) fn read(message: &Value) -> Output {
    if let Some(name) = message["event"].as_str() {
        let part = |unit: &str| message["timestamp"][unit].as_u64().unwrap_or(0);
        let at = Duration::from_secs(part("seconds")) + Duration::from_micros(part("microseconds"));
        return Output::Event { name: name.to_owned(), data: message["data"].clone(), at };
    }
    let Some(id) = message["id"].as_u64() else {
        return Output::Other;
    };
    if let Some(error) = message.get("error") {
        let reason = error["desc"].as_str().unwrap_or("no reason given");
        return Output::Answer(id, Err(reason.to_owned()));
    }
    Output::Answer(id, Ok(message["return"].clone()))
}

/// Sends a request. The answer will have the same number.
pub(super) fn send(
    mut to: &UnixStream,
    id: u64,
    command: &str,
    arguments: &Value,
) -> std::io::Result<()> {
    let mut message = json!({"execute": command, "id": id});
    if !arguments.is_null() {
        message["arguments"] = arguments.clone();
    }
    to.write_all(format!("{message}\n").as_bytes())
}

/// Passes every message to `take` until the connection ends.
pub(super) fn listen(from: UnixStream, mut take: impl FnMut(Value)) {
    for line in BufReader::new(from).lines().map_while(Result::ok) {
        if let Ok(message) = serde_json::from_str(&line) {
            take(message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greeting_answers_and_events_are_parsed() {
        let of = |text: &str| read(&serde_json::from_str(text).unwrap());
        assert_eq!(of(r#"{"QMP": {"version": {}}}"#), Output::Other);
        let answer = Output::Answer(7, Ok(json!({})));
        assert_eq!(of(r#"{"return": {}, "id": 7}"#), answer);
        let refused = of(r#"{"error": {"class": "GenericError", "desc": "no such NIC"}, "id": 8}"#);
        assert_eq!(refused, Output::Answer(8, Err("no such NIC".to_owned())));
        let event =
            of(r#"{"timestamp": {"seconds": 2}, "event": "RESET", "data": {"guest": true}}"#);
        let name = "RESET".to_owned();
        let data = json!({"guest": true});
        assert_eq!(event, Output::Event { name, data, at: Duration::from_secs(2) });
    }
}
