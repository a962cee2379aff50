//! `--at`: chooses a backup by its id or by a time.

use clap::Args;
use kodo_settings::backup::Listed;

use crate::error::Error;

/// A time may end after any of its numbers from the day on.
const TIME: &str = "0000-00-00 00:00:00";
const LENGTHS: [usize; 4] = [10, 13, 16, 19];
const SHORTEST_ID: usize = 6;

#[derive(Debug, Args)]
pub(super) struct Choice {
    /// A backup's id; or a time in UTC, for the last backup until then: "2027-01-03 14:00"
    /// [default: the latest]
    #[arg(long, value_name = "ID|TIME", value_parser = At::parse)]
    at: Option<At>,
}

#[derive(Clone, Debug)]
enum At {
    Id(String),
    Time(String),
}

impl At {
    fn parse(text: &str) -> Result<At, &'static str> {
        let time = text.trim_end_matches('Z').replace('T', " ");
        let shape = time.replace(|letter: char| letter.is_ascii_digit(), "0");
        if TIME.starts_with(&shape) && LENGTHS.contains(&shape.len()) {
            Ok(At::Time(time))
        } else if text.len() >= SHORTEST_ID && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            Ok(At::Id(text.to_ascii_lowercase()))
        } else {
            Err("write an id that `kodo backup` lists, or a time such as \"2027-01-03 14:00\"")
        }
    }

    fn admits(&self, backup: &Listed) -> bool {
        match self {
            At::Id(id) => backup.id.starts_with(id),
            At::Time(time) => {
                backup.second().get(..time.len()).is_some_and(|own| own <= time.as_str())
            }
        }
    }
}

impl Choice {
    /// Chooses among the complete backups, and prints the choice.
    pub(super) fn among(&self, all: Vec<Listed>) -> Result<Listed, Error> {
        // A backup that was made with a wrong clock must not stay the latest one.
        let tomorrow =
            At::Time((time::UtcDateTime::now() + time::Duration::DAY).date().to_string());
        let at = self.at.as_ref().unwrap_or(&tomorrow);
        let is_wanted = |backup: &Listed| backup.is_complete() && at.admits(backup);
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
        let backup = |id: &str, time: &str, tag: &str| Listed {
            id: id.repeat(64),
            time: format!("2026-01-{time}.5Z"),
            tags: vec![tag.to_owned()],
            ..Listed::default()
        };
        let all = vec![
            backup("a", "02T02:30:00", "complete"),
            backup("b", "03T14:00:59", "complete"),
            backup("c", "04T02:30:00", "series-1"),
            Listed { time: "2999-01-01T00:00:00Z".to_owned(), ..backup("d", "", "complete") },
        ];
        let chosen = |at: Option<&str>| {
            let choice = Choice { at: at.map(|text| At::parse(text).unwrap()) };
            choice.among(all.clone()).ok().and_then(|backup| backup.id.chars().next())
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
            assert!(At::parse(wrong).is_err(), "{wrong}");
        }
    }
}
