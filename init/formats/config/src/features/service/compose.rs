//! Joins the settings of a service with those of its recipe, and checks that they fit together.

use core::ops::Range;
use kodo_settings::Secret;
use std::collections::BTreeMap;

use toml::Spanned;

use super::start;
use super::words::{Readiness, RootSettings};
use crate::cluster::{Agent, Provider, Recipe, Root, RootOrigin, ServiceKind};
use crate::diagnostic::DiagnosticSink;
use crate::shared::entry::place;
use crate::shared::place::{AgentName, is_within};

/// What a service runs, by its own settings and those of its recipe. `span` is the place of the
/// service's table. `own_files_at` tells whether the service itself has `files_at`.
pub(crate) fn service_kind(
    sink: &mut DiagnosticSink<'_>,
    span: &Range<usize>,
    builtin: Option<Range<usize>>,
    files: Option<&Spanned<String>>,
    own_files_at: bool,
    mut settings: RootSettings,
    recipe: Option<Spanned<Recipe>>,
) -> Option<ServiceKind> {
    let Some(origin) = settings.origin else {
        return check_builtin_settings(sink, &settings.need_origin, recipe)
            .then_some(ServiceKind::Builtin);
    };
    if let Some(place) = builtin {
        sink.error(place, "the built-in web server cannot have an origin")
            .see(&origin, "the origin")
            .help("remove `kind`, or remove the origin and its related keys");
    }
    let written = &settings.need_origin;
    if let (RootOrigin::Oci(_), Some(place)) = (origin.get_ref(), place(written, "keep")) {
        sink.error(place, "a container image is always included completely")
            .because("`keep` selects files that would otherwise be omitted")
            .help("remove `keep`");
    }
    // The program to start.
    let agent = read_agent(sink, settings.agent, settings.parameters, &origin, written);
    let (command, arguments) = match &agent {
        Some(agent) => (
            Some(Spanned::new(origin.span(), agent.program())),
            settings.arguments.filter(|_| agent.provider == Provider::ResourceD),
        ),
        None => (settings.command, settings.arguments),
    };
    match (origin.get_ref(), &command) {
        (RootOrigin::Debian(_), None) if !has_start_key(written) => {
            sink.error(&origin, "the service has no program to start")
                .because("a package may contain many programs")
                .help(match recipe.as_ref().map(Spanned::get_ref) {
                    Some(Recipe::Ready(name)) if name == "lsb" => {
                        "add `lsb`, the init script's name in /etc/init.d: \"apache2\""
                    }
                    Some(Recipe::Ready(name)) if name == "resource-d" => {
                        "add `resource_d`, the script's name in /etc/ha.d/resource.d: \"shop\""
                    }
                    _ => "add `command`, the program's absolute path: \"/usr/sbin/nginx\"",
                });
        }
        (RootOrigin::Program(_), Some(command)) if agent.is_none() => {
            sink.error(command, "`program` is the executable that is started")
                .see(&origin, "the program")
                .help("remove `command`, and put its arguments into `arguments`");
        }
        _ => {}
    }
    // Where `files` go in the root.
    let mut layout = settings.layout;
    match (files, &settings.files_at) {
        (_, Some(at)) if own_files_at && !layout.places.is_empty() => {
            sink.error(at, "`files` already names its places").help("remove `files_at`");
        }
        _ if !layout.places.is_empty() => {}
        // The files of a persistent directory are stored elsewhere in the root.
        (Some(files), Some(at)) if !layout.persistent.is_empty() => {
            layout.places.insert(at.get_ref().clone(), files.get_ref().clone());
        }
        (Some(files), None) => {
            sink.error(files, "`files` has no destination in the service's root file system")
                .help("add `files_at`, such as \"/var/www/html\"");
        }
        (None, Some(at)) if own_files_at => {
            sink.error(at, "`files_at` has no effect without `files`")
                .help("add `files`, a directory relative to this file, or remove `files_at`");
        }
        _ => {}
    }
    if !layout.places.is_empty() {
        settings.files_at = Some(Spanned::new(span.clone(), "/".into()));
    }
    // A writable directory must not hide the program or its files.
    let mut writable = settings.writable;
    if let Some(Provider::Ocf(_)) = agent.as_ref().map(|agent| &agent.provider) {
        writable.push(Spanned::new(origin.span(), Agent::STATE.into()));
    }
    let hidden = writable.iter().find(|place| {
        let hides = |path: &Spanned<String>| is_within(path.get_ref(), place.get_ref());
        command.as_ref().is_some_and(hides)
            || layout
                .places
                .keys()
                .chain(layout.persistent.keys())
                .any(|path| is_within(path, place.get_ref()))
            || files.is_some() && settings.files_at.as_ref().is_some_and(hides)
    });
    if let Some(hidden) = hidden {
        sink.error(
            span,
            format!("the writable directory {} would hide the files below it", hidden.get_ref()),
        )
        .because(
            "a writable directory is a tmpfs, empty at each start, but the program or its \
                 files are there",
        )
        .help("name an empty subdirectory instead");
    }
    let mut paths: Vec<String> = writable.into_iter().map(Spanned::into_inner).collect();
    paths.sort();
    paths.dedup();
    let has_agent = agent.is_some();
    let root = Root {
        origin,
        recipe: recipe.map(Spanned::into_inner),
        keep: settings.keep,
        links: settings.links,
        agent,
        files_at: settings.files_at.map(Spanned::into_inner),
        document_root: settings.document_root,
        check_arguments: settings.check_arguments.filter(|_| !has_agent),
        check_lacks_hook: settings.check_lacks_hook,
        command: command.map(Spanned::into_inner),
        arguments,
        environment: as_secrets(settings.environment),
        directory: settings.directory,
        writable: paths,
        user: settings.user,
        seccomp: settings.seccomp.unwrap_or_default(),
        before_start: settings.before_start.unwrap_or_default(),
        before_stop: settings.before_stop.unwrap_or_default(),
        notifies: settings.ready == Some(Readiness::Notify),
        shared_memory: settings.shared_memory,
        lacks_secrets: settings.lacks_secrets,
        layout,
    };
    check_launch_size(sink, span, &root);
    Some(ServiceKind::Root(Box::new(root)))
}

/// Whether these settings name something to start, whether or not it could be read.
fn has_start_key(words: &[(String, Range<usize>)]) -> bool {
    let starts = ["command", "ocf", "lsb", "resource_d"];
    words.iter().any(|(word, _)| starts.contains(&word.as_str()))
}

/// The agent with its parameters. Refuses settings that do not go with an agent. `words` are the
/// service's own settings.
fn read_agent(
    sink: &mut DiagnosticSink<'_>,
    named: Option<Spanned<AgentName>>,
    parameters: BTreeMap<String, String>,
    origin: &Spanned<RootOrigin>,
    words: &[(String, Range<usize>)],
) -> Option<Agent> {
    let written = |key: &str| place(words, key);
    let Some(named) = named else {
        if let Some(place) = written("parameters") {
            sink.error(place, "only OCF agents have `parameters`").help(
                "add `ocf` with the agent, or configure the program with `arguments` and \
                     `environment`",
            );
        }
        return None;
    };
    let AgentName { provider, kind } = named.into_inner();
    let what = provider.description();
    if let RootOrigin::Program(_) = origin.get_ref() {
        sink.error(origin, "an agent needs more than a single program")
            .because("agents are scripts: they need a shell and the programs that they call")
            .help("write `debian` or `oci` instead, or a recipe that has them");
    }
    let (refused_keys, advice): (&[&str], _) = match provider {
        Provider::Ocf(_) => {
            (&["command", "arguments"], "configure the agent in `[service.parameters]`")
        }
        Provider::Lsb => (
            &["command", "arguments", "parameters"],
            "configure the script with `environment`, or in the files that it reads",
        ),
        Provider::ResourceD => {
            (&["command", "parameters"], "pass the script's parameters in `arguments`")
        }
    };
    for key in refused_keys {
        if let Some(place) = written(key) {
            sink.error(place, format!("`{key}` does not apply to {what}"))
                .because("the agent is run with the name of each action")
                .help(format!("remove `{key}`; {advice}"));
        }
    }
    let start = "its start action is responsible for that";
    let stop = "its stop action is responsible for that";
    for (key, why) in [
        ("stop_signal", stop),
        ("before_stop", stop),
        ("before_start", start),
        ("persistent", start),
        ("ready", start),
        ("check_arguments", "the agent is only called with the names of its actions"),
        ("reload_signal", "it is controlled only through its actions"),
    ] {
        if let Some(place) = written(key) {
            sink.error(place, format!("`{key}` does not apply to {what}"))
                .because(why)
                .help(format!("remove `{key}`"));
        }
    }
    let parameters = match provider {
        Provider::Ocf(_) => as_secrets(parameters),
        Provider::Lsb | Provider::ResourceD => BTreeMap::new(),
    };
    Some(Agent { provider, kind, parameters })
}

/// Refuses the settings that need an origin: a service without one is the built-in web server.
/// Returns whether there were none.
fn check_builtin_settings(
    sink: &mut DiagnosticSink<'_>,
    words: &[(String, Range<usize>)],
    recipe: Option<Spanned<Recipe>>,
) -> bool {
    if let Some(recipe) = recipe {
        sink.error(recipe, "neither the recipe nor the service has an origin")
            .help("add one of `program`, `debian`, `whole_packages` and `oci`");
        return false;
    }
    for (word, place) in words {
        if *word == "ocf" {
            sink.error(place, "no origin provides the agent")
                .because("a node has no agents, and no shell to run them")
                .help(
                    "add an origin that provides it: a recipe, such as \"ocf-dummy\", or \
                     `debian = [\"resource-agents\", ...]` with the programs that the agent \
                     calls in `keep`",
                );
            continue;
        }
        if let "lsb" | "resource_d" = word.as_str() {
            let recipe = word.replace('_', "-");
            sink.error(place, "no origin provides the script")
                .because("a node has no scripts, and no shell to run them")
                .help(format!(
                    "add `recipe = \"{recipe}\"`, which provides the shell, and the package \
                     that contains the script: `debian = [...]`"
                ));
            continue;
        }
        sink.error(place, format!("`{word}` does not apply to the built-in web server"))
            .because("the service has no origin, so it runs the built-in web server")
            .help("add an origin: `program`, `debian`, `oci`, or a `recipe` that has one");
    }
    words.is_empty()
}

/// Refuses a start command and environment that are too long already without the image's part.
fn check_launch_size(sink: &mut DiagnosticSink<'_>, span: &Range<usize>, root: &Root) {
    let stand_in = start::ImageStartSettings {
        entrypoint: vec![String::new()],
        ..start::ImageStartSettings::default()
    };
    if let Err(why) = root.launch(&stand_in) {
        sink.error(span, why)
            .because("the start parameters of a service must fit into one message of limited size")
            .help("move long values to a file in the service's root file system");
    }
}

/// Wraps all values as secrets, because any variable may hold a password.
fn as_secrets(variables: BTreeMap<String, String>) -> BTreeMap<String, Secret> {
    variables.into_iter().map(|(name, value)| (name, value.into())).collect()
}
