//! Chooses the suite of a root with PostgreSQL. A data directory and its replicas belong to one
//! major version, so the version never follows the image's suite: the root is built from the suite
//! that has the version which the service names.

use kodo_config::cluster::Suite;

/// The major version in each suite.
const VERSIONS: [(&str, Suite); 2] = [("15", Suite::Bookworm), ("17", Suite::Trixie)];
const PACKAGES: [&str; 2] = ["postgresql-", "postgresql-client-"];

/// The packages of a root, and its suite if PostgreSQL decides it. A service's list adds to its
/// recipe's, so the newest version that is named replaces the others.
pub(super) fn choose(names: &[String]) -> (Vec<String>, Option<Suite>) {
    let named = |version: &str| names.contains(&format!("postgresql-{version}"));
    let Some((chosen, suite)) = VERSIONS.into_iter().rfind(|(version, _)| named(version)) else {
        return (names.to_vec(), None);
    };
    let replace = |name: &String| {
        let is_versioned = |prefix: &&str| {
            VERSIONS.iter().any(|(version, _)| name.strip_prefix(prefix) == Some(version))
        };
        let prefix = PACKAGES.into_iter().find(is_versioned);
        prefix.map_or_else(|| name.clone(), |prefix| format!("{prefix}{chosen}"))
    };
    (names.iter().map(replace).collect(), Some(suite))
}

/// A notice about the end of support, if these packages select PostgreSQL 15.
#[must_use]
pub fn end_of_support(packages: &[String]) -> Option<&'static str> {
    (choose(packages).1 == Some(Suite::Bookworm)).then_some(
        "PostgreSQL 15 comes from Debian 12 in every suite, and its support ends in November 2027\n  \
         help: move the data to a new database on version 17: see docs/operate/packages.md",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(names: &str) -> (String, Option<Suite>) {
        let (names, suite) = choose(&names.split(' ').map(str::to_owned).collect::<Vec<_>>());
        (names.join(" "), suite)
    }

    #[test]
    fn major_version_changes_only_if_the_service_names_another() {
        assert_eq!(chosen("nginx"), ("nginx".into(), None));
        let recipe = "postgresql-15 postgresql-client-15 dash";
        assert_eq!(chosen(recipe), (recipe.into(), Some(Suite::Bookworm)));
        let newer = "postgresql-17 postgresql-client-17 dash postgresql-17";
        assert_eq!(chosen(&format!("{recipe} postgresql-17")), (newer.into(), Some(Suite::Trixie)));
    }
}
