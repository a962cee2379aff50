//! Gathers from the tables of other features what the filter derives its rules from.

use core::ops::Range;

use super::read::File;
use crate::cluster::filter::{ClientNetworks, TableLines};
use crate::diagnostic::DiagnosticSink;
use crate::features::filter::{self, line_number};
use crate::shared::spelling::Networks;
use crate::shared::value::{Name, Text};

impl TableLines {
    /// Finds the line number of each table that causes filter rules. A missing table gets the line
    /// of `[filter]`, or else of the first `[[nat]]`. Without either, the result is the default.
    pub(crate) fn of(sink: &DiagnosticSink<'_>, file: &File) -> TableLines {
        let filter = file.filter.as_ref().map(|tables| &tables.own);
        let Some(own) = filter.map(|filter| &filter.span).or(file.nat.first().map(|nat| &nat.span))
        else {
            return TableLines::default();
        };
        let or_own = |span: Option<Range<usize>>| line_number(sink, span.as_ref().unwrap_or(own));
        TableLines {
            own: or_own(None),
            nodes: or_own(file.nodes.first().map(|(node, _)| node.span.clone())),
            admin: or_own(
                filter
                    .and_then(|filter| filter.place("admin_from"))
                    .or(file.admin.as_ref().map(|(table, _)| table.span.clone())),
            ),
            snmp: or_own(filter.and_then(|filter| filter.place("snmp_from"))),
            boot: or_own(file.general.as_ref().and_then(|general| general.place("boot_range"))),
            bgp: or_own(file.bgp.as_ref().map(|table| table.span.clone())),
            services: file
                .services
                .iter()
                .map(|(table, ..)| line_number(sink, &table.span))
                .collect(),
            balancers: file
                .balancers
                .iter()
                .map(|balancer| line_number(sink, &balancer.own.span))
                .collect(),
            proxies: file.proxies.iter().map(|(table, _)| line_number(sink, &table.span)).collect(),
        }
    }
}

impl ClientNetworks {
    /// Removes the `from` key from the table of each service, proxy and balancer, and parses it.
    pub(crate) fn take(sink: &mut DiagnosticSink<'_>, file: &mut File) -> ClientNetworks {
        let mut clients = ClientNetworks::default();
        let mut add = |kind: &str, name: &Text<Name>, from: &mut Networks| {
            if let (Some(written), Ok(name)) = (from.take(), &name.get_ref().0) {
                clients.first_place.get_or_insert(written.span());
                clients.networks.insert(
                    format!("{kind} {}", name.0),
                    filter::read_networks(sink, Some(written)),
                );
            }
        };
        for table in file.services.iter_mut().map(|tables| &mut tables.0.value.0) {
            add("service", &table.name, &mut table.from);
        }
        for table in file.proxies.iter_mut().map(|tables| &mut tables.0.value) {
            add("proxy", &table.name, &mut table.from);
        }
        for table in file.balancers.iter_mut().map(|tables| &mut tables.own.value) {
            add("balancer", &table.name, &mut table.from);
        }
        clients
    }
}
