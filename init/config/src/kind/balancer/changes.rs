//! The differences between the balancers of two files.

use super::{Balancer, ftp_ports, modules};
use crate::changes::{Named, Row, Takes, each, or_none, time};

impl Named for Balancer {
    fn name(&self) -> &str {
        &self.name
    }

    fn summary(&self) -> String {
        format!("{} with {} servers", self.listens(), self.servers.len())
    }

    fn rows(&self, _: Option<&Self>) -> Vec<Row> {
        let Balancer {
            name: _,
            group,
            address: _,
            ports: _,
            protocol: _,
            forward: _,
            schedule: _,
            sticky,
            emergency,
            checks,
            servers,
        } = self;
        let servers = servers.iter().map(|it| match checks.len() {
            1 => format!("{} weight {}", it.endpoint, it.weight),
            _ => format!("{} weight {} probe {}", it.endpoint, it.weight, it.check + 1),
        });
        let rows = [
            ("group", group.clone()),
            ("address", self.listens()),
            ("method", super::method(self)),
            ("sticky", or_none(&sticky.map(time))),
            ("emergency", or_none(emergency)),
            ("servers", each(servers)),
            ("probe", each(checks)),
        ];
        rows.map(|(key, value)| (key, Takes::Nothing, value)).into()
    }
}

/// The kernel support that only the new balancers need.
pub(crate) fn lacking(old: &[Balancer], new: &[Balancer]) -> Option<&'static str> {
    let known = modules(old);
    if old.is_empty() && !new.is_empty() {
        Some("IPVS")
    } else if !ftp_ports(new).is_subset(&ftp_ports(old)) {
        Some("FTP on another port")
    } else {
        modules(new).iter().any(|module| !known.contains(module)).then_some("lists of ports")
    }
}
