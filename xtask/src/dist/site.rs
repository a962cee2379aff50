//! `cargo xtask site`: the manual as a website with search, built by mdBook.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{VERSION, copy_manual, empty_directory, git, output};
use crate::Result;

const MDBOOK: &str = "0.5.2";

/// Builds the site, checks its links, and returns its directory.
pub(crate) fn build() -> Result<PathBuf> {
    let book = empty_directory("book")?;
    let site = empty_directory(&format!("kodo-{VERSION}-manual"))?;
    let sources = book.join("src");
    copy_manual(&sources)?;
    fs::write(sources.join("SUMMARY.md"), summary(&sources)?)?;
    // By default, README.md would become index.html, and the links to it would break.
    let settings = format!(
        "[book]\ntitle = \"kodo {VERSION}\"\n[build]\ncreate-missing = false\nuse-default-preprocessors = false\n\
         [output.html]\nno-section-label = true\nsmart-punctuation = false\nprint.enable = false\n"
    );
    fs::write(book.join("book.toml"), settings)?;
    output(Command::new(mdbook()?).arg("build").arg(&book).arg("--dest-dir").arg(&site))?;
    let mut broken = Vec::new();
    for page in git(&["ls-files", "docs/*.md", ":(glob)*.md"])?.lines() {
        let page = Path::new(page).with_extension("html");
        let links = broken_links(&site.join(&page))
            .map_err(|_| format!("docs/README.md lacks {}", page.display()))?;
        broken.extend(links.iter().map(|link| format!("{}: {link}", page.display())));
    }
    if !broken.is_empty() {
        return Err(format!("these links lead nowhere:\n{}", broken.join("\n")).into());
    }
    Ok(site)
}

/// The host's mdBook, or else one that is compiled into kodo's cache.
fn mdbook() -> Result<PathBuf> {
    if Command::new("mdbook").arg("--version").output().is_ok() {
        return Ok("mdbook".into());
    }
    let home = xtask::cache()?.join(format!("mdbook-{MDBOOK}"));
    fs::create_dir_all(&home)?;
    let program = home.join("bin/mdbook");
    if !program.exists() {
        let install = [
            "install",
            "--locked",
            "--debug",
            "--no-default-features",
            "--features=search",
            "mdbook",
            "--version",
            MDBOOK,
            "--root",
        ];
        output(kodo_program::cargo().args(install).arg(&home).current_dir(&home))?;
    }
    Ok(program)
}

/// The text and the target of each Markdown link.
fn links(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.split('[').filter_map(|rest| {
        let (label, after) = rest.split_once("](")?;
        Some((label, after.split_once(')')?.0))
    })
}

/// The table of contents, from the headings and lists of the manual's first page.
fn summary(sources: &Path) -> Result<String> {
    let mut summary = "[kodo](README.md)\n[Manual](docs/README.md)\n".to_owned();
    for line in fs::read_to_string(sources.join("docs/README.md"))?.lines() {
        if let Some(title) = line.strip_prefix("## ") {
            summary += &format!("\n# {title}\n\n");
        }
        for (label, page) in links(line) {
            let page =
                page.strip_prefix("../").map_or_else(|| format!("docs/{page}"), str::to_owned);
            summary += &format!("- [{label}]({page})\n");
        }
    }
    Ok(summary)
}

/// The links in a page's content whose file or anchor does not exist.
fn broken_links(page: &Path) -> std::io::Result<Vec<String>> {
    let html = fs::read_to_string(page)?;
    let content = html.split_once("<main>").and_then(|(_, rest)| rest.split_once("</main>"));
    let content = content.map_or(html.as_str(), |(content, _)| content);
    let attributes =
        [" href=\"", " src=\""].into_iter().flat_map(|name| content.split(name).skip(1));
    let targets = attributes.filter_map(|rest| rest.split('"').next());
    let is_broken = |link: &&str| {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
        let has_anchor = || {
            fs::read_to_string(&target).is_ok_and(|text| text.contains(&format!("id=\"{anchor}\"")))
        };
        !(target.is_file() && (anchor.is_empty() || has_anchor()))
    };
    Ok(targets.filter(|link| !link.contains("://")).filter(is_broken).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_files_and_anchors_are_found() {
        let site = tempfile::tempdir().unwrap();
        let page = site.path().join("a.html");
        let links = ["a.html#top", "#top", "https://example.org/", "b.html", "a.html#end"];
        let links: String = links.map(|link| format!("<a href=\"{link}\">")).into_iter().collect();
        fs::write(&page, format!("<main><h1 id=\"top\">{links}</main>")).unwrap();
        assert_eq!(broken_links(&page).unwrap(), ["b.html", "a.html#end"]);
    }

    #[test]
    #[ignore = "needs Git"]
    fn the_readme_lists_every_page() {
        let summary = summary(&crate::workspace()).unwrap();
        for page in git(&["ls-files", "docs/*.md"]).unwrap().lines() {
            assert_eq!(summary.matches(&format!("({page})")).count(), 1, "{page}");
        }
    }
}
