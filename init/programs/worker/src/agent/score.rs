//! The promotion score of an instance, as its agent sets it.
//!
//! Pacemaker's agents call `crm_attribute --promotion` or `crm_master`. Under these names this
//! program stores the score in a file in the service's own state directory, and the runner reads it
//! after every monitor. As in Pacemaker, an instance without a score must not be promoted. This
//! node has no other attributes, so requests for them are refused.

use std::path::{Path, PathBuf};

use crate::Outcome;

/// Environment variable of agents with the name of the file.
pub(crate) const VARIABLE: &str = "KODO_PROMOTION_SCORE";
/// The file, in the directory for the agents' state.
pub(crate) const FILE: &str = ".kodo-promotion-score";
/// The score of an instance that must not be promoted.
const NEVER: i16 = -1;

/// A request on the command line.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ScoreRequest {
    Set(i16),
    Delete,
    /// Print the score, or only its number if `quiet`.
    Query {
        quiet: bool,
    },
}

/// Runs as `crm_attribute` or `crm_master` with these arguments.
pub(crate) fn run(program: &str, arguments: &[String]) -> Outcome {
    let score_request = parse_request(program.ends_with("crm_master"), arguments)?;
    let file = std::env::var_os(VARIABLE).map(PathBuf::from);
    let file = file.ok_or("only an OCF agent that this node runs can call this")?;
    let refuse = |error: std::io::Error| format!("{}: {error}", file.display());
    match score_request {
        ScoreRequest::Set(score) => std::fs::write(&file, score.to_string()).map_err(refuse)?,
        ScoreRequest::Delete => match std::fs::remove_file(&file) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(refuse(error).into());
            }
            _ => {}
        },
        ScoreRequest::Query { quiet } => {
            let score = stored_score(&file).ok_or("no promotion score is set")?;
            if quiet {
                println!("{score}");
            } else {
                println!("scope=status  name=promotion-score value={score}");
            }
        }
    }
    Ok(())
}

/// Reads the score from its file. Returns [`NEVER`] if none is set.
pub(crate) fn read(file: &Path) -> i16 {
    stored_score(file).unwrap_or(NEVER)
}

fn stored_score(file: &Path) -> Option<i16> {
    std::fs::read_to_string(file).ok()?.trim().parse().ok()
}

/// Parses a command line of Pacemaker's tools (`crm_attribute(8)`).
fn parse_request(promotion: bool, arguments: &[String]) -> Result<ScoreRequest, String> {
    let mut promotion = promotion;
    let mut quiet = false;
    let mut score_request = None;
    let mut arguments = arguments
        .iter()
        .flat_map(|argument| match argument.split_once('=') {
            Some((option, value)) if option.starts_with("--") => vec![option, value],
            _ => vec![argument.as_str()],
        })
        .peekable();
    while let Some(option) = arguments.next() {
        let mut value = || arguments.next().ok_or_else(|| format!("{option} lacks its value"));
        match option {
            "-p" | "--promotion" => {
                promotion = true;
                // The name of the resource may follow. There is only one here.
                let _ = arguments.next_if(|next| !next.starts_with('-'));
            }
            "-v" | "--update" => score_request = Some(ScoreRequest::Set(parse_score(value()?)?)),
            "-D" | "--delete" => score_request = Some(ScoreRequest::Delete),
            "-G" | "--query" => score_request = Some(ScoreRequest::Query { quiet: false }),
            "-Q" | "-q" | "--quiet" => quiet = true,
            // These options have no effect: a score lives as long as the instance, and has no
            // default.
            "-l" | "--lifetime" | "-d" | "--default" | "-r" | "--resource" => {
                value()?;
            }
            "-N" | "--node" | "-U" | "--uname" => {
                let node = value()?;
                if std::env::var("KODO_NODE").is_ok_and(|own| own != node) {
                    return Err(format!("a score of {node} can only be set there"));
                }
            }
            other => {
                return Err(format!("{other} is not known here; only promotion scores are kept"));
            }
        }
    }
    match score_request {
        _ if !promotion => {
            Err("only promotion scores are kept here: --promotion is missing".into())
        }
        Some(ScoreRequest::Query { .. }) => Ok(ScoreRequest::Query { quiet }),
        Some(score_request) => Ok(score_request),
        None => Err("say --update, --delete or --query".into()),
    }
}

/// Parses a score and limits it to the range that a heartbeat can carry.
fn parse_score(text: &str) -> Result<i16, String> {
    match text {
        "INFINITY" | "+INFINITY" => Ok(i16::MAX),
        "-INFINITY" => Ok(i16::MIN),
        _ => {
            let score: i64 = text.parse().map_err(|_| format!("{text} is not a score"))?;
            let score = score.clamp(i16::MIN.into(), i16::MAX.into());
            Ok(i16::try_from(score).unwrap_or(0))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_line(line: &str) -> Result<ScoreRequest, String> {
        let mut words = line.split(' ').map(str::to_owned);
        let program = words.next().unwrap();
        parse_request(program.ends_with("crm_master"), &words.collect::<Vec<_>>())
    }

    #[test]
    fn crm_attribute_and_crm_master_arguments_are_parsed() {
        for (line, score_request) in [
            ("crm_attribute --promotion -v 5", ScoreRequest::Set(5)),
            ("/usr/sbin/crm_master -l reboot -v 10", ScoreRequest::Set(10)),
            ("crm_attribute -p db --update=-INFINITY", ScoreRequest::Set(i16::MIN)),
            ("crm_attribute --promotion=db -v 1000000", ScoreRequest::Set(i16::MAX)),
            ("crm_attribute --promotion -D", ScoreRequest::Delete),
            ("crm_master -l reboot -D", ScoreRequest::Delete),
            ("crm_master -G -q", ScoreRequest::Query { quiet: true }),
        ] {
            assert_eq!(parse_line(line), Ok(score_request), "{line}");
        }
        for line in [
            "crm_attribute -n foo -v 5",
            "crm_attribute -v 5",
            "crm_master -v",
            "crm_master -v much",
            "crm_master",
        ] {
            assert!(parse_line(line).is_err(), "{line}");
        }
    }
}
