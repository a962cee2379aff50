//! Init scripts and Heartbeat's resource scripts, if the operator names them with the other files.

use std::collections::BTreeMap;

use super::File;
use crate::model::agents::{is_plain, is_safe_word, needs_root};
use crate::model::draft::Draft;
use crate::model::group::Service;
use crate::model::names::{is_in, quoted, quoted_list, shorten};
use crate::model::note::{Importance, SourceLocation};
use crate::model::section::TomlKeys;

/// The kind of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ScriptKind {
    /// `/etc/init.d`
    Lsb,
    /// `/etc/ha.d/resource.d`
    Resource,
}

#[derive(Clone, Debug)]
struct Script {
    path: String,
    text: String,
    /// `None` if neither the text nor the directory shows it. Then it fits any resource.
    kind: Option<ScriptKind>,
    /// The program that it starts, if the script has a `DAEMON=` line.
    program: Option<String>,
    used: bool,
}

/// The given scripts, by file name.
#[derive(Debug, Default)]
pub(crate) struct Scripts(BTreeMap<String, Vec<Script>>);

/// Whether this is certainly a script. `#!` alone does not show it: other files begin so too.
pub(crate) fn is_script(text: &str) -> bool {
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!"));
    let is_shell_code = |line: &str| {
        let first = line.split_whitespace().next().unwrap_or_default();
        let variable = first.split_once('=').map(|(name, _)| name);
        is_in("case if for echo exec exit cat source .", first)
            || line.contains("<<")
            || variable.is_some_and(|name| {
                !name.is_empty() && name.chars().all(|c| c.is_ascii_uppercase() || c == '_')
            })
    };
    text.contains("### BEGIN INIT INFO")
        || (interpreter.is_some_and(|line| !line.contains("nft "))
            && super::text::lines("", text).any(|(_, line)| is_shell_code(line)))
}

impl Scripts {
    /// Collects the given scripts. Reports firewall scripts, and copies that differ between nodes.
    pub(crate) fn read(draft: &mut Draft, files: &[File<'_>]) -> Self {
        let mut scripts = Self::default();
        for (path, text) in files {
            let name = path.rsplit('/').next().unwrap_or(path);
            let advice = super::firewall::advice_for_script(text);
            if let Some(advice) = advice {
                let why = format!(
                    "a script's rules are not imported, so its filter and its NAT are missing: {advice}"
                );
                draft.add_note(
                    Importance::Opened,
                    &SourceLocation::new(path, 1),
                    &shorten(name),
                    &why,
                );
            }
            let kind = if text.contains("### BEGIN INIT INFO") || path.contains("init.d/") {
                Some(ScriptKind::Lsb)
            } else {
                path.contains("resource.d/").then_some(ScriptKind::Resource)
            };
            let known = scripts.0.entry(name.to_owned()).or_default();
            if let Some(other) = known.iter().find(|other| other.kind == kind) {
                if other.text != *text {
                    let why =
                        format!("{} differs: in kodo all nodes run the same script", other.path);
                    draft.note(&SourceLocation::new(path, 1), &shorten(name), &why);
                }
                continue;
            }
            let mut lines = text.lines().map(str::trim);
            let program = lines.find_map(|line| line.strip_prefix("DAEMON="));
            let program = program.map(|path| path.trim_matches(['"', '\'']).to_owned());
            known.push(Script {
                path: (*path).to_owned(),
                text: (*text).to_owned(),
                kind,
                program: program.filter(|path| path.starts_with('/') && is_safe_word(path)),
                used: advice.is_some(),
            });
        }
        scripts
    }

    /// The service that runs the script of that name with these parameters. `class` is the
    /// resource's class in the CIB. For other classes than `lsb`, Heartbeat's own scripts come
    /// first.
    pub(crate) fn service(
        &mut self,
        draft: &mut Draft,
        id: &str,
        (class, name): (&str, &str),
        parameters: &[&str],
        place: &SourceLocation,
    ) -> Option<Service> {
        let kinds = match class {
            "lsb" | "service" => &[ScriptKind::Lsb][..],
            _ => &[ScriptKind::Resource, ScriptKind::Lsb],
        };
        let scripts = self.0.get_mut(name).filter(|_| is_safe_word(name))?;
        let (kind, at) = kinds.iter().find_map(|kind| {
            let fits = |script: &Script| script.kind.is_none_or(|own| own == *kind);
            Some((*kind, scripts.iter().position(fits)?))
        })?;
        let script = &mut scripts[at];
        script.used = true;
        if needs_root(name) {
            return None;
        }
        let (recipe, key, home) = match kind {
            // Init scripts take no parameters. With parameters, it must be one of Heartbeat's own
            // scripts.
            ScriptKind::Lsb if parameters.is_empty() => ("lsb", "lsb", "/etc/init.d"),
            _ => ("resource-d", "resource_d", "/etc/ha.d/resource.d"),
        };
        let mut keys: TomlKeys = vec![(key, quoted(name))];
        if !parameters.is_empty() {
            // A password may look like any other word.
            let shows = |value: &str| is_safe_word(value) && is_plain(value);
            let secret = parameters.iter().any(|value| !shows(value));
            let mark = if secret { "   # REPLACE: possible secrets were left out" } else { "" };
            let shown = parameters.iter().copied();
            let shown = shown.map(|word| if shows(word) { word } else { "..." });
            keys.push(("arguments", format!("[{}]{mark}", quoted_list(shown))));
        }
        let package =
            name.to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let package = Some(package.trim_start_matches(['-', '.']))
            .filter(|name| name.len() > 1)
            .unwrap_or("package");
        let debian =
            format!("[\"{package}\"]   # REPLACE: the package that contains {home}/{name}");
        keys.push(("debian", debian));
        if let Some(program) = &script.program {
            let keep = format!("[\"{program}\"]   # REPLACE: add the files that it reads");
            keys.push(("keep", keep));
        }
        Some(Service {
            name: draft.reserve_name(id),
            label: name.to_owned(),
            recipe,
            keys,
            place: place.clone(),
            ..Service::default()
        })
    }

    /// Reports scripts that no resource starts.
    pub(crate) fn report_unused(self, draft: &mut Draft) {
        for (name, scripts) in self.0 {
            for script in scripts.into_iter().filter(|script| !script.used) {
                let place = SourceLocation::new(&script.path, 1);
                let name = shorten(&name);
                if script.text.contains("conntrackd") {
                    draft.note_unneeded(
                        &place,
                        &name,
                        "built in: the nodes replicate forwarded connections without conntrackd",
                    );
                } else {
                    draft.note_lost(&place, &name, "no resource in the other files starts this script, so it does not run: add its program as a `[[service]]` if it is needed");
                }
            }
        }
    }
}
