//! `[[backup]]`: its keys, and the checks of its repository and secrets.

pub(crate) mod service;

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use kodo_config_derive::Documented;
use kodo_settings::Secret;
use kodo_settings::backup::{AUTHORITY, HOST};
use kodo_settings::monitoring::TrustedAuthorities;
use serde::Deserialize;
use toml::Spanned;

use crate::cluster::{Cluster, ServiceKind};
use crate::diagnostic::DiagnosticSink;
use crate::features::monitoring::reader::ChannelReader;
use crate::features::monitoring::webhook;
use crate::features::service::environment_file;
use crate::shared::entry::Entry;
use crate::shared::secrets::Loader;
use crate::shared::size::Size;
use crate::shared::value::{Name, Parse, ParseError, Text};

/// The bytes of a host name in the kernel.
const MAX_HOST_NAME: usize = 64;
/// Variables that would contradict the table's keys.
const RESERVED_VARIABLES: [&str; 5] = [
    "RESTIC_REPOSITORY",
    "RESTIC_REPOSITORY_FILE",
    "RESTIC_PASSWORD",
    "RESTIC_PASSWORD_FILE",
    "RESTIC_PASSWORD_COMMAND",
];

/// The two variables of each kind of login.
const LOGINS: [[&str; 2]; 2] = [
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"],
    ["RESTIC_REST_USERNAME", "RESTIC_REST_PASSWORD"],
];

/// Scheduled, encrypted [backups of a volume](../operate/backups.md), made by restic while the
/// services run. Adding one needs a new image.
///
/// Change: live
#[derive(Debug, Deserialize, Documented)]
pub(crate) struct Table {
    /// Its name, which is also that of the service that it adds to the volume's group.
    ///
    /// Default: `"backup"`
    name: Option<Text<Name>>,
    /// The name of the `[[volume]]`.
    ///
    /// Change: image
    volume: Text<Name>,
    /// `"s3:https://HOST/BUCKET/PATH"` or `"rest:https://HOST:PORT/PATH"`. The first backup creates
    /// it.
    repository: Spanned<String>,
    /// A file with the password that encrypts the backups. **Keep a copy elsewhere.**
    password_file: Spanned<String>,
    /// A file with the login: `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, or
    /// `RESTIC_REST_USERNAME` and `RESTIC_REST_PASSWORD`. It may also set restic's other variables.
    ///
    /// Default: none
    environment_file: Option<Spanned<String>>,
    /// PEM certificates of the only authorities to trust for the repository.
    ///
    /// Default: public authorities
    ca_file: Option<Spanned<String>>,
    /// The times of the backups, as for a [job](../configure/jobs.md#scheduled-jobs), in UTC.
    schedule: Spanned<String>,
    /// The backups that stay, besides those of the last 24 hours:
    /// `["7 daily", "4 weekly", "12 monthly"]`. The other periods are `hourly` and `yearly`. Omit
    /// it for an append-only repository.
    ///
    /// Default: all stay
    keep: Option<Vec<Text<Retention>>>,
    /// Without a complete backup for this long, the backup is overdue.
    ///
    /// Default: the schedule's longest interval, and as much again, up to 6 hours
    max_age: Option<Text<Duration>>,
    /// The times at which the repository is checked, and an eighth of its data is read.
    ///
    /// Default: `"47 5 * * sun"`
    verify: Option<Spanned<String>>,
    /// The limit of restic's [memory](../operate/backups.md#limits).
    ///
    /// Default: `"1G"`
    memory: Option<Text<Size>>,
}

/// How many backups to keep: the last one of each of `count` periods.
#[derive(Clone, Debug)]
struct Retention {
    count: u16,
    period: &'static str,
}

impl Parse for Retention {
    const WHAT: &'static str = "a number and a period in quotes, such as \"7 daily\"";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let periods = ["hourly", "daily", "weekly", "monthly", "yearly"];
        let keep = text.trim().split_once(' ').and_then(|(count, period)| {
            Some(Retention {
                count: count.parse().ok().filter(|count| *count > 0)?,
                period: periods.into_iter().find(|known| *known == period.trim())?,
            })
        });
        keep.ok_or_else(|| ParseError {
            message: format!("\"{text}\" is not a number and a period"),
            help: Some(format!("write it as \"7 daily\"; the periods are {}", periods.join(", "))),
            fix: None,
        })
    }
}

/// Gives each backup's service its repository and secrets. `added` has the position of each table's
/// service, and `volumes` has the place of each volume's name.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    added: &[(Entry<Table>, usize)],
    volumes: &[Range<usize>],
    cluster: &mut Cluster,
    load: Loader<'_>,
) {
    for (table, at) in added {
        let variables = restic_variables(sink, &table.value, cluster, load);
        let service = &mut cluster.services[*at];
        if let (ServiceKind::Root(root), Some(source)) = (&mut service.kind, &mut service.backup) {
            source.host = format!("{}-{}", cluster.name, source.volume);
            source.host.truncate(MAX_HOST_NAME);
            root.environment.extend(variables);
            root.environment.insert(HOST.to_owned(), source.host.as_str().into());
        }
    }
    for (volume, place) in cluster.volumes.iter().zip(volumes) {
        if volume.partition().is_some() && !cluster.has_backup(&volume.name) {
            sink.note(place, format!("`{}` has no backup", volume.name))
                .because("whatever is deleted or damaged on a volume is lost on all nodes at once")
                .help("add a `[[backup]]`: see docs/operate/backups.md");
        }
    }
}

/// Checks the repository and the login, and returns restic's environment variables.
fn restic_variables(
    sink: &mut DiagnosticSink<'_>,
    table: &Table,
    cluster: &Cluster,
    load: Loader<'_>,
) -> BTreeMap<String, Secret> {
    let file = table.environment_file.as_ref();
    let own = file.and_then(|path| environment_file::read(sink, path, load)).unwrap_or_default();
    if let Some((file, name)) =
        file.zip(RESERVED_VARIABLES.iter().find(|name| own.contains_key(**name)))
    {
        sink.error(file, format!("this file sets {name}"))
            .help("remove that line, and use `repository` and `password_file`");
    }
    // A login needs both of its variables.
    let mut halves = LOGINS.iter().flat_map(|[one, other]| [(one, other), (other, one)]);
    let half = halves.find(|(set, unset)| own.contains_key(**set) && !own.contains_key(**unset));
    if let Some((file, (set, unset))) = file.zip(half) {
        sink.error(file, format!("this file sets {set}, but not {unset}"))
            .help("add that variable, or correct its name");
    }
    let repository = &table.repository;
    let url =
        Spanned::new(repository.span(), repository_url(repository.get_ref()).unwrap_or_default());
    let mut all: BTreeMap<String, Secret> =
        own.into_iter().map(|(name, value)| (name, value.into())).collect();
    if url.get_ref().is_empty() {
        sink.error(repository, "this is not a repository in an S3 bucket or on a REST server")
            .help("write \"s3:https://HOST/BUCKET/PATH\" or \"rest:https://HOST:PORT/PATH\"");
    } else if url.get_ref().contains('@') {
        sink.error(repository, "the repository must not contain a login")
            .help("set RESTIC_REST_USERNAME and RESTIC_REST_PASSWORD in `environment_file`");
    } else if url.get_ref().starts_with("http:") && all.contains_key("RESTIC_REST_PASSWORD") {
        sink.error(repository, "the login would cross the network in clear text")
            .help("use `https://`, with `ca_file` for a certificate of your own");
    } else if let Some(TrustedAuthorities::Only(pem)) =
        webhook::check_web_url(sink, cluster, load, &url, &table.ca_file)
    {
        all.insert(AUTHORITY.to_owned(), pem.into());
    }
    let password = ChannelReader::new(sink, cluster, load).read_secret(
        &table.password_file,
        "a password",
        1..=1024,
    );
    all.extend(password.map(|password| ("RESTIC_PASSWORD".to_owned(), password)));
    all.insert("RESTIC_REPOSITORY".to_owned(), repository.get_ref().as_str().into());
    all
}

/// The URL in one of restic's forms of a repository. One on S3 must name a bucket.
fn repository_url(repository: &str) -> Option<String> {
    let (kind, rest) = repository.split_once(':')?;
    let url = match kind {
        "rest" | "s3" if rest.starts_with("http://") || rest.starts_with("https://") => {
            rest.to_owned()
        }
        "s3" if !rest.contains(":/") => format!("https://{}", rest.trim_start_matches("//")),
        _ => return None,
    };
    // The parts are "https:", "", the host and the bucket.
    let has_bucket = url.split('/').nth(3).is_some_and(|bucket| !bucket.is_empty());
    (kind == "rest" || has_bucket).then_some(url)
}

impl Cluster {
    /// Whether the volume with this name has a `[[backup]]`.
    #[must_use]
    pub fn has_backup(&self, volume: &str) -> bool {
        self.services
            .iter()
            .flat_map(|service| &service.backup)
            .any(|source| source.volume == volume)
    }
}
