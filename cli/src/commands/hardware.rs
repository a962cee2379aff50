//! `kodo hw`: the NICs and disks that have a driver, and the devices of a node.

use std::fmt::Write as _;

use kodo_api::{DeviceKind, Status};
use kodo_image::modules::{MANIFEST, described};

use crate::cluster::access::Access;
use crate::error::Error;
use crate::output::terminal::print;

pub(crate) fn run(access: &Access) -> Result<(), Error> {
    if access.node.is_empty() && access.cluster.is_none() {
        return print(&driven());
    }
    access.each()?.try_for_each(|(node, _)| print(&found(&node.status()?)))
}

/// The devices that the images have drivers for.
fn driven() -> String {
    let mut text = "These have a driver in kodo.img:\n".to_owned();
    for (module, cards) in described(MANIFEST) {
        let _ = writeln!(text, "  {module:12} {cards}");
    }
    text.push_str("What a node has: kodo --node ADDR hw\n");
    text
}

/// The devices of a node.
fn found(status: &Status) -> String {
    if status.devices.is_empty() {
        return format!(
            "{} reports no devices: it runs an older release, or has just booted\n",
            status.node
        );
    }
    let mut text = format!("{}\n", status.node);
    for device in &status.devices {
        // A node loads disk drivers only until it has found its own disk.
        let (what, none) = match device.kind {
            DeviceKind::Network => ("NIC", "no driver"),
            DeviceKind::Disk => ("disk controller", "not in use"),
        };
        let driver = device.driver.as_deref().unwrap_or(none);
        let _ = writeln!(text, "  {} {} {what:15} {driver}", device.place, device.id);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use kodo_api::Device;

    #[test]
    fn a_card_without_a_driver_is_told() {
        let mut status: Status =
            serde_json::from_value(crate::output::status::tests::healthy()).unwrap();
        assert!(found(&status).contains("reports no devices"));
        status.devices.push(Device {
            kind: DeviceKind::Network,
            place: "0000:05:00.0".to_owned(),
            id: "15b3:1017".to_owned(),
            driver: None,
        });
        assert_eq!(found(&status), "node1\n  0000:05:00.0 15b3:1017 NIC             no driver\n");
    }

    #[test]
    fn cards_are_listed_by_name() {
        assert!(driven().contains("\n  e1000e       Intel"));
    }
}
