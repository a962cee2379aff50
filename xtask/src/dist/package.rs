//! The Debian package: the command, its man pages and completions, the manual, and the witness's
//! unit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{VERSION, copy, copy_manual, empty_directory, git, notices, output, write};
use crate::{Result, workspace};

/// The files of `xtask/debian`, and their places in the package.
const FILES: [(&str, &str); 6] = [
    ("kodo-witness.service", "usr/lib/systemd/system/kodo-witness.service"),
    ("sysusers.conf", "usr/lib/sysusers.d/kodo.conf"),
    ("lintian-overrides", "usr/share/lintian/overrides/kodo"),
    ("postinst", "DEBIAN/postinst"),
    ("prerm", "DEBIAN/prerm"),
    ("postrm", "DEBIAN/postrm"),
];
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/kodo"),
    ("zsh", "usr/share/zsh/vendor-completions/_kodo"),
    ("fish", "usr/share/fish/vendor_completions.d/kodo.fish"),
];

/// Writes the package into a directory, and returns its path.
pub(super) fn build(command: &Path, directory: &Path) -> Result<PathBuf> {
    let tree = empty_directory("package")?;
    let documents = tree.join("usr/share/doc/kodo");
    let pages = tree.join("usr/share/man/man1");
    copy(command, &tree.join("usr/bin/kodo"))?;
    for (name, place) in FILES {
        copy(&workspace().join("xtask/debian").join(name), &tree.join(place))?;
    }
    for (shell, place) in COMPLETIONS {
        write(&tree.join(place), output(Command::new(command).args(["completions", shell]))?)?;
    }
    write(
        &tree.join("usr/share/kodo/cluster.schema.json"),
        output(Command::new(command).arg("schema"))?,
    )?;
    output(Command::new(command).arg("man").arg(&pages))?;
    copy_manual(&documents)?;
    fs::copy(workspace().join("LICENSE"), documents.join("copyright"))?;
    fs::write(documents.join(notices::NAME), notices::text()?)?;
    std::os::unix::fs::symlink("image/examples", documents.join("examples"))?;
    // Debian requires a mail address. The project has none but that of its commits.
    let maintainer = git(&["log", "-1", "--format=%cn <%ce>"])?;
    let date = git(&["log", "-1", "--format=%cD"])?;
    let changelog = format!(
        "kodo ({VERSION}) stable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- {maintainer}  {date}\n"
    );
    fs::write(documents.join("changelog"), changelog)?;
    output(Command::new("gzip").arg("-9nr").args([&pages, &documents.join("changelog")]))?;

    let size =
        output(Command::new("du").args(["-sk", "--apparent-size", "usr"]).current_dir(&tree))?;
    let control = format!(
        "Package: kodo
Version: {VERSION}
Architecture: amd64
Maintainer: {maintainer}
Installed-Size: {}
Recommends: debian-archive-keyring, grub-common
Suggests: openssl, ovmf, qemu-system-x86, restic, sbsigntool
Section: admin
Priority: optional
Description: high-availability firmware for pairs of servers
 Builds the image that the servers boot, tries a cluster in emulated machines,
 and operates a running cluster. `kodo lab` starts an example.
",
        size.split_whitespace().next().unwrap_or("0")
    );
    fs::write(tree.join("DEBIAN/control"), control)?;
    // The modes must not depend on the umask.
    output(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&tree))?;
    let package = directory.join(format!("kodo_{VERSION}_amd64.deb"));
    output(
        Command::new("dpkg-deb").args(["--root-owner-group", "--build"]).args([&tree, &package]),
    )?;
    Ok(package)
}
