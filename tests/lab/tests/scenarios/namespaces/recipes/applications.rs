//! The recipes `php` and `python` behind a proxy, whose part curl plays.

use std::process::Command;

use super::node::{RootShell, service_root, wait_for};

const PHP: &str = "<?php foreach (['REMOTE_ADDR', 'HTTPS', 'REQUEST_SCHEME', 'SERVER_PORT', 'argc'] as $name) echo $_SERVER[$name] ?? '-', ' ';";
const PYTHON: &str = "def application(environ, start_response):
    start_response('200 OK', [])
    return [' '.join(environ[name] for name in ('REMOTE_ADDR', 'wsgi.url_scheme', 'PATH_INFO')).encode()]";

/// Starts the recipe as a proxy's `service`, after writing these files to its root.
fn start(recipe: &str, files: &[(&str, &str)]) -> Option<RootShell> {
    let text = include_str!("../../../../../../image/examples/web.toml")
        .replace("kind = \"builtin\"", &format!("recipe = \"{recipe}\""))
        .replace("port = 80\n", "")
        + "[[proxy]]\nservice = \"web\"\n";
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, text).expect("a file");
    let root = service_root(file.path(), "curl")?;
    let mut node = RootShell::start(&root, &["KODO_NODE=node1".to_owned()], |root| {
        for (path, content) in files {
            std::fs::create_dir_all(root.join(path).with_file_name("")).expect("a directory");
            std::fs::write(root.join(path), content).expect("a file");
        }
    });
    assert_eq!(node.run("find /etc/hosts | tar -czf /tmp/a.tgz -T -").0, "0");
    // Apache opens /dev/stderr, which a socket does not allow.
    node.run(&format!(
        "cd {} && {} 2>&1 | cat & :",
        root.1.launch.directory,
        root.1.launch.arguments.join(" ")
    ));
    wait_for("the server", || {
        node.run("true");
        !request("127.0.0.1", "/", "http").is_empty()
    });
    Some(node)
}

/// The answer to a request from this address that has the headers of a proxy.
fn request(from: &str, path: &str, scheme: &str) -> String {
    let mut curl = Command::new("curl");
    curl.args([
        "-s",
        "--noproxy",
        "*",
        "--interface",
        from,
        &format!("http://127.0.0.1:8080{path}"),
    ]);
    let scheme = format!("X-Forwarded-Proto: {scheme}");
    for header in ["Host: site.test", "X-Forwarded-For: 10.7.7.7", "SCRIPT_NAME: /a", &scheme] {
        curl.args(["-H", header]);
    }
    String::from_utf8_lossy(&curl.output().expect("curl").stdout).trim().to_owned()
}

#[test]
#[ignore = "needs root and apt"]
fn php_takes_client_and_scheme_only_from_the_proxy() {
    let rewrite = "RewriteEngine on\nRewriteRule ^rewritten index.php";
    let files = [
        ("var/www/html/index.php", PHP),
        ("var/www/html/.htaccess", rewrite),
        ("var/www/html/local/.htaccess", "Require local"),
    ];
    let Some(_node) = start("php", &files) else { return };
    for path in ["/?--env=local", "/index.php", "/pretty/url", "/rewritten"] {
        assert_eq!(request("127.0.0.1", path, "https"), "10.7.7.7 on https 443 -", "{path}");
        assert_eq!(request("127.0.0.1", path, "http"), "10.7.7.7 - http 80 -", "{path}");
        assert_eq!(request("127.0.0.11", path, "https"), "127.0.0.11 - http 80 -", "{path}");
    }
    assert!(request("127.0.0.1", "/local/", "https").contains("403 Forbidden"));
}

#[test]
#[ignore = "needs root and apt"]
fn python_takes_client_and_scheme_only_from_the_proxy() {
    let Some(_node) = start("python", &[("app/wsgi.py", PYTHON)]) else { return };
    assert_eq!(request("127.0.0.1", "/a/b", "https"), "10.7.7.7 https /a/b");
    assert_eq!(request("127.0.0.1", "/a/b", "http"), "10.7.7.7 http /a/b");
    assert_eq!(request("127.0.0.11", "/a/b", "https"), "::ffff:127.0.0.11 http /a/b");
}
