//! Sound and broken files with Debian's own programs.

use std::path::Path;

use super::*;
use crate::apt::Repository;
use crate::cache::{Cache, make_directory, write};
use crate::progress::NoProgress;
use crate::{plan, tools};

const GATEWAY: &str = include_str!("../../examples/gateway.toml");
/// A text of the example, and its replacement that adds name and time servers.
const ADD_DNS: (&str, &str) =
    ("[cluster]\n", "[cluster]\ndns = [\"10.0.0.1\"]\nntp = [\"10.0.0.1\"]\n");
const SHOP: &str = r#"
[[proxy]]
name = "mail"
vip = "outside"
protocol = "tcp"
port = 25
route = [{ server = [{ address = "192.168.20.5:25" }] }]

[[proxy]]  # the shop
name = "shop"
vip = "outside"
acme = ["shop.example.org"]
route = [{ server = [{ address = "192.168.20.5:80" }] }]
"#;

fn repository(plan: &Plan) -> Repository {
    Repository::new(&Cache::user().expect("a cache"), plan.image.suite, None)
}

fn load(home: &Path, text: String) -> Plan {
    plan::load_text(&home.join("cluster.toml"), text).unwrap_or_else(|error| panic!("{error}")).0
}

/// Tests the roots of a plan. `None`, and a skipped test, if this host forbids that.
fn verdict(plan: &Plan, roots: &[root::BuiltRoot]) -> Option<Result<Vec<String>, String>> {
    let verdict = run(plan, roots, None, &mut NoProgress).map_err(|error| error.to_string());
    if verdict.iter().flatten().any(|untested| untested.contains("user namespace")) {
        kodo_tests_support::skip::skip("needs user namespaces");
        return None;
    }
    Some(verdict)
}

/// The verdict on a recipe's service with this file of its own.
fn check_own_file(
    recipe: &str,
    path: &str,
    content: &str,
    dns: bool,
) -> Option<Result<Vec<String>, String>> {
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("kept").join(path);
    make_directory(file.parent().expect("a parent")).expect("a directory");
    write(&file, content.as_bytes()).expect("a file");
    let service = format!(
        "[[service]]\nname = \"web\"\nrecipe = \"{recipe}\"\nfiles = \"kept\"\nfiles_at = \"/\"\n\
         writable = [\"/var/lib/nginx\"]\n[[group]]\nname = \"www\"\nmembers = [\"web\"]\n"
    );
    let text = if dns { GATEWAY.replace(ADD_DNS.0, ADD_DNS.1) } else { GATEWAY.to_owned() };
    let plan = load(home.path(), text + &service);
    let root = root::build(&plan.roots[0], &repository(&plan), &mut NoProgress).expect("a root");
    verdict(&plan, &[root])
}

fn nginx(server: &str) -> String {
    format!(
        "daemon off; pid /run/nginx/pid;\nevents {{}}\nhttp {{\naccess_log off;\nserver {{\n{server}\n}}\n}}\n"
    )
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn broken_file_is_refused_with_the_message_and_the_users_line() {
    let unknown = nginx("listen 80;\nhealth_probe on;");
    for (recipe, path, content, message, line) in [
        ("nginx", "etc/nginx/nginx.conf", &unknown[..], "unknown directive", "7: health_probe on;"),
        (
            "haproxy",
            "etc/haproxy/haproxy.cfg",
            "defaults\n  mode http\nlisten web :80\n  balance first\n",
            "'bind'",
            "3: listen web :80",
        ),
        (
            "apache",
            "etc/apache2/apache2.conf",
            "LoadModule mpm_event_module /usr/lib/apache2/modules/mod_mpm_event.so\nRewriteEngine on\n",
            "Invalid command",
            "2: RewriteEngine on",
        ),
        (
            "unbound",
            "etc/unbound/unbound.conf",
            "server:\n  listen: 53\n",
            "unknown keyword",
            "2: listen: 53",
        ),
    ] {
        let Some(verdict) = check_own_file(recipe, path, content, false) else { return };
        let refusal = verdict.expect_err(recipe);
        assert!(
            refusal.contains(message) && refusal.contains(&format!("/kept/{path}:{line}")),
            "{refusal}"
        );
    }
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn file_that_passes_its_check_command_and_cannot_start_is_refused() {
    let haproxy = |line| format!("global\n  maxconn 100\n  {line}\nfrontend web\n  bind :80\n");
    let module =
        |name| format!("LoadModule {name}_module /usr/lib/apache2/modules/mod_{name}.so\n");
    for (recipe, path, content, message) in [
        ("haproxy", "etc/haproxy/haproxy.cfg", haproxy("chroot /etc"), "remove `chroot`"),
        (
            "haproxy",
            "etc/haproxy/haproxy.cfg",
            haproxy("stats socket /run/haproxy/admin"),
            "UNIX socket",
        ),
        (
            "nginx",
            "etc/nginx/nginx.conf",
            nginx("listen 80;").replace("daemon off;", ""),
            "daemon off",
        ),
        (
            "apache",
            "etc/apache2/apache2.conf",
            module("mpm_event") + "ServerName web\nErrorLog /dev/stderr\n",
            "no listening",
        ),
    ] {
        let Some(verdict) = check_own_file(recipe, path, &content, false) else { return };
        let refusal = verdict.expect_err(message);
        assert!(refusal.contains(message), "{refusal}");
    }
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn interface_of_a_node_is_untested() {
    let Some(verdict) = check_own_file(
        "unbound",
        "etc/unbound/unbound.conf",
        "server:\n  interface: eth0\n",
        false,
    ) else {
        return;
    };
    assert!(verdict.expect("accepted").concat().contains("the node's network interfaces"));
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn host_names_are_untested_and_hide_no_later_error() {
    const PATH: &str = "etc/nginx/nginx.conf";
    let names = "listen 203.0.113.82:80;\nlocation /a { proxy_pass http://a.test; }\nlocation /b { proxy_pass http://b.test:81; }";
    let Some(verdict) = check_own_file("nginx", PATH, &nginx(names), true) else { return };
    assert!(verdict.expect("accepted").concat().ends_with("resolve: a.test and b.test"));
    let later = check_own_file("nginx", PATH, &nginx(&format!("{names}\nnonsense;")), true);
    assert!(later.expect("runs").expect_err("refused").contains("nginx.conf:9: nonsense;"));
    let no_dns = check_own_file("nginx", PATH, &nginx(names), false);
    assert!(no_dns.expect("runs").expect_err("refused").contains("set `dns`"));
    let servers = "global\n  maxconn 100\ndefaults\n  mode tcp\nlisten db\n  bind :80\n  server one ipv6@db.test:5432\n";
    let haproxy = check_own_file("haproxy", "etc/haproxy/haproxy.cfg", servers, true);
    assert!(haproxy.expect("runs").expect("accepted").concat().ends_with("resolve: db.test"));
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn generated_file_is_tested_in_each_state() {
    let text = GATEWAY.replace(ADD_DNS.0, ADD_DNS.1) + SHOP;
    let line = text.lines().position(|line| line.contains("# the shop")).expect("its table") + 1;
    let plan = load(Path::new(""), text);
    let sound = root::build(&plan.roots[0], &repository(&plan), &mut NoProgress).expect("a root");
    let Some(verdict_of_sound) = verdict(&plan, std::slice::from_ref(&sound)) else { return };
    assert_eq!(verdict_of_sound, Ok(Vec::new()));
    for (old, new, state) in [
        // HAProxy 3.0 loses the word with the unset variable.
        ("THUMBPRINT-none}", "THUMBPRINT}", "HAProxy on node1 refuses"),
        (" crt \"$", " cert \"$", "with the certificate of shop refuses"),
    ] {
        let mut broken = sound.clone();
        let path = "etc/haproxy/haproxy.cfg";
        let text = String::from_utf8_lossy(sound.tree.content(path).expect("the file"));
        broken.tree.file(path, 0o644, text.replace(old, new).into(), "generated");
        let refusal = verdict(&plan, &[broken]).expect("runs").expect_err(new);
        assert!(
            refusal.contains(state) && refusal.contains(&format!("cluster.toml:{line}: ")),
            "{refusal}"
        );
    }
}

#[test]
#[ignore = "needs apt and user namespaces"]
fn wrong_rule_for_nft_is_refused_with_its_line() {
    let plan = load(Path::new(""), GATEWAY.to_owned());
    let (tools, _) =
        tools::tree(&plan, &repository(&plan), &mut NoProgress).expect("built").expect("nft");
    let mut rules = plan.source.ruleset(&plan.source.nodes[0]).expect("rules");
    let allowed = rules.rules.iter_mut().find(|rule| rule.reason == "allowed").expect("a rule");
    allowed.matches += " ip sadr 10.0.0.1";
    let place = format!("cluster.toml:{}: [[filter.allow]]", allowed.line);
    match helpers::check_ruleset(&plan, &helpers::root(&tools), "node1", &rules) {
        Err(Failure::Refused(error)) => assert!(error.to_string().contains(&place), "{error}"),
        Err(Failure::Untested(why)) => kodo_tests_support::skip::skip(&why),
        Ok(remark) => panic!("accepted: {remark:?}"),
    }
}
