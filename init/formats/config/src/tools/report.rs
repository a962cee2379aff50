//! Draws messages with the lines of the file, for people at a terminal.
//!
//! Also reads a cluster file from disk, with the secrets beside it. Keys, hashes and passwords in
//! the drawn lines are replaced by `x`, because terminals are logged.

use std::path::Path;

use annotate_snippets::renderer::DecorStyle;
use annotate_snippets::{AnnotationKind, Group, Level, Origin as From, Patch, Renderer, Snippet};

use super::wrap;
use crate::cluster::{Cluster, RootOrigin, ServiceKind};
use crate::diagnostic::{
    Diagnostic, Diagnostic as Item, DiagnosticSink, Severity, whole_lines, without_secrets,
};
use crate::features::service::seccomp;
use crate::shared::secrets::{Loader, beside};
use crate::shared::text;

/// The style of the drawing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RenderStyle {
    /// ASCII without colours, for logs and tests.
    Plain,
    /// Colours and line-drawing characters, for terminals.
    Terminal,
}

/// The longest line that is drawn, in bytes. For a longer one only the position is given.
const MAX_DRAWN_LINE: usize = 4 * 1024;

/// Draws messages about `text`, one below the other, with an empty line after each.
#[must_use]
pub fn render(items: &[Diagnostic], text: &str, style: RenderStyle) -> String {
    let renderer = match style {
        RenderStyle::Plain => Renderer::plain(),
        RenderStyle::Terminal => Renderer::styled().decor_style(DecorStyle::Unicode),
    }
    .term_width(100);
    let text = without_secrets(text);
    items.iter().map(|item| render_one(item, &text, &renderer) + "\n\n").collect()
}

/// Counts errors and warnings: "2 errors and 1 warning". Empty if there are none.
#[must_use]
pub fn summary(items: &[Diagnostic]) -> String {
    let count = |severity, word: &str| match items
        .iter()
        .filter(|item| item.severity == severity)
        .count()
    {
        0 => None,
        1 => Some(format!("1 {word}")),
        n => Some(format!("{n} {word}s")),
    };
    let parts = [
        count(Severity::Error, "error"),
        count(Severity::Warning, "warning"),
        count(Severity::Note, "note"),
    ];
    let parts: Vec<_> = parts.into_iter().flatten().collect();
    match &parts[..] {
        [] => String::new(),
        [only] => only.clone(),
        [first, last] => format!("{first} and {last}"),
        [first, second, last, ..] => format!("{first}, {second} and {last}"),
    }
}

/// Reads and checks the cluster file at `path`, with the secrets beside it. Returns the cluster
/// with its warnings and notes, drawn.
///
/// # Errors
/// The mistakes in the file, drawn and ready to print.
pub fn load(path: &Path, style: RenderStyle) -> Result<(Cluster, String), String> {
    load_with(path, style, &beside(path), RequiredInputs::All)
}

/// What must exist of the services' inputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequiredInputs {
    /// Nothing, for a command that only operates the nodes.
    Nothing,
    /// Their `files`.
    Files,
    /// Their container images and programs too.
    All,
}

/// Like [`load`], with another source of secrets and recipes.
///
/// # Errors
/// As [`load`].
pub fn load_with(
    path: &Path,
    style: RenderStyle,
    loader: Loader<'_>,
    needed: RequiredInputs,
) -> Result<(Cluster, String), String> {
    let name = path.display().to_string();
    let text = text::read(path).map_err(|why| {
        let help = if path.is_file() {
            ""
        } else {
            "help: give the path of an existing file, or create one with `kodo init`\n"
        };
        format!("error: the cluster file {name} cannot be read: {why}\n{help}")
    })?;
    let read = Cluster::parse(&name, &text, loader).and_then(|mut cluster| {
        let mut wrong = missing_files(&cluster, path, &text, needed);
        match seccomp::filters(&cluster, &text, path) {
            Ok((_, remarks)) => cluster.notes.extend(remarks),
            Err(mistakes) => wrong.extend(mistakes),
        }
        if wrong.is_empty() { Ok(cluster) } else { Err(wrong) }
    });
    match read {
        Ok(cluster) => {
            let drawn = render(&cluster.notes, &text, style);
            Ok((cluster, drawn))
        }
        Err(items) => {
            let drawn = render(&items, &text, style);
            Err(format!("{drawn}{name} is refused: {}\n", summary(&items)))
        }
    }
}

/// Reports services whose `files` or origin do not exist.
fn missing_files(
    cluster: &Cluster,
    path: &Path,
    text: &str,
    needed: RequiredInputs,
) -> Vec<Diagnostic> {
    let name = path.display().to_string();
    let mut sink = DiagnosticSink::new(&name, text);
    // A proxy's files are generated.
    let written = cluster.services.iter().filter(|service| service.proxies_of.is_none());
    let written = written.filter(|_| needed >= RequiredInputs::Files);
    for (service, files) in written.filter_map(|service| Some((service, service.files.as_ref()?))) {
        let base = path.parent().unwrap_or(Path::new(""));
        let sources = service.layout().into_iter().flat_map(|layout| layout.places.values());
        let directory = Some(base.join(files.get_ref())).filter(|directory| !directory.is_dir());
        let source = sources.map(|source| base.join(source)).find(|source| !source.exists());
        let what = if directory.is_some() { "directory" } else { "file or directory" };
        if let Some(missing) = directory.or(source) {
            sink.error(files, format!("there is no {what} {}", missing.display()))
                .because("the image contains a copy of this directory for the service")
                .help("create it, or correct the path; it is relative to the cluster file");
        }
    }
    for service in cluster.services.iter().filter(|_| needed == RequiredInputs::All) {
        let ServiceKind::Root(root) = &service.kind else {
            continue;
        };
        let (RootOrigin::Program(file) | RootOrigin::Oci(file)) = root.origin.get_ref() else {
            continue;
        };
        let file = path.parent().unwrap_or(Path::new("")).join(file);
        if !file.is_file() {
            sink.error(&root.origin, format!("there is no file {}", file.display()))
                .because("the service's root file system is built from it")
                .help("create it, or correct the path; it is relative to the cluster file");
        }
    }
    sink.finish()
}

/// Draws one message with its lines of the file, its reason, and its help or correction.
fn render_one(item: &Item, text: &str, renderer: &Renderer) -> String {
    let level = match item.severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARNING,
        Severity::Note => Level::NOTE,
    };
    let mut main = Group::with_title(level.primary_title(&item.message));
    let places = core::iter::once(&item.span).chain(item.related.iter().map(|other| &other.span));
    let long = places.clone().any(|place| whole_lines(text, place).len() > MAX_DRAWN_LINE);
    if item.span.is_empty() && item.at.line == 1 && item.at.column == 1 {
        main = main.element(From::path(&item.file));
    } else if long {
        let place = From::path(&item.file).line(item.at.line);
        main = main.element(place.char_column(item.at.column));
    } else {
        let primary = AnnotationKind::Primary.span(item.span.clone()).label(item.label.as_deref());
        let related = item.related.iter().map(|other| {
            AnnotationKind::Context.span(other.span.clone()).label(other.text.as_str())
        });
        main = main.element(
            Snippet::source(text).path(&item.file).annotation(primary).annotations(related),
        );
    }
    if let Some(reason) = &item.reason {
        main = main.element(Level::NOTE.with_name(Some("why")).message(wrapped(reason)));
    }
    let mut repair = None;
    if let Some(help) = &item.help {
        match item.fix.as_ref().filter(|_| !long) {
            Some((span, replacement)) => {
                let patch = Patch::new(span.clone(), replacement.as_str());
                let title = Level::HELP.secondary_title(help);
                repair = Some(title.element(Snippet::source(text).patch(patch)));
            }
            None => main = main.element(Level::HELP.message(wrapped(help))),
        }
    }
    let groups: Vec<_> = core::iter::once(main).chain(repair).collect();
    renderer.render(&groups)
}

/// Breaks a sentence into lines that fit beside the drawing.
fn wrapped(text: &str) -> String {
    wrap::lines(text, 82).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_must_exist() {
        let example =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../image/examples/web.toml");
        let text = std::fs::read_to_string(&example).unwrap();
        let path = std::env::temp_dir().join(format!("kodo-config-{}.toml", std::process::id()));
        std::fs::write(&path, text.replace("# files = \"site\"", "files = \"kodo-no-such-site\""))
            .unwrap();
        let refused = load(&path, RenderStyle::Plain).unwrap_err();
        assert!(
            refused.contains("error: there is no directory")
                && refused.contains("refused: 1 error"),
            "{refused}"
        );
        std::fs::remove_file(&path).unwrap();
        assert!(load(&path, RenderStyle::Plain).unwrap_err().contains("cannot be read"));
        assert!(load(&example, RenderStyle::Terminal).is_ok());
    }

    #[test]
    fn unreadable_and_invalid_seccomp_profiles_are_reported() {
        let example =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../image/examples/services.toml");
        let text = std::fs::read_to_string(example).unwrap();
        let name = format!("kodo-seccomp-{}", std::process::id());
        let [file, profile] =
            ["toml", "json"].map(|end| std::env::temp_dir().join(format!("{name}.{end}")));
        let word = format!("recipe = \"apache\"\nseccomp = \"{name}.json\"\n");
        std::fs::write(&file, text.replace("recipe = \"apache\"", &word)).unwrap();
        let refused = load(&file, RenderStyle::Plain).unwrap_err();
        assert!(refused.contains("cannot be read") && refused.contains("\"none\""), "{refused}");
        std::fs::write(&profile, "{\n\"defaultAction\": \"ALLOW\"}").unwrap();
        let refused = load(&file, RenderStyle::Plain).unwrap_err();
        for part in [".json is invalid", ".json:2:24: unknown variant `ALLOW`", "refused: 1 error"]
        {
            assert!(refused.contains(part), "{refused}");
        }
        let rule = "{\"names\": [\"keyctrl\"], \"action\": \"SCMP_ACT_KILL\"}";
        let misspelt = format!("{{\"defaultAction\": \"SCMP_ACT_ALLOW\", \"syscalls\": [{rule}]}}");
        std::fs::write(&profile, misspelt).unwrap();
        let (_, remarks) = load(&file, RenderStyle::Plain).unwrap();
        assert!(remarks.contains("did you mean `keyctl`"), "{remarks}");
        for path in [file, profile] {
            std::fs::remove_file(path).unwrap();
        }
    }

    #[test]
    fn summary_counts_each_severity() {
        assert_eq!(summary(&[]), "");
        let of = |severities: &[Severity]| {
            let mut sink = DiagnosticSink::new("x", "");
            for severity in severities {
                match severity {
                    Severity::Error => sink.error(0..0, "x"),
                    Severity::Warning => sink.warning(0..0, "x"),
                    Severity::Note => sink.note(0..0, "x"),
                };
            }
            summary(&sink.finish())
        };
        assert_eq!(of(&[Severity::Error]), "1 error");
        assert_eq!(of(&[Severity::Error, Severity::Error, Severity::Note]), "2 errors and 1 note");
        assert_eq!(
            of(&[Severity::Error, Severity::Warning, Severity::Note]),
            "1 error, 1 warning and 1 note"
        );
    }
}
