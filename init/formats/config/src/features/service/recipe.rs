//! Recipes: ready settings for widely used programs, so that a cluster file need not have them.
//!
//! A recipe is a directory with `recipe.toml`, whose keys are defaults of a `[[service]]`, and
//! `overlay/`, whose files go into the service's root. Some recipes are built in. To make another
//! one, copy a directory and name it by its path. This module finds the text of a recipe; the image
//! builder owns the overlays. A new built-in recipe also needs a copy of its `recipe.toml` in
//! `hashed-recipes/`: see `Edition::Hashed`.

use toml::Spanned;

use super::probe;
use super::words::{self, RootSettings};
use crate::cluster::{Recipe, RootOrigin, Seccomp};
use crate::diagnostic::{DiagnosticSink, Severity};
use crate::shared::entry::Entry;
use crate::shared::secrets::{FileKind, Loader};
use crate::shared::table::Table;
use crate::shared::value::{closest_match, one_of};

macro_rules! built_in {
    ($($name:literal),+) => {
        /// The built-in recipes: names and texts.
        pub const READY: [(&str, &str); [$($name),+].len()] = [$(
            ($name, include_str!(concat!("../../../../../../image/recipes/", $name, "/recipe.toml")))
        ),+];
        /// The same recipes in their [`RecipeEdition::Hashed`].
        const HASHED: [(&str, &str); READY.len()] =
            [$(($name, include_str!(concat!("../../../hashed-recipes/", $name, ".toml")))),+];
    };
}

built_in!(
    "apache",
    "apache-tls",
    "haproxy",
    "lsb",
    "mariadb-volume",
    "nginx",
    "nginx-tls",
    "ocf-apache",
    "ocf-dummy",
    "ocf-stateful",
    "php",
    "postgresql",
    "postgresql-volume",
    "python",
    "resource-d",
    "unbound"
);

/// Which text of a built-in recipe is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecipeEdition {
    /// The text by which services run.
    Current,
    /// The text of the recipe's first release, which never changes. [`crate::Cluster::file_hash`]
    /// is computed with it, so a recipe can be improved, and nodes of two releases still agree that
    /// they run the same cluster file.
    Hashed,
}

const FILE: &str = "recipe.toml";

impl Recipe {
    /// Finds the recipe for a name in the cluster file. A text with a slash is a directory, any
    /// other one a built-in recipe.
    pub(crate) fn named(text: &str) -> Result<Self, String> {
        if text.contains('/') {
            return Ok(Self::Directory(text.trim_end_matches('/').into()));
        }
        let names = || READY.iter().map(|(name, _)| *name);
        if names().any(|name| name == text) {
            return Ok(Self::Ready(text.into()));
        }
        let ready = one_of(names());
        Err(match closest_match(text, names()) {
            Some(near) => format!("did you mean \"{near}\"? Built-in recipes: {ready}"),
            None => format!(
                "write {ready}, or the path of a recipe directory, with a slash: \"./mine\""
            ),
        })
    }

    /// The text of the recipe, and the name of its file for messages.
    fn text(&self, edition: RecipeEdition, load: Loader<'_>) -> Result<(String, String), String> {
        match self {
            Self::Ready(name) => {
                let all = if edition == RecipeEdition::Hashed { &HASHED } else { &READY };
                let ready = all.iter().find(|(known, _)| known == name);
                let text = ready.map_or("", |(_, text)| text);
                Ok((text.to_owned(), format!("{name}/{FILE}")))
            }
            Self::Directory(path) => {
                let file = format!("{path}/{FILE}");
                Ok((load(FileKind::Recipe, &file)?, file))
            }
        }
    }

    /// Makes a path in the recipe relative to the cluster file.
    pub(crate) fn resolve_path(&self, path: String) -> String {
        match self {
            Self::Directory(directory) if !path.starts_with('/') => format!("{directory}/{path}"),
            _ => path,
        }
    }
}

/// The content of a recipe.
#[derive(Debug)]
pub(crate) struct LoadedRecipe {
    /// The recipe, with the place where the service names it.
    pub(crate) recipe: Spanned<Recipe>,
    /// Its settings, as if the cluster file had them.
    pub(crate) words: RootSettings,
    /// Its `[probe]`, already checked.
    pub(crate) probe: Option<probe::Table>,
}

/// Loads and checks the recipe that a service names. Its errors are reported at that name.
pub(crate) fn load_recipe(
    sink: &mut DiagnosticSink<'_>,
    named: &Spanned<String>,
    edition: RecipeEdition,
    load: Loader<'_>,
) -> Option<LoadedRecipe> {
    let place = named.span();
    let recipe = match Recipe::named(named.get_ref()) {
        Ok(recipe) => recipe,
        Err(help) => {
            sink.error(place, format!("there is no recipe `{}`", named.get_ref())).help(help);
            return None;
        }
    };
    let (text, file) = match recipe.text(edition, load) {
        Ok(found) => found,
        Err(why) => {
            sink.error(
                place,
                format!("the recipe `{}` cannot be read: {why}", named.get_ref()),
            )
            .because(
                "a recipe is a directory with a file `recipe.toml`, relative to the cluster file",
            )
            .help("correct the path, or copy a built-in recipe there with `kodo init --recipe \
                 NAME`");
            return None;
        }
    };
    let mut inner = DiagnosticSink::new(&file, &text);
    inner.vocabulary = sink.vocabulary;
    let read = read_tables(&mut inner).map(|(entry, probe)| {
        let words = words::check(&mut inner, &entry.keys, entry.value);
        (words, probe)
    });
    let agent = read.as_ref().and_then(|(words, _)| words.agent());
    if let Some((_, Some(probe))) = &read {
        // Only for the mistakes in it. The values are read again together with the service's.
        probe::read(&mut inner, Some(probe.clone()), None, agent);
    }
    let mistakes = inner.finish();
    if let Some(first) = mistakes.iter().find(|item| item.severity == Severity::Error) {
        sink.error(named, format!("the recipe `{}` is invalid", named.get_ref()))
            .because(first.to_string())
            .help("correct the recipe");
        return None;
    }
    let (mut words, probe) = read?;
    let here =
        |path: Spanned<String>| Spanned::new(place.clone(), recipe.resolve_path(path.into_inner()));
    words.origin = words.origin.map(|origin| {
        let origin = match origin.into_inner() {
            RootOrigin::Program(path) => RootOrigin::Program(recipe.resolve_path(path)),
            RootOrigin::Oci(path) => RootOrigin::Oci(recipe.resolve_path(path)),
            packages @ RootOrigin::Debian(_) => packages,
        };
        Spanned::new(place.clone(), origin)
    });
    // Errors about these point at the line that names the recipe: their own places are in its text.
    for path in words.command.iter_mut().chain(&mut words.files_at).chain(&mut words.writable) {
        *path = Spanned::new(place.clone(), path.get_ref().clone());
    }
    words.seccomp = words.seccomp.map(|seccomp| match seccomp {
        Seccomp::Profile(path) => Seccomp::Profile(here(path)),
        other => other,
    });
    Some(LoadedRecipe {
        recipe: Spanned::new(place.clone(), recipe.clone()),
        words,
        probe: probe.map(|entry| entry.value),
    })
}

/// The settings of a recipe, and its `[probe]`.
pub(crate) type RecipeEntry = (Entry<words::Table>, Option<Entry<probe::Table>>);

/// Parses the sink's text as a recipe: the keys of a `[[service]]` without that header, and an
/// optional `[probe]`.
pub(crate) fn read_tables(sink: &mut DiagnosticSink<'_>) -> Option<RecipeEntry> {
    let mut root = Table::root(sink, "the recipe")?;
    let probe = root.read_one(sink, "probe", "[probe]");
    Some((root.read(sink, &["probe"])?, probe))
}
