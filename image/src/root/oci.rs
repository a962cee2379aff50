//! Reads a root from a container image: an OCI image layout or a docker archive, in one tar file.
//!
//! Accepts the output of `skopeo copy`, `podman save`, `docker save` and `umoci` (OCI image
//! specification 1.1: layout, index, manifest, config, layers), also compressed as a whole. Every
//! blob is checked against its digest, and every layer also against the digest in the
//! configuration. Contacts no registry and runs nothing.

mod given;
mod survey;

pub use self::survey::Size;
use self::survey::SizeSurvey;
use super::unpack::{MergeRules, RemainingSpace, UnpackError, Unpacker};
use crate::archive::Tree;
use crate::hex::hex;
use crate::limits;
use kodo_packing::Compression;
use kodo_sealed::tar::Tar;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write as _};

/// Why an archive is not a usable image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each has its text")]
pub enum Fault {
    #[error("it is not a usable tar archive: {}", .0.escape_debug())]
    Archive(String),
    #[error("it cannot be unpacked: {}", .0.escape_debug())]
    Packed(String),
    #[error("it holds neither index.json (OCI) nor manifest.json (docker)")]
    NoImage,
    #[error("it holds {0} images; save one alone")]
    Several(usize),
    #[error("no image in it is for linux on amd64")]
    OtherMachine,
    #[error("it names {0}, which is not in it")]
    Lost(String),
    #[error("{0} has more than {1}")]
    TooLarge(String, String),
    #[error("{0} cannot be understood: {1}")]
    Json(String, String),
    #[error("the digest {0} is of an unknown kind")]
    UnknownDigest(String),
    #[error("{0} is not what its digest promises")]
    Digest(String),
    #[error("its {0} layers are more than {max}, or not those of its configuration", max = limits::LAYERS)]
    Layers(usize),
    #[error("layer {0}: {1}")]
    Layer(String, UnpackError),
    #[error("its files total {mb} MB in {entries} entries; the limits are {most_mb} MB and {most}", mb = .0.bytes >> 20, entries = .0.entries, most_mb = limits::ROOT_BYTES >> 20, most = limits::ROOT_ENTRIES)]
    Root(Size),
}

impl Fault {
    /// What the operator can do.
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::OtherMachine | Self::Lost(_) => {
                "build or pull it with `--platform linux/amd64`, and save it again with that option"
            }
            Self::Root(_) => "make it smaller: use a slim base image, or a multi-stage build",
            _ => {
                "save it again: `podman save`, `docker save` and `skopeo copy … oci-archive:FILE` write supported formats"
            }
        }
    }
}

impl From<io::Error> for Fault {
    fn from(error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::Archive(error.to_string()))
    }
}

/// The start settings of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RunConfig {
    /// `user`, `user:group`, by name or number.
    pub user: Option<String>,
    /// `NAME=value`.
    pub env: Option<Vec<String>>,
    /// The command and its fixed arguments.
    pub entrypoint: Option<Vec<String>>,
    /// More arguments, or the command.
    pub cmd: Option<Vec<String>>,
    /// The working directory.
    pub working_dir: Option<String>,
    /// The directories for data, as keys.
    pub volumes: Option<BTreeMap<String, serde_json::Value>>,
    /// The ports, as keys such as `80/tcp`.
    pub exposed_ports: Option<BTreeMap<String, serde_json::Value>>,
    /// The signal that stops it, by name or number.
    pub stop_signal: Option<String>,
}

/// An image, unpacked.
#[derive(Debug)]
pub struct Image {
    /// Its files.
    pub tree: Tree,
    /// Its start settings.
    pub run: RunConfig,
    /// Its own name, if it has one.
    pub name: Option<String>,
    /// Digest of its configuration, which names its layers: `sha256:…`.
    pub digest: String,
    /// Digests of its unpacked layers.
    pub layers: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Index {
    manifests: Vec<Descriptor>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Descriptor {
    #[serde(default)]
    media_type: String,
    digest: String,
    #[serde(default)]
    platform: Option<Platform>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Deserialize)]
struct Platform {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    variant: String,
}

#[derive(Debug, Deserialize)]
struct Manifest {
    config: Descriptor,
    layers: Vec<Descriptor>,
}

/// One image in the `manifest.json` of a docker archive.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerManifest {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

#[derive(Debug, Deserialize)]
struct Config {
    #[serde(default)]
    os: String,
    #[serde(default)]
    architecture: String,
    #[serde(default)]
    config: Option<RunConfig>,
    rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
struct RootFs {
    diff_ids: Vec<String>,
}

/// Reads an image. `step` is called for each layer, with its number from 1 and the number of
/// layers.
pub fn read(
    archive: &mut (impl Read + Seek),
    step: impl FnMut(usize, usize),
) -> Result<Image, Fault> {
    match decompress_archive(archive)? {
        Some(mut unpacked) => read_image(&mut unpacked, step),
        None => read_image(archive, step),
    }
}

/// The decompressed archive in an unnamed temporary file, if the archive is compressed as a whole.
fn decompress_archive(archive: &mut (impl Read + Seek)) -> Result<Option<File>, Fault> {
    let compression = Compression::of(archive)?;
    archive.rewind()?;
    if compression == Compression::None {
        return Ok(None);
    }
    let failed = |error: io::Error| Fault::Packed(error.to_string());
    let too_large =
        || Fault::TooLarge("its content".into(), format!("{} GB", limits::ARCHIVE_BYTES >> 30));
    let content = compression.open(io::BufReader::new(archive)).map_err(failed)?;
    let mut file = tempfile::tempfile().map_err(failed)?;
    let mut tar =
        Tar::new(TeeReader { from: content.take(limits::ARCHIVE_BYTES + 1), to: &mut file });
    // A header shows too large an entry before it is decompressed.
    for entry in tar.entries()? {
        let entry = entry?;
        if entry.raw_file_position().saturating_add(entry.size()) > limits::ARCHIVE_BYTES {
            return Err(too_large());
        }
    }
    io::copy(&mut tar.into_inner(), &mut io::sink())?;
    if file.stream_position()? > limits::ARCHIVE_BYTES {
        return Err(too_large());
    }
    file.rewind()?;
    Ok(Some(file))
}

/// A reader that writes what it reads to a file. Its errors are a [`Fault::Packed`].
struct TeeReader<'a, R> {
    from: R,
    to: &'a mut File,
}

impl<R: Read> Read for TeeReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer);
        let copied = read.and_then(|count| self.to.write_all(&buffer[..count]).map(|()| count));
        copied.map_err(|error| io::Error::other(Fault::Packed(error.to_string())))
    }
}

/// Finds the image in an uncompressed archive, checks its size and its digests, and unpacks it.
fn read_image(
    archive: &mut (impl Read + Seek),
    mut step: impl FnMut(usize, usize),
) -> Result<Image, Fault> {
    let mut archive = Archive::open(archive)?;
    let ImageParts { name, config_file, config_digest, layers } =
        match ["index.json", "manifest.json"].map(|name| archive.files.contains_key(name)) {
            [true, _] => archive.find_in_oci_layout()?,
            [_, true] => archive.find_in_docker_archive()?,
            _ => return Err(Fault::NoImage),
        };
    let bytes = archive.read_small(&config_file)?;
    let digest = digest_of(&bytes);
    if config_digest.is_some_and(|expected| expected != digest) {
        return Err(Fault::Digest(config_file));
    }
    let config: Config = parse_json(&config_file, &bytes)?;
    if config.os != "linux" || config.architecture != "amd64" {
        return Err(Fault::OtherMachine);
    }
    let expected = config.rootfs.diff_ids;
    if layers.len() != expected.len() || layers.len() > limits::LAYERS {
        return Err(Fault::Layers(layers.len()));
    }
    let mut survey = SizeSurvey::default();
    for (layer, expected) in layers.iter().zip(&expected) {
        archive.measure_layer(layer, expected, &mut survey)?;
    }
    survey.size().check().map_err(Fault::Root)?;
    let mut tree = Tree::default();
    let mut room = RemainingSpace::of_layers();
    let total = layers.len();
    for (position, (layer, expected)) in layers.iter().zip(&expected).enumerate() {
        step(position + 1, total);
        archive.unpack_layer(layer, expected, &mut tree, &mut room)?;
    }
    // The survey follows no links.
    Size { bytes: tree.size(), entries: tree.entries().count() }.check().map_err(Fault::Root)?;
    let mut run = config.config.unwrap_or_default();
    given::complete(&mut tree, &mut run);
    Ok(Image { tree, run, name, digest, layers: expected })
}

/// The files of the archive that make up the image.
struct ImageParts {
    name: Option<String>,
    config_file: String,
    config_digest: Option<String>,
    layers: Vec<Blob>,
}

/// A file of the archive with its expected digest.
struct Blob {
    file: String,
    digest: Option<String>,
}

/// The archive's own files, by name.
struct Archive<'a, R> {
    reader: &'a mut R,
    files: BTreeMap<String, (u64, u64)>,
    links: BTreeMap<String, String>,
}

impl<'a, R: Read + Seek> Archive<'a, R> {
    fn open(reader: &'a mut R) -> Result<Self, Fault> {
        let mut files = BTreeMap::new();
        let mut links = BTreeMap::new();
        let mut tar = Tar::new(&mut *reader);
        for entry in tar.entries_with_seek()? {
            let entry = entry?;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let name = name.trim_start_matches("./").to_owned();
            if files.len() + links.len() >= limits::ARCHIVE_ENTRIES {
                return Err(Fault::TooLarge(
                    "it".into(),
                    format!("{} entries", limits::ARCHIVE_ENTRIES),
                ));
            }
            let kind = entry.header().entry_type();
            if kind.is_file() {
                files.insert(name, (entry.raw_file_position(), entry.size()));
            } else if kind.is_symlink() || kind.is_hard_link() {
                let target = entry.link_name_bytes().unwrap_or_default();
                links.insert(name, String::from_utf8_lossy(&target).into_owned());
            }
        }
        Ok(Self { reader, files, links })
    }

    /// Offset and size of a file. Docker writes a repeated layer as a link to the first copy.
    fn locate(&self, name: &str) -> Result<(u64, u64), Fault> {
        let lost = || Fault::Lost(name.to_owned());
        if let Some(place) = self.files.get(name) {
            return Ok(*place);
        }
        let target = self.links.get(name).ok_or_else(lost)?;
        let inside = target.trim_start_matches("../");
        self.files.get(inside).copied().ok_or_else(lost)
    }

    fn open_file(&mut self, name: &str) -> Result<io::Take<&mut R>, Fault> {
        let (place, size) = self.locate(name)?;
        self.reader.seek(SeekFrom::Start(place))?;
        Ok(self.reader.take(size))
    }

    /// Reads a small file whole.
    fn read_small(&mut self, name: &str) -> Result<Vec<u8>, Fault> {
        if self.locate(name)?.1 > limits::JSON_BYTES {
            return Err(Fault::TooLarge(
                name.to_owned(),
                format!("{} MB", limits::JSON_BYTES >> 20),
            ));
        }
        let mut bytes = Vec::new();
        self.open_file(name)?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Reads a small blob of a layout and checks its digest.
    fn read_blob(&mut self, digest: &str) -> Result<(String, Vec<u8>), Fault> {
        let file = blob_file(digest)?;
        let bytes = self.read_small(&file)?;
        if digest_of(&bytes) != digest {
            return Err(Fault::Digest(file));
        }
        Ok((file, bytes))
    }

    /// Finds the image in an OCI layout.
    fn find_in_oci_layout(&mut self) -> Result<ImageParts, Fault> {
        let bytes = self.read_small("index.json")?;
        let mut index: Index = parse_json("index.json", &bytes)?;
        for _ in 0..limits::INDEX_DEPTH {
            let chosen = choose_manifest(index.manifests)?;
            let (file, bytes) = self.read_blob(&chosen.digest)?;
            if chosen.media_type.ends_with("index.v1+json")
                || chosen.media_type.ends_with("manifest.list.v2+json")
            {
                index = parse_json(&file, &bytes)?;
                continue;
            }
            let manifest: Manifest = parse_json(&file, &bytes)?;
            let layer = |layer: &Descriptor| {
                Ok(Blob { file: blob_file(&layer.digest)?, digest: Some(layer.digest.clone()) })
            };
            let name = |key| chosen.annotations.get(key).cloned();
            let layers: Result<_, Fault> = manifest.layers.iter().map(layer).collect();
            return Ok(ImageParts {
                name: name("io.containerd.image.name")
                    .or_else(|| name("org.opencontainers.image.ref.name")),
                config_file: blob_file(&manifest.config.digest)?,
                config_digest: Some(manifest.config.digest),
                layers: layers?,
            });
        }
        Err(Fault::TooLarge("its index".into(), format!("{} levels", limits::INDEX_DEPTH)))
    }

    /// Finds the image in a docker archive.
    fn find_in_docker_archive(&mut self) -> Result<ImageParts, Fault> {
        let bytes = self.read_small("manifest.json")?;
        let mut images: Vec<DockerManifest> = parse_json("manifest.json", &bytes)?;
        if images.len() > 1 {
            return Err(Fault::Several(images.len()));
        }
        let image = images.pop().ok_or(Fault::NoImage)?;
        let stem = image.config.trim_end_matches(".json");
        let stem = stem.rsplit('/').next().unwrap_or(stem);
        let hashed = stem.len() == 64 && stem.bytes().all(|c| c.is_ascii_hexdigit());
        let layers = image.layers.into_iter();
        let layers = layers.map(|file| Blob { file, digest: None });
        Ok(ImageParts {
            name: image.repo_tags.and_then(|tags| tags.into_iter().next()),
            config_digest: hashed.then(|| format!("sha256:{stem}")),
            config_file: image.config,
            layers: layers.collect(),
        })
    }

    /// Adds up the sizes in a layer's headers, so that too large an image takes no memory.
    fn measure_layer(
        &mut self,
        layer: &Blob,
        expected: &str,
        survey: &mut SizeSurvey,
    ) -> Result<(), Fault> {
        let compression = Compression::of(&mut self.open_file(&layer.file)?)?;
        let file = self.open_file(&layer.file)?;
        let measured = if compression == Compression::None {
            survey.add(Tar::new(file).entries_with_seek()?)
        } else {
            let unpacked =
                compression.open(io::BufReader::new(file))?.take(layer_size_limit(&survey.room));
            survey.add(Tar::new(unpacked).entries()?)
        };
        measured.map_err(|why| Fault::Layer(short_digest(expected), why))
    }

    /// Unpacks one layer and checks it.
    fn unpack_layer(
        &mut self,
        layer: &Blob,
        expected: &str,
        tree: &mut Tree,
        room: &mut RemainingSpace,
    ) -> Result<(), Fault> {
        if let Some(digest) = &layer.digest {
            let mut file = HashingReader::new(self.open_file(&layer.file)?, u64::MAX);
            io::copy(&mut file, &mut io::sink())?;
            if file.digest() != *digest {
                return Err(Fault::Digest(layer.file.clone()));
            }
        }
        let compression = Compression::of(&mut self.open_file(&layer.file)?)?;
        let file = io::BufReader::new(self.open_file(&layer.file)?);
        let mut unpacked = HashingReader::new(compression.open(file)?, layer_size_limit(room));
        let refuse = |why: UnpackError| Fault::Layer(short_digest(expected), why);
        let origin = format!("layer {expected}");
        Unpacker::new(tree, room, MergeRules::Layer, &origin)
            .archive((&mut unpacked).chain(io::repeat(0).take(END_PADDING)))
            .map_err(refuse)?;
        io::copy(&mut unpacked, &mut io::sink())
            .map_err(|error| refuse(UnpackError::Damaged(error.to_string())))?;
        if unpacked.digest() != *expected {
            return Err(Fault::Digest(short_digest(expected)));
        }
        Ok(())
    }
}

/// The size limit of a decompressed layer. Headers and padding add to the size that the root may
/// have.
fn layer_size_limit(room: &RemainingSpace) -> u64 {
    room.bytes().saturating_add(limits::ROOT_BYTES)
}

/// Zero bytes that end an archive and fill its last block. Some tools omit them (umoci insert). A
/// truncated layer is still found by its digest.
const END_PADDING: u64 = 2048;

/// The annotations of attestations and signatures, which Docker lists like images.
const ATTACHMENT_ANNOTATIONS: [&str; 2] =
    ["io.containerd.manifest.subject", "vnd.docker.reference.type"];

/// The only image for the nodes' architecture. The index may list it several times: once for each
/// name, and again for newer processors.
fn choose_manifest(manifests: Vec<Descriptor>) -> Result<Descriptor, Fault> {
    let ours = |one: &Descriptor| {
        let platform = one.platform.as_ref();
        platform.is_none_or(|on| on.os == "linux" && on.architecture == "amd64")
            && !ATTACHMENT_ANNOTATIONS.iter().any(|key| one.annotations.contains_key(*key))
    };
    let newer = |one: &Descriptor| {
        let variant = one.platform.as_ref().map_or("", |on| &on.variant);
        !matches!(variant, "" | "v1")
    };
    let mut digests = BTreeSet::new();
    let mut ours: Vec<Descriptor> = manifests.into_iter().filter(ours).collect();
    ours.retain(|one| digests.insert(one.digest.clone()));
    if !ours.iter().all(newer) {
        ours.retain(|one| !newer(one));
    }
    match ours.len() {
        0 => Err(Fault::OtherMachine),
        1 => Ok(ours.swap_remove(0)),
        count => Err(Fault::Several(count)),
    }
}

/// The path of the blob with this digest in a layout.
fn blob_file(digest: &str) -> Result<String, Fault> {
    let name = digest.strip_prefix("sha256:").filter(|name| {
        name.len() == 64 && name.bytes().all(|c| matches!(c, b'0'..=b'9' | b'a'..=b'f'))
    });
    let name = name.ok_or_else(|| Fault::UnknownDigest(short_digest(digest)))?;
    Ok(format!("blobs/sha256/{name}"))
}

fn digest_of(bytes: &[u8]) -> String {
    format!("sha256:{}", hex(&Sha256::digest(bytes)))
}

/// A shortened digest for messages.
fn short_digest(digest: &str) -> String {
    digest.chars().take(19).collect()
}

fn parse_json<T: DeserializeOwned>(name: &str, bytes: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(bytes).map_err(|error| Fault::Json(name.to_owned(), error.to_string()))
}

/// A reader that hashes its data, and fails if there is more than allowed.
struct HashingReader<R> {
    inner: R,
    hash: Sha256,
    left: u64,
}

impl<R: Read> HashingReader<R> {
    fn new(inner: R, left: u64) -> Self {
        Self { inner, hash: Sha256::new(), left }
    }

    fn digest(self) -> String {
        format!("sha256:{}", hex(&self.hash.finalize()))
    }
}

impl<R: Read> Read for HashingReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.hash.update(&buffer[..count]);
        let left = self.left.checked_sub(count as u64);
        let too_much = || io::Error::other("it unpacks to more than a root may have");
        self.left = left.ok_or_else(too_much)?;
        Ok(count)
    }
}

#[cfg(test)]
mod tests;
