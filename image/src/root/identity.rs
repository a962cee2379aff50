//! The user and groups of a service, looked up in the files of its own root.

use kodo_config::cluster::User;
use kodo_config::start::Identity;

use crate::archive::Tree;

/// Positions of the fields in `/etc/passwd` and `/etc/group`.
const NAME: usize = 0;
const ID: usize = 2;
const PRIMARY_GROUP: usize = 3;
const MEMBERS: usize = 3;
const HOME: usize = 5;

/// A line of `/etc/passwd` or `/etc/group`, by its fields.
struct AccountLine(Vec<String>);

impl AccountLine {
    fn field(&self, at: usize) -> &str {
        self.0.get(at).map_or("", String::as_str)
    }
}

fn lines(tree: &Tree, path: &str) -> Vec<AccountLine> {
    let text = tree.content(path).map(|bytes| String::from_utf8_lossy(bytes));
    let text = text.unwrap_or_default();
    let fields = |line: &str| AccountLine(line.split(':').map(str::to_owned).collect());
    text.lines().map(fields).collect()
}

/// The entry of a user, by name or number.
fn passwd(tree: &Tree, user: &str) -> Option<AccountLine> {
    let mut lines = lines(tree, "/etc/passwd").into_iter();
    lines.find(|line| line.field(NAME) == user || line.field(ID) == user)
}

/// Whether `/etc/passwd` or `/etc/group` has this name or number.
pub(super) fn has_entry(tree: &Tree, path: &str, key: &str) -> bool {
    lines(tree, path).iter().any(|line| line.field(NAME) == key || line.field(ID) == key)
}

/// The user from the cluster file or its recipe.
pub(crate) fn of_file(tree: &Tree, user: &User) -> Result<Identity, String> {
    let identity = match user {
        User::Id(id) => user_of(tree, &id.to_string())?,
        User::Name(name) => user_of(tree, name)?,
    };
    kodo_config::start::check_uid(identity.user)?;
    Ok(without_root_group(identity))
}

/// Replaces root's group by the service's own: no service may be in root's group.
fn without_root_group(identity: Identity) -> Identity {
    let group = match identity.group {
        0 => identity.user,
        group => group,
    };
    Identity { group, ..identity }
}

/// The user of a container image: `user[:group]`. `None` for root: a service never runs as root,
/// and gets a user of its own.
pub(crate) fn of_image(tree: &Tree, text: &str) -> Result<Option<Identity>, String> {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    if user.is_empty() {
        return Ok(None);
    }
    let mut identity = user_of(tree, user)?;
    if text.contains(':') {
        identity.group = group_of(tree, group)?;
        identity.groups.clear();
    }
    if identity.user == 0 {
        return Ok(None);
    }
    kodo_config::start::check_uid(identity.user)?;
    Ok(Some(without_root_group(identity)))
}

/// Keeps a container's files readable for its user `text`. A container engine would make it root,
/// or put it into root's group, and a node does neither. No other service sees these files.
pub(super) fn keep_access(tree: &mut Tree, text: &str) {
    let (user, group) = text.split_once(':').unwrap_or((text, ""));
    let line = passwd(tree, user);
    let is_root = ["", "0", "root"].contains(&user);
    let is_listed = |name: &str| {
        let mut groups = lines(tree, "/etc/group").into_iter();
        groups.any(|group| {
            group.field(ID) == "0" && group.field(MEMBERS).split(',').any(|member| member == name)
        })
    };
    let has_root_group = match (group, line) {
        ("", Some(line)) => line.field(PRIMARY_GROUP) == "0" || is_listed(line.field(NAME)),
        ("", None) => true,
        (group, _) => group_of(tree, group) == Ok(0),
    };
    for entry in tree.entries_mut() {
        if is_root {
            entry.mode |= entry.mode >> 6 & 0o5;
        } else if has_root_group && entry.owner.1 == 0 {
            entry.mode |= entry.mode >> 3 & 0o5;
        }
    }
}

/// The home directory of a container image's user. It is `/` if the image does not know the user,
/// and for the service's own user that replaces root.
pub(super) fn home(tree: &Tree, text: &str) -> String {
    let user = text.split(':').next().unwrap_or_default();
    let line = passwd(tree, user).filter(|line| line.field(ID) != "0");
    let home = line.map(|line| line.field(HOME).to_owned());
    home.filter(|home| !home.is_empty()).unwrap_or("/".into())
}

/// Looks up a user, by name or number, with its groups. A number needs no entry.
fn user_of(tree: &Tree, text: &str) -> Result<Identity, String> {
    let number = text.parse::<u32>();
    let user = number.as_ref().map_or(text.to_owned(), u32::to_string);
    let Some(line) = passwd(tree, &user) else {
        let lost = |_| format!("/etc/passwd of the root has no user {text}");
        return number.map(Identity::alone).map_err(lost);
    };
    let id = |at: usize| {
        let text = line.field(at);
        let no_number = |_| format!("/etc/passwd of the root has {text:?} for a number");
        text.parse::<u32>().map_err(no_number)
    };
    let name = line.field(NAME);
    let group = id(PRIMARY_GROUP)?;
    let member = |line: &&AccountLine| line.field(MEMBERS).split(',').any(|member| member == name);
    let groups = lines(tree, "/etc/group");
    let groups = groups.iter().filter(member);
    let groups = groups.filter_map(|line| line.field(ID).parse().ok());
    let others = groups.filter(|other| *other != group && *other != 0);
    Ok(Identity { user: id(ID)?, group, groups: others.take(32).collect() })
}

fn group_of(tree: &Tree, text: &str) -> Result<u32, String> {
    if let Ok(id) = text.parse() {
        return Ok(id);
    }
    let mut groups = lines(tree, "/etc/group").into_iter();
    let line = groups.find(|line| line.field(NAME) == text);
    let id = line.and_then(|line| line.field(ID).parse().ok());
    id.ok_or_else(|| format!("/etc/group of the root has no group {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree() -> Tree {
        let mut tree = Tree::default();
        let passwd = b"root:x:0:0:root:/root:/bin/sh\nwww:x:33:34::/srv/www:\nbad:x:y:1::/:\n";
        tree.file("etc/passwd", 0o644, passwd.to_vec(), "a");
        tree.file("etc/group", 0o644, b"root:x:0:www\nweb:x:34:www\nlog:x:4:a,www\n".to_vec(), "a");
        tree
    }

    #[test]
    fn names_are_looked_up_in_the_root() {
        let www = Identity { user: 33, group: 34, groups: vec![4] };
        assert_eq!(of_file(&tree(), &User::Name("www".into())), Ok(www.clone()));
        assert_eq!(of_file(&tree(), &User::Id(33)), Ok(www.clone()));
        assert_eq!(of_image(&tree(), "33"), Ok(Some(www)));
        let log = Identity { user: 33, group: 4, groups: vec![] };
        assert_eq!(of_image(&tree(), "www:log"), Ok(Some(log)));
        let lone = of_image(&tree(), "1000:2000").expect("a number").expect("no root");
        assert_eq!((lone.user, lone.group), (1000, 2000));
        let apart = of_image(&tree(), "1000:0").expect("a number");
        assert_eq!(apart, Some(Identity::alone(1000)));
    }

    #[test]
    fn files_of_root_and_its_group_stay_readable() {
        for (user, modes) in [
            ("", [0o755, 0o604]),
            ("1001:0", [0o755, 0o600]),
            ("101", [0o755, 0o600]),
            ("www", [0o755, 0o600]),
            ("www:web", [0o750, 0o600]),
        ] {
            let mut tree = tree();
            tree.file("group", 0o750, Vec::new(), "a");
            tree.file("owner", 0o600, Vec::new(), "a");
            keep_access(&mut tree, user);
            assert_eq!(
                ["group", "owner"].map(|path| tree.get(path).unwrap().mode),
                modes,
                "{user}"
            );
        }
        assert_eq!(of_image(&tree(), "101"), Ok(Some(Identity::alone(101))));
    }

    #[test]
    fn home_comes_from_passwd() {
        for (text, home) in [
            ("www:log", "/srv/www"),
            ("33", "/srv/www"),
            ("", "/"),
            ("root", "/"),
            ("0:0", "/"),
            ("1000", "/"),
        ] {
            assert_eq!(super::home(&tree(), text), home, "{text}");
        }
    }

    #[test]
    fn root_and_unknown_users_give_no_identity() {
        for text in ["", "0", "root", "root:web", "0:0"] {
            assert_eq!(of_image(&tree(), text), Ok(None), "{text}");
        }
        for text in ["ghost", "www:ghosts", "bad", "70000000"] {
            assert!(of_image(&tree(), text).is_err(), "{text}");
        }
        assert!(of_file(&tree(), &User::Name("root".into())).is_err());
    }
}
