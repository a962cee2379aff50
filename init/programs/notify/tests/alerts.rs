//! Which node sends which alert, and the channels webhook and mail.

use kodo_processes::notify::Outcome;
use kodo_tests_receivers::{SMTP_LOGIN, Server, Site};
use serde_json::{Value, json};

use crate::node::{ESCAPED, INJECTION_TEXT, Node, site};

const HOOK: &str = "[[webhook]]\nurl_file = 'url'\n";

/// Starts a webhook receiver that answers with these statuses, and writes its URL to the file
/// `url`.
fn start_receiver(site: &Site, scheme: &str, statuses: &[&str]) -> Server {
    let server = site.web(site.free_port(), scheme, statuses);
    site.write("url", &format!("{scheme}://127.0.0.1:{}/hook?key=s3cret", server.port));
    server
}

/// Waits for `count` alerts, and returns the node and the kind of each, sorted.
fn wait_for_alerts(server: &Server, count: usize) -> Vec<String> {
    let describe = |line: &String| {
        let body = &serde_json::from_str::<Value>(line).expect("JSON")["body"];
        format!("{} {}", body["node"], body["kind"]).replace('"', "")
    };
    let mut alerts: Vec<String> = server.wait("", count).iter().map(describe).collect();
    alerts.sort();
    alerts
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn power_loss_and_return_give_one_alert_each_and_a_restart_none() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let [mut b, c] = ["b", "c"].map(|name| Node::start(name, &site, HOOK));
    for node in [&b, &c] {
        node.log_loss_of_a();
    }
    b.log("failover", "www", "a", "starting www");
    b.log("failover", "db", "a", "starting db");
    b.log("alert-failed", "mail-1", "", "not a cause of alerts");
    assert_eq!(server.json("")["body"]["events"].as_array().map(Vec::len), Some(4));
    c.wait_for_polls(2);
    for node in [&b, &c] {
        node.state().status["nodes"][0]["role"] = json!("standby");
        node.log("path-up", "lan", "a", "path lan to a is up");
        node.log("node-up", "", "a", "a is back");
    }
    server.wait("node-up", 1);
    b.restart();
    b.wait_for_decision();
    assert_eq!(wait_for_alerts(&server, 2), ["b failover", "b node-up"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn failed_service_and_its_failover_are_one_alert_that_names_the_cause() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let [a, b] = ["a", "b"].map(|name| Node::start(name, &site, HOOK));
    a.log("service-failed", "web", "", "web has exited");
    a.log("group-stopped", "www", "", "www: stopped");
    b.state().others = a.state().events.clone();
    b.log("failover", "www", "a", "www: starting");
    a.state().others = b.state().events.clone();
    assert_eq!(
        server.json("")["body"]["text"],
        "[web] failover (b): www: starting, after a: web has exited"
    );
    a.wait_for_decision();
    assert_eq!(wait_for_alerts(&server, 1), ["b failover"]);
    a.log("service-failed", "web", "", "restarted in place");
    assert_eq!(wait_for_alerts(&server, 2), ["a service-failed", "b failover"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn overload_is_one_alert_however_many_limits_it_reaches() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let a = Node::start("a", &site, HOOK);
    for (kind, subject) in [("overloaded", "web"), ("overloaded", "memory"), ("load-normal", "web")]
    {
        a.log(kind, subject, "", "text");
        a.wait_for_decision();
    }
    a.log("load-normal", "memory", "", "text");
    assert_eq!(server.json("load-normal")["body"]["subject"], "memory");
    assert_eq!(wait_for_alerts(&server, 2), ["a load-normal", "a overloaded"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn alert_waits_for_the_verdict_on_a_silent_node() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let a = Node::start("a", &site, HOOK);
    a.state().status["nodes"][1]["paths"][0]["state"] = json!("down");
    a.log("path-down", "lan", "b", "path lan to b is down");
    a.wait_for_decision();
    // On a busy node, the status is ahead of the events.
    a.state().status["nodes"][1]["role"] = json!("dead");
    a.wait_for_polls(3);
    a.log("node-dead", "", "b", "b is dead");
    assert_eq!(wait_for_alerts(&server, 1), ["a node-dead"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn server_that_a_proxy_misses_later_than_a_balancer_is_one_alert() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let a = Node::start("a", &site, HOOK);
    a.log("server-down", "shop", "", "the balancer's check");
    a.wait_for_decision();
    a.log("server-down", "shop", "", "the proxy's check");
    let first = server.json("")["body"].to_string();
    assert!(first.contains("the balancer's") && first.contains("the proxy's"), "{first}");
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn one_node_reports_what_several_observe() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let start = |name| Node::start(name, &site, HOOK);
    let [b, c, split_b, split_c, alone, booted] = ["b", "c", "b", "c", "c", "a"].map(start);
    b.log("path-down", "crossover", "c", "a does not see this cable");
    c.log("path-down", "crossover", "b", "a does not see this cable");
    c.log("server-down", "shop", "", "a holds the balancer");
    split_b.log("split-brain", "www", "c", "both held www");
    split_c.state().others = split_b.state().events.clone();
    split_c.log("split-brain", "www", "b", "both held www");
    alone.state().status["view"] = Value::Null;
    alone.log("node-dead", "", "a", "a is dead");
    for kind in ["node-up", "path-down", "path-up"] {
        booted.log(kind, "lan", "b", "usual at a boot");
    }
    // A lost server takes the longest.
    (0..4).for_each(|_| c.wait_for_decision());
    assert_eq!(wait_for_alerts(&server, 3), ["b path-down", "b split-brain", "c node-dead"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn webhook_is_retried_with_the_same_id_and_text_stays_text() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "https", &["503", "200", "404"]);
    site.write("token", "t0ken");
    let node = Node::start("b", &site, &format!("{HOOK}ca_file = 'ca.pem'\ntoken_file = 'token'"));
    node.log("service-failed", "web", "", INJECTION_TEXT);
    let first = node.next_delivery();
    let second = node.next_delivery();
    assert!(
        first.outcome == Outcome::Retried
            && first.text.contains("will retry")
            && second.outcome == Outcome::Sent,
        "{first:?} {second:?}"
    );
    assert!(!first.text.contains("s3cret"));
    let post = server.json("\"status\": 200");
    assert_eq!(post["body"], server.json("\"status\": 503")["body"]);
    assert_eq!(post["path"], "/hook?key=s3cret");
    assert_eq!(post["authorization"], "Bearer t0ken");
    assert_eq!(post["body"]["id"], "b-00c0ffee-0");
    assert_eq!(post["body"]["text"], format!("[web] service-failed (b): {ESCAPED}"));
    assert_eq!(post["body"]["events"][0]["text"], INJECTION_TEXT);
    node.log("no-quorum", "", "", "left");
    assert!(
        node.next_delivery()
            .text
            .ends_with(&format!("giving up: 127.0.0.1:{}: HTTP status 404", server.port))
    );
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn slack_gets_no_mention_and_an_unknown_authority_nothing() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "https", &[]);
    let node =
        Node::start("b", &site, &format!("{HOOK}ca_file = 'ca.pem'\nformat = 'slack'\n{HOOK}"));
    let results = node.test_alert();
    assert!(
        results[0].outcome == Outcome::Sent && results[1].text.contains("UnknownIssuer"),
        "{results:?}"
    );
    node.log("no-quorum", "", "", INJECTION_TEXT);
    assert!(server.wait("no-quorum", 1)[0].contains("&lt;!here&gt;"));
    assert_eq!(server.lines("").len(), 2);
}

/// A `[[mail]]` table for `server`, with the further keys in `more`.
fn mail_table(server: &Server, tls: &str, more: &str) -> String {
    format!(
        "[[mail]]\nhost = '127.0.0.1'\nport = {}\ntls = '{tls}'\nfrom = 'kodo@example.org'\n\
         to = ['ops@example.org', 'duty@example.org']\n{more}\n",
        server.port
    )
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn mail_arrives_with_each_kind_of_tls_or_is_reported() {
    let Some(site) = site() else { return };
    site.write("right", SMTP_LOGIN.1);
    site.write("wrong", "not the password");
    let login = |file| format!("user = '{}'\npassword_file = '{file}'\n", SMTP_LOGIN.0);
    let trusting = |file| login(file) + "ca_file = 'ca.pem'";
    let servers = ["none", "starttls", "implicit"].map(|tls| site.smtp(site.free_port(), tls));
    let [plain, starttls, implicit] = &servers;

    let tables = mail_table(plain, "none", "")
        + &mail_table(starttls, "starttls", &trusting("right"))
        + &mail_table(implicit, "implicit", &trusting("right"));
    let node = Node::start("b", &site, &tables);
    node.log("failover", "www", "a", INJECTION_TEXT);
    for server in &servers {
        let mail = server.json("failover");
        assert_eq!(mail["to"], json!(["ops@example.org", "duty@example.org"]));
        assert_eq!(mail["headers"]["Subject"], format!("[web] failover (b): {ESCAPED}"));
        assert_eq!(mail["headers"]["Bcc"], Value::Null);
        assert!(mail["body"].as_str().is_some_and(|body| body.starts_with(ESCAPED)), "{mail}");
    }

    let tables = mail_table(plain, "starttls", &trusting("right"))
        + &mail_table(starttls, "starttls", &trusting("wrong"))
        + &mail_table(implicit, "implicit", &login("right"));
    let results = Node::start("b", &site, &tables).test_alert();
    for (result, why) in results.iter().zip(["STARTTLS", "535", "UnknownIssuer"]) {
        assert!(result.outcome == Outcome::Lost && result.text.contains(why), "{result:?}");
    }
    assert!(servers.iter().all(|server| server.lines("").len() == 1));
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn refused_recipients_hold_up_nobody_else() {
    let Some(site) = site() else { return };
    let server = site.smtp(site.free_port(), "none");
    let table = mail_table(&server, "none", "").replace("'ops@", "'deleted@example.org', 'full@");
    let node = Node::start("b", &site, &table);
    for text in ["first", "second"] {
        node.log("no-quorum", "", "", text);
        assert_eq!(server.json(text)["to"], json!(["duty@example.org"]));
        assert!(
            node.next_delivery()
                .text
                .contains("refused only deleted@example.org, full@example.org")
        );
    }
    site.write("emptied", "");
    server.wait(r#""to": ["full@example.org"]"#, 2);
    assert_eq!(server.lines("").len(), 4, "no recipient gets a second copy");
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn slow_relay_gets_one_copy() {
    let Some(site) = site() else { return };
    let server = site.smtp(site.free_port(), "none");
    let node =
        Node::start("b", &site, &mail_table(&server, "none", "").replace("ops@", "scanned@"));
    node.log("certificate-expiry", "web", "", "it expires");
    assert_eq!(node.next_delivery().outcome, Outcome::Sent);
    assert_eq!(server.lines("] certificate-expiry (").len(), 1);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn chats_get_their_own_fields_and_no_markup() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "http", &[]);
    let tables =
        ["teams", "discord", "google-chat"].map(|name| format!("{HOOK}format = '{name}'\n"));
    let node = Node::start("b", &site, &tables.concat());
    node.log("no-quorum", "", "", "`*a*` <users/all>");
    let card = &server.json("AdaptiveCard")["body"]["attachments"][0]["content"];
    assert_eq!(card["body"][0]["inlines"][0]["text"], "[web] no-quorum (b): `*a*` <users/all>");
    let code = "`[web] no-quorum (b): '*a*' <users/all>`";
    assert_eq!(
        server.json("allowed_mentions")["body"],
        json!({"content": code, "allowed_mentions": {"parse": []}})
    );
    assert_eq!(server.json("u2039")["body"], json!({"text": code.replace('<', "\u{2039}")}));
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn return_of_the_node_resolves_its_failover_at_alertmanager_and_pagerduty() {
    let Some(site) = site() else { return };
    let pager = start_receiver(&site, "http", &[]);
    let receiver = site.web(site.free_port(), "http", &[]);
    let manager = site.alertmanager(site.free_port(), &receiver);
    site.write("manager", &format!("http://127.0.0.1:{}/api/v2/alerts", manager.port));
    site.write("key", "integration");
    let tables = format!(
        "{HOOK}format = 'pagerduty'\ntoken_file = 'key'\n\
         [[webhook]]\nurl_file = 'manager'\nformat = 'alertmanager'"
    );
    let node = Node::start("b", &site, &tables);
    node.log_loss_of_a();
    {
        // It has lasted long enough to end at once.
        let events = &mut node.state().events;
        let mut failover = events[1].clone();
        failover["seq"] = 2.into();
        failover["time_ms"] = 1.into();
        failover["kind"] = "failover".into();
        failover["subject"] = "www".into();
        events.push(failover);
    }
    let trigger = pager.json("trigger");
    let firing = receiver.json("firing");
    assert_eq!(
        (&trigger["body"]["routing_key"], &trigger["authorization"]),
        (&json!("integration"), &Value::Null)
    );
    assert_eq!(firing["body"]["commonLabels"]["alertname"], "kodo-failover");
    node.wait_for_polls(12);
    assert_eq!(pager.lines("").len(), 1, "the node is still dead");

    node.state().status["problems"] =
        json!([{ "reason": "path-down", "subject": "lan", "peer": "a", "text": "" }]);
    node.state().status["nodes"][0]["role"] = json!("standby");
    node.log("node-up", "", "a", "a is back");
    node.wait_for_polls(12);
    assert_eq!(pager.lines("").len(), 1, "its path is still down, and information pages nobody");
    node.state().status["problems"] = json!([]);
    assert_eq!(pager.json("resolve")["body"]["dedup_key"], trigger["body"]["dedup_key"]);
    assert_eq!(receiver.json("resolved")["body"]["commonLabels"], firing["body"]["commonLabels"]);
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn missing_process_stays_open_and_an_expired_certificate_is_critical() {
    let Some(site) = site() else { return };
    let pager = start_receiver(&site, "http", &[]);
    site.write("key", "integration");
    let node = Node::start("a", &site, &format!("{HOOK}format = 'pagerduty'\ntoken_file = 'key'"));
    node.state().status["problems"] =
        json!([{ "reason": "process", "subject": "filter", "peer": "", "text": "" }]);
    node.log("alert-sent", "", "", "an event of the present");
    node.wait_for_polls(2);
    let mut died = node.state().events[0].clone();
    // It has lasted long enough to end at once.
    died["seq"] = 1.into();
    died["time_ms"] = 1.into();
    died["kind"] = "process-down".into();
    died["subject"] = "filter".into();
    node.state().events.push(died);
    assert_eq!(pager.json("trigger")["body"]["payload"]["severity"], "warning");
    node.wait_for_polls(12);
    assert_eq!(pager.lines("").len(), 1);
    node.state().status["problems"] = json!([]);
    pager.wait("resolve", 1);
    node.log("certificate-expiry", "shop", "", "it has expired");
    assert_eq!(pager.json("has expired")["body"]["payload"]["severity"], "critical");
}

#[test]
#[ignore = "needs servers for SNMP, syslog and mail"]
fn all_well_message_comes_from_one_node_and_only_while_it_is_true() {
    let Some(site) = site() else { return };
    let server = start_receiver(&site, "https", &[]);
    site.write("url", &format!("https://kodo:s%40me@127.0.0.1:{}/hook", server.port));
    site.write("authority.pem", &site.authority);
    let tables = format!("{HOOK}ca_file = 'authority.pem'\nall_well_interval = '10s'");
    let [a, _b] = ["a", "b"].map(|name| Node::start(name, &site, &tables));
    assert_eq!(server.json("")["authorization"], "Basic a29kbzpzQG1l");
    a.state().status["problems"] =
        json!([{ "reason": "standby", "subject": "", "peer": "b", "text": "" }]);
    (0..3).for_each(|_| a.wait_for_polls(10));
    assert_eq!(wait_for_alerts(&server, 1), ["a all-well"]);
    a.state().status["problems"] = json!([]);
    assert_eq!(wait_for_alerts(&server, 2), ["a all-well"; 2]);
}
