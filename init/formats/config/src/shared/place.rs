//! Types for the settings of a service's root: paths and patterns in it, packages, agents and
//! users.
//!
//! Owns their spelling. A path is absolute and has no `..`, so it cannot lead out of the root.

use kodo_settings::service::ID_MAX;

use super::value::{Parse, ParseError};
use crate::cluster::{Provider, User};

/// The longest path or pattern. The kernel's own limit is 4096.
const PATH_MAX: usize = 1024;
/// The longest name of a user, as for useradd.
const USER_MAX: usize = 32;

/// An absolute path in a service's root, in its shortest form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RootPath(pub(crate) String);

impl Parse for RootPath {
    const WHAT: &'static str = "an absolute path in quotes, such as \"/usr/sbin/nginx\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        normalize_path(text, "a path").map(Self)
    }
}

/// A pattern of files in a service's root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pattern(pub(crate) String);

impl Parse for Pattern {
    const WHAT: &'static str = "an absolute pattern in quotes, such as \"/usr/share/perl5/**\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        normalize_path(text, "a pattern").map(Self)
    }
}

/// Checks an absolute path or pattern, and removes its empty and `.` parts. `what` names it in
/// errors.
fn normalize_path(text: &str, what: &str) -> Result<String, ParseError> {
    if !text.starts_with('/') {
        return Err(ParseError {
            message: format!("\"{text}\" is not an absolute path"),
            help: Some(format!(
                "write {what} as the service sees it in its root file system, beginning with a \
                 slash"
            )),
            fix: (!text.is_empty() && !text.starts_with('.')).then(|| format!("/{text}")),
        });
    }
    if text.len() > PATH_MAX || text.contains(|c: char| c.is_control()) {
        return Err(ParseError::new(
            "this is not a valid path",
            format!("write up to {PATH_MAX} bytes without control characters"),
        ));
    }
    let parts = || text.split('/').filter(|part| !matches!(*part, "" | "."));
    if parts().any(|part| part == "..") {
        return Err(ParseError::new(
            format!("\"{text}\" contains `..`"),
            "write the resolved path: a service cannot access anything outside its root file \
             system",
        ));
    }
    Ok(format!("/{}", parts().collect::<Vec<_>>().join("/")))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Package(pub(crate) String);

impl Parse for Package {
    const WHAT: &'static str = "a package name in quotes";
    fn parse(text: &str) -> Result<Self, ParseError> {
        // The names that Debian policy 5.6.1 allows. They cannot be taken for options of the
        // package client.
        let plain =
            |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '+' | '-' | '.');
        let begins = text.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit());
        if text.len() < 2 || text.len() > 128 || !begins || !text.chars().all(plain) {
            return Err(ParseError::new(
                format!("\"{text}\" is not the name of a Debian package"),
                "write only the binary package's name, such as \"apache2-bin\"; `apt-cache \
                 search WORD` finds it",
            ));
        }
        Ok(Self(text.into()))
    }
}

/// An agent. The file names an OCF agent as `provider:type`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AgentName {
    pub(crate) provider: Provider,
    pub(crate) kind: String,
}

/// Whether this is a valid name for an agent or a provider.
fn is_agent_name(part: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    part.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
        && part.len() <= AGENT_MAX
        && part.chars().all(plain)
}

/// A script in `/etc/init.d`, by the name of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct InitScript(pub(crate) AgentName);

impl Parse for InitScript {
    const WHAT: &'static str = "the name of an init script in quotes, such as \"apache2\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        parse_script_name(text, Provider::Lsb).map(Self)
    }
}

/// A script in `/etc/ha.d/resource.d`, by the name of its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResourceScript(pub(crate) AgentName);

impl Parse for ResourceScript {
    const WHAT: &'static str = "the name of a resource script in quotes, such as \"shop\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        parse_script_name(text, Provider::ResourceD).map(Self)
    }
}

/// Parses the name of a script. An error suggests the name that was probably meant.
fn parse_script_name(text: &str, provider: Provider) -> Result<AgentName, ParseError> {
    if is_agent_name(text) {
        let kind = text.into();
        return Ok(AgentName { provider, kind });
    }
    let directory = provider.directory();
    let (message, help) = match provider {
        Provider::ResourceD if text.contains("::") => (
            format!("\"{text}\" is more than a script name"),
            "write each parameter as a separate entry of `arguments`".into(),
        ),
        _ => (
            format!("\"{text}\" is not the name of a script"),
            format!("write its file name in {directory}, without the path"),
        ),
    };
    let likely = match text.split_once("::") {
        Some((name, _)) => name,
        None => text.rsplit(['/', ':']).next().unwrap_or(text),
    };
    Err(ParseError { message, help: Some(help), fix: is_agent_name(likely).then(|| likely.into()) })
}

impl Parse for AgentName {
    const WHAT: &'static str = "an agent in quotes, such as \"heartbeat:apache\"";
    fn parse(text: &str) -> Result<Self, ParseError> {
        let is_valid = is_agent_name;
        let parts: Vec<&str> = text.split(':').filter(|part| !part.is_empty()).collect();
        let likely = match parts[..] {
            [provider, kind]
                if !OTHER_AGENT_CLASSES.contains(&provider)
                    && is_valid(provider)
                    && is_valid(kind) =>
            {
                if text == format!("{provider}:{kind}") && provider != "ocf" {
                    return Ok(Self {
                        provider: Provider::Ocf(provider.into()),
                        kind: kind.into(),
                    });
                }
                match provider {
                    "ocf" => Some(format!("heartbeat:{kind}")),
                    _ => Some(format!("{provider}:{kind}")),
                }
            }
            [kind] if is_valid(kind) => Some(format!("heartbeat:{kind}")),
            ["ocf", provider, kind] if is_valid(provider) && is_valid(kind) => {
                Some(format!("{provider}:{kind}"))
            }
            _ => None,
        };
        let help = match parts[..] {
            ["lsb" | "service", kind] if is_valid(kind) => {
                format!("write lsb = \"{kind}\" for the init script of that name")
            }
            ["resource_d", kind] if is_valid(kind) => {
                format!("write resource_d = \"{kind}\" for the resource script of that name")
            }
            [other, ..] if OTHER_AGENT_CLASSES.contains(&other) => format!(
                "`ocf` supports only OCF agents, not the class \"{other}\"; for your own \
                 program omit `ocf` and write `command`"
            ),
            _ => "write its provider and name, as below /usr/lib/ocf/resource.d: \
                 \"heartbeat:apache\""
                .into(),
        };
        Err(ParseError {
            message: format!("\"{text}\" is not an OCF agent"),
            help: Some(help),
            fix: likely,
        })
    }
}

/// Pacemaker's other classes of agents, and Heartbeat's own.
const OTHER_AGENT_CLASSES: [&str; 7] =
    ["lsb", "systemd", "service", "upstart", "stonith", "nagios", "resource_d"];
/// The longest name of an agent or a provider.
const AGENT_MAX: usize = 64;

impl Parse for User {
    const WHAT: &'static str = "a user name in quotes, or a UID";
    fn parse(text: &str) -> Result<Self, ParseError> {
        if let Ok(number) = text.parse::<u32>() {
            return user_from_uid(i64::from(number));
        }
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        let begins = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
        if text.len() > USER_MAX || !begins || !text.chars().all(plain) {
            return Err(ParseError::new(
                format!("\"{text}\" is not a user name"),
                "write a name from /etc/passwd in the service's root file system, or a UID",
            ));
        }
        if text == "root" {
            return Err(root_user_error());
        }
        Ok(Self::Name(text.into()))
    }
    fn number(number: i64) -> Option<Result<Self, ParseError>> {
        Some(user_from_uid(number))
    }
}

fn root_user_error() -> ParseError {
    ParseError::new(
        "a service cannot run as root",
        "omit `user`: the service then gets its own UID, and may still bind ports below 1024",
    )
}

fn user_from_uid(number: i64) -> Result<User, ParseError> {
    match u32::try_from(number) {
        Ok(0) => Err(root_user_error()),
        Ok(id) if id <= ID_MAX => Ok(User::Id(id)),
        _ => Err(ParseError::new(
            format!("{number} is not a valid UID"),
            format!("write 1 to {ID_MAX}"),
        )),
    }
}

/// Checks that a service may run with this UID, which can come from `/etc/passwd` of its root. The
/// error says why it may not.
pub fn check_uid(number: u32) -> Result<(), String> {
    user_from_uid(i64::from(number)).map(drop).map_err(|error| error.message)
}

/// Whether `path` is `outer` or below it.
pub(crate) fn is_within(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_normalized_and_cannot_leave_the_root() {
        let place = |text: &str| RootPath::parse(text).map(|place| place.0);
        assert_eq!(place("/run//nginx/./").unwrap(), "/run/nginx");
        assert_eq!(place("/").unwrap(), "/");
        for bad in ["", "run", "/a/../b", "/..", "/a\0b", &format!("/{}", "x".repeat(2000))] {
            assert!(place(bad).is_err(), "{bad:?}");
        }
        assert_eq!(place("usr/bin").unwrap_err().fix.unwrap(), "/usr/bin");
    }

    #[test]
    fn options_and_invalid_package_names_are_refused() {
        assert!(Package::parse("libstdc++6").is_ok());
        for bad in ["", "x", "-o", "--purge", "a b", "Apache2", "x=1", "../x"] {
            assert!(Package::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn agents_have_a_provider_and_a_name() {
        let name = AgentName::parse("heartbeat:IPaddr2").unwrap();
        assert_eq!(name.provider, Provider::Ocf("heartbeat".into()));
        assert_eq!(name.kind, "IPaddr2");
        for (bad, fix) in [
            ("Dummy", Some("heartbeat:Dummy")),
            ("ocf:pacemaker:Stateful", Some("pacemaker:Stateful")),
            ("ocf::heartbeat:Dummy", Some("heartbeat:Dummy")),
            ("heartbeat::Dummy", Some("heartbeat:Dummy")),
            ("lsb:apache2", None),
            ("systemd:apache2", None),
            ("resource_d:apache", None),
            ("heartbeat:../../bin/sh", None),
            ("heartbeat:.ocf-shellfuncs", None),
            ("a:b:c", None),
            ("", None),
        ] {
            let error = AgentName::parse(bad).unwrap_err();
            assert_eq!(error.fix.as_deref(), fix, "{bad}");
        }
    }

    #[test]
    fn scripts_are_files_of_one_directory() {
        let name = InitScript::parse("apache-htcacheclean").unwrap().0;
        assert_eq!(name.provider, Provider::Lsb);
        for (bad, fix) in [
            ("/etc/init.d/apache2", Some("apache2")),
            ("lsb:apache2", Some("apache2")),
            ("IPaddr::10.0.0.1/24/eth0", Some("IPaddr")),
            ("../../bin/sh", Some("sh")),
            ("a b", None),
            (".hidden", None),
            ("", None),
        ] {
            let error = ResourceScript::parse(bad).unwrap_err();
            assert_eq!(error.fix.as_deref(), fix, "{bad}");
            assert!(InitScript::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn root_and_invalid_users_are_refused() {
        assert_eq!(User::parse("www-data").unwrap(), User::Name("www-data".into()));
        assert_eq!(User::parse("33").unwrap(), User::Id(33));
        for bad in ["root", "0", "60000001", "", "a:b", "-x", "ü"] {
            assert!(User::parse(bad).is_err(), "{bad}");
        }
        for bad in [0, -1, i64::from(ID_MAX) + 1] {
            assert!(User::number(bad).unwrap().is_err(), "{bad}");
        }
    }
}
