//! The differences between the balancers of two files.

use kodo_settings::balancer::Balancer;

use crate::cluster::Cluster;
use crate::shared::changes::{
    ChangeCost, ChangeList, MODULES, NamedTable, Row, comma_list, duration_text, or_none,
};
use kodo_settings::balancer::{ftp_ports, modules};

/// Adds the differences in `[[balancer]]` and `[balancing]` to `list`.
pub(crate) fn compare(list: &mut ChangeList, both @ [old, new]: [&Cluster; 2]) {
    list.named("balancer", &old.balancers, &new.balancers);
    let modules = missing_kernel_support(&old.balancers, &new.balancers);
    list.push(MODULES, None, modules.map(str::to_owned), ChangeCost::Images);
    let timeouts = |file: &Cluster| {
        file.balancing
            .all()
            .map(|(key, timeout)| (key, ChangeCost::Nothing, duration_text(timeout)))
            .into()
    };
    list.rows("balancing", both.map(timeouts));
}

impl NamedTable for Balancer {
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
        let servers = servers.iter().map(|server| match checks.len() {
            1 => format!("{} weight {}", server.endpoint, server.weight),
            _ => format!("{} weight {} probe {}", server.endpoint, server.weight, server.check + 1),
        });
        let rows = [
            ("group", group.clone()),
            ("address", self.listens()),
            ("method", kodo_settings::balancer::method(self)),
            ("sticky", or_none(&sticky.map(duration_text))),
            ("emergency", or_none(emergency)),
            ("servers", comma_list(servers)),
            ("probe", comma_list(checks)),
        ];
        rows.map(|(key, value)| (key, ChangeCost::Nothing, value)).into()
    }
}

/// Names a kernel feature that the `new` balancers need and the `old` ones do not.
fn missing_kernel_support(old: &[Balancer], new: &[Balancer]) -> Option<&'static str> {
    let known = modules(old);
    if old.is_empty() && !new.is_empty() {
        Some("IPVS")
    } else if !ftp_ports(new).is_subset(&ftp_ports(old)) {
        Some("FTP on another port")
    } else {
        modules(new).iter().any(|module| !known.contains(module)).then_some("lists of ports")
    }
}
