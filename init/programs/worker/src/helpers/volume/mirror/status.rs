//! The present state of a connection, from `/proc/drbd`.
//!
//! ```text
//!  0: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----
//!     ns:0 nr:12 dw:12 dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:45000
//!     [=====>..............] sync'ed: 31.3% (45000/65496)K
//!     finish: 0:00:08 speed: 5,852 (5,852) want: 12,200 K/sec
//! ```

use std::time::Duration;

use kodo_node::io::Resync;

const FILE: &str = "/proc/drbd";
/// Connection states in which the replicas hear each other and know which one is newer, or find
/// out.
const CONNECTED: [&str; 10] = [
    "Connected",
    "WFBitMapS",
    "WFBitMapT",
    "WFSyncUUID",
    "SyncSource",
    "SyncTarget",
    "PausedSyncS",
    "PausedSyncT",
    "VerifyS",
    "VerifyT",
];

/// Connection states without a connection. In the remaining ones, a connection begins or ends.
const DISCONNECTED: [&str; 3] = ["StandAlone", "Unconnected", "WFConnection"];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent fields of the kernel")]
pub(super) struct Status {
    pub(super) connected: bool,
    pub(super) peer_is_primary: bool,
    pub(super) is_diskless: bool,
    pub(super) is_peer_diskless: bool,
    /// DRBD has a request, but waits for no disk, no packet and no permission. That is true for a
    /// moment of every request, and for ever of a lost one.
    pub(super) has_idle_request: bool,
    /// A resync from this node begins. A write then waits until DRBD has sent its position to the
    /// other node, and no counter shows that wait.
    pub(super) is_sending_bitmap: bool,
    /// Both replicas have a disk with current data.
    pub(super) are_up_to_date: bool,
    pub(super) resync: Option<Resync>,
    pub(super) comparison: Option<Resync>,
    /// Bytes that are known to differ from the other replica.
    pub(super) differing: u64,
}

/// The state of the device with this number.
pub(super) fn read(minor: u8) -> Status {
    parse(&std::fs::read_to_string(FILE).unwrap_or_default(), minor)
}

fn parse(text: &str, minor: u8) -> Status {
    let first = format!("{minor}: cs:");
    let mut lines = text.lines().map(str::trim_start);
    let Some(state) = lines.find_map(|line| line.strip_prefix(&first)) else {
        return Status::default();
    };
    let (state, rest) = state.split_once(' ').unwrap_or((state, ""));
    let roles = rest.split(' ').next().unwrap_or_default();
    let own: Vec<&str> = lines.take_while(|line| !line.contains(": cs:")).collect();
    let after = |word: &str| {
        let rest = own.iter().find_map(|line| Some(line.split_once(word)?.1))?;
        rest.split_ascii_whitespace().next()
    };
    let progress = |word| {
        let done = after(word)?.split(['.', '%']).next()?.parse().ok()?;
        Some(Resync { done, left: after("finish:").and_then(parse_time) })
    };
    let count = |counter| after(counter).and_then(|text| text.parse::<u32>().ok());
    // A handshake counts as one user of the disk while it waits for all requests to complete. Nor
    // can the connection end meanwhile.
    let is_changing = !CONNECTED.contains(&state) && !DISCONNECTED.contains(&state);
    let uses_disk = count(" lo:") > Some(is_changing.into());
    let is_suspended = rest.rsplit(' ').next().is_some_and(|flags| flags.starts_with('s'));
    Status {
        connected: CONNECTED.contains(&state),
        peer_is_primary: roles.ends_with("/Primary"),
        // Without a disk and a connection, it has no other fields.
        is_diskless: state == "Unconfigured"
            || [" ds:Failed/", " ds:Diskless/"].iter().any(|disk| rest.contains(disk)),
        is_peer_diskless: ["/Failed ", "/Diskless "].iter().any(|disk| rest.contains(disk)),
        has_idle_request: count(" ap:") > Some(0)
            && count(" pe:") == Some(0)
            && !uses_disk
            && !is_suspended,
        is_sending_bitmap: state == "WFBitMapS",
        are_up_to_date: rest.contains(" ds:UpToDate/UpToDate"),
        resync: progress("sync'ed:"),
        comparison: progress("verified:"),
        differing: after("oos:")
            .and_then(|text| text.parse().ok())
            .unwrap_or(0u64)
            .saturating_mul(1024),
    }
}

/// A time as `hours:minutes:seconds`.
fn parse_time(text: &str) -> Option<Duration> {
    let mut seconds: u64 = 0;
    for part in text.split(':') {
        seconds = seconds.checked_mul(60)?.checked_add(part.parse().ok()?)?;
    }
    Some(Duration::from_secs(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "version: 8.4.11 (api:1/proto:86-101)\n\
        \x20 0: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----\n\
        \x20   ns:0 nr:12 dw:12 dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:45000\n\
        \t[=====>..............] sync'ed: 31.3% (45000/65496)K\n\
        \tfinish: 0:01:08 speed: 5,852 (5,852) want: 12,200 K/sec\n\
        \x20 1: cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C s-----\n\
        \x20 2: cs:VerifyS ro:Primary/Secondary ds:UpToDate/UpToDate C r-----\n\
        \t[=====>..............] verified: 31.3% (45000/65496)K\n";

    #[test]
    fn each_device_has_its_own_lines() {
        let left = Some(Duration::from_secs(68));
        let resync = Some(Resync { done: 31, left });
        let connected = Status { connected: true, ..Status::default() };
        assert_eq!(
            parse(TEXT, 0),
            Status { resync, peer_is_primary: true, differing: 45_000 << 10, ..connected }
        );
        assert_eq!(parse(TEXT, 1), Status::default());
        let comparison = Some(Resync { done: 31, left: None });
        assert_eq!(parse(TEXT, 2), Status { comparison, are_up_to_date: true, ..connected });
        assert_eq!(parse(TEXT, 3), Status::default());
        assert!(parse(&TEXT.replace("VerifyS", "WFBitMapS"), 2).is_sending_bitmap);
    }

    #[test]
    fn request_is_idle_only_if_drbd_waits_for_nothing() {
        let is_idle = |connection: &str, flags: &str, counters: &str| {
            let text = format!(
                " 0: cs:{connection} ro:Primary/Unknown ds:UpToDate/Outdated C {flags}\n    \
                 ns:8 nr:0 dw:8 dr:0 al:1 bm:0 {counters} ep:1 wo:f oos:4\n"
            );
            parse(&text, 0).has_idle_request
        };
        assert!(is_idle("WFConnection", "r-----", "lo:0 pe:0 ua:0 ap:1"));
        assert!(is_idle("WFReportParams", "r-----", "lo:1 pe:0 ua:0 ap:1"));
        assert!(!is_idle("WFConnection", "r-----", "lo:0 pe:0 ua:0 ap:0"), "no request");
        assert!(!is_idle("WFConnection", "r-----", "lo:1 pe:0 ua:0 ap:1"), "the disk here");
        assert!(!is_idle("WFReportParams", "r-----", "lo:2 pe:0 ua:0 ap:1"), "the disk here");
        assert!(!is_idle("Connected", "r-----", "lo:0 pe:1 ua:0 ap:1"), "the other node");
        assert!(!is_idle("WFConnection", "s-----", "lo:0 pe:0 ua:0 ap:1"), "permission");
    }
}
