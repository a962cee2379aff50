//! `--at`: chooses a backup by its id or by a time.

use clap::Args;
use kodo_settings::backup::ListedBackup;

use crate::error::Error;

/// A time may end after any of its numbers from the day on.
const TIME_PATTERN: &str = "0000-00-00 00:00:00";
const TIME_LENGTHS: [usize; 4] = [10, 13, 16, 19];
const SHORTEST_ID: usize = 6;

#[derive(Debug, Args)]
pub(super) struct BackupChoice {
    /// A backup's id; or a time in UTC, for the last backup until then: "2027-01-03 14:00"
    /// [default: the latest]
    #[arg(long, value_name = "ID|TIME", value_parser = Selector::parse)]
    at: Option<Selector>,
}

#[derive(Clone, Debug)]
enum Selector {
    Id(String),
    Time(String),
}

impl Selector {
    fn parse(text: &str) -> Result<Selector, &'static str> {
        let time = text.trim_end_matches('Z').replace('T', " ");
        let shape = time.replace(|letter: char| letter.is_ascii_digit(), "0");
        if TIME_PATTERN.starts_with(&shape) && TIME_LENGTHS.contains(&shape.len()) {
            Ok(Selector::Time(time))
        } else if text.len() >= SHORTEST_ID && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            Ok(Selector::Id(text.to_ascii_lowercase()))
        } else {
            Err("write an id that `kodo backup` lists, or a time such as \"2027-01-03 14:00\"")
        }
    }

    fn matches(&self, backup: &ListedBackup) -> bool {
        match self {
            Selector::Id(id) => backup.id.starts_with(id),
            Selector::Time(time) => {
                backup.second().get(..time.len()).is_some_and(|prefix| prefix <= time.as_str())
            }
        }
    }
}

impl BackupChoice {
    /// Chooses among the complete backups, and prints the choice.
    pub(super) fn choose(&self, all: Vec<ListedBackup>) -> Result<ListedBackup, Error> {
        // A backup that was made with a wrong clock must not stay the latest one.
        let tomorrow =
            Selector::Time((time::UtcDateTime::now() + time::Duration::DAY).date().to_string());
        let at = self.at.as_ref().unwrap_or(&tomorrow);
        let is_wanted = |backup: &ListedBackup| backup.is_complete() && at.matches(backup);
        let chosen =
            all.into_iter().filter(is_wanted).max_by(|one, other| one.time.cmp(&other.time));
        let chosen = chosen.ok_or_else(|| match &self.at {
            None => Error::refused("the repository has no complete backup of this volume")
                .hint("the cluster and the volume must have the names that they had then"),
            Some(_) => Error::refused("no complete backup matches --at").hint("kodo backup list"),
        })?;
        eprintln!("backup {} of {} UTC", chosen.short_id(), chosen.second());
        Ok(chosen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_means_the_last_complete_backup_until_its_end() {
        let backup = |id: &str, time: &str, tag: &str| ListedBackup {
            id: id.repeat(64),
            time: format!("2026-01-{time}.5Z"),
            tags: vec![tag.to_owned()],
            ..ListedBackup::default()
        };
        let all = vec![
            backup("a", "02T02:30:00", "complete"),
            backup("b", "03T14:00:59", "complete"),
            backup("c", "04T02:30:00", "series-1"),
            ListedBackup { time: "2999-01-01T00:00:00Z".to_owned(), ..backup("d", "", "complete") },
        ];
        let chosen = |at: Option<&str>| {
            let choice = BackupChoice { at: at.map(|text| Selector::parse(text).unwrap()) };
            choice.choose(all.clone()).ok().and_then(|backup| backup.id.chars().next())
        };
        assert_eq!(chosen(None), Some('b'));
        for (at, expected) in [
            ("2026-01-03", Some('b')),
            ("2026-01-03 14:00", Some('b')),
            ("2026-01-03T14:00:58Z", Some('a')),
            ("2026-01-01", None),
            ("AAAAAAAA", Some('a')),
            ("cccccccc", None),
        ] {
            assert_eq!(chosen(Some(at)), expected, "{at}");
        }
        for wrong in ["yesterday", "2027-1-3", "2026-01-03 14:00+02", "abc"] {
            assert!(Selector::parse(wrong).is_err(), "{wrong}");
        }
    }
}
