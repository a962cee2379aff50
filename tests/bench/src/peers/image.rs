//! The image of the pair with keepalived and nginx: Debian's packages added to the example's own
//! image, so that kernel, modules and machines are the same.

use kodo_image::apt::Repository;
use kodo_image::archive::Tree;
use kodo_image::progress::Silent;
use kodo_image::root::{Patterns, debian};
use kodo_qemu::{Boot, NicRole};
use kodo_tests_lab::boot_json;

use super::Result;
use super::rows::Setup;

const INIT: &str = "peer-init";

/// Builds the image and returns its machines.
pub(super) fn boot(setup: Setup) -> Result<Boot> {
    let advert = setup.beat().as_secs_f64();
    let mut boot = Boot::read(&boot_json(setup.bare()))?;
    // An advertisement has room for 255 addresses, so a long list is configured as excluded ones.
    let vips: Vec<String> =
        boot.vips.iter().map(|it| format!("{}/{}", it.addr, it.prefix)).collect();
    let keepalived = include_str!("../../peer/keepalived.conf")
        .replace("@VIP@", &vips[0])
        .replace("@MORE@", &vips[1..].join("\n"));
    let packages = ["keepalived", "nginx", "busybox-static"].map(str::to_owned);
    let keep = Patterns::new(&["/usr/sbin/nginx", "/usr/bin/busybox"].map(str::to_owned))?;
    let mut own = Tree::default();
    own.file(INIT, 0o755, include_bytes!("../../peer/init").into(), INIT);
    let files: [(&str, &[u8]); 2] = [
        ("etc/nginx/nginx.conf", include_bytes!("../../peer/nginx.conf")),
        ("etc/keepalived/keepalived.conf", keepalived.as_bytes()),
    ];
    for (path, content) in files {
        own.file(path, 0o644, content.into(), path);
    }
    let wanted = debian::Wanted {
        packages: &packages,
        keep: &keep,
        command: "/usr/sbin/keepalived",
        overlay: &own,
    };
    let (root, _) = debian::root(&wanted, &Repository::user()?, &mut Silent)?;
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
            node.append,
            address.addr,
            address.prefix,
            100 - position,
        );
    }
    Ok(boot)
}
