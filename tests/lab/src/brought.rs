//! Services that scenarios add to the example pair, from every supported kind of source: built from
//! the example pair, by umoci, or by this host's compiler.

use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use kodo_image::apt::Repository;
use kodo_image::archive::{EntryContent, Tree};
use kodo_image::cache::Cache;
use kodo_image::progress::NoProgress;
use kodo_image::{plan, root};
use rcgen::{CertificateParams, KeyPair};

use crate::image::{Cluster, PAIR, cluster_text, workspace};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// Writes the example pair's cluster file with this service to a directory.
pub fn write_pair_file(dir: &Path, service: &str) -> PathBuf {
    let text = cluster_text(PAIR);
    let word = "kind = \"builtin\"                # the web server in the image\n";
    assert!(text.contains(word), "the example does not say `{word}`");
    let file = dir.join("cluster.toml");
    let text = text.replace(word, service);
    // An agent is checked by its monitor action, not by a page.
    let text =
        if service.contains("ocf") { text.replace("\npath = ", "\n# path = ") } else { text };
    std::fs::write(&file, text).expect("a cluster file");
    file
}

/// Writes a cluster's file to a directory.
pub fn write_cluster_file(dir: &Path, cluster: Cluster) -> PathBuf {
    let file = dir.join("cluster.toml");
    std::fs::write(&file, cluster_text(cluster)).expect("a cluster file");
    file
}

/// Builds the root of a cluster file's first service.
pub fn build_root(file: &Path) -> (root::RootRequest, root::BuiltRoot) {
    let (plan, _) = plan::load(file).unwrap_or_else(|error| panic!("{error}"));
    let wanted = plan.roots.first().expect("a service with a root");
    let repository = Repository::new(&Cache::user().expect("a cache"), plan.image.suite, None);
    let built =
        root::build(wanted, &repository, &mut NoProgress).unwrap_or_else(|error| panic!("{error}"));
    (wanted.clone(), built)
}

/// Writes a root to disk.
pub fn write_root(tree: &Tree, at: &Path) {
    for (path, entry) in tree.entries() {
        let path = at.join(path);
        match &entry.node {
            EntryContent::Directory => std::fs::create_dir_all(&path).expect("a directory"),
            EntryContent::File(content) => {
                std::fs::write(&path, content.as_slice()).expect("a file");
                let mode = std::fs::Permissions::from_mode(entry.mode);
                std::fs::set_permissions(&path, mode).expect("its mode");
            }
            EntryContent::Symlink(target) => symlink(target, &path).expect("a link"),
            EntryContent::Fifo | EntryContent::CharDevice { .. } => {
                unreachable!("no root here has these")
            }
        }
    }
}

/// Runs a tool of the host.
fn run_tool(program: &str, arguments: &[&str]) {
    let output = Command::new(program).args(arguments).output();
    let output = output.unwrap_or_else(|error| panic!("{program}: {error}"));
    let printed = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program} {arguments:?}: {printed}");
}

/// Builds a container image with umoci, as `image.tar` in the directory. One layer contains nginx
/// on port 80, the next ones a page and a whiteout. Like Docker's official image, it writes to
/// `/dev/stdout` through its log files' names. It has two names, as `docker save` writes them, and
/// a working directory that no layer contains.
pub fn build_container(dir: &Path) {
    let (_, nginx) = build_root(&write_pair_file(dir, "recipe = \"nginx\"\n"));
    let root = dir.join("nginx");
    let page = dir.join("page");
    std::fs::create_dir(&root).expect("a directory");
    write_root(&nginx.tree, &root);
    std::fs::write(root.join("var/www/html/first.html"), "of the first layer").expect("a page");
    let settings = root.join("etc/nginx/nginx.conf");
    let text = std::fs::read_to_string(&settings).expect("the recipe's configuration");
    let text = text.replace("error_log stderr", "error_log /var/log/nginx/error.log");
    let text = text.replace("access_log off", "access_log /var/log/nginx/access.log");
    std::fs::write(settings, text).expect("a file");
    let logs = root.join("var/log/nginx");
    std::fs::create_dir_all(&logs).expect("a directory");
    symlink("/dev/stdout", logs.join("access.log")).expect("a link");
    symlink("/dev/stderr", logs.join("error.log")).expect("a link");
    std::fs::write(&page, "from the second layer").expect("a page");
    let layout = dir.join("layout").display().to_string();
    let image = format!("{layout}:web");
    let page = page.display().to_string();
    run_tool("umoci", &["init", "--layout", &layout]);
    run_tool("umoci", &["new", "--image", &image]);
    run_tool("umoci", &["insert", "--image", &image, &root.display().to_string(), "/"]);
    run_tool("umoci", &["insert", "--image", &image, &page, "/var/www/html/index.html"]);
    run_tool("umoci", &["insert", "--image", &image, "--whiteout", "/var/www/html/first.html"]);
    let mut words = vec!["config", "--image", &image, "--config.entrypoint", "nginx"];
    for word in ["-c", "/etc/nginx/nginx.conf"] {
        words.extend(["--config.cmd", word]);
    }
    words.extend([
        "--config.env",
        "PATH=/usr/sbin:/usr/bin",
        "--config.user",
        "4000:4001",
        "--config.workingdir",
        "/srv/web",
    ]);
    run_tool("umoci", &words);
    run_tool("umoci", &["tag", "--image", &image, "web-1.0"]);
    save_container(dir);
}

/// Builds a container image that runs a shell script as `101:0` in `/srv/notes`. Only root's group
/// may read `/etc/for-root-group`.
pub fn build_shell_container(dir: &Path, script: &str) -> PathBuf {
    let (_, shell) =
        build_root(&write_pair_file(dir, "whole_packages = [\"dash\"]\ncommand = \"/bin/sh\"\n"));
    let root = dir.join("shell");
    std::fs::create_dir(&root).expect("a directory");
    write_root(&shell.tree, &root);
    std::fs::create_dir_all(root.join("tmp/hsperfdata_root")).expect("what Java leaves");
    let file = root.join("etc/for-root-group");
    std::fs::write(&file, "readable\n").expect("a file");
    std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o640)).expect("its mode");
    let layout = dir.join("layout").display().to_string();
    let image = format!("{layout}:shell");
    run_tool("umoci", &["init", "--layout", &layout]);
    run_tool("umoci", &["new", "--image", &image]);
    run_tool("umoci", &["insert", "--image", &image, &root.display().to_string(), "/"]);
    let mut words =
        vec!["config", "--image", &image, "--config.user=101:0", "--config.workingdir=/srv/notes"];
    words.extend([
        "--config.entrypoint=",
        "--config.cmd=sh",
        "--config.cmd=-c",
        "--config.cmd",
        script,
    ]);
    run_tool("umoci", &words);
    save_container(dir);
    dir.join("image.tar")
}

/// Adds a layer with one file to the [`build_container`] in the directory.
pub fn add_layer(dir: &Path, path: &str, content: &[u8]) {
    let [image, file] = ["layout:web", "layer"].map(|name| dir.join(name).display().to_string());
    std::fs::write(&file, content).expect("a file");
    run_tool("umoci", &["insert", "--image", &image, &file, path]);
    run_tool("umoci", &["tag", "--image", &image, "web-1.0"]);
    save_container(dir);
}

/// Packs the OCI layout in the directory as `image.tar`.
fn save_container(dir: &Path) {
    let layout = dir.join("layout").display().to_string();
    run_tool("umoci", &["gc", "--layout", &layout]);
    let archive = dir.join("image.tar").display().to_string();
    run_tool("tar", &["-C", &layout, "-cf", &archive, "."]);
}

/// Writes the configuration of an nginx to `tls` in the directory. It serves HTTP on one port and
/// HTTPS on another, with a certificate that is valid for 90 days.
pub fn write_tls_config(dir: &Path, plain: u16, secure: u16) {
    let dir = dir.join("tls");
    std::fs::create_dir(&dir).expect("a directory");
    let key = KeyPair::generate().expect("a key");
    let mut words = CertificateParams::new(["shop.example".to_owned()]).expect("a name");
    words.not_after = (SystemTime::now() + 90 * DAY).into();
    let certificate = words.self_signed(&key).expect("a certificate");
    let both = format!("{}{}", certificate.pem(), key.serialize_pem());
    std::fs::write(dir.join("both.pem"), both).expect("a file");
    let overlay = workspace().join("image/recipes/nginx/overlay/etc/nginx/nginx.conf");
    let text = std::fs::read_to_string(overlay).expect("the recipe's configuration");
    let tls = format!(
        "server {{\n        listen {secure} ssl;\n        \
         ssl_certificate both.pem;\n        ssl_certificate_key both.pem;"
    );
    let text = text.replace("@PORT@", &plain.to_string());
    let text = text.replace("server {", &tls);
    std::fs::write(dir.join("nginx.conf"), text).expect("a file");
}

/// Compiles `PROGRAM`, statically linked, to `server` in the directory.
pub fn compile_server(dir: &Path) {
    let source = dir.join("server.rs");
    std::fs::write(&source, PROGRAM).expect("a source file");
    let source = source.display().to_string();
    let target = dir.join("server");
    let target = target.display().to_string();
    let words = ["--edition=2024", "-O", "-C", "target-feature=+crt-static"];
    let words = [&words[..], &["-o", &target, &source]].concat();
    run_tool("rustc", &words);
}

/// Serves a page at the port in its first argument. Its answers name the node, as the examples do.
const PROGRAM: &str = r#"
use std::io::{Read, Write};

fn main() -> std::io::Result<()> {
    let node = std::env::var("KODO_NODE").unwrap_or_default();
    let port = std::env::args().nth(1).and_then(|port| port.parse().ok());
    let listener = std::net::TcpListener::bind(("0.0.0.0", port.expect("a port")))?;
    for stream in listener.incoming() {
        let mut stream = stream?;
        // Whoever hangs up is not answered.
        let _ = stream.read(&mut [0; 1024]);
        let head = "HTTP/1.1 200 OK\r\nConnection: close\r\nX-Kodo-Node";
        let _ = write!(stream, "{head}: {node}\r\nContent-Length: 8\r\n\r\nmy page\n");
    }
    Ok(())
}
"#;
