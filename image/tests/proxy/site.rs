//! Debian's HAProxy with a generated configuration, in front of servers that echo each request.
//! The cluster's LAN is moved to a loopback network of the test's own.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kodo_config::Cluster;
use kodo_tests_support::mock::{Request, Response};
use tempfile::TempDir;

const LAN: &str = "192.168.0.";
const CLUSTER: &str = r#"
schema = 1
[cluster]
name = "test"
key = "8f1d3c5b7a9e02468ace13579bdf0f1e2d3c4b5a69788796a5b4c3d2e1f00112"
split_brain = "accept"
[[node]]
name = "node1"
nic = [{ role = "lan", mac = "52:54:00:00:01:01", address = ["192.168.0.18/24"] }]
[[node]]
name = "node2"
nic = [{ role = "lan", mac = "52:54:00:00:02:01", address = ["192.168.0.19/24"] }]
[[vip]]
name = "public"
address = "192.168.0.10/24"
[[group]]
name = "www"
members = ["public"]
[[proxy]]
name = "site"
vip = "public"
port = 8000
"#;

/// An HAProxy under test, with three echo servers.
pub(crate) struct Site {
    pub(crate) home: TempDir,
    /// Stands for [`LAN`].
    pub(crate) net: String,
    /// The servers that fail their health check.
    pub(crate) unhealthy: Arc<Mutex<Vec<char>>>,
    /// What a node would set for HAProxy.
    pub(crate) variables: Vec<(String, String)>,
    haproxy: Option<Child>,
}

/// A table for each of the servers `a`, `b` and `c` that is named.
pub(crate) fn servers(names: &str) -> String {
    let one = |name| format!("[[proxy.route.server]]\naddress = \"{LAN}{}:8080\"\n", name as u8);
    names.chars().map(one).collect()
}

/// Waits up to a minute for a condition.
pub(crate) fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(60), "never: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

impl Site {
    pub(crate) fn new() -> Site {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let second = high.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) | 0x80;
        let net = format!("127.{second}.{low}.");
        let unhealthy = Arc::<Mutex<Vec<char>>>::default();
        for name in ['a', 'b', 'c'] {
            let listener = TcpListener::bind(format!("{net}{}:8080", name as u8)).unwrap();
            let unhealthy = Arc::clone(&unhealthy);
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let is_unhealthy = unhealthy.lock().unwrap().contains(&name);
                    std::thread::spawn(move || echo(stream, name, is_unhealthy));
                }
            });
        }
        Site { home: TempDir::new().unwrap(), net, unhealthy, variables: Vec::new(), haproxy: None }
    }

    /// `rest` continues the table of the proxy.
    pub(crate) fn with(rest: &str) -> Site {
        let mut site = Site::new();
        site.start(rest);
        site
    }

    /// Writes the generated files, or says why kodo refuses.
    pub(crate) fn generate(&self, rest: &str) -> Result<(), String> {
        self.generate_on_port(8000, rest)
    }

    /// The same with another port in the cluster file. HAProxy still needs no privilege.
    pub(crate) fn generate_on_port(&self, port: u16, rest: &str) -> Result<(), String> {
        let text = CLUSTER.replace("8000", &port.to_string()) + rest;
        let cluster = Cluster::parse("test.toml", &text, &kodo_config::no_files);
        let cluster =
            cluster.map_err(|all| all.iter().map(ToString::to_string).collect::<String>())?;
        let files = kodo_image::served::files(&cluster, &cluster.services[0], self.home.path());
        for file in files.map_err(|why| why.to_string())?.unwrap() {
            let text = String::from_utf8(file.content).unwrap().replace("127.0.0.", LAN);
            let text = text.replace(".10:80 ", if port == 80 { ".10:8000 " } else { ".10:8080 " });
            fs::write(self.home.path().join(file.path), text.replace(LAN, &self.net)).unwrap();
        }
        let checked = self.haproxy().arg("-c").output().unwrap();
        assert!(checked.status.success(), "{rest}\n{}", String::from_utf8_lossy(&checked.stderr));
        Ok(())
    }

    fn haproxy(&self) -> Command {
        let mut command = Command::new("/usr/sbin/haproxy");
        // Without root, the limit of open files is too low for the usual number of connections.
        let path = self.home.path().join("haproxy.cfg");
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("-20000}", "-200}")).unwrap();
        command.args(["-f", "haproxy.cfg"]).current_dir(&self.home).env("KODO_NODE", "node1");
        command.envs(self.variables.clone());
        command
    }

    pub(crate) fn start(&mut self, rest: &str) {
        self.generate(rest).unwrap();
        self.launch();
    }

    /// Starts HAProxy with the files that were generated.
    pub(crate) fn launch(&mut self) {
        self.haproxy = Some(self.haproxy().arg("-db").stdout(Stdio::null()).spawn().unwrap());
        eventually("HAProxy listens", || {
            TcpStream::connect(format!("{}10:8000", self.net)).is_ok()
        });
    }

    /// Head and body of the answer. Every host name leads to the proxy.
    pub(crate) fn curl(&self, url: &str, options: &[&str]) -> String {
        let url = if url.starts_with('/') { format!("http://shop.test{url}") } else { url.into() };
        let mut curl = Command::new("curl");
        curl.args(["-sSig", "--noproxy", "*", "--connect-to", &format!("::{}10:8000", self.net)]);
        let output = curl.args(options).arg(url).current_dir(&self.home).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// The server that answered, or else the status.
    pub(crate) fn answered_by(&self, url: &str, options: &[&str]) -> String {
        let answer = self.curl(url, options);
        let server = answer.lines().find_map(|line| line.strip_prefix("x-server: "));
        server.or(answer.split(' ').nth(1)).unwrap().to_owned()
    }

    /// The status for a request that curl would not send.
    pub(crate) fn raw_status(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(format!("{}10:8000", self.net)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let line = BufReader::new(stream).lines().next().unwrap().unwrap();
        line.split(' ').nth(1).unwrap().to_owned()
    }

    /// Writes `NAME.pem`, a self-signed certificate with its key.
    pub(crate) fn certificate(&self, name: &str) {
        let line = format!(
            "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -out - \
             -subj /CN={name} -addext subjectAltName=DNS:{name}"
        );
        let made = Command::new("openssl").args(line.split(' ')).output().unwrap();
        fs::write(self.home.path().join(format!("{name}.pem")), made.stdout).unwrap();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        self.haproxy
            .iter_mut()
            .for_each(|process| drop(process.kill().and_then(|()| process.wait())));
    }
}

/// Answers with the request's head. `X-Answer: NAME: VALUE` becomes a header of the answer.
fn echo(mut stream: TcpStream, name: char, is_unhealthy: bool) {
    let Some(request) = Request::read(&stream) else { return };
    let head: Vec<&str> = request.head.trim_end().lines().collect();
    let text = head.join("\n");
    if !text.starts_with("GET /silent") {
        let status = if is_unhealthy && text.starts_with("GET /health") { 500 } else { 200 };
        let asked = head.iter().filter_map(|line| line.strip_prefix("x-answer: "));
        let response = Response::new(status, text + "\n").with(&format!("x-server: {name}"));
        asked.fold(response, Response::with).send(&stream);
    }
    let _ = stream.read_to_end(&mut Vec::new());
}
