//! The gateways that a node's port can reach.

use kodo_config::Cluster;

const EXAMPLE: &str = include_str!("../../../../image/examples/web.toml");

/// The first error of the example with another address and gateway for the first node's port.
fn check_with_gateway(addresses: &str, gateway: &str) -> Result<(), String> {
    let file = EXAMPLE.replacen("[\"192.168.0.18/24\"]", addresses, 1);
    let file = file.replacen("gateway = [\"192.168.0.1\"]", &format!("gateway = {gateway}"), 1);
    assert!(file.contains(addresses) && file.contains(gateway));
    let read = Cluster::parse("ports.toml", &file, &kodo_config::no_files);
    read.map(drop).map_err(|items| items[0].message.clone())
}

#[test]
fn a_router_is_reached_by_its_link_local_address() {
    let both = r#"["192.168.0.18/24", "fd00::18/64"]"#;
    assert_eq!(check_with_gateway(both, r#"["192.168.0.1", "fe80::1"]"#), Ok(()));
    let wrong = Err("the gateway fe80::1 is not in any network of this NIC".to_owned());
    assert_eq!(check_with_gateway(r#"["192.168.0.18/24"]"#, r#"["fe80::1"]"#), wrong);
    let wrong = Err("the gateway fd01::1 is not in any network of this NIC".to_owned());
    assert_eq!(check_with_gateway(both, r#"["fd01::1"]"#), wrong);
}
