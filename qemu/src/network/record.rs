//! Records of the traffic: frames per cable for tests that replay them, and sightings per VIP for
//! the judge.
//!
//! Owns the limits of these records. The oldest entries are dropped first. Capture files are
//! complete.

use std::collections::{HashSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::flow::FrameOutcome;
use super::mac::EtherType;
use super::sighting::{ClaimKind, VipClaim, claimed_address, syn_destination};
use crate::time::LabTime;

/// Number of frames of common protocols kept per cable.
const IP_FRAMES_MAX: usize = 4096;
/// Number of frames of other protocols (heartbeats) and serial chunks kept per cable.
const OTHER_FRAMES_MAX: usize = 16_384;
/// Number of sightings kept per VIP, enough for hours of a busy lab.
const SIGHTINGS: usize = 1_000_000;
/// The same for all VIPs together. Long lists are asked less often, so this is an hour for them.
const ALL_SIGHTINGS: usize = 8_000_000;
/// Of IP packets that one node sends in a row, only the first and the last in this time are kept.
/// No other node sent in between, so the judge misses nothing.
const THINNING_INTERVAL: Duration = Duration::from_millis(20);
/// A node that answered for a VIP this recently counts as its owner, unless another node began
/// later and only that one still answers.
const RECENT: Duration = Duration::from_secs(1);

/// One frame, or one chunk of serial bytes, as it entered a cable.
#[derive(Clone, Debug)]
pub struct RecordedFrame {
    pub at: LabTime,
    /// The sending end.
    pub from: Arc<str>,
    pub data: Arc<[u8]>,
    pub outcome: FrameOutcome,
    /// Whether a test injected it.
    pub injected: bool,
}

/// The recorded traffic of one cable.
#[derive(Debug, Default)]
pub(super) struct TrafficLog {
    ip_frames: VecDeque<RecordedFrame>,
    other_frames: VecDeque<RecordedFrame>,
}

impl TrafficLog {
    pub(super) fn add(&mut self, ethernet: bool, frame: RecordedFrame) {
        let is_ip = EtherType::of(&frame.data).is_some_and(EtherType::is_ip);
        let (traffic, capacity) = if ethernet && is_ip {
            (&mut self.ip_frames, IP_FRAMES_MAX)
        } else {
            (&mut self.other_frames, OTHER_FRAMES_MAX)
        };
        if traffic.len() == capacity {
            traffic.pop_front();
        }
        traffic.push_back(frame);
    }

    pub(super) fn since(&self, from: LabTime) -> Vec<RecordedFrame> {
        let all = self.ip_frames.iter().chain(&self.other_frames);
        let mut frames: Vec<RecordedFrame> =
            all.filter(|frame| frame.at >= from).cloned().collect();
        frames.sort_by_key(|frame| frame.at);
        frames
    }
}

/// The record of one VIP.
#[derive(Debug)]
pub(super) struct VipRecord {
    pub(super) vip: IpAddr,
    sightings: VecDeque<VipClaim>,
    /// Number of sightings to keep.
    capacity: usize,
    /// The nodes that answered within [`RECENT`], in the order of their first frame.
    recent: Vec<Claimant>,
    /// The owners that were reported last.
    reported_owners: Vec<Arc<str>>,
    /// The nodes whose next frames are [`VipClaim::released`].
    released: HashSet<Arc<str>>,
}

/// A node that claimed the VIP recently, with the times of its first and last frame.
#[derive(Debug)]
struct Claimant {
    node: Arc<str>,
    first: LabTime,
    last: LabTime,
}

/// A change of the nodes that answer for a VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OwnerChange {
    pub vip: IpAddr,
    /// The nodes that answer for it now. More than one is an error.
    pub owners: Vec<Arc<str>>,
    pub at: LabTime,
}

impl VipRecord {
    pub(super) fn new(vip: IpAddr) -> Self {
        let sightings = VecDeque::new();
        let released = HashSet::new();
        Self {
            vip,
            sightings,
            capacity: SIGHTINGS,
            recent: Vec::new(),
            reported_owners: Vec::new(),
            released,
        }
    }

    /// Shares the room for sightings with the records of so many VIPs in all.
    pub(super) fn sharing_limit_with(self, vips: usize) -> Self {
        Self { capacity: self.capacity.min(ALL_SIGHTINGS / vips), ..self }
    }

    /// Takes any frame that a node sent. Returns the new owners if it changed them.
    pub(super) fn observe(
        &mut self,
        at: LabTime,
        node: &Arc<str>,
        frame: &[u8],
    ) -> Option<OwnerChange> {
        if syn_destination(frame) == Some(self.vip) {
            self.released.insert(Arc::clone(node));
        }
        let (vip, kind, mac) = claimed_address(frame).filter(|(vip, ..)| *vip == self.vip)?;
        let released = match kind {
            ClaimKind::Ip => self.released.contains(node),
            _ => self.released.remove(node),
        };
        self.add(VipClaim { at, vip, node: Arc::clone(node), kind, mac, released })
    }

    fn add(&mut self, sighting: VipClaim) -> Option<OwnerChange> {
        let at = sighting.at;
        if sighting.released && sighting.kind == ClaimKind::Announcement {
            // It has come back, and is the newest owner.
            self.recent.retain(|claimant| claimant.node != sighting.node);
        }
        let mut recent = self.recent.iter_mut();
        match recent.find(|claimant| claimant.node == sighting.node) {
            Some(claimant) => claimant.last = at,
            None => {
                self.recent.push(Claimant {
                    node: Arc::clone(&sighting.node),
                    first: at,
                    last: at,
                });
            }
        }
        if self.continues_run(&sighting) {
            self.sightings.pop_back();
        } else if self.sightings.len() == self.capacity {
            self.sightings.pop_front();
        }
        self.sightings.push_back(sighting);
        self.report_change(at)
    }

    /// Whether the last sighting is within a sequence of packets that this one continues.
    fn continues_run(&self, new: &VipClaim) -> bool {
        let alike = |old: &VipClaim| {
            old.node == new.node && old.kind == ClaimKind::Ip && old.mac == new.mac
        };
        let mut back = self.sightings.iter().rev();
        new.kind == ClaimKind::Ip
            && back.next().is_some_and(alike)
            && back
                .next()
                .is_some_and(|old| alike(old) && new.at.saturating_sub(old.at) < THINNING_INTERVAL)
    }

    /// Removes owners that fell silent. Returns a change, if any, with the time of their last
    /// frame.
    pub(super) fn expire(&mut self, now: LabTime) -> Option<OwnerChange> {
        let gone = |claimant: &Claimant| now.saturating_sub(claimant.last) > RECENT;
        let lasts = self.recent.iter().filter(|claimant| gone(claimant));
        let at = lasts.map(|claimant| claimant.last).max()?;
        self.recent.retain(|claimant| !gone(claimant));
        self.report_change(at)
    }

    /// Returns the ownership at `at` if it differs from the one that was reported last.
    fn report_change(&mut self, at: LabTime) -> Option<OwnerChange> {
        let now = self.ownership(at);
        (now.owners != self.reported_owners).then(|| {
            self.reported_owners.clone_from(&now.owners);
            now
        })
    }

    /// When [`VipRecord::expire`] must run next.
    pub(super) fn deadline(&self) -> Option<LabTime> {
        let first = self.recent.iter().map(|claimant| claimant.last).min()?;
        Some(first + RECENT + Duration::from_millis(1))
    }

    /// The owners: the nodes that have claimed the VIP since the newest claimant began.
    pub(super) fn ownership(&self, at: LabTime) -> OwnerChange {
        let begun = self.recent.iter().map(|claimant| claimant.first).max();
        let still_claims = |claimant: &&Claimant| Some(claimant.last) >= begun;
        let owners = self.recent.iter().filter(still_claims);
        OwnerChange {
            vip: self.vip,
            owners: owners.map(|claimant| Arc::clone(&claimant.node)).collect(),
            at,
        }
    }

    pub(super) fn all(&self) -> Vec<VipClaim> {
        self.sightings.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::frames;
    use crate::network::mac::Mac;

    fn seen(at: u64, node: &str) -> VipClaim {
        let at = Duration::from_millis(at);
        let vip = [192, 168, 0, 33].into();
        VipClaim {
            at,
            vip,
            node: node.into(),
            kind: ClaimKind::Ip,
            mac: Mac([0; 6]),
            released: false,
        }
    }

    #[test]
    fn ownership_follows_claims_and_silence() {
        let mut record = VipRecord::new([192, 168, 0, 33].into());
        let names = |change: Option<OwnerChange>| {
            change.map(|c| {
                (
                    c.at.as_millis(),
                    c.owners.iter().map(ToString::to_string).collect::<Vec<_>>().join("+"),
                )
            })
        };
        assert_eq!(names(record.add(seen(100, "a"))), Some((100, "a".into())));
        assert_eq!(names(record.add(seen(200, "a"))), None);
        // A takeover, because the old owner is silent from now on.
        assert_eq!(names(record.add(seen(300, "b"))), Some((300, "b".into())));
        assert_eq!(names(record.expire(Duration::from_millis(1250))), None);
        assert_eq!(names(record.expire(Duration::from_millis(1400))), Some((300, String::new())));
        assert_eq!(record.deadline(), None);
        assert_eq!(record.all().len(), 3);
        record.add(seen(2000, "a"));
        record.add(seen(2100, "b"));
        assert_eq!(names(record.add(seen(2200, "a"))), Some((2200, "a+b".into())));
        assert_eq!(names(record.add(seen(2300, "b"))), None);
        record.add(seen(2900, "b"));
        assert_eq!(names(record.expire(Duration::from_millis(3250))), Some((2200, "b".into())));
    }

    #[test]
    fn passing_a_connection_on_marks_the_frames_up_to_the_next_claim() {
        let vip = std::net::Ipv4Addr::new(192, 168, 0, 33);
        let node = Arc::from("a");
        let segment = |from: [u8; 4], to: [u8; 4], flags: u8| {
            // Minimal IPv4 and TCP headers, without the addresses.
            let ip = [0x45, 0, 0, 40, 0, 0, 0, 0, 64, 6, 0, 0];
            let tcp = [0, 80, 0, 80, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, flags, 0, 0, 0, 0, 0, 0];
            let packet = [&ip[..], &from, &to, &tcp].concat();
            frames::ethernet(Mac([2; 6]), Mac([4; 6]), EtherType::IPV4, &packet)
        };
        let client = [192, 168, 0, 100];
        let syn = 0x02;
        let ack = 0x10;
        let accept = segment(vip.octets(), client, syn | ack);
        let claim = frames::arp_announcement(Mac([2; 6]), vip);
        // An open gate also passes on segments of established connections.
        let [old, new] = [ack, syn].map(|flags| segment(client, vip.octets(), flags));
        let mut record = VipRecord::new(vip.into());
        for (second, frame) in (0..).zip([&old, &claim, &new, &accept, &claim, &accept]) {
            record.observe(Duration::from_secs(second), &node, frame);
        }
        let marks: Vec<bool> = record.all().iter().map(|tenure| tenure.released).collect();
        assert_eq!(marks, [false, true, true, false]);
    }

    #[test]
    fn runs_of_packets_are_thinned_but_keep_their_ends() {
        let mut record = VipRecord::new([192, 168, 0, 33].into());
        for at in 0..=1000 {
            record.add(seen(at, "a"));
        }
        record.add(seen(1001, "b"));
        record.add(seen(1002, "a"));
        let kept = record.all();
        assert!((50..110).contains(&kept.len()), "{}", kept.len());
        let tail: Vec<(u128, &str)> =
            kept[kept.len() - 3..].iter().map(|s| (s.at.as_millis(), &*s.node)).collect();
        assert_eq!(tail, [(1000, "a"), (1001, "b"), (1002, "a")]);
        let gaps = kept.windows(2).map(|pair| pair[1].at - pair[0].at);
        assert!(gaps.max().unwrap() <= THINNING_INTERVAL);
    }

    #[test]
    fn ip_traffic_does_not_evict_heartbeats() {
        let mut traffic = TrafficLog::default();
        let mut frame = [0u8; 60];
        frame[12..14].copy_from_slice(&EtherType::KODO.0.to_be_bytes());
        let add = |traffic: &mut TrafficLog, frame: &[u8]| {
            traffic.add(
                true,
                RecordedFrame {
                    at: LabTime::ZERO,
                    from: "a".into(),
                    data: frame.into(),
                    outcome: FrameOutcome::Passed,
                    injected: false,
                },
            );
        };
        add(&mut traffic, &frame);
        frame[12..14].copy_from_slice(&EtherType::IPV4.0.to_be_bytes());
        for _ in 0..10_000 {
            add(&mut traffic, &frame);
        }
        assert_eq!(traffic.since(LabTime::ZERO).len(), IP_FRAMES_MAX + 1);
    }
}
