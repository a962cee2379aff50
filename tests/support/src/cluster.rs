//! Tables of cluster files that many tests need.

/// Two nodes, each with a LAN and a crossover.
pub const NODES: &str = r#"[[node]]
name = "node1"
[[node.nic]]
role = "lan"
mac = "52:54:00:00:01:01"
address = ["192.168.0.18/24"]
[[node.nic]]
role = "crossover"
mac = "52:54:00:00:01:02"
[[node]]
name = "node2"
[[node.nic]]
role = "lan"
mac = "52:54:00:00:02:01"
address = ["192.168.0.19/24"]
[[node.nic]]
role = "crossover"
mac = "52:54:00:00:02:02"
"#;

/// The built-in web server with a VIP.
pub const WEB: &str = r#"[[service]]
name = "web"
kind = "builtin"
port = 80
[[vip]]
name = "vip"
address = "192.168.0.33/24"
[[group]]
name = "www"
members = ["web", "vip"]
"#;
