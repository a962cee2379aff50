//! Maps old resource agents and init scripts to recipes, and decides which of their settings may be
//! shown.

use std::net::IpAddr;

use super::reasons::reason;
use super::time::NonZeroMillis;
use crate::model::names::{is_in, is_made_of};

/// A recipe for a database on a volume.
pub(crate) struct Database {
    pub(crate) recipe: &'static str,
    pub(crate) port: u16,
    /// The environment variable with the first password of its administrator.
    pub(crate) password: &'static str,
}

pub(crate) const POSTGRESQL: Database =
    Database { recipe: "postgresql-volume", port: 5432, password: "POSTGRES_PASSWORD" };
const MARIADB: Database =
    Database { recipe: "mariadb-volume", port: 3306, password: "MARIADB_ROOT_PASSWORD" };

/// The start timeout of a database, unless the old files set one. A start may include a recovery.
pub(crate) const DATABASE_START_TIMEOUT: NonZeroMillis = NonZeroMillis(180_000);

/// The database that this recipe runs, if it runs one.
pub(crate) fn database(recipe: &str) -> Option<Database> {
    [POSTGRESQL, MARIADB].into_iter().find(|database| database.recipe == recipe)
}

/// Whether a program needs root and a server in the kernel, so that its script cannot work either.
pub(crate) fn needs_root(agent: &str) -> bool {
    let name = program_name(agent);
    (name.starts_with("nfs") || name.starts_with("iscsi") || name.starts_with("lvm"))
        && reason("agent", &name).is_some()
}

/// The recipe that runs the same program, if there is one.
pub(crate) fn recipe(agent: &str) -> Option<&'static str> {
    let is_agent = agent.starts_with("ocf:");
    Some(match program_name(agent).as_str() {
        "apache" if is_agent => "ocf-apache",
        "dummy" if is_agent => "ocf-dummy",
        "stateful" if is_agent => "ocf-stateful",
        "apache" | "apache2" | "httpd" | "httpd2" => "apache",
        "nginx" => "nginx",
        "haproxy" => "haproxy",
        "pgsql" | "postgres" => POSTGRESQL.recipe,
        "mysql" | "mysqld" | "mysql.server" | "mariadb" => MARIADB.recipe,
        // Init scripts and units may have the version in their name.
        name if name.split(['-', '@']).next() == Some("postgresql") => POSTGRESQL.recipe,
        _ => return None,
    })
}

/// The program's name: `apache` for `ocf:heartbeat:apache`, `/etc/init.d/apache` and
/// `apache.service`.
pub(crate) fn program_name(agent: &str) -> String {
    let name = agent.rsplit([':', '/']).next().unwrap_or(agent);
    name.trim_end_matches(".service").to_ascii_lowercase()
}

/// What runs a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AgentKind {
    /// An init script or a resource script.
    Script,
    Other,
}

/// Why a resource without a recipe is not carried over.
pub(crate) fn why_no_recipe(agent: &str, kind: AgentKind) -> &'static str {
    reason("agent", &program_name(agent)).map(|reason| reason.text).unwrap_or(
        if kind == AgentKind::Script {
            "no recipe runs this program: pass its script too, such as /etc/init.d/NAME, to \
             import it as a service; or add its package or container as a `[[service]]` (see \
             `kodo init --example services`)"
        } else {
            "no recipe runs this program: add its package or container as a `[[service]]` (see \
             `kodo init --example services`)"
        },
    )
}

/// Whether a value consists of the characters of names, numbers and paths, and is unlikely to be a
/// secret.
pub(crate) fn is_safe_word(value: &str) -> bool {
    !value.is_empty()
        && value.len() <= 64
        && !value.starts_with('-')
        && !is_secret(value)
        && is_made_of(value, "/._-:")
}

/// A setting as a note shows it. The cluster file is mailed and committed, so a value is shown only
/// if it cannot be a secret.
pub(crate) fn redacted_setting(name: &str, value: &str) -> String {
    if is_secret(name) || !is_plain(value) {
        format!("{name}=...")
    } else {
        format!("{name}={value}")
    }
}

/// Whether a setting of this name may hold a secret.
pub(crate) fn is_secret(name: &str) -> bool {
    const SECRET: &str = "pass pwd secret key token login user community cred";
    let name = name.to_ascii_lowercase();
    SECRET.split(' ').any(|part| name.contains(part))
}

/// Whether a value is a number, an address, a duration, a path or a keyword of the old programs.
pub(crate) fn is_plain(value: &str) -> bool {
    const KNOWN: &str = "true false yes no on off started stopped inf infinity -infinity stop ignore none fence block standby reboot master promoted slave unpromoted";
    let address = value.split('/').next().unwrap_or(value);
    value.starts_with('/') && is_made_of(value, "/._-")
        || value.parse::<i64>().is_ok()
        || address.parse::<IpAddr>().is_ok()
        || NonZeroMillis::parse(value).is_some()
        || is_in(KNOWN, &value.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::{recipe, redacted_setting};

    #[test]
    fn recipe_is_chosen_only_for_the_same_program() {
        assert_eq!(recipe("lsb:apache2"), Some("apache"));
        assert_eq!(recipe("ocf:heartbeat:apache"), Some("ocf-apache"));
        assert_eq!(recipe("/etc/init.d/nginx"), Some("nginx"));
        for other in ["tomcat", "varnish", "lighttpd", "ocf:heartbeat:tomcat"] {
            assert_eq!(recipe(other), None, "{other}");
        }
    }

    #[test]
    fn values_that_may_be_secret_are_not_shown() {
        for (name, value) in [
            ("passwd", "1234"),
            ("SNMP_COMMUNITY", "10.0.0.1"),
            ("options", "-uroot -pSECRET"),
            ("url", "http://a:b@c/"),
            ("x", "SECRET"),
        ] {
            assert_eq!(redacted_setting(name, value), format!("{name}=..."));
        }
        assert_eq!(redacted_setting("nic", "10.0.0.1/24"), "nic=10.0.0.1/24");
        assert_eq!(redacted_setting("interval", "10s"), "interval=10s");
    }
}
