//! Each feature of `[[proxy]]`, with the real HAProxy and curl.

mod acme;
mod databases;
mod site;
mod tcp;

use site::{Site, eventually, servers};

/// A `[[proxy.route]]` table with these keys, and a server for each letter of `names`.
fn route(keys: &str, names: &str) -> String {
    format!("[[proxy.route]]\n{keys}\n{}", servers(names))
}

#[track_caller]
fn assert_has_line(answer: &str, line: &str) {
    assert!(answer.lines().any(|own| own == line), "no {line:?} in\n{answer}");
}

#[test]
#[ignore = "needs HAProxy"]
fn the_first_matching_route_is_used() {
    let site = Site::with(
        &[
            route("host = [\"img.test\", \"cdn.test\"]\npath = \"/deep\"", "c"),
            route("host = [\"img.test\", \"cdn.test\"]", "a"),
            route(r"path_regex = '\.(png|jpg)$'", "b"),
            route("path = \"/api\"\nheader_regex = { X-Version = '^beta, \\d' }", "c"),
        ]
        .concat(),
    );
    assert_eq!(site.answered_by("http://CDN.test:81/x.png", &[]), "a");
    assert_eq!(site.answered_by("http://img.test/deep/x", &[]), "c");
    assert_eq!(site.answered_by("/x.png?y", &[]), "b");
    assert_eq!(site.answered_by("/api/1", &["-H", "X-Version: BETA, 2"]), "c");
    assert_eq!(site.answered_by("/api/1", &[]), "503");
    assert_eq!(site.answered_by("http://ximg.test/xpng", &[]), "503");
}

#[test]
#[ignore = "needs HAProxy"]
fn redirects_keep_the_path_unless_they_have_one() {
    let site = Site::with(
        &[
            route("path = \"/a\"\nredirect = \"https\"", ""),
            route("path = \"/b\"\nredirect = \"https://new.test\"\nstatus = 308", ""),
            route("redirect = \"https://new.test/50%25?$HOME#top\"", ""),
        ]
        .concat(),
    );
    assert_has_line(&site.curl("/a?q=1", &[]), "location: https://shop.test/a?q=1");
    assert_has_line(&site.curl("/b?q=1", &[]), "location: https://new.test/b?q=1");
    assert_has_line(&site.curl("/c", &[]), "location: https://new.test/50%25?$HOME#top");
    assert_eq!([site.answered_by("/a", &[]), site.answered_by("/b", &[])], ["302", "308"]);
}

#[test]
#[ignore = "needs HAProxy"]
fn headers_are_set_and_removed_and_their_text_stays_text() {
    let text = r#"a "b" 'c' #d $HOME ${KODO_NODE} %[src] \n é"#;
    let site = Site::with(&format!(
        "remove_headers = [\"X-Admin\"]\nset_headers = {{ X-Site = '''{text}''' }}\n\
         set_response_headers = {{ X-Note = '''{text}''' }}\n{}",
        route("", "a")
    ));
    let forged = ["-H", "X-Admin: 1", "-H", "X-Forwarded-For: 10.9.9.9", "-H", "X-Site: x"];
    let answer = site.curl("/", &[&forged[..], &["--interface", "127.0.0.77"]].concat());
    assert!(!answer.contains("x-admin") && !answer.contains("10.9.9.9"), "{answer}");
    for line in [
        &format!("x-site: {text}"),
        &format!("x-note: {text}"),
        "x-forwarded-for: 127.0.0.77",
        "x-forwarded-proto: http",
        "x-forwarded-host: shop.test",
        "x-forwarded-port: 8000",
    ] {
        assert_has_line(&answer, line);
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn every_text_is_refused_or_accepted_by_haproxy() {
    let site = Site::new();
    let mut accepted = 0;
    for text in [
        r#"a\"b"#, "a'b", "a#b", "$a", "${a}", "a\\nb", "a\\rb", "a b", "%[a", "a\\\\", "-a",
        "a)b", "a,b", "", "{",
    ] {
        for (listener, keys, check) in [
            ("set_headers = { X-A = \"@\" }", "", ""),
            ("set_response_headers = { \"@\" = \"a\" }", "", ""),
            ("remove_headers = [\"@\"]", "", ""),
            ("methods = [\"@\"]", "", ""),
            ("", "host = \"@\"", ""),
            ("", "path = \"/@\"", ""),
            ("", "path_regex = \"@\"", ""),
            ("", "header_regex = { X-A = \"@\" }", ""),
            ("", "header_regex = { \"@\" = \"a\" }", ""),
            ("", "sticky = \"1min\"\nsticky_by = \"cookie @\"", ""),
            ("", "sticky = \"1min\"\nsticky_by = \"parameter @\"", ""),
            ("", "", "path = \"/@\""),
            ("", "", "body = \"@\""),
            ("", "", "kind = \"https\"\nhost = \"@\""),
        ] {
            let rest = format!("{listener}\n{}[proxy.route.probe]\n{check}\n", route(keys, "a"));
            accepted += usize::from(site.generate(&rest.replace('@', text)).is_ok());
        }
        let redirect = route(&format!("redirect = \"https://a.test/{text}\""), "");
        accepted += usize::from(site.generate(&redirect).is_ok());
    }
    assert!(accepted > 60, "{accepted}");
}

#[test]
#[ignore = "needs HAProxy"]
fn a_location_that_names_a_server_leads_to_the_proxy() {
    let mut site = Site::new();
    site.certificate("shop.test");
    site.start(&format!("certificates = [\"shop.test.pem\"]\n{}", route("", "a")));
    for (sent, got) in [
        (format!("http://{}97:8080/x?y", site.net).as_str(), "https://shop.test/x?y"),
        ("http://shop.test:8080/x", "https://shop.test/x"),
        ("http://shop.test/x", "https://shop.test/x"),
        ("http://other.test/x", "http://other.test/x"),
        ("http://shop.test:9/x", "http://shop.test:9/x"),
    ] {
        let options = ["-k", "-H", &format!("X-Answer: Location: {sent}")];
        assert_has_line(&site.curl("https://shop.test/", &options), &format!("location: {got}"));
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn each_name_gets_its_certificate_and_http2() {
    let mut site = Site::new();
    site.certificate("one.test");
    site.certificate("two.test");
    site.start(&format!("certificates = [\"one.test.pem\", \"two.test.pem\"]\n{}", route("", "a")));
    for name in ["one.test", "two.test"] {
        let answer = site.curl(&format!("https://{name}/"), &["--cacert", &format!("{name}.pem")]);
        assert!(answer.starts_with("HTTP/2 200"), "{answer}");
        assert_has_line(&answer, "x-forwarded-proto: https");
    }
    assert!(
        site.curl("https://two.test/", &["--cacert", "one.test.pem"]).starts_with("curl: (60)")
    );
}

#[test]
#[ignore = "needs HAProxy"]
fn a_certificate_with_another_key_is_refused() {
    let site = Site::new();
    let part = |name: &str, label: &str| {
        site.certificate(name);
        let pem = std::fs::read_to_string(site.home.path().join(format!("{name}.pem"))).unwrap();
        format!(
            "-----BEGIN {}",
            pem.split("-----BEGIN ").find(|block| block.starts_with(label)).unwrap()
        )
    };
    std::fs::write(site.home.path().join("x.pem"), part("a", "CERT") + &part("b", "PRIVATE"))
        .unwrap();
    let why =
        site.generate(&format!("certificates = [\"x.pem\"]\n{}", route("", "a"))).unwrap_err();
    assert!(why.contains("does not belong"), "{why}");
}

#[test]
#[ignore = "needs HAProxy"]
fn weights_health_checks_and_the_emergency_server() {
    let site = Site::with(&format!(
        "{}weight = 3\n{}[proxy.route.probe]\npath = \"/health\"\nhost = \"in.test\"\nbody = \"in.test\"\ninterval = \"100ms\"\n",
        route("emergency = \"192.168.0.99:8080\"", "a"),
        servers("b"),
    ));
    let round = || (0..8).map(|_| site.answered_by("/", &[])).collect::<String>();
    assert_eq!(round().matches('a').count(), 6);
    for (unhealthy, left) in [(vec!['a'], "b"), (vec!['a', 'b'], "c"), (vec!['b'], "a")] {
        *site.unhealthy.lock().unwrap() = unhealthy;
        eventually(left, || round() == left.repeat(8));
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn sticky_client_uses_an_emergency_server_without_a_health_page_and_then_returns() {
    let keys = "emergency = \"192.168.0.99:8080\"\nsticky = \"20min\"";
    let probe = "[proxy.route.probe]\npath = \"/health\"\ninterval = \"100ms\"\n";
    let site = Site::with(&(route(keys, "a") + probe));
    for (unhealthy, server) in [(vec!['a', 'c'], "c"), (vec!['c'], "a")] {
        *site.unhealthy.lock().unwrap() = unhealthy;
        eventually(server, || site.answered_by("/", &[]) == server);
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn max_body_holds_for_a_streamed_http2_upload() {
    let mut site = Site::new();
    site.certificate("shop.test");
    site.start(&format!(
        "certificates = [\"shop.test.pem\"]\nmax_body = \"1K\"\n{}",
        route("", "a")
    ));
    let who =
        |options: &[&str]| site.answered_by("https://shop.test/", &[&["-k"], options].concat());
    assert_eq!([who(&[]), who(&["-d", "small"])], ["a", "a"]);
    assert_eq!(who(&["-d", &"x".repeat(5000), "-H", "Content-Length:"]), "411");
}

#[test]
#[ignore = "needs HAProxy"]
fn tls_server_gets_the_name_that_the_client_asked_for() {
    let mut site = Site::new();
    site.certificate("shop.test");
    // The second listener stands for a server that requires SNI, and has no certificate for other
    // names.
    let rest = format!(
        "[[proxy.route]]\nserver = [{{ address = \"192.168.0.10:8443\", tls = true }}]\n\
         [[proxy]]\nname = \"inner\"\nvip = \"public\"\nport = 8443\ncertificates = [\"shop.test.pem\"]\n{}",
        route("", "a")
    );
    site.generate(&rest).unwrap();
    let path = site.home.path().join("haproxy.cfg");
    let text = std::fs::read_to_string(&path).unwrap().replace(" alpn ", " strict-sni alpn ");
    std::fs::write(path, text.replace(" check inter", " no-check inter")).unwrap();
    site.launch();
    assert_eq!(
        [site.answered_by("http://shop.test:81/", &[]), site.answered_by("http://x.test/", &[])],
        ["a", "503"]
    );
}

#[test]
#[ignore = "needs HAProxy"]
fn each_kind_of_affinity_keeps_a_client_on_its_server() {
    for (by, url, option) in [
        ("address", "/", "--interface 127.0.0.@"),
        ("cookie ID", "/", "-b ID=@"),
        ("header X-Id", "/", "-H X-Id:@"),
        ("parameter id", "/?x=1&id=@", "-s"),
        ("path-parameter", "/x;id=@", "-s"),
        ("login", "/", "-u user@:secret"),
    ] {
        let site = Site::with(&route(&format!("sticky = \"1min\"\nsticky_by = \"{by}\""), "ab"));
        let visit = |client: &str| {
            let option = option.replace('@', client);
            site.answered_by(&url.replace('@', client), &option.split(' ').collect::<Vec<_>>())
        };
        assert_eq!(["7", "7", "8", "8", "7", "7"].map(visit).concat(), "aabbaa", "{by}");
    }
}

#[test]
#[ignore = "needs HAProxy"]
fn a_cookie_is_learned_from_the_server_that_sets_it() {
    let site = Site::with(&route("sticky = \"1min\"\nsticky_by = \"cookie ID\"", "ab"));
    let first = site.answered_by("/", &["-H", "X-Answer: Set-Cookie: ID=42; Path=/"]);
    assert_eq!(site.answered_by("/", &["-b", "ID=42"]), first);
    assert_ne!(site.answered_by("/", &[]), first);
}

#[test]
#[ignore = "needs HAProxy"]
fn limits_timeouts_and_strict_checks() {
    let site = Site::with(&format!(
        "methods = [\"GET\", \"POST\"]\nmax_body = \"1K\"\nmax_url = 40\nclient_timeout = \"2s\"\n{}{}",
        route("path = \"/silent\"\ntimeout = \"200ms\"", "a"),
        route("", "a")
    ));
    assert_eq!(site.answered_by("/", &["-X", "DELETE"]), "501");
    assert_eq!(site.answered_by("/", &["-d", &"x".repeat(1024)]), "a");
    assert_eq!(site.answered_by("/", &["-d", &"x".repeat(1025)]), "413");
    assert_eq!(site.answered_by("/", &["-d", "x", "-H", "Transfer-Encoding: chunked"]), "411");
    assert_eq!(site.answered_by(&format!("/{}", "x".repeat(39)), &[]), "a");
    assert_eq!(site.answered_by(&format!("/?{}", "x".repeat(39)), &[]), "414");
    assert_eq!(site.answered_by("/silent", &[]), "504");
    assert_eq!(site.raw_status("GET / HTTP/1.1\r\nHost: a\r\n"), "408");
    for head in
        ["", "Host: a\r\nA B: c\r\n", "Host: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n"]
    {
        assert_eq!(site.raw_status(&format!("POST / HTTP/1.1\r\n{head}\r\n")), "400", "{head}");
    }
    assert_eq!(site.raw_status("GET / HTTP/1.0\r\n\r\n"), "200");
}
