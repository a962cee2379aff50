//! Runs a service's `before_start` program and then becomes the service itself.
//!
//! So both have the same memory, mounts and limits. If the first program fails, this process ends,
//! and the svc helper sees a failed start.

use std::convert::Infallible;
use std::os::unix::process::CommandExt;
use std::process::Command;

use kodo_config::cluster::Root;

/// Whether this process was started for that, by the name of its program.
pub(crate) fn is_asked(program: &str) -> bool {
    program == Root::STARTER
}

/// The arguments for [`run`], starting with the name of this program: the number of words of the
/// first program, these words, and those of the service.
pub(crate) fn arguments(first: &[String], service: &[String]) -> Vec<String> {
    let own = [Root::STARTER.to_owned(), first.len().to_string()];
    own.iter().chain(first).chain(service).cloned().collect()
}

/// Runs the first program, then replaces this process by the service.
pub(crate) fn run(arguments: &[String]) -> Result<Infallible, String> {
    let count = arguments.first().and_then(|count| count.parse().ok());
    let programs = count.and_then(|count| arguments[1..].split_at_checked(count));
    let Some(([first, words @ ..], [service, rest @ ..])) = programs else {
        return Err("it runs what is before a service, and then the service".to_owned());
    };
    let ended = Command::new(first).args(words).status();
    match ended {
        Ok(status) if status.success() => {}
        Ok(status) => return Err(format!("{first} failed: {status}")),
        Err(error) => return Err(format!("{first} cannot be run: {error}")),
    }
    let error = Command::new(service).args(rest).exec();
    Err(format!("{service} cannot be run: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_service_does_not_begin_where_what_is_before_it_fails() {
        let told = |first: &str| {
            let all = arguments(&words(first), &words("/does/not/exist --port 80"));
            run(&all[1..]).unwrap_err()
        };
        assert_eq!(told("/bin/false now"), "/bin/false failed: exit status: 1");
        assert!(told("/no/such/program").starts_with("/no/such/program cannot be run: "));
        assert!(told("/bin/true").starts_with("/does/not/exist cannot be run: "));
    }

    #[test]
    fn what_is_not_understood_runs_nothing() {
        for text in ["", "x /bin/true /bin/true", "0 /bin/true", "1 /bin/true", "9 a b"] {
            assert!(run(&words(text)).is_err(), "{text}");
        }
    }
}
