//! The patterns of `keep`.

use std::collections::BTreeSet;

use crate::archive::{EntryContent, Tree};
use crate::error::{Error, Result};

/// Patterns of kept files.
#[derive(Debug)]
pub struct Patterns(Vec<(String, glob::Pattern)>);

/// The result of [`Patterns::matches`].
#[derive(Debug, Default)]
pub(super) struct Matches {
    /// Paths of matching files and links.
    pub(super) kept: BTreeSet<String>,
    /// Links that were followed to resolve a pattern without wildcards, such as `/bin`.
    pub(super) on_the_way: Vec<String>,
    /// Patterns without a match.
    pub(super) unmatched: Vec<String>,
}

impl Patterns {
    /// Parses the glob patterns of `keep`.
    pub fn new(texts: &[String]) -> Result<Self> {
        let read = |text: &String| {
            let pattern = glob::Pattern::new(text).map_err(|error| {
                let refused = Error::new(format!("cannot keep {text}")).because(error);
                refused.next("correct `keep`")
            })?;
            Ok((text.clone(), pattern))
        };
        texts.iter().map(read).collect::<Result<_>>().map(Self)
    }

    /// Finds the files and links in `tree` that match the patterns. A directory's path without
    /// wildcards matches everything below that directory.
    pub(super) fn matches(&self, tree: &Tree) -> Matches {
        const OPTIONS: glob::MatchOptions = glob::MatchOptions {
            case_sensitive: true,
            require_literal_separator: true,
            require_literal_leading_dot: false,
        };
        let mut all = Matches::default();
        let node = |path: &String| tree.get(path).map(|entry| &entry.node);
        let is_leaf =
            |path: &String| node(path).is_some_and(|node| *node != EntryContent::Directory);
        let is_file = |path: &String| matches!(node(path), Some(EntryContent::File(_)));
        for (text, pattern) in &self.0 {
            let mut found: Vec<String> = match tree.resolve(text) {
                Some(found) => {
                    all.on_the_way.extend(found.links);
                    [tree.below(&found.path), vec![found.path]].concat()
                }
                None => {
                    let paths = tree.entries().map(|(path, _)| path.to_owned());
                    // Files below /bin, /lib or /sbin are really below /usr.
                    let matched = |path: &String| {
                        let full = format!("/{path}");
                        let short = full.strip_prefix("/usr");
                        let short = short.filter(|rest| tree.resolve(rest).is_some());
                        let is = |path: &str| pattern.matches_with(path, OPTIONS);
                        is(&full) || short.is_some_and(is)
                    };
                    paths.filter(matched).collect()
                }
            };
            found.retain(is_leaf);
            if !found.iter().any(is_file) {
                all.unmatched.push(text.clone());
            }
            all.kept.extend(found);
        }
        all
    }
}
