//! What a service gets of a directory, with Git as the other implementation of the patterns.

use std::process::Command;

use super::*;

fn shell(directory: &Path, script: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-ec", script]).current_dir(directory).env("GIT_CONFIG_GLOBAL", "/dev/null");
    let done = command.output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// The paths of the files that the example's service gets from `source`.
fn selected(base: &Path, source: &str) -> Result<Vec<String>> {
    let cluster = Cluster::parse("", crate::EXAMPLE, &kodo_config::no_files).unwrap();
    let mut selection = SelectedFiles::default();
    selection.add(&cluster, &cluster.services[0], base, source, "")?;
    Ok(selection.read(|_, _| Ok(()))?.into_iter().map(|file| file.path).collect())
}

#[test]
#[ignore = "needs Git"]
fn patterns_match_what_they_match_in_git() {
    let home = tempfile::tempdir().unwrap();
    shell(
        home.path(),
        "git init -q; mkdir -p app/log app/lib/log app/docs/a/b app/vendor; cd app
        touch log/1 lib/log/2 lib/a.sql lib/keep.sql docs/a/b/c.psd docs/d.psd 'a b' vendor/v '#x' notes lib/notes
        printf '# note\\n/log/\\n*.sql\\ndocs/**/*.psd\\na b\\n\\\\#x\\n' > .kodoignore
        echo '!keep.sql' > lib/.kodoignore; echo app/notes > ../.kodoignore; echo vendor/ > ../.gitignore",
    );
    let by_git = shell(
        home.path(),
        "cd app; git ls-files -o --exclude-per-directory=.kodoignore -x .kodoignore",
    );
    let ours = selected(home.path(), "app").unwrap();
    assert_eq!(ours, by_git.lines().collect::<Vec<_>>());
    assert_eq!(ours, ["lib/keep.sql", "lib/log/2", "lib/notes", "vendor/v"]);
}

#[test]
fn ignore_file_is_read_as_people_save_it() {
    let home = tempfile::tempdir().unwrap();
    shell(home.path(), "touch a b c");
    let utf16 = "\u{feff}a\r\nb".encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    for content in [&b"\xef\xbb\xbfa\r\nb\r\n"[..], b"a\rb\r", b"  a \n./b", &utf16] {
        fs::write(home.path().join(IGNORE_FILE), content).unwrap();
        assert_eq!(selected(home.path(), ".").unwrap(), ["c"], "{content:?}");
    }
    fs::write(home.path().join(IGNORE_FILE), "a\n[z-a]").unwrap();
    assert!(selected(home.path(), ".").unwrap_err().to_string().contains("line 2"));
}

#[test]
fn links_are_followed_and_one_without_a_target_is_named() {
    let home = tempfile::tempdir().unwrap();
    shell(
        home.path(),
        "mkdir -p site/a site/__pycache__; cd site; touch b a/c __pycache__/d; chmod 700 b; echo linked > ../outside; ln -s ../outside link",
    );
    let files = read_all(&home.path().join("site")).unwrap();
    let files: Vec<_> =
        files.iter().map(|file| (&*file.path, file.mode, file.content.len())).collect();
    assert_eq!(files, [("a/c", 0o644, 0), ("b", 0o744, 0), ("link", 0o644, 7)]);
    shell(home.path(), "rm outside");
    assert!(selected(home.path(), "site").unwrap_err().to_string().contains("site/link"));
}

#[test]
fn project_loses_the_files_of_all_its_clusters_and_keeps_those_of_the_application() {
    let home = tempfile::tempdir().unwrap();
    shell(
        home.path(),
        "mkdir -p .git out/network build staging cluster.toml.rotation static
        touch .git/config out/kodo.img out/node1.ipxe out/network/a build/kodo.img build/app.js static/manifest.json
        mkdir tls; touch tls/authority.key tls/authority.crt tls/key.pem; echo BEGIN CERTIFICATE PRIVATE KEY > tls/removed.pem
        ln -s .git repository; touch a-secret a-secret.bak .a-secret.swp a-secret.py staging/operator.token cluster.toml.rotation/state.json
        printf '[cluster]\\nport = 1' > app.toml",
    );
    let staging = crate::EXAMPLE.replace("\nkey = ", "\nkey_file = '../a-secret'\n#");
    fs::write(home.path().join("staging/staging.toml"), staging).unwrap();
    fs::write(home.path().join("cluster.toml~"), crate::EXAMPLE).unwrap();
    assert_eq!(
        selected(home.path(), ".").unwrap(),
        [
            "a-secret.py",
            "app.toml",
            "build/app.js",
            "static/manifest.json",
            "tls/authority.crt",
            "tls/key.pem"
        ]
    );
}

#[test]
fn cluster_inside_a_services_directory_is_left_out_even_if_its_file_has_a_mistake() {
    let home = tempfile::tempdir().unwrap();
    shell(
        home.path(),
        "mkdir -p app/staging; cd app; touch cluster.key; cd staging; touch a.env operator.token",
    );
    let broken = format!("{}\nenvironment_file = 'a.env'\n<<<<", crate::EXAMPLE);
    fs::write(home.path().join("app/staging/cluster.toml"), broken).unwrap();
    assert_eq!(selected(home.path(), "app").unwrap(), ["cluster.key"]);
}
