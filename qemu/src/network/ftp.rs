//! Addresses in FTP's commands and replies.

use std::net::{Ipv4Addr, SocketAddr};

/// Formats `10,1,0,21,4,1` (RFC 959, section 4.1.2).
pub(crate) fn host_port(ip: Ipv4Addr, port: u16) -> String {
    let bytes = ip.octets().into_iter().chain(port.to_be_bytes());
    bytes.map(|byte| byte.to_string()).collect::<Vec<_>>().join(",")
}

/// The reverse of [`host_port`].
pub(crate) fn parse_host_port(text: &str) -> Option<SocketAddr> {
    let bytes: Vec<u8> =
        text.split(',').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let [a, b, c, d, high, low] = bytes.try_into().ok()?;
    Some(([a, b, c, d], u16::from_be_bytes([high, low])).into())
}

/// Parses `|1|10.1.0.21|1025|` (RFC 2428, section 2).
pub(crate) fn parse_extended(text: &str) -> Option<SocketAddr> {
    let mut fields = text.split('|').skip(2);
    Some(SocketAddr::new(fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_completely_or_not_at_all() {
        assert_eq!(host_port(Ipv4Addr::new(10, 1, 0, 21), 1025), "10,1,0,21,4,1");
        assert_eq!(parse_host_port("10,1,0,21,4,1"), "10.1.0.21:1025".parse().ok());
        assert_eq!(parse_extended("|2|fd00::21|1025|"), "[fd00::21]:1025".parse().ok());
        for bad in ["", "10,1,0,21,4", "10,1,0,21,4,1,1", "10,1,0,256,4,1", "|||1025|"] {
            assert_eq!(parse_host_port(bad).or(parse_extended(bad)), None, "{bad}");
        }
    }
}
