//! The kernel's DRBD, through its own tools.
//!
//! Every volume is a DRBD resource of its own, with the device of the same number.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kodo_node::io::VolumeId;
use kodo_processes::volume::MirrorSetup;

use crate::helpers::volume::tools::{METADATA, SETUP, run};

/// Bytes per second up to which a resync may go beside the writes of services, and the most when
/// there are none.
const RESYNC: [&str; 2] = ["--c-min-rate=20M", "--c-max-rate=4G"];
/// Bytes of a resync that are on their way at a time.
const FILL: &str = "--c-fill-target=4M";

const CONNECTION: [&str; 8] = [
    "--protocol=C",
    // Seconds and tenths: after this time without an answer the other replica is lost.
    "--ping-int=1",
    "--ping-timeout=5",
    // So it is when its disk takes three times six seconds for a write.
    "--ko-count=3",
    // Seconds between two attempts to connect.
    "--connect-int=2",
    // Pages for received data. A resync asks for at most half of them, ten times a second.
    "--max-buffers=8000",
    "--cram-hmac-alg=sha256",
    "--verify-alg=crc32c",
];

/// Formats an address for DRBD's tools.
fn format_endpoint(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(address) => format!("ipv4:{address}"),
        SocketAddr::V6(address) => format!("ipv6:{address}"),
    }
}

/// The commands for one volume.
#[derive(Clone, Debug)]
pub(super) struct Drbd {
    /// The name of the resource.
    pub(super) name: String,
    /// The number of its device.
    minor: String,
    /// A disk that does not answer for this long has failed. A late read may still write to memory,
    /// but only a primary reads for services, and its node resets itself then.
    disk_timeout: Duration,
}

impl Drbd {
    pub(super) fn of(id: VolumeId, disk_timeout: Duration) -> Drbd {
        Drbd { name: format!("volume{}", id.0), minor: id.0.to_string(), disk_timeout }
    }

    /// The device with the mirrored data.
    pub(super) fn device(&self) -> PathBuf {
        format!("/dev/drbd{}", self.minor).into()
    }

    /// Writes new metadata to an empty partition.
    pub(super) fn create(&self, partition: &Path) -> Result<(), String> {
        self.metadata(partition, &["create-md"])
    }

    /// Creates the device, without a disk.
    pub(super) fn add(&self) -> Result<(), String> {
        // Without any current data, requests wait instead of failing: the disk may be attached
        // again.
        run(SETUP, &["new-resource", &self.name, "--on-no-data-accessible=suspend-io"])?;
        run(SETUP, &["new-minor", &self.name, &self.minor, "0"])
    }

    /// Gives the device its partition, also after the kernel has detached that.
    /// Unless its disk `discards_to_zero`, it gets zeros where the other one is trimmed.
    pub(super) fn attach_disk(
        &self,
        partition: &Path,
        discards_to_zero: bool,
    ) -> Result<(), String> {
        // After a loss of power the kernel refuses the disk before this.
        self.metadata(partition, &["apply-al"])?;
        let disk = &*partition.to_string_lossy();
        // With this fencing the kernel freezes the writes of a replica that lost the other one, and
        // asks before it goes on.
        let fencing = "--fencing=resource-and-stonith";
        let tenths = format!("--disk-timeout={}", self.disk_timeout.as_millis() / 100);
        let discards = if discards_to_zero { "yes" } else { "no" };
        let discards = format!("--discard-zeroes-if-aligned={discards}");
        let options =
            [fencing, "--on-io-error=detach", &tenths, &discards, FILL, RESYNC[0], RESYNC[1]];
        let arguments = [&["attach", &self.minor, disk, disk, "internal"], &options[..]].concat();
        run(SETUP, &arguments)
    }

    /// Treats the disk as failed, without waiting for it.
    pub(super) fn detach(&self) -> Result<(), String> {
        run(SETUP, &["detach", &self.minor, "--force"])
    }

    fn metadata(&self, partition: &Path, action: &[&str]) -> Result<(), String> {
        let partition = &*partition.to_string_lossy();
        let disk = ["--force", &self.minor, "v08", partition, "internal"];
        run(METADATA, &[&disk[..], action].concat())
    }

    /// Connects to the other replica, now and whenever it can be reached again. If the replicas
    /// have diverged, this one loses if it `discards`.
    pub(super) fn connect(
        &self,
        setup: &MirrorSetup,
        secret: &str,
        discards: bool,
    ) -> Result<(), String> {
        let [own, peer] = [setup.own, setup.peer].map(format_endpoint);
        let secret = format!("--shared-secret={secret}");
        let mut arguments = vec!["connect", &self.name, &own, &peer, &secret];
        arguments.extend(CONNECTION);
        arguments.extend(discards.then_some("--discard-my-data"));
        run(SETUP, &arguments)
    }

    /// Ends the connection as a failure would: a primary asks before it writes again.
    pub(super) fn disconnect(&self, setup: &MirrorSetup) -> Result<(), String> {
        let [own, peer] = [setup.own, setup.peer].map(format_endpoint);
        run(SETUP, &["disconnect", &own, &peer, "--force"])
    }

    /// Ends the connection by agreement. If the other replica is the primary, the one here becomes
    /// outdated, so the writes there go on without a question.
    pub(super) fn leave(&self, setup: &MirrorSetup) -> Result<(), String> {
        let [own, peer] = [setup.own, setup.peer].map(format_endpoint);
        run(SETUP, &["disconnect", &own, &peer])
    }

    /// Declares two connected replicas without data as equal, which saves the first resync.
    pub(super) fn skip_first_sync(&self) -> Result<(), String> {
        run(SETUP, &["new-current-uuid", "--clear-bitmap", &self.minor])
    }

    /// Makes the replica here the primary. If the other one cannot be reached, the kernel asks
    /// first, and this waits for the answer.
    pub(super) fn promote(&self) -> Result<(), String> {
        run(SETUP, &["primary", &self.minor])
    }

    /// Makes the replica here a secondary.
    pub(super) fn demote(&self) -> Result<(), String> {
        run(SETUP, &["secondary", &self.minor])
    }

    /// Marks the other replica as outdated, whatever is known of it.
    pub(super) fn force_up_to_date(&self) -> Result<(), String> {
        run(SETUP, &["primary", &self.minor, "--force"]).and_then(|()| self.demote())
    }

    /// Copies all of the other replica over this one: at once, or when they next connect.
    pub(super) fn invalidate(&self) -> Result<(), String> {
        run(SETUP, &["invalidate", &self.minor])
    }

    /// Copies all of this replica over the other one, which is connected.
    pub(super) fn invalidate_peer(&self) -> Result<(), String> {
        run(SETUP, &["invalidate-remote", &self.minor])
    }

    /// Moves the metadata to the end of a partition that has grown. The volume grows when both
    /// have.
    pub(super) fn resize(&self) -> Result<(), String> {
        run(SETUP, &["resize", &self.minor])
    }

    /// Compares the two replicas. The kernel reports the differences.
    pub(super) fn compare(&self) -> Result<(), String> {
        run(SETUP, &["verify", &self.minor, "--start=0"])
    }
}
