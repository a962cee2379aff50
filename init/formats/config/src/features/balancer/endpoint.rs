//! Addresses of real servers, and the VIP that a balancer or proxy names.

use core::net::IpAddr;

use toml::Spanned;

use crate::cluster::{Cluster, Member};
use crate::diagnostic::DiagnosticSink;
use crate::shared::check::{suggest, take_parsed};
use crate::shared::value::{Name, Parse, ParseError, Text};

pub(crate) use kodo_settings::balancer::Endpoint;

impl Parse for Endpoint {
    const WHAT: &'static str = "an address in quotes, such as \"10.1.0.21:8080\"";

    fn parse(text: &str) -> Result<Self, ParseError> {
        let is_host = |endpoint: &Endpoint| {
            !endpoint.address.is_unspecified() && !endpoint.address.is_multicast()
        };
        Endpoint::read(text).filter(is_host).ok_or_else(|| {
            ParseError::new(
                format!("\"{text}\" is not the address of a server"),
                "write a numeric address, with or without a port: \"10.1.0.21\", \
                 \"10.1.0.21:8080\" or \"[fd00::21]:8080\"",
            )
        })
    }
}

/// The position of the group of the VIP with this name, and the VIP's addresses, or the one that
/// `address` selects.
pub(crate) fn resolve_vip(
    sink: &mut DiagnosticSink<'_>,
    cluster: &Cluster,
    vip: Text<Name>,
    address: Option<Text<IpAddr>>,
) -> Option<(usize, Vec<IpAddr>)> {
    let name = take_parsed(sink, vip)?;
    let wanted = &name.get_ref().0;
    let Some(at) = cluster.vips.iter().position(|vip| vip.name == *wanted) else {
        let known: Vec<&str> = cluster.vips.iter().map(|vip| vip.name.as_str()).collect();
        let item = sink.error(&name, format!("there is no VIP `{wanted}`"));
        match known[..] {
            [] => item.help("define it in a `[[vip]]` table, and write its name here"),
            _ => suggest(item, wanted, &known),
        };
        return None;
    };
    let Some(group) =
        cluster.groups.iter().position(|group| group.members.contains(&Member::Vip(at)))
    else {
        sink.error(&name, format!("the VIP `{wanted}` is not in any group"))
            .help("add it to the `members` of a group");
        return None;
    };
    let all: Vec<IpAddr> = cluster.vips[at].addresses.iter().map(|cidr| cidr.address).collect();
    let Some(address) = address else { return Some((group, all)) };
    let address: Spanned<IpAddr> = take_parsed(sink, address)?;
    if !all.contains(address.get_ref()) {
        sink.error(&address, format!("this is not an address of the VIP `{wanted}`"))
            .help(format!("it has {}", cluster.vips[at].ranges().join(", ")));
        return None;
    }
    Some((group, vec![address.into_inner()]))
}
