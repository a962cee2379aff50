//! PID 1 of a node and every process that it starts: one static binary with many names.
//!
//! As process 1 it boots the machine and runs the decision loop ([`pid1`]). Started again with a
//! name, it is a privileged helper ([`helpers`]), an unprivileged child ([`child`], [`console`]),
//! the built-in web service or its hook, or the process that runs a service's agent ([`mod@agent`]).
//! `kodo-node` makes all decisions about the cluster, and never waits for anything here.

mod agent;
mod boot;
mod child;
mod console;
mod dhcp;
mod enrolled;
mod fence;
mod helpers;
mod kernel;
mod last_words;
mod pid1;
mod reader;
mod setup;
mod sizes;
mod sntp;
mod start;
mod wire;

use std::process::ExitCode;

/// Version and build of this program.
const RELEASE: &str = env!("KODO_RELEASE");

/// The result of a process that only reports why it failed.
type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Runs a service's agent, or acts as a program that an agent calls.
fn agent(role: agent::AgentProgram, program: &str, arguments: &[String]) -> ExitCode {
    let result = match role {
        agent::AgentProgram::Runner => agent::runner::run(arguments),
        agent::AgentProgram::Score => {
            agent::score::run(program, arguments).map(|()| ExitCode::SUCCESS)
        }
    };
    result.unwrap_or_else(|why| {
        // The standard error is the service's own output.
        eprintln!("{program}: {why}");
        ExitCode::FAILURE
    })
}

fn main() -> ExitCode {
    let start = kodo_sys::clock::boottime();
    let mut arguments = std::env::args();
    let program = arguments.next().unwrap_or_default();
    let arguments: Vec<String> = arguments.collect();
    // These names are used inside a service's root.
    if let Some(role) = agent::role(&program) {
        return agent(role, &program, &arguments);
    }
    if start::is_asked(&program) {
        let Err(why) = start::run(&arguments);
        eprintln!("before_start: {why}");
        return ExitCode::FAILURE;
    }
    if program == helpers::volume::KERNEL {
        return helpers::volume::ask(&arguments);
    }
    if kodo_sys::machine::pid() == 1 {
        boot::run(start);
    }
    let name = arguments.first().map_or("", String::as_str);
    let result = match name {
        "net" => helpers::net::run().map_err(Into::into),
        "svc" => helpers::svc::run().map_err(Into::into),
        "balancer" => helpers::balancer::run().map_err(Into::into),
        "disk" => helpers::disk::run().map_err(Into::into),
        "files" => helpers::files::run().map_err(Into::into),
        "slots" => helpers::slots::run().map_err(Into::into),
        "volume" => helpers::volume::run().map_err(Into::into),
        "sync" => helpers::volume::sync_child().map_err(Into::into),
        "archive" => helpers::volume::archive_child().map_err(Into::into),
        "dev" => helpers::dev::run().map_err(Into::into),
        helpers::feeder::NAME => helpers::feeder::run().map_err(Into::into),
        "console" => console::run().map_err(Into::into),
        "admin" | "probe" | "checker" | "time" | "boot" | "fence" | "dhcp" => child::run(name),
        "reader" => reader::run(),
        "web" => child::web(&arguments[1..]),
        "web-role" => child::web_role(&arguments[1..]),
        _ => {
            eprintln!(
                "this is PID 1 of a kodo node: the kernel starts it, not a person; see `kodo --help`"
            );
            return ExitCode::FAILURE;
        }
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The standard error of helpers and children is the kernel's log. `<3>` is the level of
            // an error there, which also appears on the console. It takes each write for a line.
            let line = format!("<3>kodo: {name}: {error}\n");
            eprint!("{line}");
            ExitCode::FAILURE
        }
    }
}
