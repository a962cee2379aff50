//! Images from Debian 12, the default of a file without `suite`. The examples, and so all other
//! scenarios, use Debian 13.
//!
//! Concerns: `image/src/apt` `image/recipes` `image/examples`

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use kodo_image::apt::Lock;
use kodo_image::cache::Cache;
use kodo_image::program::Programs;
use kodo_image::progress::NoProgress;
use kodo_image::{BuildRequest, plan};
use kodo_tests_lab::{BOOKWORM, FileEdits, PAIR, Scenario, brought, command};

use crate::firmware::Firmware;
use crate::media::{DISK, MachineDir};

const SOON: Duration = Duration::from_secs(15);

/// Builds without compiling the node's program. Returns the lock file's text.
fn build(file: &Path, text: String, out: &Path, lock: Option<Lock>) -> String {
    let build = || {
        let plan = plan::load_text(file, text)?.0;
        let request =
            BuildRequest { lock, ..BuildRequest::new(Programs::Carried([b"elf"; _]), plan, out) };
        kodo_image::build(&request, &Cache::user()?, &mut NoProgress)
    };
    build().unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    std::fs::read_to_string(out.join("kodo.lock")).expect("a lock file")
}

fn keygen(home: &Path, words: &[&str]) {
    let made = Command::new(command()).arg("keygen").args(words).current_dir(home).output();
    let made = made.expect("the command runs");
    assert!(made.status.success(), "{made:?}");
}

/// A directory with the files that the examples name.
fn example_dir() -> tempfile::TempDir {
    let home = tempfile::tempdir().expect("a directory");
    keygen(home.path(), &["cluster.key"]);
    keygen(home.path(), &["--token", "anna", "operators.tokens"]);
    let tls = home.path().join("site/tls");
    std::fs::create_dir_all(&tls).expect("a directory");
    let pair = rcgen::generate_simple_self_signed(["web.test".to_owned()]).expect("a certificate");
    for (name, text) in
        [("certificate.pem", pair.cert.pem()), ("key.pem", pair.signing_key.serialize_pem())]
    {
        std::fs::write(tls.join(name), text).expect("a file");
        std::fs::set_permissions(tls.join(name), PermissionsExt::from_mode(0o600)).expect("a mode");
    }
    home
}

#[test]
#[ignore = "long"]
fn every_example_builds_from_both_suites() {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../image/examples");
    let examples = std::fs::read_dir(examples).expect("the examples");
    // The applications name packages of one suite, and have scenarios of their own.
    let examples =
        examples.map(|entry| entry.expect("an example").path()).filter(|path| path.is_file());
    for (example, suite) in examples.flat_map(|path| [(path.clone(), "trixie"), (path, "bookworm")])
    {
        let mut text = std::fs::read_to_string(&example).expect("text");
        if suite == "bookworm" {
            text = text
                .replace(BOOKWORM.0, BOOKWORM.1)
                .replace("\ndebian = [\"postgresql-17\"]", "\n#");
        }
        let home = example_dir();
        let file = home.path().join(example.file_name().expect("a name"));
        if text.contains("\ntls = \"required\"") {
            std::fs::write(&file, &text).expect("a file");
            keygen(home.path(), &["--tls", file.to_str().expect("text")]);
        }
        let lock = build(&file, text, &home.path().join("out"), None);
        assert!(
            ["trixie", "bookworm"]
                .iter()
                .all(|name| lock.contains(&format!("{name:?}")) == (*name == suite)),
            "{}",
            file.display()
        );
    }
}

#[test]
#[ignore = "long"]
fn every_recipe_of_an_agent_builds_from_bookworm() {
    let home = tempfile::tempdir().expect("a directory");
    for service in [
        "recipe = \"ocf-dummy\"\n",
        "recipe = \"ocf-apache\"\n",
        "recipe = \"lsb\"\nlsb = \"mini-httpd\"\ndebian = [\"mini-httpd\"]\n",
        "recipe = \"resource-d\"\nresource_d = \"Delay\"\n",
    ] {
        let file = brought::write_pair_file(home.path(), service);
        let text = std::fs::read_to_string(&file).expect("text").replace(BOOKWORM.0, BOOKWORM.1);
        build(&file, text.replace("\npath = ", "\n# path = "), &home.path().join("out"), None);
    }
}

#[test]
#[ignore = "long"]
fn build_from_a_lock_file_is_identical() {
    let home = tempfile::tempdir().expect("a directory");
    let file = brought::write_pair_file(home.path(), "recipe = \"nginx\"\n");
    let text = std::fs::read_to_string(&file).expect("text");
    let [first, second] = ["first", "second"].map(|name| home.path().join(name));
    let written = build(&file, text.clone(), &first, None);
    let lock = Lock::read(&first.join("kodo.lock")).expect("a lock file");
    assert_eq!(build(&file, text, &second, Some(lock)), written);
    let initramfs = |out: &Path| std::fs::read(out.join("initramfs.cpio.zst")).expect("a file");
    assert!(initramfs(&first) == initramfs(&second));
}

/// The lab finds the console by `boot.json`, and reads the nodes' logs from it.
#[test]
#[ignore = "long"]
fn nginx_from_bookworm_fails_over_with_the_console_on_the_second_port() {
    const NGINX: FileEdits = &[
        BOOKWORM,
        ("[cluster]\n", "[cluster]\nconsole = \"ttyS1\"\n"),
        ("device = \"ttyS1\"", "device = \"ttyS0\""),
        ("kind = \"builtin\"", "recipe = \"nginx\""),
    ];
    let scenario = Scenario::start_on(PAIR.with(NGINX), |machines| machines.memory_mb = 192);
    let (active, standby) = scenario.wait_roles(SOON);
    scenario.wait_log(&active, "of cluster web", scenario.start_mark(), SOON);
    scenario.cut_power(&active, &standby, SOON);
    scenario.end();
}

#[test]
#[ignore = "long"]
fn disk_from_bookworm_with_microcode_boots_by_bios_and_with_secure_boot() {
    const WORDS: FileEdits = &[BOOKWORM, ("[cluster]\n", "[cluster]\nmicrocode = \"amd\"\n")];
    let image = kodo_tests_lab::disk(PAIR.with(WORDS), "bookworm");
    // shim refuses a GRUB of an earlier generation, once a machine has booted a current shim.
    let start = &std::fs::read(&image).expect("the image")[..16 << 20];
    let text = String::from_utf8_lossy(start);
    let generation = |line: &str| {
        let (number, vendor) = line.strip_prefix("grub,")?.split_once(',')?;
        number.parse::<u32>().ok().filter(|_| vendor.starts_with("Free Software Foundation"))
    };
    let generation = text.lines().find_map(generation).expect("GRUB's SBAT entry");
    assert!(generation >= 7, "{generation}");
    let initramfs = std::fs::read(image.with_file_name("initramfs.cpio.zst")).expect("a file");
    let start = String::from_utf8_lossy(&initramfs[..1024]);
    assert!(start.starts_with("070701") && start.contains("kernel/x86/microcode/AuthenticAMD.bin"));
    for firmware in [Firmware::Bios, Firmware::SecureBoot] {
        MachineDir::of(&image, "bookworm-machine").assert_serves(firmware, DISK);
    }
}
