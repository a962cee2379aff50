//! Adds history and completion to the prompt's line of input.

use ratatui::crossterm::event::{Event, KeyCode, KeyEvent, KeyModifiers};
use tui_input::backend::crossterm::EventHandler as _;
use tui_input::{Input, InputRequest};

/// The effect of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// The line may have changed.
    Edited,
    /// The line is finished.
    Entered(String),
    /// Several completions are possible.
    Choices(Vec<String>),
}

#[derive(Debug, Default)]
pub(super) struct Editor {
    pub(super) line: Input,
    /// The lines of the history before the one on display, and those after it in reverse order.
    older: Vec<String>,
    newer: Vec<String>,
    history: Vec<String>,
}

impl Editor {
    /// Handles a key. `words` returns the completions for the word at a position of the line.
    pub(super) fn key(&mut self, key: KeyEvent, words: impl Fn(usize) -> Vec<String>) -> Edit {
        let control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            // These three keys work as in a shell. `Input` has other meanings for them.
            KeyCode::Char('d') if control => _ = self.line.handle(InputRequest::DeleteNextChar),
            KeyCode::Char('u') if control => self.replace_left(""),
            KeyCode::Char('w') if control => {
                let left = self.left();
                self.replace_left(split_last_word(left.trim_end()).0);
            }
            KeyCode::Enter => {
                let line = self.line.value_and_reset();
                if !line.trim().is_empty() && self.history.last() != Some(&line) {
                    self.history.push(line.clone());
                }
                self.older.clone_from(&self.history);
                self.newer.clear();
                return Edit::Entered(line);
            }
            KeyCode::Up => recall(&mut self.line, &mut self.older, &mut self.newer),
            KeyCode::Down => recall(&mut self.line, &mut self.newer, &mut self.older),
            KeyCode::Tab => return self.complete(words),
            _ => _ = self.line.handle_event(&Event::Key(key)),
        }
        Edit::Edited
    }

    /// The text before the cursor.
    fn left(&self) -> String {
        self.line.value().chars().take(self.line.cursor()).collect()
    }

    fn replace_left(&mut self, left: &str) {
        let right: String = self.line.value().chars().skip(self.line.cursor()).collect();
        self.line = Input::new(format!("{left}{right}")).with_cursor(left.chars().count());
    }

    /// Completes the word before the cursor, as far as all candidates agree.
    fn complete(&mut self, words: impl Fn(usize) -> Vec<String>) -> Edit {
        let left = self.left();
        let (before, typed) = split_last_word(&left);
        let mut candidates = words(before.split_whitespace().count());
        candidates.retain(|word| word.starts_with(typed));
        candidates.sort();
        candidates.dedup();
        let completed = match &candidates[..] {
            [] => return Edit::Edited,
            [only] => format!("{only} "),
            [first, .., last] => {
                let pairs = first.chars().zip(last.chars());
                pairs.map_while(|(one, other)| (one == other).then_some(one)).collect()
            }
        };
        if completed == typed {
            return Edit::Choices(candidates);
        }
        self.replace_left(&format!("{before}{completed}"));
        Edit::Edited
    }
}

fn split_last_word(text: &str) -> (&str, &str) {
    text.split_at(text.rfind(' ').map_or(0, |blank| blank + 1))
}

/// Shows the next line of `from`, and keeps the present one in `to`.
fn recall(line: &mut Input, from: &mut Vec<String>, to: &mut Vec<String>) {
    if let Some(text) = from.pop() {
        to.push(std::mem::replace(line, Input::new(text)).into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn press(editor: &mut Editor, key: KeyCode) -> Edit {
        let words = |at| if at == 0 { "power pause status" } else { "node1 node2 crossover" };
        editor.key(key.into(), |at| words(at).split(' ').map(str::to_owned).collect())
    }

    fn write(editor: &mut Editor, text: &str) {
        for letter in text.chars() {
            press(editor, KeyCode::Char(letter));
        }
    }

    #[test]
    fn history_skips_repeats_and_keeps_the_typed_line() {
        let mut editor = Editor::default();
        for line in ["one", "two", "two"] {
            write(&mut editor, line);
            assert_eq!(press(&mut editor, KeyCode::Enter), Edit::Entered(line.into()));
        }
        write(&mut editor, "thr");
        use KeyCode::{Down, Up};
        for (key, line) in [(Up, "two"), (Up, "one"), (Up, "one"), (Down, "two"), (Down, "thr")] {
            press(&mut editor, key);
            assert_eq!(editor.line.value(), line);
        }
    }

    #[test]
    fn control_keys_edit_at_the_cursor() {
        let mut editor = Editor::default();
        write(&mut editor, "power cut lan-node1 5s");
        editor.line = editor.line.clone().with_cursor(19);
        for (key, line) in [('w', "power cut  5s"), ('d', "power cut 5s"), ('u', "5s")] {
            editor.key(KeyEvent::new(KeyCode::Char(key), KeyModifiers::CONTROL), |_| Vec::new());
            assert_eq!(editor.line.value(), line);
        }
    }

    #[test]
    fn words_are_completed() {
        let mut editor = Editor::default();
        write(&mut editor, "p");
        assert_eq!(
            press(&mut editor, KeyCode::Tab),
            Edit::Choices(vec!["pause".into(), "power".into()])
        );
        for letter in ["a", "n"] {
            write(&mut editor, letter);
            press(&mut editor, KeyCode::Tab);
        }
        assert_eq!(editor.line.value(), "pause node");
        write(&mut editor, "x");
        assert_eq!(press(&mut editor, KeyCode::Tab), Edit::Edited);
    }
}
