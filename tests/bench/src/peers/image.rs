//! The images of the pairs with keepalived: Debian's packages added to an example's own
//! image, so that kernel, modules and machines are the same.

use std::time::Duration;

use kodo_image::apt::Repository;
use kodo_image::archive::Tree;
use kodo_image::progress::NoProgress;
use kodo_image::root::{Patterns, debian};
use kodo_qemu::{BootDescription, NicRole};
use kodo_tests_lab::{Cluster, boot_json};

use super::Result;
use super::rows::Setup;

pub(super) const INIT: &str = "peer-init";

/// What a node runs beside keepalived.
struct PeerSoftware<'a> {
    /// The Debian packages. Each has a program in `/usr/sbin`, with its name but for a version.
    package: &'a str,
    script: &'a str,
    /// The path and text of that program's configuration.
    file: (&'a str, &'a str),
    keepalived: &'a str,
}

/// Builds the image with nginx, and returns its machines.
pub(super) fn boot(setup: Setup) -> Result<BootDescription> {
    let boot = BootDescription::read(&boot_json(setup.cluster_without_service()))?;
    // An advertisement has room for 255 addresses, so a long list is configured as excluded ones.
    let vips: Vec<String> =
        boot.vips.iter().map(|vip| format!("{}/{}", vip.addr, vip.prefix)).collect();
    let keepalived = include_str!("../../peer/keepalived.conf")
        .replace("@VIP@", &vips[0])
        .replace("@MORE@", &vips[1..].join("\n"));
    let (package, first) = if setup == Setup::Routed {
        ("nginx bird2", include_str!("../../peer/bird"))
    } else {
        ("nginx", "")
    };
    let role = PeerSoftware {
        package,
        script: &[first, include_str!("../../peer/web")].concat(),
        file: ("etc/nginx/nginx.conf", include_str!("../../peer/nginx.conf")),
        keepalived: &keepalived,
    };
    build(boot, &role, setup.heartbeat_interval())
}

/// Builds the image with IPVS and HAProxy, from a variant of `directors.toml`.
pub(super) fn directors(cluster: Cluster, beat: Duration) -> Result<BootDescription> {
    let role = PeerSoftware {
        package: "haproxy",
        script: include_str!("../../peer/director"),
        file: ("etc/haproxy/haproxy.cfg", include_str!("../../peer/haproxy.cfg")),
        keepalived: include_str!("../../peer/director.conf"),
    };
    build(BootDescription::read(&boot_json(cluster))?, &role, beat)
}

/// Builds the image with IPVS and the nginx configuration of this cluster, which has both.
pub(super) fn web_and_balancer(cluster: Cluster, beat: Duration) -> Result<BootDescription> {
    let role = PeerSoftware {
        package: "nginx",
        script: include_str!("../../peer/cost"),
        file: ("etc/nginx/nginx.conf", ""),
        keepalived: include_str!("../../peer/cost.conf"),
    };
    build(BootDescription::read(&boot_json(cluster))?, &role, beat)
}

/// Builds the image with nftables and conntrackd, from a variant of `directors.toml` with NAT.
pub(super) fn gateway(cluster: Cluster, beat: Duration) -> Result<BootDescription> {
    let role = PeerSoftware {
        package: "conntrackd",
        script: include_str!("../../peer/gateway"),
        file: ("etc/conntrackd.conf", include_str!("../../peer/conntrackd.conf")),
        keepalived: include_str!("../../peer/director.conf"),
    };
    build(BootDescription::read(&boot_json(cluster))?, &role, beat)
}

/// Debian's own kernel command line, and those of a node's parameters that the lab needs.
pub(super) fn debian_command_line(append: &str) -> String {
    let is_needed = |word: &&str| {
        ["console=", "kodo.node=", "cryptomgr."].iter().any(|start| word.starts_with(start))
    };
    let words: Vec<_> = append.split(' ').filter(is_needed).chain(["quiet"]).collect();
    words.join(" ")
}

/// Adds keepalived and the role's software to a cluster's image, with a script as PID 1.
fn build(
    mut boot: BootDescription,
    role: &PeerSoftware<'_>,
    beat: Duration,
) -> Result<BootDescription> {
    let advert = beat.as_secs_f64();
    let packages: Vec<_> = role
        .package
        .split(' ')
        .chain(["keepalived", "busybox-static"])
        .map(str::to_owned)
        .collect();
    let programs = role
        .package
        .split(' ')
        .map(|package| format!("/usr/sbin/{}", package.trim_end_matches(char::is_numeric)));
    let keep = Patterns::new(&programs.chain(["/usr/bin/busybox".into()]).collect::<Vec<_>>())?;
    let mut own = Tree::default();
    let init = [include_str!("../../peer/init"), role.script].concat();
    own.file(INIT, 0o755, init.as_bytes().into(), INIT);
    for (path, content) in [role.file, ("etc/keepalived/keepalived.conf", role.keepalived)] {
        own.file(path, 0o644, content.as_bytes().into(), path);
    }
    let wanted = debian::DebianRootRequest {
        suite: None,
        whole: &[],
        packages: &packages,
        keep: &keep,
        command: "/usr/sbin/keepalived",
        overlay: &own,
    };
    let (root, _) = debian::root(&wanted, &Repository::user()?, &mut NoProgress)?;
    let archives = [root.to_cpio()?, own.to_cpio()?].concat();
    for (position, node) in boot.nodes.values_mut().enumerate() {
        let form = node.pvh.as_mut().ok_or("the kernel has no plain form")?;
        let whole = form.initrd.with_file_name("peer.cpio");
        if position == 0 {
            let mut image = std::fs::read(&form.initrd)?;
            image.extend(&archives);
            std::fs::write(&whole, image)?;
        }
        form.initrd = whole;
        node.watchdog = false;
        let lan = node.nics.iter().find(|nic| nic.role == NicRole::Lan);
        let lan = lan.ok_or("no LAN")?;
        let address = lan.address.ok_or("no address")?;
        let mac = lan.mac.ok_or("no MAC address")?;
        node.append = format!(
            "{} rdinit=/{INIT} peer.mac={mac} peer.address={}/{} peer.priority={} peer.advert={advert}",
            debian_command_line(&node.append),
            address.addr,
            address.prefix,
            100 - position,
        );
    }
    Ok(boot)
}
