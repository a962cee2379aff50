//! Commands against the recorded answers of nodes of earlier releases.

use std::process::Command;

use kodo_tests_released::Exchange;
use kodo_tests_support::mock::{self as mock, Response};

/// A node that gives the last recorded answer to the same request, or else to its route.
fn node(exchanges: Vec<Exchange>) -> String {
    mock::node(move |request| {
        let path = request.path.split('?').next().unwrap();
        let line = format!("{} {} ", request.method, request.path);
        let same = exchanges.iter().rfind(|exchange| exchange.head.starts_with(&line));
        let known = same.or_else(|| {
            exchanges.iter().rfind(|exchange| exchange.route() == (&request.method, path))
        });
        let unknown = || Response::new(404, r#"{"error": "no such route", "hint": ""}"#);
        Some(known.map_or_else(unknown, |exchange| {
            Response::new(exchange.status, exchange.answer.clone())
        }))
    })
}

#[test]
fn commands_understand_nodes_of_earlier_releases() {
    for release in kodo_tests_released::all() {
        let printed = [
            ("status", "healthy"),
            ("log", "www"),
            ("standby node2", "node2"),
            ("online node2", "node2"),
            ("move www node2", "node2"),
        ];
        for (recorded, (words, text)) in release.commands.into_iter().zip(printed) {
            assert_eq!(recorded.words, words);
            let mut kodo = Command::new(env!("CARGO_BIN_EXE_kodo"));
            kodo.args(words.split(' ')).env("KODO_NODE", node(recorded.exchanges));
            let output = kodo.env("KODO_TOKEN", "token").output().unwrap();
            let has_text = String::from_utf8_lossy(&output.stdout).contains(text);
            assert!(output.status.success() && has_text, "{}: {words}: {output:?}", release.commit);
        }
    }
}
