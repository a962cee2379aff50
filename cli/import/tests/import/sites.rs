//! keepalived in front of a server whose own configuration is carried over.

use kodo_import::Known;

use crate::{Files, cluster_of, has, lacks, made, notes_of, sources, tables, text_of};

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
    let all = made(&sources(files), &Known::default()).expect("a cluster file").0.files;
    String::from_utf8(all.into_iter().find(|it| it.path == path).expect(path).bytes).expect("text")
}

#[test]
fn haproxy_keeps_every_line_that_works_on_a_node() {
    let files = [("keepalived.conf", &*keepalived("haproxy")), ("haproxy.cfg", HAPROXY)];
    let text = carried(&files, "haproxy-files/etc/haproxy/haproxy.cfg");
    let changed = Vec::from_iter(HAPROXY.lines().zip(text.lines()).filter(|(old, new)| old != new));
    assert_eq!(
        Vec::from_iter(changed.iter().map(|it| it.0.trim())),
        ["chroot /var/empty", "user lb", "daemon"]
    );
    assert!(
        changed.iter().all(|(old, new)| new.starts_with("  # kodo: ") && new.ends_with(old.trim()))
    );
    assert_eq!([HAPROXY, &text].map(|it| kodo_import::unfit_haproxy_lines(it).len()), [3, 0]);
    has(
        &tables(&text_of(&files), "service").concat(),
        &["recipe=haproxy", "other_ports=[80, 3306]", "mode=everywhere", "interval=3s", "fall=4"],
    );
}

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
    has(
        &carried(&files, "nginx-files/etc/nginx/nginx.conf"),
        &["was: user web;", "proxy_pass http://10.4.0.31;"],
    );
    has(&notes_of(&files)[0], &["more/*.conf"]);
}

#[test]
fn a_missing_certificate_is_the_first_loss() {
    let nginx = NGINX.replace("8080;", "443 ssl; ssl_certificate /etc/ssl/portal.crt;");
    has(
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
    has(
        &notes_of(&files[..1])[0],
        &["unbound is not imported, so nothing answers at 10.4.0.9: pass unbound.conf too"],
    );
    has(&warnings(&text_of(&files[..1])), &["nothing answers clients at this VIP"]);
    lacks(&warnings(&text_of(&files)), &["nothing answers"]);
    let own = text_of(&files)
        .replace("recipe = \"unbound\"", "debian = [\"unbound\"]\ncommand = \"/usr/sbin/unbound\"");
    lacks(
        &warnings(&own.replace("[service.probe]", "[service.probe]\nkind = \"dns\"")),
        &["nothing answers"],
    );
}

fn warnings(text: &str) -> String {
    kodo_config::Cluster::parse("cluster.toml", text, &crate::passwords)
        .expect("accepted")
        .notes
        .iter()
        .map(ToString::to_string)
        .collect()
}
