//! What the recipes for a database on a volume need of their group. The findings are warnings,
//! because a service can override the recipe's paths, and an existing database needs no password.

use toml::Spanned;

use crate::cluster::{Member, Recipe};
use crate::diagnostic::DiagnosticSink;
use crate::shared::resources::Resources;

/// Each recipe, the variable with its first password, and the user who gets that.
const RECIPES: [[&str; 3]; 2] = [
    ["postgresql-volume", "POSTGRES_PASSWORD", "postgres"],
    ["mariadb-volume", "MARIADB_ROOT_PASSWORD", "root"],
];
const MOUNT: &str = "/data";
/// The defaults of `start_timeout` and `stop_timeout`, in milliseconds: a start may be a crash
/// recovery, and a stop writes a checkpoint.
pub(crate) const TIMEOUTS_MS: (u64, u64) = (180_000, 20_000);

pub(crate) fn is_database_recipe(recipe: Option<&Recipe>) -> bool {
    find_recipe(recipe).is_some()
}

fn find_recipe(recipe: Option<&Recipe>) -> Option<[&'static str; 3]> {
    let Some(Recipe::Ready(name)) = recipe else { return None };
    RECIPES.into_iter().find(|[known, ..]| known == name)
}

/// Warns of a database that has no volume at `/data`, or no password for its first start.
pub(super) fn check(
    sink: &mut DiagnosticSink<'_>,
    members: &[Spanned<Member>],
    resources: &Resources,
) {
    let volume = members.iter().find_map(|member| member.get_ref().volume());
    for service in members.iter().filter_map(|member| member.get_ref().service()) {
        let Some(root) = resources.services[service].kind.root() else { continue };
        let Some([recipe, password, user]) = find_recipe(root.recipe.as_ref()) else { continue };
        let title = resources.name(Member::Service(service));
        let name = title.get_ref();
        if volume.is_none_or(|at| resources.volumes[at].mount != MOUNT) {
            let item = sink.warning(title, format!("`{name}` has no volume at {MOUNT}"));
            if let Some(at) = volume {
                item.see(&resources.volume_mounts[at], "the volume of its group is mounted here");
            }
            item.because(format!(
                "the recipe `{recipe}` keeps its data in {MOUNT}, and cannot start without it"
            ))
            .help(format!("give its group a `[[volume]]` with `mount = \"{MOUNT}\"`"));
        }
        let names = [password.to_owned(), password.replace("MARIADB", "MYSQL")];
        let is_unset =
            |name| root.environment.get(name).is_none_or(|value| value.expose().is_empty());
        if !root.lacks_secrets && names.iter().all(is_unset) {
            sink.warning(title, format!("`{name}` has no {password}"))
                .because(format!("its first start creates the database, and fails without a password for the user {user}"))
                .help(format!("add `environment = {{ {password} = \"...\" }}` to the service"));
        }
    }
}
