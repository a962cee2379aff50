//! `sbom.spdx.json`: the image's bill of materials, as SPDX 2.3 in JSON. One package stands for the
//! image, one for each versioned source of its files, and one for each Rust crate. Equal images
//! give equal documents: the creation time is the epoch, and the namespace is derived from the
//! content.
//!
//! Unknown facts are marked as such. The licences of Debian's packages are unknown: their own
//! licence files are not read.

use crate::apt::Package;
use crate::archive::{EntryContent, Tree};
use crate::hex::hex;
use crate::kernel::Kernel;
use crate::root;
use crate::source::{Source, SourceKind};
use kodo_config::cluster::Suite;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;

const DOCUMENT: &str = "SPDXRef-DOCUMENT";
const IMAGE: &str = "SPDXRef-image";
const UNKNOWN: &str = "NOASSERTION";
/// One line for each Rust crate: the programs that link it, its name, its version, and its licence.
const CRATES: &str = include_str!("../crates.txt");
const KODO: &str = "SPDXRef-kodo";

/// The bill of materials of a release: the `kodo` command, with the node's programs embedded in it.
#[must_use]
pub fn of_release() -> Value {
    let version = env!("CARGO_PKG_VERSION");
    let mut packages = vec![package(KODO, "kodo", Some(version), None, None)];
    let mut relations = vec![relation(DOCUMENT, "DESCRIBES", KODO)];
    add_crates(|_| true, &mut packages, &mut relations);
    let namespace = format!("urn:kodo:release:{version}:{}", hex(&Sha256::digest(CRATES)));
    document(&format!("kodo-{version}"), &namespace, &packages, &relations)
}

/// Adds a package and a relation for each crate that is linked into a program whose name
/// `has_program` accepts.
fn add_crates(
    has_program: impl Fn(&str) -> bool,
    packages: &mut Vec<Value>,
    relations: &mut Vec<Value>,
) {
    for line in CRATES.lines() {
        let [programs, name, version, licence] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        if programs.split(',').any(&has_program) {
            let id = format!("SPDXRef-crate-{name}-{version}").replace('_', "--").replace('+', "-");
            let locator = format!("pkg:cargo/{name}@{}", version.replace('+', "%2B"));
            let mut own = package(&id, name, Some(version), None, Some(locator));
            own["licenseDeclared"] = licence.into();
            packages.push(own);
            relations.push(relation(KODO, "STATIC_LINK", &id));
        }
    }
}

/// The document for an image with these sources.
pub(crate) fn of(
    cluster: &str,
    kernel: &Kernel,
    trees: &[&Tree],
    roots: &[root::BuiltRoot],
    others: &[Source],
    used: &[Package],
) -> Value {
    let version = env!("CARGO_PKG_VERSION");
    let image = format!("kodo image of {cluster}");
    let mut packages = vec![
        package(IMAGE, &image, None, None, None),
        package(KODO, "kodo", Some(version), None, None),
    ];
    let mut relations =
        vec![relation(DOCUMENT, "DESCRIBES", IMAGE), relation(IMAGE, "CONTAINS", KODO)];
    let kernel = Source {
        name: kernel.origin.package.clone(),
        version: Some(kernel.origin.version.clone()),
        sha256: Some(kernel.origin.sha256.clone()),
        kind: SourceKind::Debian,
    };
    let sources = roots.iter().flat_map(|root| &root.sources);
    let all: BTreeSet<&Source> = sources.chain(others).chain([&kernel]).collect();
    for source in all {
        let id = spdx_id(source);
        let locator = package_url(source, used);
        let version = source.version.as_deref();
        let sha256 = source.sha256.as_deref();
        packages.push(package(&id, &source.name, version, sha256, locator));
        relations.push(relation(IMAGE, "CONTAINS", &id));
    }
    let paths: BTreeSet<_> =
        trees.iter().flat_map(|tree| tree.entries()).map(|(path, _)| path.to_string()).collect();
    let has_program = |name: &str| name == "init" || paths.contains(&format!("lib/{name}"));
    add_crates(has_program, &mut packages, &mut relations);
    document(
        &format!("kodo-{cluster}"),
        &format!("urn:kodo:image:{}", content_hash(trees)),
        &packages,
        &relations,
    )
}

/// Wraps packages and their relations in an SPDX document.
fn document(name: &str, namespace: &str, packages: &[Value], relations: &[Value]) -> Value {
    let version = env!("CARGO_PKG_VERSION");
    json!({
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": DOCUMENT,
        "name": name,
        "documentNamespace": namespace,
        "creationInfo": {
            "created": "1970-01-01T00:00:00Z",
            "creators": [format!("Tool: kodo-image-{version}")],
        },
        "packages": packages,
        "relationships": relations,
    })
}

fn package(
    id: &str,
    name: &str,
    version: Option<&str>,
    sha256: Option<&str>,
    locator: Option<String>,
) -> Value {
    let mut package = json!({
        "SPDXID": id,
        "name": name,
        "downloadLocation": UNKNOWN,
        "filesAnalyzed": false,
        "licenseConcluded": UNKNOWN,
        "licenseDeclared": if id == KODO { env!("CARGO_PKG_LICENSE") } else { UNKNOWN },
        "copyrightText": UNKNOWN,
    });
    if let Some(version) = version {
        package["versionInfo"] = version.into();
    }
    if let Some(sha256) = sha256 {
        package["checksums"] = json!([{"algorithm": "SHA256", "checksumValue": sha256}]);
    }
    if let Some(locator) = locator {
        package["externalRefs"] = json!([{
            "referenceCategory": "PACKAGE-MANAGER",
            "referenceType": "purl",
            "referenceLocator": locator,
        }]);
    }
    package
}

fn relation(from: &str, kind: &str, to: &str) -> Value {
    json!({"spdxElementId": from, "relationshipType": kind, "relatedSpdxElement": to})
}

/// An SPDX id: only letters, digits, dots and dashes are allowed.
fn spdx_id(source: &Source) -> String {
    let plain = |text: &str| -> String {
        text.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-")
    };
    // The replacement above may make two sources equal, so a hash is added.
    let exact = hex(&Sha256::digest(format!("{source:?}")));
    let kind = match source.kind {
        SourceKind::Debian => "deb",
        SourceKind::Oci => "oci",
        SourceKind::Program => "program",
    };
    format!("SPDXRef-{kind}-{}-{}", plain(&source.name), &exact[..8])
}

/// The package URL, if there is one for this kind of source. Scanners need `distro` and `upstream`
/// to find a Debian package's advisories.
fn package_url(source: &Source, used: &[Package]) -> Option<String> {
    let version = source.version.as_ref()?.replace('%', "%25");
    let version = version.replace('+', "%2B").replace(':', "%3A");
    let name = source.name.replace('+', "%2B");
    let mut locator = format!("pkg:deb/debian/{name}@{version}?arch=amd64");
    if let Some(package) = used.iter().find(|package| package.source() == *source) {
        locator += match package.suite {
            Some(Suite::Bookworm) => "&distro=debian-12",
            Some(Suite::Trixie) => "&distro=debian-13",
            None => "",
        };
        locator = format!("{locator}&upstream={}", package.upstream.replace('+', "%2B"));
    }
    (source.kind == SourceKind::Debian).then_some(locator)
}

/// Hash of the image's whole content.
fn content_hash(trees: &[&Tree]) -> String {
    let mut hash = Sha256::new();
    for (path, entry) in trees.iter().flat_map(|tree| tree.entries()) {
        hash.update(format!("{path}\0{:o}\0{:?}\0", entry.mode, entry.owner));
        match &entry.node {
            EntryContent::File(content) => hash.update(Sha256::digest(content.as_slice())),
            EntryContent::Symlink(target) => hash.update(target),
            EntryContent::Directory | EntryContent::Fifo | EntryContent::CharDevice { .. } => {}
        }
    }
    hex(&hash.finalize())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_package_urls_use_only_allowed_characters() {
        let source = |version: &str| Source {
            name: "libstdc++6".into(),
            version: Some(version.into()),
            sha256: None,
            kind: SourceKind::Debian,
        };
        let one = spdx_id(&source("1:12.2+a~b"));
        let two = spdx_id(&source("1:12.2+a-b"));
        assert_ne!(one, two);
        let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-');
        assert!(one.strip_prefix("SPDXRef-").expect("prefix").chars().all(legal), "{one}");
        assert_eq!(
            package_url(&source("1:12.2+a~b"), &[]).expect("a package"),
            "pkg:deb/debian/libstdc%2B%2B6@1%3A12.2%2Ba~b?arch=amd64"
        );
        let name = "libc6".into();
        let upstream = "glibc".into();
        let package = Package { name, upstream, suite: Some(Suite::Trixie), ..Package::default() };
        let locator = package_url(&package.source(), &[package]).expect("a package");
        assert!(locator.ends_with("?arch=amd64&distro=debian-13&upstream=glibc"), "{locator}");
    }
}
