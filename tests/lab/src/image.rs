//! Images for scenarios: of the example clusters, of variants of them, and of cluster files that
//! `kodo import` writes.
//!
//! Owns the directories of the builds. Each variant is built once per test run.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, Mutex, PoisonError};

use kodo_image::cache::Cache;
use kodo_image::disk::{DiskImageOptions, Keys, Sizes};
use kodo_image::kernel::Source;
use kodo_image::program::Programs;
use kodo_image::progress::NoProgress;
use kodo_image::{BuildRequest, build, certificates, plan};
use kodo_qemu::WitnessProgram;

/// Replacements in a cluster file, as `(old, new)` pairs.
pub type FileEdits = &'static [(&'static str, &'static str)];

/// A cluster of `image/examples`, or a variant of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Cluster {
    file: &'static str,
    pub(crate) voter: Option<&'static str>,
    /// Ports of the services behind the VIPs.
    pub(crate) ports: &'static [u16],
    edits: FileEdits,
    /// Uses the kernel with kodo's own options.
    tuned: bool,
    /// Arguments for `kodo import`, in the directory of its samples, if the cluster is imported.
    imported: &'static [&'static str],
    /// The text that an import has written elsewhere.
    written: Option<&'static str>,
}

/// The pair that most scenarios use.
pub const PAIR: Cluster = Cluster::of("web.toml", None);
/// Three nodes, with a quorum of two.
pub const THREE: Cluster = Cluster::of("three.toml", None);
/// Two nodes, and a third that only votes.
pub const VOTER: Cluster = Cluster::of("voter.toml", Some("node3"));

/// Three nodes with one instance each. One instance is promoted.
pub const PROMOTABLE: Cluster = Cluster::of("promotable.toml", None);

/// PostgreSQL on two nodes, and a third that only votes.
pub const POSTGRESQL: Cluster = Cluster::of("postgresql.toml", Some("node3")).with_ports(&[5432]);

/// PostgreSQL on a mirrored volume.
pub const DATABASE: Cluster = Cluster::of("database.toml", None).with_ports(&[5432]);

/// MariaDB on a mirrored volume.
pub const MARIADB: Cluster = Cluster::of("mariadb.toml", None).with_ports(&[3306]);

/// WordPress with MariaDB.
pub const WORDPRESS: Cluster = Cluster::of("wordpress/cluster.toml", None).with_ports(&[443]);
/// Django with PostgreSQL.
pub const DJANGO: Cluster = Cluster::of("django/cluster.toml", None).with_ports(&[443]);

/// A pair with a witness.
pub const WITNESS: Cluster = Cluster::of("witness.toml", None);

/// A pair with a VLAN on an active-backup bond, and an 802.3ad bond as its crossover.
pub const BONDED: Cluster = Cluster::of("bonded.toml", None);
/// A pair that routes between two LANs, and has no service.
pub const GATEWAY: Cluster = Cluster::of("gateway.toml", None).with_ports(&[]);

/// A pair of load balancers with NAT, for HTTP and FTP.
pub const DIRECTORS: Cluster = Cluster::of("directors.toml", None);
/// A pair with a reverse proxy in front of its own web servers.
pub const PROXY: Cluster = Cluster::of("proxy.toml", None);

/// The import of a Heartbeat 1 pair, with the settings that its files lack.
pub const FROM_HEARTBEAT: Cluster = Cluster {
    imported: &[
        "made-heartbeat-pair/ha.cf",
        "made-heartbeat-pair/haresources",
        "made-heartbeat-pair/authkeys",
        "--gateway=192.168.0.1",
        "--machine=alpha=192.168.0.18/24,52:54:00:00:01:01,52:54:00:00:01:02",
        "--machine=beta=192.168.0.19/24,52:54:00:00:02:01,52:54:00:00:02:02",
    ],
    edits: &[OPERATOR_TOKEN],
    ..Cluster::of("made-heartbeat-pair", None)
};

/// The import of a gateway whose uplink had no VIP.
pub const FROM_GATEWAY: Cluster = Cluster {
    imported: &[
        "made-gateway/keepalived.conf",
        "made-gateway/nftables.conf",
        "--gateway=192.168.0.1",
        "--machine=node1=192.168.0.18/24,52:54:00:00:01:01",
        "--machine=node2=192.168.0.19/24,52:54:00:00:02:01",
    ],
    edits: &[OPERATOR_TOKEN, ("192.168.0.3/24", "192.168.0.33/24")],
    ..Cluster::of("made-gateway", None).with_ports(&[])
};

/// The import of a CIB of Heartbeat 2.
pub const FROM_CIB: Cluster = Cluster {
    imported: &[
        "made-cib-heartbeat2/cib.xml",
        "--gateway=192.168.0.1",
        "--machine=node1=192.168.0.18/24,52:54:00:00:01:01,52:54:00:00:01:02",
        "--machine=node2=192.168.0.19/24,52:54:00:00:02:01,52:54:00:00:02:02",
    ],
    edits: &[
        OPERATOR_TOKEN,
        // The operator must choose the times, because a CIB does not contain them.
        ("deadtime = \"30s\"", "deadtime = \"6s\""),
    ],
    ..Cluster::of("made-cib-heartbeat2", None)
};

/// Replaces an import's placeholder by the hash of the examples' token, which scenarios use.
const OPERATOR_TOKEN: (&str, &str) = (
    "6b6f646f20696d706f72742c206e6f20746f6b656e2e205265706c6163652e20",
    "f1949bfbff34061457ffa7ce51d172d8a25882868e9ef2a472ff9bc525a098f3",
);

/// Takes an example back to the default suite, Debian 12.
pub const BOOKWORM: (&str, &str) = ("\nsuite =", "\n# suite =");

/// Scenarios copy and read whole disks, so theirs are small.
const SMALL_DISK: Sizes = Sizes { slot: None, state: None, total: Some(160 << 20) };

/// How long a new witness grants nothing. The nodes of a scenario are as young as their witness, so
/// grants that it forgot end after W.
const HOLD_OFF: &str = "3s";

impl Cluster {
    const fn of(file: &'static str, voter: Option<&'static str>) -> Self {
        Self { file, voter, ports: &[80], edits: &[], tuned: false, imported: &[], written: None }
    }

    pub(crate) fn written(text: String) -> Self {
        Self { written: Some(text.leak()), edits: &[OPERATOR_TOKEN], ..Self::of("", None) }
    }

    /// A cluster with this file.
    #[must_use]
    pub fn from_text(text: String) -> Self {
        Self { edits: &[], ..Self::written(text) }
    }

    /// Sets the services' ports, one for each VIP.
    #[must_use]
    pub const fn with_ports(self, ports: &'static [u16]) -> Self {
        Self { ports, ..self }
    }

    /// Uses the kernel that `kodo image --kernel tuned` compiles.
    #[must_use]
    pub const fn tuned(self) -> Self {
        Self { tuned: true, ..self }
    }

    /// Replaces some text in the cluster file.
    #[must_use]
    pub const fn with(self, edits: FileEdits) -> Self {
        Self { edits, ..self }
    }

    /// The same cluster with its edits so far applied, so that another [`Cluster::with`] does not
    /// replace them.
    #[must_use]
    pub fn with_edits_applied(self) -> Self {
        Self::from_text(cluster_text(self)).with_ports(self.ports)
    }
}

/// The root of the source tree.
pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("tests/lab lies two levels below the root")
}

pub(crate) fn programs() -> Programs {
    Programs::checkout(workspace().to_owned())
}

/// The first node of the pair as a cluster of its own, which waits for no other node.
pub fn single_node() -> Cluster {
    let text = cluster_text(PAIR);
    let tables = text.split_inclusive("\n\n");
    let is_of_pair = |table: &&str| {
        ["name = \"node2\"", "52:54:00:00:02:", "\"crossover\"", "[[node.serial]]"]
            .iter()
            .any(|word| table.contains(word))
    };
    let text: String = tables.filter(|table| !is_of_pair(table)).collect();
    Cluster::from_text(
        text.replace(", \"node2\"", "")
            .replace("split_brain = \"ping\"", "split_brain = \"accept\""),
    )
}

/// The text of the cluster file. An example has the profile `lab`, as in `kodo lab`.
pub(crate) fn cluster_text(cluster: Cluster) -> String {
    let mut text = if let Some(text) = cluster.written {
        kodo_config::lab::plain(text)
    } else if cluster.imported.is_empty() {
        let example = workspace().join("image/examples").join(cluster.file);
        let text = std::fs::read_to_string(example).expect("the example cluster file");
        kodo_config::lab::slowed(&text).expect("an example has a profile for real machines")
    } else {
        kodo_config::lab::plain(&import(cluster.imported))
    };
    for (old, new) in cluster.edits {
        assert!(text.contains(old), "the cluster file does not say `{old}`");
        text = text.replace(old, new);
    }
    if std::env::var_os("KODO_LAB_FILTER").is_some() && !text.contains("\n[filter]") {
        text += "\n[filter]\n";
    }
    text
}

/// Runs the real `kodo import` and returns the cluster file.
fn import(words: &[&str]) -> String {
    let made = Command::new(command())
        .arg("import")
        .args(words)
        .current_dir(workspace().join("cli/import/samples"))
        .output()
        .expect("the command runs");
    let printed = String::from_utf8_lossy(&made.stderr);
    assert!(made.status.success(), "kodo import {words:?}: {printed}");
    String::from_utf8(made.stdout).expect("a cluster file")
}

/// Copies the files of an example, and adds a certificate.
pub(crate) fn copy_example(example: &str, to: &Path) {
    let files = kodo_image::selection::read_all(&workspace().join("image/examples").join(example));
    for file in files.expect("the example's files") {
        let path = to.join(file.path);
        std::fs::create_dir_all(path.with_file_name(""))
            .and_then(|()| std::fs::write(path, file.content))
            .expect("a copy");
    }
    let certificate = certificates::self_signed().expect("a certificate");
    std::fs::write(to.join(certificates::EXAMPLE), certificate).expect("a file");
}

/// Builds the cluster's image. Returns its `boot.json`.
pub fn boot_json(cluster: Cluster) -> PathBuf {
    static BUILT: LazyLock<Mutex<BTreeMap<Cluster, PathBuf>>> = LazyLock::new(Mutex::default);
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    // Named after the cluster, so that another process puts no other image in its place.
    let name = format!("{:016x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(cluster));
    let make = || {
        if let Some((directory, _)) = cluster.file.split_once('/') {
            copy_example(directory, &workspace().join("target/lab").join(&name));
        }
        build_image(programs(), &name, &cluster_text(cluster), |request| {
            request.packs_quickly = true;
            if cluster.tuned {
                request.kernel = Source::Tuned;
            }
        })
    };
    built.entry(cluster).or_insert_with(make).clone()
}

/// Builds the cluster's `kodo.img` in a directory of this name, signed with a key for tests. The
/// cluster file contains the name of the directory, so no two are equal.
pub fn disk(cluster: Cluster, name: &'static str) -> PathBuf {
    build_disk_with(programs, cluster, name, SMALL_DISK)
}

/// Like [`disk`], with room for an application.
pub fn large_disk(cluster: Cluster, name: &'static str) -> PathBuf {
    build_disk_with(programs, cluster, name, Sizes { total: Some(1 << 30), ..SMALL_DISK })
}

/// Builds the pair's `kodo.img` with a PID 1 that cannot be executed.
pub fn broken_disk() -> PathBuf {
    build_disk_with(|| Programs::Carried([b"not a program"; _]), PAIR, "bad", SMALL_DISK)
}

fn build_disk_with(
    programs: fn() -> Programs,
    cluster: Cluster,
    name: &'static str,
    sizes: Sizes,
) -> PathBuf {
    static BUILT: LazyLock<Mutex<BTreeMap<&str, PathBuf>>> = LazyLock::new(Mutex::default);
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    let make = || {
        let keys = Keys::of(&workspace().join("target/lab/keys"));
        let keys = Some(keys.unwrap_or_else(|error| panic!("{error}")));
        let text = format!("# {name}\n{}", cluster_text(cluster));
        let boot = build_image(programs(), name, &text, |request| {
            request.disk = Some(DiskImageOptions { keys, sizes });
        });
        boot.with_file_name("kodo.img")
    };
    built.entry(name).or_insert_with(make).clone()
}

/// Builds an image of this cluster file in a directory of this name. Returns its `boot.json`.
pub(crate) fn build_image(
    programs: Programs,
    name: &str,
    text: &str,
    change: impl FnOnce(&mut BuildRequest),
) -> PathBuf {
    let out = workspace().join("target/lab").join(name);
    std::fs::create_dir_all(&out).expect("a directory for the image");
    let file = out.join("cluster.toml");
    std::fs::write(&file, text).expect("its cluster file");
    let done = || -> kodo_image::Result<PathBuf> {
        let mut request = BuildRequest::new(programs, plan::load(&file)?.0, &out);
        change(&mut request);
        Ok(build(&request, &Cache::user()?, &mut NoProgress)?.boot)
    };
    done().unwrap_or_else(|error| panic!("{error}"))
}

/// The certificate that firmware must trust to start a [`disk`]. Exists once a disk was built.
pub fn certificate() -> Vec<u8> {
    let path = workspace().join("target/lab/keys/secure-boot.cer");
    std::fs::read(path).expect("the certificate of an image that was built")
}

/// The cluster file from which the image was built.
pub(crate) fn cluster_file(cluster: Cluster) -> PathBuf {
    boot_json(cluster).with_file_name("cluster.toml")
}

/// The real `kodo` command. Cargo builds it on first use, unless it is up to date.
pub fn command() -> PathBuf {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(|| {
        let program = programs().command(&mut NoProgress);
        program.unwrap_or_else(|error| panic!("{error}"))
    });
    BUILT.clone()
}

/// The cluster's witness: the real program, with the cluster's own file.
pub(crate) fn witness_program(cluster: Cluster) -> WitnessProgram {
    let file = cluster_file(cluster).display().to_string();
    let words = ["witness", "--hold-off", HOLD_OFF, "--cluster", &file];
    WitnessProgram { program: command(), arguments: words.map(str::to_owned).to_vec() }
}
