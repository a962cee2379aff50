//! Adapts `unbound.conf` and its includes.

use super::{CONFINED, SiteFindings, replaced};
use crate::model::names::is_in;
use crate::model::note::SourceLocation;
use crate::read::site::Protocol;
use crate::read::text::uncommented;

const FILES: &str =
    "root-hints trust-anchor-file trusted-keys-file tls-cert-bundle tls-service-key zonefile";

/// Rewrites the file at the old path `main` and its includes to work on a node, and carries over
/// the files that they name. Makes Unbound listen on loopback for the health check.
pub(super) fn adapt(site: &mut SiteFindings<'_>, main: &str) {
    let mut files = vec![main.to_owned()];
    let mut interfaces = Vec::new();
    site.port = 53;
    while let Some(path) = files.pop() {
        let (start, text) = site.tree.read(&path);
        let mut out = String::new();
        for (number, line) in (1..).zip(text.lines()) {
            let (key, value) = uncommented(line).split_once(':').unwrap_or_default();
            let place = SourceLocation { line: number, ..start.clone() };
            let value = value.trim().trim_matches(['"', '\'']);
            let mut change = None;
            match key {
                "include" | "include-toplevel" => files.extend(site.carry_over(&place, value)),
                "port" if let Ok(port @ 1..) = value.parse() => site.port = port,
                "interface" | "ip-address" => interfaces.push((place.clone(), value.to_owned())),
                "interface-automatic" if value == "yes" => {
                    interfaces.push((place.clone(), "0.0.0.0".to_owned()));
                }
                "forward-addr" | "stub-addr" => {
                    let host = value.split('#').next().unwrap_or(value);
                    let (host, port) = host.split_once('@').unwrap_or((host, "53"));
                    site.add_server(&place, &format!("{host}:{port}"));
                }
                "username" | "chroot" | "pidfile" => change = Some(("", CONFINED)),
                "logfile" | "use-syslog" => change = Some(("", "the log goes to `kodo log`")),
                "control-enable" if value == "yes" => {
                    site.draft.note_dropped(
                        &place,
                        "unbound-control",
                        "it does not run on a node: use `kodo apply` or `kodo reload`",
                    );
                    change = Some(("control-enable: no", "unbound-control does not run on a node"));
                }
                "auto-trust-anchor-file" => {
                    site.draft.note(&place, key, "the root's keys are those of Debian's dns-root-data, and change with a new image");
                    change = Some((
                        "trust-anchor-file: \"/usr/share/dns/root.key\"",
                        "the root file system is read-only",
                    ));
                }
                "tls-service-pem" if !value.is_empty() => site.carry_certificate(&place, value),
                _ if is_in(FILES, key)
                    && !value.is_empty()
                    && !value.starts_with("/usr/share/dns/") =>
                {
                    _ = site.carry_over(&place, value);
                }
                _ => {}
            }
            out += &change.map_or(line.to_owned(), |(new, why)| replaced(line, new, why));
            out.push('\n');
        }
        site.tree.write(&path, out);
    }
    let mut text = site.tree.read(main).1
        + &format!(
            "\nserver:   # kodo: {CONFINED}\n    username: \"\"\n    chroot: \"\"\n    pidfile: \"\"\n    use-syslog: no\n"
        );
    // Without `interface`, Unbound listens on loopback.
    if interfaces.is_empty() {
        interfaces.push((site.tree.read(main).0, "127.0.0.1".to_owned()));
    }
    let mut on_loopback = false;
    for (place, written) in &interfaces {
        let (host, port) = written.split_once('@').unwrap_or((written, ""));
        let port = port.parse().unwrap_or(site.port);
        on_loopback |= port == site.port && is_in("0.0.0.0 127.0.0.1 lo", host);
        site.add_listener(place, host, (port, port), Protocol::Tcp);
    }
    if !on_loopback {
        text += "    interface: 127.0.0.1   # kodo: for the node's health check\n";
    }
    site.tree.write(main, text);
}
