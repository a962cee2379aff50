//! Assembles the image: one initramfs for all nodes of the cluster, made of several archives. The
//! first depends only on the kernel's version (modules and firmware). The second depends on the
//! cluster, and the third has kodo's programs. Each of the others is the root of one service. Only
//! the first and the third are cached in packed form, by their content, so a rebuild does not pack
//! them again. The others may hold secrets.

use std::path::{Path, PathBuf};

use kodo_config::cluster::Image;
use kodo_config::start::{BOOT, DIRECTORY};
use kodo_program::{ACME, INIT, NOTIFY, OptimisationLevel, WORKER};
use kodo_settings::image;
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::apt::{Lock, Repository};
use crate::archive::{Tree, pack};
use crate::artefact::{self, BootFile, BootForm, BootNode, name};
use crate::cache::{Cache, make_directory, read, write};
use crate::deploy::DeployableRoot;
use crate::disk::{self, DiskImageOptions};
use crate::error::{Error, Result};
use crate::file::File;
use crate::hex::hex;
use crate::kernel::{self, Kernel};
use crate::manifest::ImageManifest;
use crate::memory::MinimumMemory;
use crate::modules::{MANIFEST, Manifest, ModuleLibrary};
use crate::plan::{KEYS, Machine, Plan};
use crate::private::{remove, write_private};
use crate::program::Programs;
use crate::progress::Progress;
use crate::report::Line;
use crate::userland::UserlandFiles;
use crate::{firmware, microcode, root, sbom};

/// Compression level. Modules and kodo's programs are packed once for each version, so they get the
/// highest, except in a quick build. The rest is packed at every build.
const CACHED_LEVEL: i32 = 19;
const NODE_LEVEL: i32 = 12;
const QUICK_LEVEL: i32 = 1;
/// Size limit of the image without kernel modules, in bytes.
const NODE_BUDGET: u64 = 8_000_000;

/// The most bytes of an initramfs that GRUB loads on a BIOS: it must fit between the kernel and 896
/// MiB.
const BIOS_LIMIT: u64 = 840_000_000;

const UNPACKED_LABEL: &str = "  unpacked, in the node's RAM";

/// A build request.
#[derive(Clone, Debug)]
pub struct BuildRequest {
    /// The source of the node's program.
    pub programs: Programs,
    /// The source of the kernel.
    pub kernel: kernel::Source,
    /// Set to build `kodo.img` as well.
    pub disk: Option<DiskImageOptions>,
    /// Set to use exactly the packages of an earlier build.
    pub lock: Option<Lock>,
    /// Whether each configuration is tested with its program.
    pub checks: bool,
    /// Whether the roots are compressed quickly instead of well. The lab boots them uncompressed.
    pub packs_quickly: bool,
    /// The output directory.
    pub out: PathBuf,
    /// The nodes and their contents.
    pub plan: Plan,
}

impl BuildRequest {
    /// A request for a plan's image, with Debian's kernel and without `kodo.img`.
    #[must_use]
    pub fn new(programs: Programs, plan: Plan, out: &Path) -> Self {
        Self {
            programs,
            kernel: kernel::Source::Apt,
            disk: None,
            lock: None,
            checks: true,
            packs_quickly: false,
            out: out.to_owned(),
            plan,
        }
    }
}

/// The result of a build.
#[derive(Clone, Debug)]
pub struct BuildResult {
    /// Path of `boot.json`.
    pub boot: PathBuf,
    /// The size report.
    pub report: Vec<Line>,
    /// The least memory of a node, in bytes.
    pub memory: u64,
    /// The same if it boots the initramfs that is not compressed, as the lab does.
    pub lab_memory: u64,
    /// What a node needs to boot from `kodo.img`, if that was built.
    pub disk: Option<DiskRequirements>,
    /// A sentence for each configuration, or part of one, that was not tested.
    pub untested: Vec<String>,
}

/// The smallest machine for a `kodo.img`, in bytes. Network boot needs the same memory.
#[derive(Clone, Copy, Debug)]
pub struct DiskRequirements {
    /// The size of the disk.
    pub size: u64,
    /// The memory for each way to boot.
    pub memory: MinimumMemory,
}

/// Builds the image into `request.out`.
pub fn build(
    request: &BuildRequest,
    cache: &Cache,
    progress: &mut dyn Progress,
) -> Result<BuildResult> {
    let repository = Repository::new(cache, request.plan.image.suite, request.lock.clone());
    match assemble(request, &repository, progress) {
        Err(error) if error.has_stale_lists() => {
            assemble(request, &repository.refreshed(), progress)
        }
        done => done,
    }
}

/// Does one attempt at a build, with the package lists that `repository` has.
fn assemble(
    request: &BuildRequest,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<BuildResult> {
    let cache = repository.cache();
    // They are compiled while packages are downloaded.
    let notify = request.plan.notifies.then_some((image::NOTIFY, NOTIFY));
    let acme = request.plan.orders_certificates.then_some((image::ACME, ACME));
    let (paths, programs): (Vec<_>, Vec<_>) =
        [("/init", INIT), (image::WORKER, WORKER)].into_iter().chain(notify).chain(acme).unzip();
    let compiled = request.programs.node(&programs);
    let UserlandFiles { roots, tools, untested } =
        UserlandFiles::build(request, repository, progress)?;
    make_directory(&request.out)?;
    remove_old_boot_files(&request.out)?;
    // Choose the modules, and gather them with their firmware.
    let mut manifest = Manifest::parse(MANIFEST)?;
    let disks = std::mem::take(&mut manifest.disks);
    manifest.modules.extend(
        request
            .plan
            .modules
            .iter()
            .chain(&request.plan.image.modules)
            .chain(&request.plan.image.watchdog_driver)
            .cloned(),
    );
    if request.plan.has_usb_serial() {
        manifest.modules.append(&mut manifest.usb_serial);
    }
    let mut nodes = request.plan.nodes.iter();
    let needs_disks = nodes
        .any(|node| node.state_partition.is_some() || node.heartbeat_partition.is_some())
        || request.plan.volumes.iter().any(|volume| volume.partition().is_some());
    if needs_disks {
        manifest.modules.extend(disks.iter().cloned());
    }
    let kernel = kernel::fetch(&request.kernel, repository, progress)?;
    check_modules(&request.plan.image, &ModuleLibrary::open(&kernel.modules())?, progress)?;
    let what = "gather kernel modules";
    let (modules, mut lacks) =
        modules_tree(what, &kernel, &manifest, &request.plan, repository, progress)?;
    // A node that boots from a disk is a real machine, and monitors that disk.
    let mut on_disk = None;
    if request.disk.is_some() {
        manifest.modules.append(&mut manifest.servers);
        if !needs_disks {
            manifest.modules.extend(disks);
        }
        let what = "gather kernel modules for kodo.img";
        let tree;
        (tree, lacks) =
            modules_tree(what, &kernel, &manifest, &request.plan, repository, progress)?;
        on_disk = Some(tree);
    }
    if request.plan.all_firmware && !lacks.firmware.is_empty() {
        return Err(firmware::missing(&lacks.firmware));
    }
    // Build the other archives.
    let microcode = microcode::tree(request.plan.image.microcode, repository, progress)?;
    let node = node_tree(&request.plan, &roots);
    let mut binaries = Tree::default();
    let mut program_sizes = Vec::new();
    for ((path, program), bytes) in paths.into_iter().zip(&programs).zip(compiled(progress)?) {
        program_sizes.push(Line::new(&format!("  of that, {path}"), bytes.len() as u64));
        binaries.file(path.trim_start_matches('/'), 0o755, bytes, program.file_name());
    }
    let services = roots
        .iter()
        .zip(&request.plan.roots)
        .map(|(root, wanted)| service_tree(&request.plan, wanted, root));
    let services: Vec<_> = services.collect();
    let boot = if request.plan.starts_others {
        Some(boot_tree(&request.plan, &kernel, repository, progress)?)
    } else {
        None
    };
    let keys = request.plan.enrolled.then(|| keys_tree(&request.plan));
    let trees = [&modules, &node, &binaries].into_iter().chain(&services);
    // The keys come last, because the files for network boot end before them.
    let own = tools.as_ref().map(|(tree, _)| tree);
    let trees: Vec<&Tree> = trees.chain(own).chain(&boot).chain(&keys).collect();

    // Write the initramfs, compressed and uncompressed, and the kernel.
    progress.begin("pack the initramfs", None);
    let is_quick = matches!(request.programs, Programs::Checkout(_, OptimisationLevel::Quick));
    let level = if is_quick { QUICK_LEVEL } else { CACHED_LEVEL };
    let on_disk_packed = match &on_disk {
        Some(tree) => Some(packed_in_cache(&tree.to_cpio()?, level, cache)?),
        None => None,
    };
    let mut plain = Vec::new();
    let mut packed = Vec::new();
    for (position, tree) in trees.iter().enumerate() {
        let archive = tree.to_cpio()?;
        packed.push(match position {
            // The modules and the binaries
            0 | 2 => packed_in_cache(&archive, level, cache)?,
            _ if request.packs_quickly => pack(&archive, QUICK_LEVEL)?,
            _ => pack(&archive, NODE_LEVEL)?,
        });
        plain.push(archive);
    }
    let early = microcode.as_ref().map(Tree::to_cpio).transpose()?.unwrap_or_default();
    let joined = |parts: &[Vec<u8>]| [&early[..], &parts.concat()].concat();
    let out = |name: &str| request.out.join(name);
    write_private(&out(name::INITRD), &joined(&packed))?;
    write_private(&out(name::PVH_INITRD), &joined(&plain))?;
    let size = packed.iter().chain([&early]).map(|part| part.len() as u64).sum();
    let trees: Vec<&Tree> = trees.into_iter().chain(&microcode).collect();
    progress.end(&crate::report::size(size));

    copy_kernel(&kernel.bzimage(), &out(name::KERNEL))?;
    let pvh = kernel.elf().map(|elf| {
        copy_kernel(&elf, &out(name::PVH_KERNEL))
            .map(|()| BootForm { kernel: name::PVH_KERNEL.into(), initrd: name::PVH_INITRD.into() })
    });
    let pvh = pvh.transpose()?;
    let mut listed = trees.clone();
    listed[0] = on_disk.as_ref().unwrap_or(&modules);
    let list = ImageManifest::of(&kernel, &listed, &roots);
    write_json(&out(name::MANIFEST), &list)?;
    warn_of_missing_parts(request, &lacks, progress);
    let bytes = |part: &Vec<u8>| part.len() as u64;
    // `kodo.img` has the larger set of modules in place of the first archive.
    let write = |disk: &DiskImageOptions| {
        let first = on_disk_packed.as_ref().unwrap_or(&packed[0]);
        let size = size - bytes(&packed[0]) + bytes(first);
        let memory = MinimumMemory::of(&request.kernel, &kernel, size, &listed);
        if size > BIOS_LIMIT {
            let [size, limit] = [size, BIOS_LIMIT].map(crate::report::size);
            progress.note(&format!(
                "kodo.img boots only by UEFI: its compressed files have {size}, and a BIOS can load {limit}"
            ));
        }
        let initrd = [&[first.clone()][..], &packed[1..]].concat();
        let served = initrd.len() - usize::from(keys.is_some());
        let served = joined(&initrd[..served]);
        let initrds = (&*joined(&initrd), &*served);
        let size =
            disk.write(&request.out, initrds, memory, &request.plan, repository, progress)?;
        Ok::<_, Error>(DiskRequirements { size, memory })
    };
    let disk = request.disk.as_ref().map(write).transpose()?;
    let lock = repository.used_packages();
    let mut others = repository.extracted();
    others.extend(tools.iter().flat_map(|(_, sources)| sources.clone()));
    let bill = sbom::of(&request.plan.cluster, &kernel, &listed, &roots, &others, &lock.packages);
    write_json(&out(name::LOCK), &lock)?;
    write_json(&out(name::SBOM), &bill)?;
    // Written last: if this file exists, the others are complete.
    write_loaders(&request.plan, pvh.as_ref(), &request.out)?;

    let bzimage = std::fs::metadata(kernel.bzimage()).map_or(0, |meta| meta.len());
    // The operator's pages and lists of files do not count against the budget.
    let is_own = |file: &&File| {
        file.path.starts_with("srv/") || file.path.starts_with(&kodo_config::files::DIRECTORY[1..])
    };
    let own_files: u64 =
        request.plan.files.iter().filter(is_own).map(|file| bytes(&file.content)).sum();
    // The size report. `packed` has modules, cluster, programs, each service, and the tools.
    let mut report = vec![
        Line::new("kernel", bzimage),
        Line::new("modules and firmware, packed", bytes(&packed[0])),
        Line::new(UNPACKED_LABEL, modules.size()),
        Line {
            budget: (!is_quick).then_some(NODE_BUDGET + own_files),
            ..Line::new("everything else, packed", bytes(&packed[1]) + bytes(&packed[2]))
        },
        Line::new(UNPACKED_LABEL, node.size() + binaries.size()),
    ];
    report.extend(program_sizes);
    for ((root, tree), packed) in roots.iter().zip(&services).zip(&packed[3..]) {
        let what = format!("service {}, packed", root.name);
        report.push(Line::new(&what, bytes(packed)));
        report.push(Line::new(UNPACKED_LABEL, tree.size()));
    }
    if let Some((tree, _)) = &tools {
        report.push(Line::new(
            "programs for volumes, filter, BGP, packed",
            bytes(&packed[3 + services.len()]),
        ));
        report.push(Line::new(UNPACKED_LABEL, tree.size()));
    }
    report.extend(microcode.as_ref().map(|tree| Line::new("CPU microcode", tree.size())));
    let memory = MinimumMemory::of(&request.kernel, &kernel, size, &trees).bios;
    report.push(Line::new("minimum memory, booted from boot.json", memory));
    let plain_size = plain.iter().map(bytes).sum();
    let lab_memory = MinimumMemory::of(&request.kernel, &kernel, plain_size, &trees).bios;
    Ok(BuildResult { boot: out(name::BOOT), report, memory, lab_memory, disk, untested })
}

/// Checks the watchdog's driver and the module parameters of the cluster file against the kernel.
fn check_modules(
    image: &Image,
    library: &ModuleLibrary,
    progress: &mut dyn Progress,
) -> Result<()> {
    for word in &image.kernel_parameters {
        if !library.check_parameter(word)? {
            progress
                .note(&format!("`{word}` names no module of this kernel, and may have no effect"));
        }
    }
    image.watchdog_driver.iter().try_for_each(|driver| library.check_watchdog(driver))
}

/// Firmware and modules that the image lacks.
struct MissingParts {
    /// Missing packages, with the drivers that need them.
    firmware: Vec<String>,
    drivers: Vec<String>,
}

/// Warns of what would keep a machine from booting or working with this image: a node that cannot
/// identify itself, missing firmware, and missing drivers.
fn warn_of_missing_parts(
    request: &BuildRequest,
    lacks: &MissingParts,
    progress: &mut dyn Progress,
) {
    if request.disk.is_some() {
        let found = |node: &&Machine| {
            node.has_serial_number || node.nics.iter().any(|nic| nic.mac.is_some())
        };
        for node in request.plan.nodes.iter().filter(|node| !found(node)) {
            progress.note(&format!(
                "{} cannot boot from kodo.img: a node identifies itself by its `serial_number` or a NIC's \
                 `mac`, and has neither in the cluster file",
                node.name
            ));
        }
        if !lacks.firmware.is_empty() {
            progress.note(&firmware::missing(&lacks.firmware).to_string());
        }
    }
    if !lacks.drivers.is_empty() {
        let drivers = lacks.drivers.join(", ");
        let next = "see `kodo hw`, and use Debian's kernel for such machines";
        progress.note(&format!("this kernel has no {drivers}: {next}"));
    }
}

/// The archive that depends on the kernel only, and what it lacks.
fn modules_tree(
    what: &str,
    kernel: &Kernel,
    manifest: &Manifest,
    plan: &Plan,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<(Tree, MissingParts)> {
    progress.begin(what, None);
    let mut selection = ModuleLibrary::open(&kernel.modules())?.select(&manifest.modules)?;
    selection.load_at_boot(&plan.image.modules);
    selection.watchdog.clone_from(&plan.image.watchdog_driver);
    progress.end(&format!("{} modules", selection.modules.len()));
    let base = format!("lib/modules/{}", kernel.release);
    let origin = format!("{} {}", kernel.origin.package, kernel.origin.version);
    let mut tree = Tree::default();
    let path = format!("{base}/modules.index");
    let index = selection.index();
    tree.file(&path, 0o644, index.into(), "image/modules.manifest");
    let offers = firmware::usable_packages(
        &selection,
        &manifest.firmware,
        plan.all_firmware,
        repository,
        progress,
    )?;
    let (files, firmware) =
        firmware::gather(&selection, &manifest.firmware, &offers, repository, progress)?;
    for file in files {
        let path = format!("lib/firmware/{}", file.name);
        tree.file(&path, 0o644, file.content, &file.origin);
    }
    for module in selection.modules.into_values() {
        let path = format!("{base}/{}", module.path);
        tree.file(&path, 0o644, module.elf, &origin);
    }
    let drivers = selection.missing;
    let lacks = MissingParts { firmware, drivers };
    Ok((tree, lacks))
}

/// The archive that depends on the cluster, before its programs are added.
fn node_tree(plan: &Plan, roots: &[root::BuiltRoot]) -> Tree {
    let mut tree = Tree::default();
    for mount_point in ["dev", "etc", "proc", "run", "srv", "sys"] {
        tree.directory(mount_point, 0o755);
    }
    tree.directory("etc/kodo", 0o700);
    tree.directory("tmp", 0o1777);
    // The kernel opens it for PID 1 before devtmpfs can be mounted.
    tree.char_device("dev/console", 0o600, 5, 1);
    if plan.enrolled {
        tree.file(image::ENROLLED.trim_start_matches('/'), 0o600, Vec::new(), "the cluster file");
    }
    for file in &plan.files {
        if !plan.enrolled || !KEYS.contains(&file.path.as_str()) {
            tree.file(&file.path, file.mode, file.content.clone(), &file.origin);
        }
    }
    for root in roots {
        let path = format!("{}/{}", DIRECTORY.trim_start_matches('/'), root.name);
        tree.file(&path, 0o600, root.start.to_bytes(), "the service's root");
    }
    tree
}

/// The archive with the keys that enrolled machines store themselves.
fn keys_tree(plan: &Plan) -> Tree {
    let mut tree = Tree::default();
    let is_key = |file: &&File| KEYS.contains(&file.path.as_str());
    for file in plan.files.iter().filter(is_key) {
        tree.file(&file.path, file.mode, file.content.clone(), &file.origin);
    }
    tree
}

/// Places a service's root below `/srv`. For a deployable service, also adds the root's description
/// and index.
fn service_tree(plan: &Plan, wanted: &root::RootRequest, root: &root::BuiltRoot) -> Tree {
    let mut tree = Tree::default();
    tree.graft(&format!("srv/{}", root.name), root.tree.clone());
    let service = plan.source.services.iter().find(|service| service.name == root.name);
    if let Some(service) = service.filter(|service| service.is_deployable()) {
        DeployableRoot::of(service, wanted, root).add_to(&mut tree, &root.name);
    }
    tree
}

/// The archive that a node needs to boot others.
fn boot_tree(
    plan: &Plan,
    kernel: &Kernel,
    repository: &Repository,
    progress: &mut dyn Progress,
) -> Result<Tree> {
    let mut tree = Tree::default();
    let bzimage = read(&kernel.bzimage())?;
    for (name, content) in
        disk::served(bzimage, &plan.network_command_line(), repository, progress)?
    {
        let path = format!("{}/{name}", BOOT.trim_start_matches('/'));
        tree.file(&path, 0o644, content, "what starts other nodes");
    }
    Ok(tree)
}

/// Removes the boot files of an earlier build. Otherwise parts of two builds could look complete,
/// and a node that has left the cluster could still boot from here.
fn remove_old_boot_files(out: &Path) -> Result<()> {
    let path = out.join(name::BOOT);
    let Ok(text) = std::fs::read(&path) else {
        return Ok(());
    };
    if let Ok(old) = serde_json::from_slice::<BootFile>(&text) {
        for node in old.nodes.keys() {
            for loader in loader_file_names(node) {
                remove(&out.join(loader))?;
            }
        }
    }
    remove(&path)
}

/// Names of a node's loader files: iPXE, GRUB.
fn loader_file_names(node: &str) -> [String; 2] {
    [format!("{node}.ipxe"), format!("{node}.grub")]
}

/// Writes each node's iPXE script and GRUB snippet, and then `boot.json`.
fn write_loaders(plan: &Plan, pvh: Option<&BootForm>, out: &Path) -> Result<()> {
    let mut boot = BootFile {
        schema: 1,
        cluster: plan.cluster.clone(),
        vips: plan.vips.clone(),
        vip_lans: plan.vip_lans.clone(),
        witness: plan.witness.clone(),
        nodes: std::collections::BTreeMap::new(),
        enrolled: plan.enrolled,
    };
    for machine in &plan.nodes {
        let append = plan.command_line(Some(&machine.name));
        let [ipxe, grub] = loader_file_names(&machine.name);
        let script = artefact::ipxe_script(&plan.cluster, &machine.name, &append);
        write(&out.join(ipxe), script.as_bytes())?;
        let snippet = artefact::grub_snippet(&plan.cluster, &machine.name, &append);
        write(&out.join(grub), snippet.as_bytes())?;
        let node = BootNode {
            kernel: name::KERNEL.into(),
            initrd: name::INITRD.into(),
            append,
            nics: machine.nics.clone(),
            ports: machine.ports.clone(),
            serial: machine.serial.clone(),
            watchdog: machine.watchdog,
            state_partition: machine.state_partition.clone(),
            heartbeat_partition: machine.heartbeat_partition.clone(),
            volumes: machine.volumes.clone(),
            pvh: pvh.cloned(),
        };
        boot.nodes.insert(machine.name.clone(), node);
    }
    write_json(&out.join(name::BOOT), &boot)
}

/// The packed form of an archive without secrets, cached.
fn packed_in_cache(archive: &[u8], level: i32, cache: &Cache) -> Result<Vec<u8>> {
    let digest = hex(&Sha256::digest(archive));
    let key = format!("packed/{digest}-{level}.zst");
    let packed = cache.get_or_make(&key, |scratch| {
        let file = scratch.join("packed");
        write(&file, &pack(archive, level)?)?;
        Ok(file)
    });
    read(&packed?)
}

fn write_json(path: &Path, value: &impl Serialize) -> Result<()> {
    let mut text =
        serde_json::to_string_pretty(value).map_err(|error| Error::file("write", path, &error))?;
    text.push('\n');
    write(path, text.as_bytes())
}

/// Copies a kernel. Removes the old file first, so that a machine that runs from it keeps it.
fn copy_kernel(from: &Path, to: &Path) -> Result<()> {
    remove(to)?;
    let copied = std::fs::copy(from, to).map(drop);
    copied.map_err(|error| Error::file("write", to, &error))
}

#[cfg(test)]
mod tests;
