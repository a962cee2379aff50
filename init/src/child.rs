//! Starts the unprivileged children that parse outside input.
//!
//! Passes the inherited channel and the setup to the child's crate. The setup is
//! the first message on the channel and not an argument, so no token appears in a list of
//! processes.

pub(crate) mod messages;

use std::path::PathBuf;

use kodo_admin::admin;
use kodo_boot_server as boot_server;
use kodo_web_server as web;

use crate::helpers::{CHANNEL, Link};
use crate::{Outcome, kernel};

/// The descriptor on which the admin child reads the kernel's log.
pub(crate) const KERNEL_LOG: i32 = 4;

/// Runs the child `name` until it fails or PID 1 is gone.
pub(crate) fn run(name: &str) -> Outcome {
    let mut link = Link::inherit(&format!("kodo-{name}"))?;
    match name {
        "admin" => {
            let config = first(&mut link)?;
            match admin::run(link.into_fd(), config, kodo_sys::process::inherited(KERNEL_LOG).ok())? {}
        }
        "fence" => crate::fence::run(link),
        "checker" => {
            let balancers: Vec<_> = first(&mut link)?;
            match kodo_probe::servers::run(link.into_fd(), &balancers)? {}
        }
        "time" => crate::sntp::run(&first::<Vec<String>>(&mut link)?, &mut link),
        "dhcp" => crate::dhcp::run(link),
        "boot" => {
            let setup = first(&mut link)?;
            let why = boot_server::run(setup, |line| {
                // A message that does not fit is dropped: starting the machine matters more.
                link.offer(&line);
            });
            Err(why.into())
        }
        _ => match kodo_probe::run(link.into_fd())? {},
    }
}

fn first<T: serde::de::DeserializeOwned>(link: &mut Link) -> Outcome<T> {
    let received = link.receive().map_err(|error| format!("setup: {error}"))?;
    let (setup, _) = received.ok_or("PID 1 is gone")?;
    Ok(setup)
}

/// Tells the built-in web service its role, over the inherited channel.
pub(crate) fn web_role(arguments: &[String]) -> Outcome {
    let word = arguments.first().map_or("", String::as_str);
    let role = web::role::InstanceRole::of(word).ok_or_else(|| format!("{word} is no role"))?;
    let channel = kodo_sys::process::inherited(CHANNEL)?;
    web::role::tell(channel, role).map_err(|error| format!("not taken: {error}"))?;
    Ok(())
}

/// Runs the built-in web service: `port=80 node=NAME cluster=NAME [directory=PATH] [roles]`.
pub(crate) fn web(arguments: &[String]) -> Outcome {
    let value = |name: &str| kernel::value(arguments.iter().map(String::as_str), name);
    let wanted = |name: &str| value(name).ok_or_else(|| format!("{name}= is missing"));
    let port = wanted("port")?.parse();
    let roles = arguments.iter().any(|argument| argument == "roles");
    let channel = roles.then(|| kodo_sys::process::inherited(CHANNEL));
    let config = web::WebConfig {
        port: port.map_err(|error| format!("port=: {error}"))?,
        directory: value("directory").map(PathBuf::from),
        node: wanted("node")?.to_owned(),
        cluster: wanted("cluster")?.to_owned(),
        roles: channel.transpose().map_err(|error| format!("roles: {error}"))?,
    };
    Ok(web::run(config)?)
}
