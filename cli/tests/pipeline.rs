//! The commands for pipelines, editors and hypervisors.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

/// Runs `kodo` in a directory. Returns its exit code, its standard output and its standard error.
fn kodo(directory: &Path, arguments: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kodo"));
    let output =
        command.args(arguments.split(' ')).current_dir(directory).env_clear().output().unwrap();
    let [printed, errors] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), printed, errors)
}

fn examples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../image/examples")
}

fn example(name: &str) -> String {
    fs::read_to_string(examples().join(name).with_extension("toml")).unwrap()
}

/// The objections of Python's jsonschema to a cluster file.
fn validation_errors(schema: &Path, text: &str) -> String {
    let instance = schema.with_file_name("instance.json");
    fs::write(&instance, json!(text.parse::<toml::Table>().unwrap()).to_string()).unwrap();
    let mut validator = Command::new("/usr/bin/python3");
    let output =
        validator.args(["-m", "jsonschema", "-i"]).args([&instance, schema]).output().unwrap();
    if output.status.success() { String::new() } else { String::from_utf8(output.stderr).unwrap() }
}

const WITH_SECRETS: &str = r#"
[snmp]
community_file = "community.password"
user = [{ name = "nms", password_file = "nms.password" }]
trap = [{ host = "192.168.0.9", user = "nms" }]

[[webhook]]
url_file = "pager.url"
token_file = "pager.token"

[[mail]]
host = "192.168.0.9"
from = "kodo@example.org"
to = ["admin@example.org"]
user = "kodo"
password_file = "mail.password"
ca_file = "mail.pem"

[sysctl]
net.core.somaxconn = 4096
"net.ipv4.tcp_fin_timeout" = 30
"#;

#[test]
#[ignore = "needs jsonschema"]
fn independent_validator_accepts_every_example_and_rejects_mistakes() {
    if !Command::new("/usr/bin/python3")
        .args(["-c", "import jsonschema"])
        .status()
        .is_ok_and(|status| status.success())
    {
        return kodo_tests_support::skip::skip("needs python3-jsonschema");
    }
    let home = tempfile::tempdir().unwrap();
    let schema = home.path().join("schema.json");
    fs::write(&schema, kodo(home.path(), "schema").1).unwrap();
    for entry in fs::read_dir(examples()).unwrap() {
        let path = entry.unwrap().path();
        let path = if path.is_dir() { path.join("cluster.toml") } else { path };
        assert_eq!(validation_errors(&schema, &fs::read_to_string(&path).unwrap()), "", "{path:?}");
    }
    assert_eq!(validation_errors(&schema, &(example("web") + WITH_SECRETS)), "");
    for (right, wrong, objection) in [
        ("gateway =", "gatway =", "'gatway' was unexpected"),
        ("role = \"lan\"", "role = \"wan\"", "'wan' is not one of"),
        ("role = \"lan\"", "", "'role' is a required property"),
        ("drills = true", "drills = \"yes\"", "is not of type 'boolean'"),
    ] {
        let found = validation_errors(&schema, &example("web").replace(right, wrong));
        assert!(found.contains(objection), "{wrong}: {found}");
    }
}

#[test]
#[ignore = "needs Git"]
fn clone_without_the_ignored_secrets_can_be_checked() {
    let home = tempfile::tempdir().unwrap();
    let clone = tempfile::tempdir().unwrap();
    fs::write(home.path().join(".gitignore"), "notes.txt").unwrap();
    assert_eq!(kodo(home.path(), "init --example witness").0, 0);
    assert_eq!(kodo(home.path(), "keygen --tls cluster.toml").0, 0);
    fs::write(home.path().join("notes.txt"), "").unwrap();
    let git = |arguments: &[&str]| {
        Command::new("git").args(arguments).current_dir(&home).output().unwrap().stdout
    };
    git(&["init"]);
    assert_eq!(
        String::from_utf8(git(&["ls-files", "-o", "--exclude-standard"])).unwrap(),
        ".gitignore\ncluster.toml\n"
    );

    let text = fs::read_to_string(home.path().join("cluster.toml")).unwrap() + WITH_SECRETS;
    let check = |text: &str, options: &str| {
        fs::write(clone.path().join("cluster.toml"), text).unwrap();
        kodo(clone.path(), &format!("check cluster.toml{options}"))
    };
    assert_eq!(check(&text, "").0, 1);
    let (code, printed, errors) = check(&text, " --without-secrets");
    assert_eq!(code, 0, "{errors}");
    let unread = printed.lines().find(|line| line.starts_with("Not read: ")).unwrap();
    for name in [
        "cluster.key",
        "witness.key",
        "operators.tokens",
        "tls/node1.pem",
        "pager.url",
        "mail.password",
        "nms.password",
    ] {
        assert!(unread.contains(name), "{unread}");
    }
    assert!(!printed.contains("no certificate"), "{printed}");
    fs::write(clone.path().join("new.toml"), text.replace("4096", "8192")).unwrap();
    let (code, printed, errors) =
        kodo(clone.path(), "diff cluster.toml new.toml --exit-code --without-secrets");
    assert!(code == 3 && printed.lines().count() == 1, "{printed}{errors}");
    assert_eq!(kodo(clone.path(), "vm libvirt new.toml node1 --bridges a,b --disk /d").0, 0);
    let (code, _, errors) =
        check(&text.replace("user = \"nms\"", "user = \"other\""), " --without-secrets");
    assert!(code == 1 && errors.contains("other"), "{errors}");
}

#[test]
fn diff_gives_json_and_an_exit_status() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("old.toml"), example("web")).unwrap();
    let diff = |old: &str, new: &str, options: &str| {
        fs::write(home.path().join("new.toml"), example("web").replace(old, new)).unwrap();
        let (code, printed, _) =
            kodo(home.path(), &format!("diff old.toml new.toml --json{options}"));
        (code, serde_json::from_str::<Value>(&printed).unwrap())
    };
    assert_eq!(
        diff("# ", "#  ", " --exit-code"),
        (0, json!({"differs": false, "refusal": null, "changes": []}))
    );
    let changed = json!({"differs": true, "refusal": null, "changes": [{"text": "cluster: drills: true -> false"}]});
    assert_eq!(diff("drills = true", "drills = false", ""), (0, changed.clone()));
    assert_eq!(diff("drills = true", "drills = false", " --exit-code"), (3, changed));
    let (code, report) = diff("\"steady\"", "\"lab\"", " --exit-code");
    assert!(code == 1 && report["refusal"].as_str().unwrap().contains("kodo update"), "{report}");
}

#[test]
fn virtual_machine_has_each_nic_once() {
    let define = |arguments: &str| kodo(&examples(), &format!("vm {arguments} --disk /a&b'.img"));
    let (_, domain, _) = define("libvirt web.toml node2 --bridges br0,br1");
    for part in [
        "52:54:00:00:02:02'/>\n      <source bridge='br1'",
        "'/a&amp;b&apos;.img'",
        "'bind' host='127.0.0.1' service='5601'",
    ] {
        assert!(domain.contains(part), "{domain}");
    }
    // It has two VLANs on its first NIC.
    let (_, command, errors) = define("proxmox gateway.toml node1 --bridges a,b,c");
    assert!(
        command.contains("--net2 'virtio=52:54:00:00:01:03,bridge=c,queues=2'"),
        "{command}{errors}"
    );
    let (code, _, errors) = define("libvirt web.toml node1 --bridges br0");
    assert!(code == 1 && errors.contains("52:54:00:00:01:01, 52:54:00:00:01:02"), "{errors}");
}

#[test]
fn check_warns_of_placeholders_and_of_routers_that_cannot_work() {
    let home = tempfile::tempdir().unwrap();
    let run = |text: &str, command| {
        fs::write(home.path().join("c.toml"), text).unwrap();
        let (_, printed, errors) = kodo(home.path(), command);
        printed + &errors
    };
    let good = example("gateway");
    let split_groups = good
        .replace("members = [\"outside\", \"inside\"]", "members = [\"outside\"]")
        + "\n[[group]]\nname = 'second'\nmembers = ['inside']\nprefer = ['node1', 'node2']\n";
    for (text, warning) in [
        (format!("# REPLACE: this\n{good}"), "still marked REPLACE: 1\n"),
        (
            format!("{good}\n[[nat]]\nvip = 'outside'\nfrom = '192.168.20.11'\n"),
            "own packets are not translated",
        ),
        (split_groups, "can move to different nodes"),
    ] {
        let output = run(&text, "check c.toml");
        assert!(
            output.contains(warning) && !run(&good, "check c.toml").contains(warning),
            "{output}"
        );
    }
    let api = [
        "explain packet c.toml tcp 192.168.0.50 192.168.0.18:5580",
        "explain packet c.toml tcp 192.168.0.50 192.168.0.33:5580",
    ];
    assert_eq!(
        api.map(|command| run(&example("web"), command).contains("delivered to the API")),
        [true, false]
    );
}
