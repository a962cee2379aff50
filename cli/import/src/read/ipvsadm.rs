//! The output of `ipvsadm --save`: one line for each virtual service and each real server.

use super::{File, text};
use crate::model::balancer::{Balancer, Endpoint, FIREWALL_MARK, ForwardingMethod, Probe, Server};
use crate::model::draft::Draft;
use crate::model::draft::balancers::parse_weight;
use crate::model::names::{is_in, shorten};
use crate::model::note::SourceLocation;

use crate::model::time::NonZeroMillis;

/// The long options, with their short forms.
const LONG: [(&str, &str); 16] = [
    ("--add-service", "-A"),
    ("--add-server", "-a"),
    ("--tcp-service", "-t"),
    ("--udp-service", "-u"),
    ("--fwmark-service", "-f"),
    ("--scheduler", "-s"),
    ("--persistent", "-p"),
    ("--real-server", "-r"),
    ("--gatewaying", "-g"),
    ("--ipip", "-i"),
    ("--masquerading", "-m"),
    ("--weight", "-w"),
    ("--netmask", "-M"),
    ("--ops", "-o"),
    ("--u-threshold", "-x"),
    ("--l-threshold", "-y"),
];
/// The options that name a service.
const SERVICES: &str = "-t -u -f --sctp-service";
/// The persistence of `-p` without a value.
const PERSISTENCE: NonZeroMillis = NonZeroMillis(360_000);

/// An option in its short form, and its value or an empty text.
type Options<'a> = Vec<(&'a str, &'a str)>;

/// Splits a line into its options, each in its short form and with its value.
fn parse_options(line: &str) -> Options<'_> {
    let mut words = line.split_whitespace().peekable();
    words.next_if(|word| word.ends_with("ipvsadm"));
    let mut options = Vec::new();
    while let Some(word) = words.next() {
        let short = LONG.iter().find(|(long, _)| *long == word).map_or(word, |(_, short)| short);
        options.push((short, words.next_if(|value| !value.starts_with('-')).unwrap_or("")));
    }
    options
}

/// Whether most lines are rules, and one of them adds a service.
pub(crate) fn is_saved(text: &str) -> bool {
    let lines = text::lines("", text).filter(|(_, line)| !line.is_empty());
    let lines: Vec<Options<'_>> = lines.map(|(_, line)| parse_options(line)).collect();
    let count = |command: &str| {
        let is_rule = |line: &&Options<'_>| {
            line.len() > 1 && line[0] == (command, "") && is_in(SERVICES, line[1].0)
        };
        lines.iter().filter(is_rule).count()
    };
    count("-A") > 0 && 2 * (count("-A") + count("-a")) > lines.len()
}

pub(crate) fn read(draft: &mut Draft, (file, text): File<'_>) {
    // Each service under the option that names it. `None` if it was reported as lost.
    let mut services: Vec<((&str, &str), Option<Balancer>)> = Vec::new();
    for (place, line) in text::lines(file, text) {
        match parse_options(line)[..] {
            [] | [("-C" | "--clear", "")] => {}
            [("-A", ""), key, ref rest @ ..] if is_in(SERVICES, key.0) => {
                let read = read_service(draft, &place, key, rest);
                let what = format!("{} {}", key.0, shorten(key.1));
                services.push((key, read.map_err(|why| draft.note_lost(&place, &what, &why)).ok()));
            }
            [("-a", ""), key, ref rest @ ..] => {
                let added = match services.iter_mut().rfind(|(known, _)| *known == key) {
                    Some((_, Some(balancer))) => add_server(draft, &place, rest, balancer),
                    Some((_, None)) => Err("its service is not imported"),
                    None => Err("no earlier line adds its service"),
                };
                if let Err(why) = added {
                    let at =
                        rest.iter().find(|(option, _)| *option == "-r").map_or("", |rest| rest.1);
                    draft.note_lost(&place, &format!("the server {}", shorten(at)), why);
                }
            }
            _ => {
                draft.note_lost(
                    &place,
                    "this line",
                    "only the commands `-A` and `-a` are imported",
                );
            }
        }
    }
    services.into_iter().filter_map(|(_, read)| read).for_each(|read| read.add_to(draft));
}

fn endpoint(written: &str) -> Result<Endpoint, &'static str> {
    Endpoint::parse(written).map_err(|_| "not numeric: save the rules with `ipvsadm --save -n`")
}

/// Converts the options of an `-A` line to a balancer without servers.
fn read_service(
    draft: &mut Draft,
    place: &SourceLocation,
    (kind, at): (&str, &str),
    options: &[(&str, &str)],
) -> Result<Balancer, String> {
    let mut balancer =
        Balancer::new(place, if kind == "-f" { Err(FIREWALL_MARK) } else { endpoint(at) })?;
    balancer.set_protocol(match kind {
        "-t" => "tcp",
        "-u" => "udp",
        other => other,
    })?;
    for option in options {
        match *option {
            ("-s", name) => balancer.set_scheduler(draft, place, name),
            ("-p", "") => balancer.sticky = Some(PERSISTENCE),
            ("-p", time) if time == "0" || NonZeroMillis::parse(time).is_some() => {
                balancer.sticky = NonZeroMillis::parse(time);
            }
            (other, _) => note_unknown_option(draft, place, other),
        }
    }
    Ok(balancer)
}

/// Adds the real server of an `-a` line to its balancer.
fn add_server(
    draft: &mut Draft,
    place: &SourceLocation,
    options: &[(&str, &str)],
    balancer: &mut Balancer,
) -> Result<(), &'static str> {
    let mut at = Err("it lacks `-r`");
    let mut forward = ForwardingMethod::Direct;
    let mut weight = 1;
    for option in options {
        match *option {
            ("-r", written) => at = endpoint(written),
            ("-g", _) => forward = ForwardingMethod::Direct,
            ("-i", _) => forward = ForwardingMethod::Tunnel,
            ("-m", _) => forward = ForwardingMethod::Nat,
            ("-w", written) => weight = parse_weight(draft, place, written),
            ("--tun-type", "ipip") => {}
            ("--tun-type", _) => return Err("only IP in IP tunnels are supported"),
            (other, _) => note_unknown_option(draft, place, other),
        }
    }
    let mut probe = Probe::default();
    probe.fall_back_to_port_check(
        balancer.udp,
        "ipvsadm has no health checks; this one tests only the port",
    );
    balancer.servers.push(Server { place: place.clone(), at: at?, forward, weight, probe });
    Ok(())
}

fn note_unknown_option(draft: &mut Draft, place: &SourceLocation, option: &str) {
    draft.note_unused(place, &shorten(option), &["ipvsadm"], option);
}
