//! `kodo check`: validates a cluster file and the files that it names on this host.

use std::path::Path;

use itertools::Itertools as _;
use kodo_config::cluster::RootOrigin;
use kodo_config::report::RequiredInputs;
use kodo_config::{Cluster, text, words};

use crate::cluster::service_files;
use crate::error::Error;
use crate::local::cluster_file::{load_with_remarks, load_without_secrets};
use crate::local::{api_certificates, secret_files};
use crate::output::terminal::say;

/// `kodo check FILE`: prints the errors, or the remarks and one line about the file.
pub(crate) fn run(path: &Path) -> Result<(), Error> {
    let (cluster, remarks) = load_with_remarks(path)?;
    say(&remarks);
    say(&service_files::check(path, &cluster).map_err(Error::refused)?);
    say(&secret_files::readable_secrets_warning(path, &cluster));
    api_certificates::check(&cluster, path).map_err(Error::refused)?;
    say(&warnings_of_haproxy_files(path, &cluster));
    say(&warning_of_placeholders(path));
    say(&end_of_support_notes(&cluster));
    say(&format!("{}; file {:016x}\n", summary_line(path, &cluster), cluster.file_hash()));
    Ok(())
}

/// `kodo check --without-secrets FILE`: as [`run`], and lists the files that it did not read.
pub(crate) fn run_without_secrets(path: &Path) -> Result<(), Error> {
    let (cluster, remarks, mut unread) = load_without_secrets(path, RequiredInputs::All)?;
    say(&remarks);
    say(&warnings_of_haproxy_files(path, &cluster));
    say(&warning_of_placeholders(path));
    say(&end_of_support_notes(&cluster));
    unread.extend(cluster.proxies.iter().flat_map(|proxy| proxy.certificates.clone()));
    if !unread.is_empty() {
        say(&format!("Not read: {}.\n", unread.iter().join(", ")));
    }
    say("Not checked: whatever depends on the secrets, and whether a service would get one.\n");
    say(&format!("{}; without its secrets\n", summary_line(path, &cluster)));
    Ok(())
}

/// One warning for each line in the services' own `haproxy.cfg` files that is unsuitable for a
/// node.
fn warnings_of_haproxy_files(path: &Path, cluster: &Cluster) -> String {
    let mut warnings = Vec::new();
    for directory in cluster.services.iter().filter_map(|service| service.files.as_ref()) {
        for file in ["haproxy.cfg", "etc/haproxy/haproxy.cfg"]
            .map(|name| path.with_file_name(directory.get_ref()).join(name))
        {
            for (line, why) in
                kodo_import::unfit_haproxy_lines(&text::read(&file).unwrap_or_default())
            {
                warnings.push(format!("{}:{line}: warning: {why}\n", file.display()));
            }
        }
    }
    warnings.concat()
}

/// A warning that lists the lines whose comment still marks a placeholder.
fn warning_of_placeholders(path: &Path) -> String {
    let text = text::read(path).unwrap_or_default();
    let marked = (1..).zip(text.lines()).filter(|(_, line)| line.contains("# REPLACE"));
    match marked.map(|(number, _)| number).join(", ") {
        none if none.is_empty() => none,
        lines => format!(
            "{}: warning: these lines are still marked REPLACE: {lines}\n  try: enter your own values, and remove the marks\n",
            path.display()
        ),
    }
}

/// A note for the suite, and for each database, whose support has ended or ends soon.
fn end_of_support_notes(cluster: &Cluster) -> String {
    let suite = cluster.image.suite.unwrap_or_default().end_of_support().map(str::to_owned);
    let databases = cluster.services.iter().filter_map(|service| {
        let RootOrigin::Debian(packages) = service.kind.root()?.origin.get_ref() else {
            return None;
        };
        let note = kodo_image::root::postgresql::end_of_support(packages)?;
        Some(format!("service {}: {note}", service.name))
    });
    suite.into_iter().chain(databases).map(|note| format!("note: {note}\n\n")).collect()
}

/// One line about an accepted file.
fn summary_line(path: &Path, cluster: &Cluster) -> String {
    let nodes: Vec<&str> = cluster.nodes.iter().map(|node| &*node.name).collect();
    let paths = cluster.paths.iter().map(|path| &path.name).join(", ");
    let groups = cluster.groups.iter().map(|group| &group.name).join(", ");
    format!(
        "{} is accepted: cluster {}; nodes {}; heartbeats on {}; groups {}",
        path.display(),
        cluster.name,
        words::and(&nodes),
        paths,
        if groups.is_empty() { "none" } else { &groups },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn example_is_accepted() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/examples/web.toml");
        assert!(run(&path).is_ok());
        let (cluster, _) = load_with_remarks(&path).unwrap();
        let line = summary_line(&path, &cluster);
        assert!(line.contains("is accepted: cluster web; nodes node1 and node2"), "{line}");
        assert!(run(Path::new("no-such-file.toml")).is_err());
    }
}
