//! Exceeds each limit on files that the manual states, with little memory and processor time.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::time::Instant;

use tar::{EntryType, Header};

use crate::common::{run_with_limits, shell, write_container_image};

const MANUAL: &str = include_str!("../../docs/reference/limits.md");
const GB: u64 = 1 << 30;

/// The first bytes of a tar archive whose entry has this size.
fn header(name: &str, kind: EntryType, size: u64) -> Vec<u8> {
    let mut header = Header::new_gnu();
    header.set_path(name).unwrap();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

/// Writes a file that begins with `start`, and has no disk space for the rest.
fn sparse(path: &Path, start: &[u8], size: u64) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    let mut file = File::create(path).unwrap();
    file.write_all(start).and_then(|()| file.set_len(size)).unwrap();
}

/// Writes the example with these keys in its service.
fn write_service(home: &Path, keys: &str) {
    let text = kodo_image::EXAMPLE
        .replace("kind = \"builtin\"", "")
        .replace("[service.probe]", &format!("{keys}\n[service.probe]"));
    fs::write(home.join("cluster.toml"), text).unwrap();
}

fn with_layers(home: &Path, layer: &[u8], count: usize) {
    fs::write(home.join("layer.tar"), layer).unwrap();
    write_container_image(home, count);
    write_service(home, "oci = 'image.tar'");
}

fn with_archive(home: &Path, start: &[u8], size: u64) {
    sparse(&home.join("image.tar"), start, size);
    write_service(home, "oci = 'image.tar'");
}

/// Prepares a directory, and returns the command that must refuse it.
type Case = fn(&Path) -> &'static str;

const CHECK: &str = "check";

/// The beginning of the manual's row, a part of the refusal, and the case.
const CASES: &[(&str, &str, Case)] = &[
    ("a cluster file", "more than 4 MB", |home| {
        sparse(&home.join("cluster.toml"), b"", 10 * GB);
        CHECK
    }),
    ("a cluster file", "more than 4 MB", |home| {
        sparse(&home.join("cluster.toml"), b"", 10 * GB);
        "image --to cluster.toml"
    }),
    ("a cluster file", "more than 4 MB", |home| {
        write_service(home, "recipe = 'python'\nenvironment_file = '/dev/zero'");
        CHECK
    }),
    ("a cluster file", "more than 4 MB", |_| "image --outdated /dev/zero"),
    ("values", "20000", |home| {
        write_service(home, &format!("arguments = [{}]", "1,".repeat(2_000_000)));
        CHECK
    }),
    ("values", "20000", |home| {
        write_service(home, &"[[vip]]\n".repeat(20_000));
        CHECK
    }),
    ("jobs", "room for 32", |home| {
        let job = |n| {
            format!("[[service.job]]\nname = 'j{n}'\nschedule = '0 0 30 2 *'\ncommand = ['a']\n")
        };
        write_service(
            home,
            &format!("recipe = 'python'\n{}", (0..320).map(job).collect::<String>()),
        );
        CHECK
    }),
    ("variables", "too long", |home| {
        fs::write(home.join("app.env"), format!("A={}", "x ".repeat(2_000_000))).unwrap();
        write_service(home, "recipe = 'python'\nenvironment_file = 'app.env'");
        CHECK
    }),
    ("a service's `files`", "more than 2 GB", |home| {
        ["site/a", "site/b"].iter().for_each(|name| sparse(&home.join(name), b"", GB + 1));
        write_service(home, "files = 'site'");
        CHECK
    }),
    ("a service's `files`", "more than 2 GB", |home| {
        sparse(&home.join("site/a"), b"", 3 * GB);
        write_service(home, "files = 'site'");
        "apply --yes --token-file cluster.toml --node 127.0.0.1:1"
    }),
    ("a service's `files`", "more than 2 GB", |home| {
        run_with_limits(home, 5, "init --recipe nginx");
        sparse(&home.join("nginx/overlay/a"), b"", 3 * GB);
        write_service(home, "recipe = './nginx'");
        CHECK
    }),
    ("a service's `files`", "more than 2 GB", |home| {
        sparse(&home.join("server"), b"", 3 * GB);
        write_service(home, "program = 'server'");
        CHECK
    }),
    ("files and directories", "more than 200000 files", |home| {
        shell(
            home,
            "mkdir many site; cd many; touch $(seq 1000); cd ../site; for n in $(seq 2000); do ln -s ../many $n; done",
        );
        write_service(home, "files = 'site'");
        CHECK
    }),
    ("lines of a `.kodoignore`", "more than 1000 lines", |home| {
        shell(home, "seq 100000 > .kodoignore");
        write_service(home, "files = '.'");
        CHECK
    }),
    ("the files of a container image", "the limits are 512 MB", |home| {
        with_large_layers(home, 600 << 20);
        CHECK
    }),
    ("the files of all its layers", "all its layers than 2 GB", |home| {
        with_large_layers(home, 1100 << 20);
        CHECK
    }),
    ("files, directories and links of a container image", "512 MB and 200000", |home| {
        let entries = (0..=200_000).flat_map(|n| header(&n.to_string(), EntryType::Regular, 0));
        with_layers(home, &entries.collect::<Vec<_>>(), 1);
        CHECK
    }),
    ("those of all its layers", "all its layers than 800000", |home| {
        with_layers(home, &header("a", EntryType::Regular, 0).repeat(8000), 101);
        CHECK
    }),
    ("a path in a layer", "more than 2048 bytes", |home| {
        let mut layer = tar::Builder::new(Vec::new());
        let mut header = Header::new_gnu();
        header.set_size(0);
        layer.append_data(&mut header, "a".repeat(2049), std::io::empty()).unwrap();
        with_layers(home, &layer.into_inner().unwrap(), 1);
        CHECK
    }),
    ("layers", "more than 128", |home| {
        with_layers(home, &header("a", EntryType::Regular, 0), 129);
        CHECK
    }),
    ("entries of a container image's own", "more than 4096 entries", |home| {
        let entries = (0..4097).flat_map(|n| header(&n.to_string(), EntryType::Regular, 0));
        with_archive(home, &entries.collect::<Vec<_>>(), GB);
        CHECK
    }),
    ("that archive after decompression", "more than 2 GB", |home| {
        let packed = zstd::encode_all(&header("a", EntryType::Regular, 3 * GB)[..], 1).unwrap();
        with_archive(home, &packed, packed.len() as u64);
        CHECK
    }),
    ("its index", "more than 4 MB", |home| {
        with_archive(home, &header("index.json", EntryType::Regular, GB), 2 * GB);
        CHECK
    }),
    ("the headers of one entry", "more than 4 MB", |home| {
        with_archive(home, &header("a", EntryType::GNULongName, GB), 2 * GB);
        CHECK
    }),
    ("the headers of one entry", "more than 4 MB", |home| {
        sparse(&home.join("layer"), &header("a", EntryType::XHeader, GB), 5 << 20);
        with_layers(home, &fs::read(home.join("layer")).unwrap(), 1);
        CHECK
    }),
    ("a file for `kodo import`", "too large", |home| {
        sparse(&home.join("keepalived.conf"), b"", 10 * GB);
        "import keepalived.conf"
    }),
];

/// Two layers that are the same file of this size, which is more than the memory.
fn with_large_layers(home: &Path, size: u64) {
    let manifest = crate::common::MANIFEST.replace("LAYERS", "\"layer.tar\", \"layer.tar\"");
    let config = crate::common::CONFIG.replace("LAYERS", "\"sha256:1\", \"sha256:1\"");
    let mut start = Vec::new();
    for (name, text) in [("manifest.json", manifest), ("config.json", config)] {
        start.extend(header(name, EntryType::Regular, text.len() as u64));
        start.extend(text.bytes());
        start.resize(start.len().next_multiple_of(512), 0);
    }
    start.extend(header("layer.tar", EntryType::Regular, size + 2048));
    start.extend(header("large", EntryType::Regular, size));
    with_archive(home, &start, size + (1 << 20));
}

#[test]
fn each_limit_of_the_manual_is_refused_before_the_work() {
    let section = MANUAL.split("\n## ").find(|section| section.starts_with("Files")).unwrap();
    for row in section.lines().filter_map(|line| line.strip_prefix("| ")).skip(2) {
        assert!(CASES.iter().any(|(start, ..)| row.starts_with(start)), "no case for {row}");
    }
    let failed = CASES.iter().filter_map(|(row, refusal, case)| {
        let home = tempfile::tempdir().unwrap();
        let command = case(home.path());
        let began = Instant::now();
        // The time is for a build without optimisation, on a slow host.
        let (code, output) = run_with_limits(home.path(), 30, command);
        println!("{:.2?}  {row}: kodo {command}", began.elapsed());
        (code != Some(1) || !output.contains(refusal)).then(|| format!("{row}: {code:?}\n{output}"))
    });
    let failed: String = failed.collect();
    assert!(failed.is_empty(), "{failed}");
}

#[test]
fn random_bytes_are_refused_as_a_container_image() {
    let home = tempfile::tempdir().unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    with_archive(home.path(), &(0..4096).map(|_| random.u8(..)).collect::<Vec<_>>(), 4096);
    let (code, output) = run_with_limits(home.path(), 10, CHECK);
    assert!(code == Some(1) && output.contains("not a usable tar archive"), "{output}");
}

#[test]
fn long_lines_are_parsed_in_linear_time() {
    let home = tempfile::tempdir().unwrap();
    for (line, expected) in [
        (format!("#{}", " a".repeat(1 << 19)), 0),
        (format!("#{}", " pass".repeat(1 << 18)), 0),
        (format!("#{}", " ".repeat(1 << 20)), 0),
        (format!("environment = [{}]", "'password', ".repeat(10_000)), 1),
        (format!("password = {}", "{\"".repeat(1 << 15)), 1),
    ] {
        write_service(home.path(), &line);
        let (code, output) = run_with_limits(home.path(), 30, CHECK);
        assert_eq!(code, Some(expected), "{}: {output}", &line[..20]);
    }
}
