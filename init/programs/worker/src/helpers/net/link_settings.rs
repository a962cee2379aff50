//! Sets a NIC's speed, FEC, pause frames and offloads.

use kodo_settings::network::LinkSettings;
use kodo_sys::{Result, ethtool};

/// Applies the link settings to `nic`. Returns a message for each setting that the driver refuses.
pub(super) fn apply(nic: &str, settings: &LinkSettings) -> Vec<String> {
    let LinkSettings { speed, autoneg, fec, pause, disabled_offloads } = settings;
    let mut refused = Vec::new();
    let mut note = |what: &str, result: Result<()>| {
        refused.extend(result.err().map(|error| format!("its driver refuses {what}: {error}")));
    };
    if speed.is_some() || autoneg.is_some() {
        note("`speed` or `autoneg`", ethtool::set_speed(nic, *speed, *autoneg, super::TIMEOUT));
    }
    if let Some(mode) = fec {
        note("`fec`", ethtool::set_fec(nic, mode));
    }
    match pause {
        Some(on) => note("`pause`", ethtool::set_pause(nic, *on)),
        // A pause stops the whole port, heartbeats included. Virtual NICs have no such setting.
        None => _ = ethtool::set_pause(nic, false),
    }
    for offload in disabled_offloads {
        note(&format!("to disable {offload}"), ethtool::disable_offload(nic, offload));
    }
    refused
}

/// Sets the configured speed again if the link runs at a different speed: ixgbe, for example,
/// reverts to the speed of its SFP module. Each attempt takes the link down, so attempts are
/// limited, and counted in `tries`. Returns a fault message when it gives up.
pub(super) fn restore_speed(nic: &str, settings: &LinkSettings, tries: &mut u8) -> Option<String> {
    const TRIES: u8 = 3;
    let wanted = settings.speed?;
    let actual = ethtool::speed(nic).filter(|speed| *speed > 0)?;
    if actual == wanted {
        *tries = 0;
    } else if *tries < TRIES
        && ethtool::set_speed(nic, Some(wanted), settings.autoneg, super::TIMEOUT).is_ok()
    {
        *tries += 1;
    } else {
        return Some(format!("it runs at {actual} Mbit/s, although `speed` is {wanted}"));
    }
    None
}
