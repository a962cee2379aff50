//! The image's `modules.index`, which maps devices to kernel modules, and loading the modules.
//!
//! The image build makes it from the modules' own data. Its lines are `file MODULE PATH`,
//! `dep MODULE DEP…` (all dependencies, in load order), `alias PATTERN MODULE`, `load MODULE`,
//! `watchdog MODULE` and `builtin MODULE`.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::{Path, PathBuf};

use kodo_sys::{Result, cmdline};

use super::children;

/// The kind of device that a module drives, in the order of loading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeviceClass {
    Watchdog,
    Network,
    Other,
    /// A disk, its controller, or a module that both need. The disk helper loads these, because it
    /// may hang.
    Disk,
}

/// Directories of disk drivers in the kernel.
const DISKS: [&str; 7] =
    ["/block/", "/scsi/", "/ata/", "/nvme/", "/fusion/", "/usb/storage/", "/mmc/"];

#[derive(Debug, Default)]
pub(crate) struct ModuleIndex {
    directory: PathBuf,
    files: HashMap<String, String>,
    dependencies: HashMap<String, Vec<String>>,
    /// Patterns and their modules, by [`bus`].
    aliases: HashMap<String, Vec<(String, String)>>,
    /// Modules of the cluster file that no device selects.
    always: Vec<String>,
    /// Devices whose modules were asked for.
    seen: HashSet<String>,
    /// Modules that were loaded, or failed to load.
    tried: HashSet<String>,
    /// Parameters that depend on the cluster file, by module.
    parameters: HashMap<&'static str, String>,
    /// The driver of the watchdog, if the cluster file names one.
    pub(crate) watchdog: Option<String>,
    /// Why no module can be loaded.
    pub(crate) trouble: Option<String>,
}

impl ModuleIndex {
    /// The index of the image's modules for the running kernel.
    pub(crate) fn of_this_kernel() -> ModuleIndex {
        let release = kodo_sys::machine::kernel_release();
        ModuleIndex::open(&Path::new("/lib/modules").join(release))
    }

    /// Reads `DIRECTORY/modules.index`. Without it no module can be loaded, but a kernel with all
    /// drivers built in still works.
    pub(crate) fn open(directory: &Path) -> ModuleIndex {
        let path = directory.join("modules.index");
        match fs::read_to_string(&path) {
            Ok(text) => ModuleIndex::parse(directory, &text),
            Err(error) => ModuleIndex {
                trouble: Some(format!("{}: {error}; no driver is loaded", path.display())),
                ..ModuleIndex::default()
            },
        }
    }

    fn parse(directory: &Path, text: &str) -> ModuleIndex {
        let mut index = ModuleIndex { directory: directory.into(), ..ModuleIndex::default() };
        for line in text.lines() {
            let mut words = line.split_ascii_whitespace();
            match (words.next(), words.next(), words.next()) {
                (Some("file"), Some(module), Some(path)) => {
                    index.files.insert(module.into(), path.into());
                }
                (Some("dep"), Some(module), Some(first)) => {
                    let all = std::iter::once(first).chain(words).map(str::to_owned).collect();
                    index.dependencies.insert(module.into(), all);
                }
                (Some("alias"), Some(pattern), Some(module)) => {
                    let of_bus = index.aliases.entry(bus(pattern).into()).or_default();
                    of_bus.push((pattern.into(), module.into()));
                }
                (Some("load"), Some(module), None) => index.always.push(module.into()),
                (Some("watchdog"), Some(module), None) => index.watchdog = Some(module.into()),
                // Built-in modules need no loading.
                _ => {}
            }
        }
        index
    }

    /// The modules whose patterns match a device.
    pub(crate) fn modules_for<'a>(&'a self, alias: &'a str) -> impl Iterator<Item = &'a str> {
        let of_bus = self.aliases.get(bus(alias)).into_iter().flatten();
        of_bus
            .filter(move |(pattern, _)| matches(pattern.as_bytes(), alias.as_bytes()))
            .map(|(_, module)| module.as_str())
    }

    /// The modules for a device, the first time that it is asked for.
    pub(crate) fn modules_for_new(&mut self, alias: &str) -> Vec<String> {
        if !alias.is_empty() && self.seen.insert(alias.to_owned()) {
            self.modules_for(alias).map(str::to_owned).collect()
        } else {
            Vec::new()
        }
    }

    /// The modules for all devices on buses that are there now, and those that need no device.
    pub(crate) fn modules_for_all(&mut self) -> Vec<String> {
        let buses = children(Path::new("/sys/bus")).into_iter();
        let devices = buses.flat_map(|bus| children(&bus.join("devices")));
        // Every bus whose devices need modules has this file.
        let aliases = devices.filter_map(|device| fs::read_to_string(device.join("modalias")).ok());
        let always = std::mem::take(&mut self.always);
        aliases.flat_map(|alias| self.modules_for_new(alias.trim())).chain(always).collect()
    }

    /// Sets the parameters with which a module will be loaded.
    pub(crate) fn set_parameters(&mut self, module: &'static str, parameters: String) {
        self.parameters.insert(module, parameters);
    }

    pub(crate) fn has(&self, module: &str) -> bool {
        self.files.contains_key(module)
    }

    /// The kind of a module, by its directory in the kernel.
    pub(crate) fn kind(&self, module: &str) -> DeviceClass {
        match self.files.get(module) {
            Some(path) if path.contains("/watchdog/") => DeviceClass::Watchdog,
            Some(path) if path.contains("/net/") => DeviceClass::Network,
            Some(path) if DISKS.iter().any(|place| path.contains(place)) => DeviceClass::Disk,
            _ => DeviceClass::Other,
        }
    }

    /// A module and its dependencies, in load order.
    pub(crate) fn with_dependencies(&self, module: &str) -> Vec<String> {
        let before = self.dependencies.get(module).into_iter().flatten().cloned();
        before.chain([module.to_owned()]).collect()
    }

    /// Loads a module and its dependencies. False if that was tried before.
    ///
    /// # Errors
    /// Errors of the kernel.
    pub(crate) fn load_with_dependencies(&mut self, module: &str) -> Result<bool> {
        let mut loaded = false;
        for name in self.with_dependencies(module) {
            loaded = self.load(&name)?;
        }
        Ok(loaded)
    }

    /// Loads one module without its dependencies. False if that was tried before.
    ///
    /// # Errors
    /// Errors of the kernel.
    pub(crate) fn load(&mut self, module: &str) -> Result<bool> {
        let Some(file) = self.files.get(module) else {
            return Ok(false);
        };
        if !self.tried.insert(module.to_owned()) {
            return Ok(false);
        }
        let parameters = self.parameters.get(module).map_or(parameters(module), String::as_str);
        let all = [parameters, &cmdline::module_parameters(&cmdline::read(), module)].join(" ");
        kodo_sys::module::load(&self.directory.join(file), &all)?;
        Ok(true)
    }
}

/// The parameters with which a module is loaded.
fn parameters(module: &str) -> &'static str {
    match module {
        // By default a watchdog stops when the machine restarts, but a restart may hang.
        "watchdog" => "stop_on_reboot=0",
        // The kernel asks this program before a copy of a volume goes on alone.
        "drbd" => "usermode_helper=/lib/worker",
        // Otherwise each frame that was sent causes an interrupt, and wakes the NIC's thread.
        "virtio_net" if kodo_sys::processors::online().len() == 1 => "napi_tx=0",
        // By default the module makes a bond of its own.
        "bonding" => "max_bonds=0",
        _ => "",
    }
}

/// The part before the first colon or wildcard: `acpi` for `acpi*:PNP0C0C:*`.
fn bus(alias: &str) -> &str {
    let end = alias.find([':', '*', '?', '[']);
    end.map_or(alias, |end| &alias[..end])
}

/// Shell patterns as modules use them: `*`, `?` and `[a-z]`.
fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut pattern_at = 0;
    let mut text_at = 0;
    // Where to continue when the last `*` has to match one more byte.
    let mut retry: Option<(usize, usize)> = None;
    while text_at < text.len() {
        if pattern.get(pattern_at) == Some(&b'*') {
            retry = Some((pattern_at + 1, text_at));
            pattern_at += 1;
            continue;
        }
        if let Some(next) = match_byte(pattern, pattern_at, text[text_at]) {
            pattern_at = next;
            text_at += 1;
        } else if let Some((after_star, star_end)) = retry {
            retry = Some((after_star, star_end + 1));
            pattern_at = after_star;
            text_at = star_end + 1;
        } else {
            return false;
        }
    }
    pattern[pattern_at..].iter().all(|byte| *byte == b'*')
}

/// The position in the pattern after one matching byte. `None` if the byte does not match.
fn match_byte(pattern: &[u8], at: usize, byte: u8) -> Option<usize> {
    match *pattern.get(at)? {
        b'?' => Some(at + 1),
        b'[' => {
            let end = at + pattern[at..].iter().position(|b| *b == b']')?;
            let set = &pattern[at + 1..end];
            let mut i = 0;
            while i < set.len() {
                let (low, high) = if set.get(i + 1) == Some(&b'-') && i + 2 < set.len() {
                    i += 3;
                    (set[i - 3], set[i - 1])
                } else {
                    i += 1;
                    (set[i - 1], set[i - 1])
                };
                if (low..=high).contains(&byte) {
                    return Some(end + 1);
                }
            }
            None
        }
        literal => (literal == byte).then_some(at + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alias_patterns_match_as_in_modprobe() {
        let cases = [
            ("virtio:d00000001v*", "virtio:d00000001v00001AF4", true),
            ("virtio:d00000001v*", "virtio:d00000002v00001AF4", false),
            (
                "pci:v00008086d000025ABsv*sd*bc*sc*i*",
                "pci:v00008086d000025ABsv00001AF4sd00001100bc08sc80i00",
                true,
            ),
            (
                "pci:v00008086d000025ABsv*sd*bc*sc*i*",
                "pci:v00008086d000025ACsv00001AF4sd00001100bc08sc80i00",
                false,
            ),
            ("usb:v0BDAp81[5-7]?d*", "usb:v0BDAp8152d3000", true),
            ("usb:v0BDAp81[5-7]?d*", "usb:v0BDAp8192d3000", false),
            ("acpi*:PNP0C0C:*", "acpi:PNP0C0C:", true),
            ("*", "", true),
            ("a*b*c", "a-b-b-c", true),
            ("a*b*c", "a-b-b-d", false),
            ("[", "[", false),
        ];
        for (pattern, text, expected) in cases {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn an_index_knows_files_dependencies_and_aliases() {
        let index = ModuleIndex::parse(
            Path::new("/lib/modules/x"),
            "file virtio_net kernel/drivers/net/virtio_net.ko\ndep virtio_net failover net_failover\n\
             alias virtio:d00000001v* virtio_net\nfile i6300esb kernel/drivers/watchdog/i6300esb.ko\n\
             file sd_mod kernel/drivers/scsi/sd_mod.ko\nfile button drivers/acpi/button.ko\nalias acpi*:PNP0C0C:* button\n\
             file uas kernel/drivers/usb/storage/uas.ko\nbuiltin af_packet\nnonsense\nalias short\n",
        );
        assert_eq!(
            index.modules_for("virtio:d00000001v00001AF4").collect::<Vec<_>>(),
            ["virtio_net"]
        );
        assert_eq!(index.modules_for("acpi:PNP0C0C:").collect::<Vec<_>>(), ["button"]);
        assert_eq!(
            index.with_dependencies("virtio_net"),
            ["failover", "net_failover", "virtio_net"]
        );
        assert!(index.has("i6300esb") && !index.has("af_packet"));
        assert_eq!(
            ["i6300esb", "virtio_net", "button", "sd_mod", "uas"].map(|module| index.kind(module)),
            [
                DeviceClass::Watchdog,
                DeviceClass::Network,
                DeviceClass::Other,
                DeviceClass::Disk,
                DeviceClass::Disk
            ]
        );
    }

    #[test]
    fn missing_index_is_reported_with_its_path() {
        let index = ModuleIndex::open(Path::new("/nowhere"));
        assert!(index.trouble.unwrap().contains("/nowhere/modules.index"));
    }
}
