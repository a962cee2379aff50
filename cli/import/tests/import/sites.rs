//! keepalived in front of a server whose own configuration is carried over.

use std::process::Command;

use kodo_import::OperatorAdditions;

use crate::{
    Files, assert_contains, assert_lacks, cluster_of, import_and_check, notes_of, sources, tables,
    text_of,
};

fn keepalived(program: &str) -> String {
    format!(
        "vrrp_script alive {{\n script \"pidof {program}\"\n interval 3\n fall 4\n}}\nvrrp_instance edge {{\n interface eth0\n virtual_ipaddress {{\n 10.4.0.9/24\n }}\n track_script {{\n alive\n }}\n}}\n"
    )
}

const HAPROXY: &str = "global
  maxconn 40000
  chroot /var/empty
  user lb
  daemon
defaults
  timeout server 75s
listen galera
  bind 10.4.0.9:3306
  option httpchk
  server one 10.4.0.21:3306 check port 9200 weight 4
  server two 10.4.0.22:3306 check port 9200 backup
  server three 10.4.0.23:3306 check port 9200 backup
frontend portal
  mode http
  bind *:80
  use_backend app if { path_beg /app/ }
backend app
  mode http
  balance source
  server app 10.4.0.31:8443 check check-ssl verify none
";
const NGINX: &str = "user web;\nevents {}\nhttp {\n server {\n  listen 8080;\n  location / { proxy_pass http://10.4.0.31; }\n }\n}\n";

/// The text of a file that is carried over.
fn carried(files: Files<'_>, path: &str) -> String {
    let all = import_and_check(&sources(files), &OperatorAdditions::default())
        .expect("a cluster file")
        .0
        .files;
    String::from_utf8(all.into_iter().find(|file| file.path == path).expect(path).bytes)
        .expect("text")
}

#[test]
fn haproxy_keeps_every_line_that_works_on_a_node() {
    let files = [("keepalived.conf", &*keepalived("haproxy")), ("haproxy.cfg", HAPROXY)];
    let text = carried(&files, "haproxy-files/etc/haproxy/haproxy.cfg");
    let changed: Vec<_> =
        HAPROXY.lines().zip(text.lines()).filter(|(old, new)| old != new).collect();
    assert_eq!(
        changed.iter().map(|change| change.0.trim()).collect::<Vec<_>>(),
        ["chroot /var/empty", "user lb", "daemon"]
    );
    assert!(
        changed.iter().all(|(old, new)| new.starts_with("  # kodo: ") && new.ends_with(old.trim()))
    );
    assert_eq!(
        [HAPROXY, &text].map(|source| kodo_import::unfit_haproxy_lines(source).len()),
        [3, 0]
    );
    let service = tables(&text_of(&files), "service").concat();
    assert_contains(&service, &["recipe=haproxy", "other_ports=[80, 3306]", "mode=everywhere"]);
    assert_contains(&service, &["interval=3s", "fall=4", "open_files=1048576"]);
}

/// One service runs on every node, and each of the two VIPs is colocated with it.
#[test]
fn one_server_behind_two_instances_is_a_clone() {
    let two = keepalived("nginx")
        + "vrrp_instance other {\n interface eth0\n virtual_ipaddress {\n 10.4.0.10/24\n }\n}\n";
    assert_eq!(
        cluster_of(&[("keepalived.conf", &two), ("nginx.conf", NGINX)]).colocations.len(),
        2
    );
}

#[test]
fn nginx_is_not_taken_for_an_include_of_keepalived() {
    let files = [
        ("keepalived.conf", &*(keepalived("nginx") + "include /etc/keepalived/more/*.conf\n")),
        ("nginx.conf", NGINX),
    ];
    assert_contains(
        &carried(&files, "nginx-files/etc/nginx/nginx.conf"),
        &["was: user web;", "proxy_pass http://10.4.0.31;"],
    );
    assert_contains(&notes_of(&files)[0], &["more/*.conf"]);
}

#[test]
fn a_missing_certificate_is_the_first_loss() {
    let nginx = NGINX.replace("8080;", "443 ssl; ssl_certificate /etc/ssl/portal.crt;");
    assert_contains(
        &notes_of(&[("nginx.conf", &nginx)])[0],
        &["nginx.conf:5: /etc/ssl/portal.crt: it was not found"],
    );
}

#[test]
fn a_watched_program_is_imported_or_is_the_first_loss() {
    let files = [
        ("keepalived.conf", &*keepalived("unbound")),
        ("unbound.conf", "server:\n  interface: 10.4.0.9\n"),
    ];
    assert_contains(
        &notes_of(&files[..1])[0],
        &["unbound is not imported, so nothing answers at 10.4.0.9: pass unbound.conf too"],
    );
    assert_contains(&warnings(&text_of(&files[..1])), &["nothing answers clients at this VIP"]);
    assert_lacks(&warnings(&text_of(&files)), &["nothing answers"]);
    let own = text_of(&files)
        .replace("recipe = \"unbound\"", "debian = [\"unbound\"]\ncommand = \"/usr/sbin/unbound\"");
    assert_lacks(
        &warnings(&own.replace("[service.probe]", "[service.probe]\nkind = \"dns\"")),
        &["nothing answers"],
    );
}

#[test]
#[ignore = "needs HAProxy"]
fn obsolete_haproxy_syntax_is_rewritten_so_that_haproxy_starts() {
    let old = "defaults\n mode http\n contimeout 4000\n clitimeout 9s\n srvtimeout 9s\n redispatch\n option forceclose\n\
               listen shop 0.0.0.0:80,:81\n bind-process 1\n block if { path_beg /admin }\n reqadd X-Share:\\ 5%\\ off\n rspidel ^Server:.*$\n\
               option httpchk HEAD / HTTP/1.1\\r\\nHost:\\ shop\n server one 10.4.0.31:8000 check\n";
    let files = [("keepalived.conf", &*keepalived("haproxy")), ("haproxy.cfg", old)];
    let new = carried(&files, "haproxy-files/etc/haproxy/haproxy.cfg");
    assert_contains(
        &new,
        &[
            "listen shop\n    bind 0.0.0.0:80,:81 ",
            "timeout connect 4000",
            "add-header X-Share '5%% off'",
            "del-header Server",
            "hdr Host 'shop'",
        ],
    );
    assert_contains(&text_of(&files), &["other_ports = [80, 81]"]);
    assert_lacks(&text_of(&files), &["# What the new"]);
    let unknown = format!("{old} reqirep ^Host:.* Host:\\ shop\n");
    assert_contains(
        &notes_of(&[files[0], ("haproxy.cfg", &unknown)]).concat(),
        &["haproxy.cfg:15: reqirep: "],
    );

    // These would run in another order than before.
    let unordered = format!("{old} reqidel ^X-Share:\n");
    assert_contains(
        &notes_of(&[files[0], ("haproxy.cfg", &unordered)])[..3].concat(),
        &["block: ", "reqadd: ", "reqidel: "],
    );

    let accepts = |text: &str| {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, text).expect("written");
        let checked =
            Command::new("/usr/sbin/haproxy").args(["-c", "-f"]).arg(file.path()).output();
        Some(checked.ok()?.status.success())
    };
    match accepts(old).zip(accepts(&new)) {
        Some(verdicts) => assert_eq!(verdicts, (false, true), "{new}"),
        None => kodo_tests_support::skip::skip("needs HAProxy"),
    }
}

#[test]
fn nginx_directives_are_rewritten_or_reported() {
    let with = |line: &str| NGINX.replace("8080;", &format!("8080;\n{line}"));
    let text = carried(&[("nginx.conf", &with("ssl on;"))], "nginx-files/etc/nginx/nginx.conf");
    assert_contains(&text, &["listen 8080 ssl;", "# kodo: obsolete syntax; was: ssl on;"]);
    for (line, name) in [
        ("vhost_traffic_status on;", "vhost_traffic_status: "),
        ("proxy_request_buffering on;", "16 MB"),
    ] {
        assert_contains(&notes_of(&[("nginx.conf", &with(line))])[0], &["nginx.conf:6: ", name]);
    }
    assert_contains(
        &text_of(&[("nginx.conf", &with("sticky cookie a;"))]),
        &["\"nginx-files\"   # REPLACE"],
    );
}

#[test]
fn nginx_passes_bodies_on_without_files() {
    let path = "nginx-files/etc/nginx/nginx.conf";
    assert_contains(
        &carried(&[("nginx.conf", NGINX)], path),
        &["proxy_request_buffering off;", "proxy_max_temp_file_size 0;", "proxy_http_version 1.1;"],
    );
    // nginx refuses a directive that stands twice.
    let own = NGINX.replace("http {", "http { proxy_http_version 1.1;");
    assert_eq!(carried(&[("nginx.conf", &own)], path).matches("proxy_http_version").count(), 1);
}

#[test]
fn a_site_file_alone_gets_a_configuration_around_it() {
    let site = (
        "shop.example",
        "server {\n listen 8080;\n location / { proxy_pass http://10.4.0.31; }\n}\n",
    );
    assert_contains(
        &carried(&[site], "nginx-files/etc/nginx/nginx.conf"),
        &["include /etc/nginx/sites-enabled/shop.example;"],
    );
    assert_eq!(carried(&[site], "nginx-files/etc/nginx/sites-enabled/shop.example"), site.1);
    assert_contains(&text_of(&[site]), &["other_ports = [8080]"]);
    assert_contains(
        &notes_of(&[site, ("nginx.conf", NGINX)])[0],
        &["shop.example:1: this file: no `include`"],
    );
}

#[test]
fn port_ranges_and_udp_listeners_reach_the_filter() {
    let nginx = "events {}\nstream {\n server { listen 514 udp; listen 7000-7002; listen 40000-41000; proxy_pass 10.4.0.31:514; }\n}\n";
    let rules = "*filter\n:INPUT ACCEPT [0:0]\nCOMMIT\n";
    let text = text_of(&[
        ("keepalived.conf", &keepalived("nginx")),
        ("nginx.conf", nginx),
        ("rules.v4", rules),
    ]);
    assert_contains(&text, &["other_ports = [7000, 7001, 7002]"]);
    assert_eq!(
        tables(&text, "filter")[1..],
        ["allow: from=[0.0.0.0/0] udp=[514]", "allow: from=[0.0.0.0/0] tcp=[40000-41000]"]
    );
}

#[test]
fn the_old_firewall_still_limits_a_servers_ports() {
    let rules = "*filter\n:INPUT DROP [0:0]\n-A INPUT -s 10.0.0.0/8 -p tcp --dport 3306 -j ACCEPT\nCOMMIT\n";
    let files = [
        ("keepalived.conf", &*keepalived("haproxy")),
        ("haproxy.cfg", HAPROXY),
        ("rules.v4", rules),
    ];
    assert_eq!(
        tables(&text_of(&files), "filter")[1..],
        [
            "allow: from=[10.0.0.0/8] tcp=[3306]",
            "deny: from=[0.0.0.0/0] tcp=[3306]",
            "deny: from=[0.0.0.0/0] tcp=[80]"
        ]
    );
    assert_contains(
        &notes_of(&files).concat(),
        &["TCP port 80: no imported rule lets its clients in"],
    );
}

#[test]
fn truncated_nginx_file_is_reported_first() {
    assert_contains(
        &notes_of(&[("nginx.conf", &NGINX[..NGINX.len() - 5])])[0],
        &["its braces do not match"],
    );
}

#[test]
fn lost_acme_renewal_is_reported_first() {
    let nginx = NGINX
        .replace("8080;", "443 ssl; ssl_certificate /etc/letsencrypt/live/shop/fullchain.pem;");
    let notes = notes_of(&[("nginx.conf", &nginx), ("fullchain.pem", "a certificate\n")]);
    assert_contains(&notes[0], &["fullchain.pem: nothing renews", "`acme`"]);
}

#[test]
fn server_on_an_old_machine_is_reported_first() {
    let pair = keepalived("haproxy").replace(
        " track_script",
        " unicast_src_ip 10.4.0.21\n unicast_peer {\n 10.4.0.22\n }\n track_script",
    );
    let notes = notes_of(&[("keepalived.conf", &pair), ("haproxy.cfg", HAPROXY)]);
    for (note, address) in notes.iter().zip(["10.4.0.21", "10.4.0.22"]) {
        assert_contains(
            note,
            &[&format!("the server {address}:3306: it ran on one of the old machines")],
        );
    }
    assert_lacks(&notes.concat(), &["the server 10.4.0.23"]);
}

/// The checker's warnings on a cluster file.
fn warnings(text: &str) -> String {
    kodo_config::Cluster::parse("cluster.toml", text, &crate::passwords)
        .expect("accepted")
        .notes
        .iter()
        .map(ToString::to_string)
        .collect()
}
