//! `kodo hw`: the NICs and disks that have a driver, and the devices of a node.

use std::fmt::Write as _;

use kodo_api::{DeviceKind, Status};
use kodo_image::modules::{MANIFEST, described};

use crate::cluster::access::NodeAccess;
use crate::error::Error;
use crate::output::terminal::print;

pub(crate) fn run(access: &NodeAccess) -> Result<(), Error> {
    if access.node.is_empty() && access.cluster.is_none() {
        return print(&supported_devices());
    }
    access.client_for_each_node()?.try_for_each(|(node, _)| print(&node_devices(&node.status()?)))
}

/// The devices that the images have drivers for.
fn supported_devices() -> String {
    let mut text = "These have a driver in kodo.img:\n".to_owned();
    for (module, cards) in described(MANIFEST) {
        let _ = writeln!(text, "  {module:12} {cards}");
    }
    text.push_str("What a node has: kodo --node ADDR hw\n");
    text
}

/// The devices of a node.
fn node_devices(status: &Status) -> String {
    if status.devices.is_empty() {
        return format!(
            "{} reports no devices: it runs an older release, or has just booted\n",
            status.node
        );
    }
    let mut text = format!("{}\n", status.node);
    for device in &status.devices {
        // A node loads disk drivers only until it has found its own disk.
        let (what, without_driver) = match device.kind {
            DeviceKind::Network => ("NIC", "no driver"),
            DeviceKind::Disk => ("disk controller", "not in use"),
        };
        let driver = device.driver.as_deref().unwrap_or(without_driver);
        let _ = writeln!(text, "  {} {} {what:15} {driver}", device.place, device.id);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_api::Device;

    #[test]
    fn nic_without_a_driver_is_marked() {
        let mut status: Status =
            serde_json::from_value(crate::output::status::tests::healthy()).unwrap();
        assert!(node_devices(&status).contains("reports no devices"));
        status.devices.push(Device {
            kind: DeviceKind::Network,
            place: "0000:05:00.0".to_owned(),
            id: "15b3:1017".to_owned(),
            driver: None,
        });
        assert_eq!(
            node_devices(&status),
            "node1\n  0000:05:00.0 15b3:1017 NIC             no driver\n"
        );
    }

    #[test]
    fn supported_nics_are_listed_by_name() {
        assert!(supported_devices().contains("\n  e1000e       Intel"));
    }
}
