//! Pound's configuration, of versions 2 and 4.

use super::samples::import_sample;
use super::{assert_contains, assert_lacks, fault_of, notes_of, tables, text_of};

const BACKEND: &str = "BackEnd\nAddress 172.29.0.21\nPort 81\nEnd\n";

/// A file with one listener. `lines` begin at line 4.
fn listener(lines: &str) -> String {
    format!("ListenHTTP\nAddress 172.29.0.9\nPort 80\n{lines}End\n")
}

/// The proxies' tables, one on each line.
fn proxies(file: &str) -> String {
    tables(&text_of(&[("pound.cfg", file)]), "proxy").join("\n")
}

#[test]
fn hosts_and_redirects_keep_their_order() {
    let (text, _) = import_sample("made-pound-2");
    assert_eq!(tables(&text, "vip"), ["vip: name=vip address=172.24.1.20/24"]);
    let all = tables(&text, "proxy");
    assert_contains(
        &all[0],
        &["port=443 certificates=[/etc/ssl/wiki.pem, /etc/ssl/forum.pem]", "PROPFIND"],
    );
    assert_eq!(
        all[1..],
        [
            "route: header_regex={ Host = wiki.example.net } timeout=4min",
            "server: address=172.24.1.2:8090",
            "route: header_regex={ Host = forum.example.net } timeout=45s",
            "server: address=172.24.1.3:4567",
            "proxy: name=proxy-80 vip=vip port=80 methods=[GET, HEAD, POST] client_timeout=10s request_log=true",
            "route: path=/.well-known/acme-challenge/ timeout=45s",
            "server: address=127.0.0.1:9080",
            "route: header_regex={ Host = wiki.example.net } redirect=https://wiki.example.net",
        ]
    );
}

#[test]
fn version_4_has_whole_host_names() {
    let (text, notes) = import_sample("made-pound-4");
    assert_eq!(tables(&text, "vip"), ["vip: name=vip address=172.25.2.40/24"]);
    assert_contains(
        &tables(&text, "proxy").join("\n"),
        &[
            "route: host=crm.example.net timeout=150s\nserver: address=172.25.2.61:8800",
            "route: host=crm.example.net redirect=https://crm.example.net status=301",
        ],
    );
    assert_contains(&notes, &["pound.cfg:23: Err503", "pound.cfg:24: ACME"]);
}

#[test]
fn tls_in_front_of_a_local_server() {
    let file = "TimeOut 75\nListenHTTPS\nAddress 0.0.0.0\nPort 443\nCert \"/srv/all.pem\"\nxHTTP 1\n\
                RewriteLocation 0\nHeadRemove \"X-Forwarded-Proto\"\nHeadRemove \"^X-Debug:.*\"\n\
                AddHeader \"X-Forwarded-Proto: https\"\nAddHeader \"X-Via: a \\\"b\\\" # c\"\n\
                AddHeader \"Authorization: Basic SECRET\"\nEnd\n\
                Service\nBackEnd\nAddress 127.0.0.1\nPort 3000\nEnd\nEnd\n";
    assert_contains(
        &proxies(file),
        &[
            "certificates=[/srv/all.pem] methods=[GET, HEAD, POST, PUT, PATCH, DELETE] \
             client_timeout=10s rewrite_location=false remove_headers=[X-Debug]",
            "route: timeout=75s\nserver: address=127.0.0.1:3000",
        ],
    );
    let text = text_of(&[("pound.cfg", file)]);
    assert_contains(
        &text,
        &[
            "\"192.0.2.100/24\"   # REPLACE",
            r#"{ X-Via = "a \"b\" # c" }"#,
            "pound.cfg:12: AddHeader ...",
        ],
    );
    assert_lacks(&text, &["SECRET"]);
    // Beside Heartbeat, it listens on that cluster's VIP.
    let text = text_of(&[("pound.cfg", file), ("haresources", "ash 10.1.0.9/24 pound\n")]);
    assert_eq!(tables(&text, "vip"), ["vip: name=vip address=10.1.0.9/24"]);
    assert_contains(&text, &["[[proxy]]"]);
}

#[test]
fn sessions_weights_and_an_emergency_server() {
    let second = "Backend\nAddress 172.29.0.22\nPort 81\nPriority 9\nHTTPS\nEnd\n\
                  Emergency\nAddress 172.29.0.29\nPort 82\nEnd\n";
    for (session, by) in [
        ("Type COOKIE\nID \"CART\"", "cookie CART"),
        ("Type IP", "address"),
        ("Type URL\nID \"sid\"", "parameter sid"),
        ("Type PARM", "path-parameter"),
        ("Type BASIC", "login"),
        ("Type HEADER\nID \"X-Tenant\"", "header X-Tenant"),
    ] {
        let service = format!("Service\n{BACKEND}{second}Session\n{session}\nTTL 720\nEnd\nEnd\n");
        let expected = format!(
            "route: timeout=15s emergency=172.29.0.29:82 sticky=12min sticky_by={by}\n\
             server: address=172.29.0.21:81 weight=5\nserver: address=172.29.0.22:81 tls=true weight=9"
        );
        assert_contains(&proxies(&listener(&service)), &[&expected]);
    }
}

#[test]
fn conditions_keep_their_meaning() {
    for (lines, keys) in [
        (r#"URL ".*\.(css|js)$""#, r"path_regex=.*\\.(css|js)$"),
        ("URL \"^/Shop\"\nIgnoreCase 1", "path_regex=(?i)^/Shop"),
        ("Path -beg \"/a.b\"", "path=/a.b"),
        ("Path -exact \"/a\"", "path_regex=^/a$"),
        (r#"HeadRequire "^Host:[ \t]*www""#, "header_regex={ Host = ^www }"),
        ("Host -beg \"img.\"", r"header_regex={ Host = ^img\\. }"),
        ("Match OR\nHost \"a.example\"\nHost \"b.example\"\nEnd", "host=[a.example, b.example]"),
    ] {
        let all = proxies(&listener(&format!("Service\n{lines}\n{BACKEND}End\n")));
        assert_contains(&all, &[&format!("route: {keys} timeout=15s\n")]);
    }
}

#[test]
fn unsupported_restriction_drops_its_whole_service() {
    let open = format!("Service\n{}End\n", BACKEND.replace(".21", ".22"));
    for lines in [
        "HeadDeny \"X-Outside: 1\"",
        "BasicAuth \"users\"",
        "ACL\n\"10.0.0.0/8\"\nEnd",
        "Not Match OR\nHost \"a\"\nEnd",
        "Host -file \"hosts\"",
        "URL \"\\?admin=1\"",
        "HeadRequire \"X-Token: SECRET\"",
        "Disabled 1",
        "Include \"rules\"",
    ] {
        let file = listener(&format!("Service\n{lines}\n{BACKEND}End\n{open}"));
        let files = [("pound.cfg", file.as_str())];
        assert_lacks(&text_of(&files), &["172.29.0.21", "SECRET"]);
        assert_contains(
            &notes_of(&files).join("\n"),
            &["pound.cfg:5: the service at pound.cfg:4", "later routes"],
        );
    }
    let file = listener(&format!("ClientCert 2 3\n{open}"));
    assert_contains(&fault_of(&[("pound.cfg", &file)]), &["pound.cfg:4: ", "client certificates"]);
}

#[test]
fn what_the_checker_refuses_is_removed_with_its_line() {
    let bad = format!("Service\nRedirect \"nowhere\"\nEnd\nService\n{BACKEND}End\n");
    let file = listener(&bad);
    assert_eq!(
        proxies(&file).lines().skip(1).collect::<Vec<_>>(),
        ["route: timeout=15s", "server: address=172.29.0.21:81"]
    );
    assert_contains(
        &notes_of(&[("pound.cfg", &file)])[0],
        &["pound.cfg:4: the service", "`kodo check` refuses"],
    );
}

#[test]
fn included_files_and_named_backends() {
    let main = "Backend \"app\"\nAddress app.example.net\nPort 81\nEnd\n".to_owned()
        + &listener("Include \"/etc/pound/site\"\nInclude \"/etc/pound/gone\"\n");
    let text = text_of(&[("pound.cfg", &main), ("d/site", "Service\nUseBackend \"app\"\nEnd\n")]);
    assert_contains(
        &text,
        &[
            ":81\"   # REPLACE: the address of the server app.example.net",
            "pound.cfg:9: Include /etc/pound/gone",
        ],
    );
    let circle =
        [("pound.cfg", "Include \"a\"\n"), ("a", "Include \"b\"\n"), ("b", "Include \"a\"\n")];
    assert_contains(&fault_of(&circle), &["nested blocks or files"]);
    assert_contains(
        &fault_of(&[("p", "ListenHTTP\nService\nEnd\n")]),
        &["p:1: the block `ListenHTTP` is not closed"],
    );
    assert_contains(
        &fault_of(&[("p", "ListenHTTP\nEnd\nEnd\n")]),
        &["p:3: this `End` closes no block"],
    );
}
