//! Words with an optional block, as in the files of keepalived, DRBD, Corosync and conntrackd.

use super::value::Value;
use crate::model::agents::is_secret;
use crate::model::draft::Draft;
use crate::model::names::shorten;
use crate::model::note::SourceLocation;

/// Limit of characters of a block in its note.
const BLOCK_MAX: usize = 4_000;
/// Parts of the keywords whose values are commands.
const COMMANDS: [&str; 6] = ["script", "notify", "quorum_", "misc_", "_cmd", "process"];

#[derive(Clone, Debug)]
pub(crate) struct Statement {
    pub(crate) place: SourceLocation,
    pub(crate) words: Vec<Value>,
    pub(crate) block: Option<Vec<Statement>>,
}

impl Statement {
    pub(crate) fn new(place: &SourceLocation, words: Vec<Value>) -> Self {
        Self { place: place.clone(), words, block: None }
    }

    pub(crate) fn keyword(&self) -> &str {
        self.peek(0)
    }

    /// Returns a word without marking it as used. A missing one is empty.
    pub(crate) fn peek(&self, at: usize) -> &str {
        self.words.get(at).map_or("", Value::peek)
    }

    /// Returns a word, and marks it and the keyword as used. A missing one is empty.
    pub(crate) fn take(&self, at: usize) -> &str {
        self.words.first().map(Value::take);
        self.words.get(at).map_or("", Value::take)
    }

    /// Takes a word only if `parse` accepts it.
    pub(crate) fn parsed<'a, T>(
        &'a self,
        at: usize,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Option<T> {
        parse(self.peek(at)).inspect(|_| _ = self.take(at))
    }

    /// Takes all words, and the whole block.
    pub(crate) fn take_all(&self) {
        self.words.iter().for_each(|word| _ = word.take());
        self.inside().iter().for_each(Statement::take_all);
    }

    pub(crate) fn inside(&self) -> &[Statement] {
        self.block.as_deref().unwrap_or(&[])
    }

    /// Whether any part of it is used.
    pub(crate) fn is_used(&self) -> bool {
        self.words.iter().any(Value::is_used) || self.inside().iter().any(Statement::is_used)
    }

    /// Takes all of it, as one line for a note. What may be a password is left out, because the
    /// cluster file is mailed and committed.
    pub(crate) fn shown(&self) -> String {
        self.take_all();
        let mut out = String::new();
        self.show(0, &mut out);
        out.trim_end_matches(';').to_owned()
    }

    /// Appends the statement and its block to `out`, without possible secrets.
    fn show(&self, depth: usize, out: &mut String) {
        if out.len() > BLOCK_MAX {
            return;
        }
        out.push_str(&self.shown_words().join(" "));
        let Some(block) = &self.block else {
            return out.push(';');
        };
        out.push_str(if depth == 0 { ":" } else { " {" });
        for inner in block {
            out.push(' ');
            inner.show(depth + 1, out);
        }
        if depth > 0 {
            out.push_str(" }");
        }
    }

    /// The words up to the name of a secret, or up to the program of a command.
    fn shown_words(&self) -> Vec<String> {
        let is_command =
            self.block.is_none() && COMMANDS.iter().any(|part| self.keyword().contains(part));
        let mut words: Vec<&str> = self.words.iter().map(Value::peek).collect();
        let count = if is_command {
            words = words.into_iter().flat_map(str::split_whitespace).collect();
            2
        } else {
            words.iter().position(|word| is_secret(word)).map_or(words.len(), |at| at + 1)
        };
        let is_odd = |word: &str| {
            word.contains(|c: char| c.is_whitespace() || "@?=".contains(c))
                || word.starts_with('-') && word.parse::<i16>().is_err()
        };
        let plain = |word: &&str| if is_odd(word) { "...".to_owned() } else { shorten(word) };
        let rest = (words.len() > count).then(|| "...".to_owned());
        words.iter().take(count).map(plain).chain(rest).collect()
    }
}

/// The statements with this keyword.
pub(crate) fn named<'a>(
    statements: &'a [Statement],
    keyword: &'a str,
) -> impl Iterator<Item = &'a Statement> {
    statements.iter().filter(move |statement| statement.keyword() == keyword)
}

/// The statements with this keyword in any letter case, at any depth.
pub(crate) fn find_nested<'a>(statements: &'a [Statement], keyword: &str) -> Vec<&'a Statement> {
    let within = |statement: &'a Statement| {
        let own = statement.keyword().eq_ignore_ascii_case(keyword).then_some(statement);
        own.into_iter().chain(find_nested(statement.inside(), keyword))
    };
    statements.iter().flat_map(within).collect()
}

/// Whether both have the same content, wherever they are in the files.
pub(crate) fn have_same_content(one: &[Statement], two: &[Statement]) -> bool {
    let equal = |(one, two): (&Statement, &Statement)| {
        one.words == two.words && have_same_content(one.inside(), two.inside())
    };
    one.len() == two.len() && one.iter().zip(two).all(equal)
}

/// Reports all that was not taken. `sections` are the format and the blocks around the statements.
pub(crate) fn report_unused(draft: &mut Draft, statements: &[Statement], sections: &[&str]) {
    for statement in statements {
        let keyword = statement.keyword().to_ascii_lowercase();
        if !statement.is_used() {
            if statement.words.len() > 1 || !statement.block.as_ref().is_some_and(Vec::is_empty) {
                draft.note_unused(&statement.place, &statement.shown(), sections, &keyword);
            }
            continue;
        }
        let values = statement.words.iter().skip(usize::from(statement.block.is_some()));
        let unused: Vec<Value> = values.filter(|word| !word.is_used()).cloned().collect();
        if !unused.is_empty() {
            let part = Statement::new(&statement.place, unused).shown();
            draft.note(&statement.place, &part, "this part of the line is not imported");
        }
        report_unused(draft, statement.inside(), &[sections, &[&keyword]].concat());
    }
}
