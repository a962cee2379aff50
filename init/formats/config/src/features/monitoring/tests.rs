//! The tables of this directory, from the text of a cluster file.

use super::*;
use crate::shared::secrets::FileKind;

const BASE: &str = include_str!("../../../../../../image/examples/web.toml");
const HOOK: &str = "[[webhook]]\nurl_file = \"secret\"\n";
const MAIL: &str =
    "[[mail]]\nhost = \"192.0.2.1\"\nfrom = \"a@example.org\"\nto = [\"b@example.org\"]\n";
const TRAP: &str = "[[snmp.trap]]\nhost = \"192.0.2.1\"\n";
const USER: &str = "[[snmp.user]]\nname = \"u\"\npassword_file = \"secret\"\n";

/// Every file that the tables name contains `secret`.
fn parse(tables: &str, secret: &str) -> Result<Cluster, String> {
    let load = |kind, _: &str| match kind {
        FileKind::Sealed => Ok(secret.to_owned()),
        _ => Err("no such file".to_owned().into()),
    };
    let cluster = Cluster::parse("web.toml", &format!("{BASE}\n{tables}"), &load);
    cluster.map_err(|errors| errors.iter().map(ToString::to_string).collect())
}

#[test]
fn defaults_and_channel_names() {
    let tables =
        format!("{USER}{TRAP}user = \"u\"\n[[syslog]]\nhost = \"::1\"\n{HOOK}{MAIL}{MAIL}");
    let monitoring = parse(&tables, "https://192.0.2.1/s3cret\n").unwrap().monitoring;
    assert_eq!(monitoring.channels(), ["trap-1", "syslog-1", "webhook-1", "mail-1", "mail-2"]);
    assert_eq!(monitoring.syslog[0].server.to_string(), "[::1]:514");
    assert_eq!((monitoring.mail[0].server.port, monitoring.mail[0].tls), (587, MailTls::StartTls));
    assert!(monitoring.traps()[0].inform);
    assert!(!format!("{monitoring:?}").contains("s3cret"));
}

#[test]
fn urls_are_split() {
    for (url, server, path) in [
        ("https://192.0.2.1", "192.0.2.1:443", "/"),
        ("http://[2001:db8::1]/a?b=c:d#e", "[2001:db8::1]:80", "/a?b=c:d"),
        ("http://[2001:db8::1]:81?x", "[2001:db8::1]:81", "/?x"),
    ] {
        let hook = parse(HOOK, url).unwrap().monitoring.webhooks.remove(0);
        assert_eq!((&*hook.server.to_string(), hook.path.expose()), (server, path));
    }
}

#[test]
fn mistakes_are_explained_without_the_secret() {
    let with = |table: &str, keys: &str| format!("{table}{keys}\n");
    let hook = || HOOK.to_owned();
    for (tables, secret, message) in [
        (hook(), "ftp://192.0.2.1/s3cret", "does not begin with"),
        (hook(), "http://192.0.2.1/s3cret HTTP/1.1", "contains a space"),
        (hook(), "http://u:s3cret@192.0.2.1/", "in clear text"),
        (hook(), "http://192.0.2.1:s3cret/", "its port"),
        (hook(), "http://192.0.2.256/s3cret", "its host"),
        (hook(), "http://hooks.example.org/s3cret", "cannot resolve"),
        (hook(), "http://192.0.2.1/\ns3cret", "several lines"),
        (HOOK.repeat(5), "http://192.0.2.1/", "keep 4"),
        (with(HOOK, "name = \"a\"").repeat(2), "http://192.0.2.1/", "two channels"),
        (with(HOOK, "ca_file = \"ca\""), "http://192.0.2.1/", "without TLS"),
        (with(MAIL, "ca_file = \"ca\""), "s3cret", "not a file of certificates"),
        (with(MAIL, "user = \"u\""), "", "needs `user` and `password_file`"),
        (with(MAIL, "user = \"u\"\npassword_file = \"p\"\ntls = \"none\""), "s3cret", "clear text"),
        (MAIL.replace("b@example.org", "b@example.org\\nBcc: c"), "", "not a mail address"),
        (MAIL.replace("\"b@example.org\"", ""), "", "0 recipients"),
        ("[snmp]\n".to_owned(), "", "no reader"),
        (USER.to_owned(), "s3cret", "too short"),
        (USER.repeat(2), "s3cret s3cret", "two SNMP users"),
        (TRAP.to_owned(), "", "do not fit SNMPv2c"),
        (with(TRAP, "user = \"u\""), "", "no SNMP user"),
        (
            with(TRAP, "version = \"1\"\ncommunity_file = \"c\"\ninform = true"),
            "s3cret",
            "no informs",
        ),
    ] {
        let errors = parse(&tables, secret).map(drop).expect_err(message);
        assert!(errors.contains(message) && !errors.contains("s3cret"), "{message}: {errors}");
    }
}

#[test]
fn changed_secret_is_listed_and_not_shown() {
    let [old, new] =
        ["s3cret", "n3w"].map(|secret| parse(HOOK, &format!("http://192.0.2.1/{secret}")).unwrap());
    let changes: Vec<String> = new.changes(&old).iter().map(ToString::to_string).collect();
    let hook = "webhook-1 (http://192.0.2.1:80, json)";
    let expected =
        format!("monitoring: webhooks: {hook} -> {hook} with another secret or authority");
    assert_eq!(changes, [expected]);
    assert!(new.changes(&new).is_empty());
}
