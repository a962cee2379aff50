//! Paths that a BMC names in its resources and redirects.

use std::net::SocketAddr;

use kodo_transport::http::Uri;

use crate::Error;

/// Bytes of a path.
const LONGEST: usize = 256;
const HTTPS: u16 = 443;

pub(super) const INVALID: Error = Error::Foreign("an invalid path");

/// The path, if it can stand in a request.
pub(super) fn checked(path: &str) -> Result<String, Error> {
    let is_valid = path.starts_with('/')
        && !path.starts_with("//")
        && path.len() <= LONGEST
        && path.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| path.to_owned()).ok_or(INVALID)
}

/// The path to ask the same BMC for after a redirect from `from`.
///
/// Some BMCs call themselves by a host name, which cannot be verified. Such a redirect may only add
/// or remove a final slash: any other path could name another machine here than on that host.
pub(super) fn redirected(from: &str, location: &str, bmc: SocketAddr) -> Result<String, Error> {
    let uri: Uri = location.parse().map_err(|_| INVALID)?;
    let path = checked(uri.path_and_query().map_or("", |path| path.as_str()))?;
    let is_bmc = uri.host().is_none_or(|host| {
        host.trim_matches(['[', ']']).parse() == Ok(bmc.ip())
            && uri.port_u16().unwrap_or(HTTPS) == bmc.port()
    });
    if is_bmc || path.trim_end_matches('/') == from.trim_end_matches('/') {
        Ok(path)
    } else {
        Err(Error::Foreign("a redirect to another host"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_stay_with_the_bmc() {
        let follow = |location| redirected("/a/2", location, "[fd00::8]:443".parse().unwrap()).ok();
        for location in ["/a/1", "https://[fd00::8]/a/1", "https://[fd00::8]:443/a/1"] {
            assert_eq!(follow(location).as_deref(), Some("/a/1"), "{location}");
        }
        assert_eq!(follow("https://bmc.example/a/2/").as_deref(), Some("/a/2/"));
        for location in
            ["https://bmc.example/a/1", "https://[fd00::8]:8443/a/1", "//bmc.example/a/1", "a", ""]
        {
            assert_eq!(follow(location), None, "{location}");
        }
    }
}
