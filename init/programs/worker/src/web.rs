//! Starts the built-in web service and its hook.

use std::path::PathBuf;

use kodo_processes::channel::CHANNEL;
use kodo_web_server as web;

use crate::Outcome;

/// Tells the built-in web service its role, over the inherited channel.
pub(crate) fn web_role(arguments: &[String]) -> Outcome {
    let word = arguments.first().map_or("", String::as_str);
    let role = web::role::InstanceRole::of(word).ok_or_else(|| format!("{word} is not a role"))?;
    let channel = kodo_sys::process::inherited(CHANNEL)?;
    web::role::send_role(channel, role).map_err(|error| format!("not taken: {error}"))?;
    Ok(())
}

/// Runs the built-in web service: `port=80 node=NAME cluster=NAME [directory=PATH] [roles]`.
pub(crate) fn web(arguments: &[String]) -> Outcome {
    let value = |name: &str| kodo_sys::cmdline::value(arguments.iter().map(String::as_str), name);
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
