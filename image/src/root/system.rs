//! What programs expect of any system: an account for their user, host names, the list of
//! cgroup controllers, and `/var/run`.

use kodo_config::start::{Identity, default_users};

use super::{RootRequest, identity, put};
use crate::archive::{EntryContent, Tree};
use crate::error::Result;

/// The home directory of a service whose image names none. It is always writable.
pub(super) fn home(wanted: &RootRequest) -> &'static str {
    if wanted.root.writable.iter().any(|path| path == "/tmp") { "/tmp" } else { "/dev/shm" }
}

/// Adds missing entries to `/etc/hosts`, `/etc/passwd` and `/etc/group`, the cgroup controllers,
/// and the link `/var/run`. Files from the overlay `own` are left unchanged.
pub(super) fn complete(
    tree: &mut Tree,
    own: &Tree,
    wanted: &RootRequest,
    user: Option<&Identity>,
) -> Result<()> {
    let mut accounts =
        vec![(wanted.name.clone(), user.cloned().unwrap_or(Identity::alone(wanted.own_user)))];
    if user.is_none() {
        let others = default_users().filter(|id| *id != wanted.own_user);
        accounts.extend(others.map(|id| (format!("{}-{id}", wanted.name), Identity::alone(id))));
    }
    let mut hosts = String::new();
    if !tree
        .content("etc/hosts")
        .is_some_and(|text| String::from_utf8_lossy(text).contains("localhost"))
    {
        hosts += "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n";
    }
    let line = |path, name: &String, id, rest: String| {
        let name = if identity::has_entry(tree, path, name) {
            format!("kodo-{name}")
        } else {
            name.clone()
        };
        (!identity::has_entry(tree, path, &format!("{id}")))
            .then(|| format!("{name}:x:{id}:{rest}\n"))
    };
    let mut users = String::new();
    let mut groups = String::new();
    for (name, Identity { user, group, .. }) in &accounts {
        users.extend(line("etc/passwd", name, user, format!("{group}::{}:/bin/sh", home(wanted))));
        groups.extend(line("etc/group", name, group, String::new()));
    }
    for (path, lines) in
        [("etc/hosts", hosts + &wanted.hosts), ("etc/passwd", users), ("etc/group", groups)]
    {
        if lines.is_empty() || own.get(path).is_some() {
            continue;
        }
        let old = match tree.get(path).map(|entry| &entry.node) {
            Some(EntryContent::File(old)) => old.trim_ascii_end(),
            // A link may lead to a file that is written at the start.
            Some(_) => continue,
            None => &[],
        };
        let text = [old, b"\n", lines.as_bytes()].concat().trim_ascii_start().to_vec();
        put(tree, path, 0o644, text, "the cluster file")?;
    }
    let controllers =
        ["cpuset", "cpu", "cpuacct", "memory", "pids"].map(|name| format!("{name}\t0\t1\t1\n"));
    let table = format!("#subsys_name\thierarchy\tnum_cgroups\tenabled\n{}", controllers.concat());
    put(
        tree,
        kodo_sys::root::CONTROLLERS.to_str().unwrap_or_default(),
        0o644,
        table.into_bytes(),
        "layout",
    )?;
    if let Some(at) = tree
        .insertion_path("var/run")
        .filter(|at| tree.get(at).is_none() && tree.is_directory("run"))
    {
        tree.symlink(&at, "/run", "layout");
    }
    Ok(())
}
