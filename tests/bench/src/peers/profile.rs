//! Counts the instructions of a guest, and attributes them to processes and functions.
//!
//! Address randomisation gives each process addresses of its own. The functions of kodo's programs
//! are from the linker's maps.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use kodo_image::archive::Tree;
use kodo_program::{NODE, OptimisationLevel};
use kodo_qemu::{Accel, BootDescription, Lab, Options};
use kodo_tests_lab::hosts::Host;
use kodo_tests_lab::sabotage::{compile_c, with_files};
use tempfile::TempDir;

use super::Result;

/// The port on which a guest sends its [`AddressLayout`].
const PORT: u16 = 999;
/// Time for a node to finish its last work.
const SETTLE: Duration = Duration::from_secs(5);
/// The length of a profile.
const PROFILE_LENGTH: usize = 12;

/// Instructions, by processor and by the address of their block.
pub(super) type Counts = BTreeMap<(usize, u64), f64>;
/// Names, by their first address.
type Symbols = BTreeMap<u64, String>;

/// The directory with QEMU's plugin and its counts.
pub(super) struct InstructionCounter(TempDir);

impl InstructionCounter {
    pub(super) fn new() -> Result<InstructionCounter> {
        let version = Command::new(Options::default().qemu).arg("--version").output()?.stdout;
        let major = str::from_utf8(&version)?
            .split([' ', '.'])
            .find_map(|number| number.parse::<u32>().ok());
        let api = if major < Some(9) { "-DAPI=1" } else { "-DAPI=2" };
        let home = tempfile::tempdir()?;
        fs::write(
            home.path().join("counter.so"),
            compile_c("tests/bench/cost/counter.c", &["-shared", "-O2", api]),
        )?;
        Ok(InstructionCounter(home))
    }

    /// Makes the machines count.
    pub(super) fn attach(&self, options: &mut Options) {
        let home = self.0.path().display();
        options.accel = Some(Accel::Tcg);
        options.qemu_args = vec!["-plugin".into(), format!("{home}/counter.so,directory={home}")];
    }

    /// The instructions of each block so far, in the machine with this process id.
    pub(super) fn read(&self, pid: u32) -> Result<Vec<u8>> {
        let mut file = BufReader::new(File::open(self.0.path().join(pid.to_string()))?);
        let mut all = Vec::new();
        while (&mut file).take(RECORD_BYTES as u64 * 4096).read_to_end(&mut all)? > 0
            && !all.ends_with(&[0; RECORD_BYTES])
        {}
        Ok(all)
    }
}

/// Bytes of a record of the plugin: a block's address, its length, and how often each processor ran
/// it.
const RECORD_BYTES: usize = 8 * (2 + PROCESSORS);
const PROCESSORS: usize = 4;

/// The instructions between two results of [`InstructionCounter::read`].
pub(super) fn counts_between(before: &[u8], after: &[u8]) -> Counts {
    let field = |record: &[u8], n: usize| u64::from_le_bytes(record.as_chunks().0[n]);
    let mut counts = Counts::new();
    let mut before = before.chunks(RECORD_BYTES);
    for record in after.chunks(RECORD_BYTES) {
        let old = before.next();
        for processor in 0..PROCESSORS {
            let runs =
                field(record, 2 + processor) - old.map_or(0, |old| field(old, 2 + processor));
            if runs > 0 {
                *counts.entry((processor, field(record, 0))).or_default() +=
                    (runs * field(record, 1)) as f64;
            }
        }
    }
    counts
}

/// Counts the instructions of one node, without those that it executes when it is idle.
pub(super) struct NodeMeter<'a> {
    counter: &'a InstructionCounter,
    pid: u32,
    idle: Counts,
}

impl<'a> NodeMeter<'a> {
    /// Watches the idle node for some time.
    pub(super) fn new(
        counter: &'a InstructionCounter,
        lab: &Lab,
        node: &str,
        idle: Duration,
    ) -> Result<NodeMeter<'a>> {
        lab.pause_probes(true);
        std::thread::sleep(SETTLE);
        let meter = NodeMeter {
            counter,
            pid: lab.machine(node)?.pid.ok_or("the machine is off")?,
            idle: Counts::new(),
        };
        let idle = meter.count(|| {
            std::thread::sleep(idle);
            Ok(idle.as_secs_f64())
        })?;
        Ok(NodeMeter { idle, ..meter })
    }

    /// The instructions of an idle second.
    pub(super) fn idle(&self) -> f64 {
        self.idle.values().sum()
    }

    /// The instructions for each of the units that the work returns.
    pub(super) fn count(&self, work: impl FnOnce() -> Result<f64>) -> Result<Counts> {
        let before = self.counter.read(self.pid)?;
        let start = Instant::now();
        let units = work()?;
        let seconds = start.elapsed().as_secs_f64();
        let mut counts = counts_between(&before, &self.counter.read(self.pid)?);
        self.idle
            .iter()
            .for_each(|(place, idle)| *counts.entry(*place).or_default() -= idle * seconds);
        counts.values_mut().for_each(|count| *count /= units);
        Ok(counts)
    }
}

/// Adds the server for the layout to an image whose PID 1 is `init`.
pub(super) fn with_layout_server(boot: BootDescription, init: &str) -> BootDescription {
    let mut tree = Tree::default();
    tree.file("layout", 0o755, compile_c("tests/bench/cost/layout.c", &["-static"]), "the bench");
    let mut boot = with_files(boot, &tree);
    boot.nodes
        .values_mut()
        .for_each(|node| node.append += &format!(" rdinit=/layout next=/{init}"));
    boot
}

/// Sends a request to the server of [`with_layout_server`] on a node of the examples. `L` returns
/// the layout, `M` the memory statistics, and `F` fills the table of IPVS.
pub(super) fn query_guest(client: &Host, node: &str, request: [u8; 2]) -> std::io::Result<String> {
    let address = Ipv4Addr::new(192, 168, 0, if node == "node1" { 18 } else { 19 });
    let mut stream = client.enter(|| TcpStream::connect((address, PORT)))?;
    stream.write_all(&request).and_then(|()| std::io::read_to_string(stream))
}

/// What is at each address of a guest.
#[derive(Default)]
pub(super) struct AddressLayout {
    kernel: Symbols,
    /// By their first address.
    code: BTreeMap<u64, Mapping>,
    /// By the name of the program's file.
    programs: BTreeMap<&'static str, Symbols>,
}

struct Mapping {
    end: u64,
    /// Where its file begins.
    base: u64,
    process: String,
    file: String,
}

fn parse_hex(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok()
}

/// The functions in a map of lld: address, load address, size, alignment, and a name.
fn read_linker_map(map: PathBuf) -> Symbols {
    let function = |line: &str| {
        let mut words = line.split_whitespace();
        let address = parse_hex(words.next()?)?;
        let name = words.skip(3).collect::<Vec<_>>().join(" ");
        // Removes the hash that ends a mangled name.
        let bare = name
            .rsplit_once("::h")
            .filter(|(_, hash)| hash.len() >= 16)
            .map_or(&*name, |(path, _)| path);
        (!name.contains(":(")).then(|| (address, bare.to_owned()))
    };
    fs::read_to_string(map).unwrap_or_default().lines().filter_map(function).collect()
}

impl AddressLayout {
    /// Parses what a guest has sent. `target` has its compiled programs.
    pub(super) fn parse(text: &str, target: &Path) -> AddressLayout {
        let mut layout = AddressLayout::default();
        let mut process = "";
        // The file of the latest mappings, and the address of the first of them.
        let mut first = ("", 0);
        for line in text.lines() {
            let words: Vec<_> = line.split_whitespace().collect();
            let range = words
                .first()
                .and_then(|word| word.split_once('-'))
                .and_then(|(from, to)| parse_hex(from).zip(parse_hex(to)));
            // A line is a mapping of a process, a symbol of the kernel, or the name of a
            // process.
            match (range, &words[..]) {
                (Some((start, end)), [_, access, .., file]) => {
                    first = if first.0 == *file { first } else { (file, start) };
                    if access.contains('x') {
                        let process = process.into();
                        let file = file.rsplit('/').take(1).collect();
                        layout.code.insert(start, Mapping { end, base: first.1, process, file });
                    }
                }
                (None, [address, _, name, ..]) => {
                    layout
                        .kernel
                        .extend(parse_hex(address).map(|start| (start, (*name).to_owned())));
                }
                _ => process = line,
            }
        }
        for program in NODE {
            let map =
                kodo_program::compiled(&program, OptimisationLevel::Release, &target.join("node"))
                    .with_extension("map");
            layout.programs.insert(program.file_name(), read_linker_map(map));
        }
        layout
    }

    /// The functions with the most instructions, with the kernel as one, and then those of the
    /// kernel.
    pub(super) fn busiest(&self, counts: &Counts) -> Vec<(String, f64)> {
        // The first list is for processes, the second for the kernel.
        let mut lists = <[BTreeMap<String, f64>; 2]>::default();
        for ((_, address), count) in counts {
            let (process, function) = self.name(*address);
            let is_kernel = process == "kernel";
            *lists[usize::from(is_kernel)].entry(format!("{process}: {function}")).or_default() +=
                count;
            if is_kernel {
                *lists[0].entry(process.into()).or_default() += count;
            }
        }
        let first = |list: BTreeMap<String, f64>| {
            let mut all: Vec<_> = list.into_iter().collect();
            all.sort_by(|(_, one), (_, other)| other.total_cmp(one));
            all.into_iter().take(PROFILE_LENGTH)
        };
        lists.into_iter().flat_map(first).collect()
    }

    /// The process and the function at an address. Other programs have their file for a function.
    pub(super) fn name(&self, address: u64) -> (&str, &str) {
        fn find(symbols: &Symbols, address: u64) -> Option<&str> {
            symbols.range(..=address).next_back().map(|(_, name)| name.as_str())
        }
        match self.code.range(..=address).next_back() {
            Some((_, symbol)) if address < symbol.end => {
                let function = self
                    .programs
                    .get(&*symbol.file)
                    .and_then(|all| find(all, address - symbol.base));
                (&symbol.process, function.unwrap_or(&symbol.file))
            }
            // The kernel has the upper half of the address space.
            _ if address.cast_signed() < 0 => {
                ("kernel", find(&self.kernel, address).unwrap_or("?"))
            }
            _ => ("exited processes", "?"),
        }
    }
}
