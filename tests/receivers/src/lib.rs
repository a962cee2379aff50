//! Debian's servers that receive a node's traps, syslog messages, mail and webhooks.
//!
//! They run in the network namespace of the thread that starts them. Each writes one line for each
//! message to a file, which tests read.

use std::fs::File;
use std::net::{IpAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::Value;
use tempfile::TempDir;

/// The longest wait for anything. A busy host needs seconds to start Python.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Debian's own interpreter, which has its packages.
const PYTHON: &str = "/usr/bin/python3";
const ALERTMANAGER: &str = "/usr/bin/prometheus-alertmanager";
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1";
/// The name of every [`Site`], in its certificate and in [`Site::dnsmasq`].
pub const NAME: &str = "monitor.example.org";
/// The login that [`Site::smtp`] requires with TLS.
pub const SMTP_LOGIN: (&str, &str) = ("kodo", "smtp secret");

/// Waits until `probe` has a result.
///
/// # Panics
/// After 30 s, with the last error of `probe`.
pub fn until<T>(mut probe: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match probe() {
            Ok(found) => return found,
            Err(why) => assert!(Instant::now() < deadline, "{why}"),
        }
        std::thread::sleep(Duration::from_millis(25));
    }
}

/// Whether all servers and their clients are installed. Marks the test as skipped if not.
#[must_use]
pub fn installed() -> bool {
    let files = [
        ("/usr/bin/snmpwalk", "snmp"),
        ("/usr/sbin/snmptrapd", "snmptrapd"),
        ("/usr/bin/cfgmaker", "mrtg"),
        ("/usr/sbin/rsyslogd", "rsyslog"),
        ("/usr/lib/x86_64-linux-gnu/rsyslog/lmnsd_gtls.so", "rsyslog-gnutls"),
        ("/usr/lib/python3/dist-packages/aiosmtpd", "python3-aiosmtpd"),
        (ALERTMANAGER, "prometheus-alertmanager"),
        (FAKETIME, "libfaketime"),
    ];
    files.iter().all(|(file, package)| has(file, package))
}

/// Whether a package's file exists. Marks the test as skipped if not.
#[must_use]
pub fn has(file: &str, package: &str) -> bool {
    let exists = Path::new(file).exists();
    if !exists {
        kodo_tests_support::skip::skip(&format!("needs Debian's {package}"));
    }
    exists
}

/// A host with an address, a directory, and a certificate from an authority of its own.
pub struct Site {
    /// Where its servers listen.
    pub address: IpAddr,
    /// The authority's certificate, as PEM.
    pub authority: String,
    directory: TempDir,
}

/// A running server. It is killed when this is dropped.
pub struct Server {
    /// Its port.
    pub port: u16,
    child: Child,
    received: PathBuf,
}

impl Site {
    /// A site on an address that this host has.
    #[must_use]
    pub fn new(address: IpAddr) -> Site {
        let key = || KeyPair::generate().expect("a key");
        let own_key = key();
        let server_key = key();
        let mut own = CertificateParams::default();
        own.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        own.distinguished_name.push(DnType::CommonName, "authority");
        let authority = own.self_signed(&own_key).expect("an authority").pem();
        let server = CertificateParams::new([address.to_string(), NAME.into()]).expect("a name");
        let server = server.signed_by(&server_key, &Issuer::new(own, own_key)).expect("signed");
        let site = Site { address, authority, directory: TempDir::new().expect("a directory") };
        site.write("ca.pem", &site.authority);
        site.write("server.pem", &server.pem());
        site.write("server.key", &server_key.serialize_pem());
        site
    }

    /// Its directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Writes a file into its directory.
    pub fn write(&self, name: &str, content: &str) -> PathBuf {
        let path = self.path().join(name);
        std::fs::write(&path, content).expect("a writable directory");
        path
    }

    /// A port that is free for TCP and UDP.
    #[must_use]
    pub fn free_port(&self) -> u16 {
        until(|| {
            let tcp =
                TcpListener::bind((self.address, 0)).and_then(|listener| listener.local_addr());
            let address = tcp.map_err(|error| error.to_string())?;
            UdpSocket::bind(address).map(|_| address.port()).map_err(|error| error.to_string())
        })
    }

    /// A command of Net-SNMP that reads and writes no files of the host.
    #[must_use]
    pub fn net_snmp(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        let state = self.path().join("snmp");
        std::fs::create_dir_all(state.join("cert_indexes")).expect("a writable directory");
        command.env("MIBS", "").env("SNMPCONFPATH", &state).env("SNMP_PERSISTENT_DIR", &state);
        command
    }

    /// `snmptrapd` with these lines of configuration. A line of its output is the notification's
    /// security, agent address, enterprise and specific type, and its variables.
    #[must_use]
    pub fn snmptrapd(&self, port: u16, config: &str) -> Server {
        let config = self.write(&format!("{port}.conf"), config);
        let mut command = self.net_snmp("/usr/sbin/snmptrapd");
        command.args(["-f", "-n", "-C", "-On", "-F", "%P | %a | %N %q | %v\n", "-c"]).arg(config);
        command
            .arg("-Lf")
            .arg(self.received_file(port))
            .arg(format!("udp:{}:{port}", self.address));
        self.start_server(port, command)
    }

    /// `rsyslogd` for `udp`, `tcp` or `tls`. Its output is JSON with the fields that it parsed.
    #[must_use]
    pub fn rsyslog(&self, port: u16, transport: &str) -> Server {
        let address = self.address;
        let directory = self.path().display();
        let (module, driver) = match transport {
            "udp" => ("imudp", ""),
            "tcp" => ("imtcp", ""),
            _ => (
                "imtcp",
                r#"StreamDriver.Name="gtls" StreamDriver.Mode="1" StreamDriver.AuthMode="anon""#,
            ),
        };
        let config = format!(
            r#"global(DefaultNetstreamDriverCAFile="{directory}/ca.pem"
                DefaultNetstreamDriverCertFile="{directory}/server.pem"
                DefaultNetstreamDriverKeyFile="{directory}/server.key" net.enableDNS="off")
            module(load="{module}" {driver})
            template(name="json" type="string" string="%jsonmesg%\n")
            ruleset(name="remote") {{ action(type="omfile" file="{}" template="json") }}
            input(type="{module}" address="{address}" port="{port}" ruleset="remote")
            action(type="omfile" file="{directory}/{port}.own")
            "#,
            self.received_file(port).display()
        );
        let mut command = self.private_copy("rsyslogd");
        command.args(["-n", "-iNONE", "-f"]).arg(self.write(&format!("{port}.conf"), &config));
        self.start_server(port, command)
    }

    /// aiosmtpd for `none`, `starttls` or `implicit`. Its output is JSON: `to`, `headers`, `body`.
    /// It refuses `deleted@`, defers `full@` until the site has a file `emptied`, and takes 17 s to
    /// confirm a mail for `scanned@`.
    #[must_use]
    pub fn smtp(&self, port: u16, tls: &str) -> Server {
        self.start_python(port, include_str!("smtp.py"), &[tls, SMTP_LOGIN.0, SMTP_LOGIN.1])
    }

    /// Python's web server for `http` or `https`. It answers with these statuses, and then with
    /// 200. Its output is JSON: `status`, `path`, `authorization`, `body`.
    #[must_use]
    pub fn web(&self, port: u16, scheme: &str, statuses: &[&str]) -> Server {
        self.start_python(port, include_str!("web.py"), &[&[scheme], statuses].concat())
    }

    /// Alertmanager. It passes each alert and its end on to `receiver`, a [`Site::web`] for `http`.
    #[must_use]
    pub fn alertmanager(&self, port: u16, receiver: &Server) -> Server {
        let url = format!("http://{}:{}/", self.address, receiver.port);
        let config = serde_json::json!({
            "route": {"receiver": "web", "group_by": ["..."], "group_wait": "0s", "group_interval": "1s"},
            "receivers": [{"name": "web", "webhook_configs": [{"url": url}]}],
        });
        self.write("alertmanager.yml", &config.to_string());
        let mut command = Command::new(ALERTMANAGER);
        command.args([
            "--config.file=alertmanager.yml",
            "--storage.path=.",
            "--cluster.listen-address=",
        ]);
        command.arg(format!("--web.listen-address={}:{port}", self.address));
        self.start_server(port, command)
    }

    /// `chronyd` on port 123. It serves the host's time plus some hours, and changes no clock.
    #[must_use]
    pub fn chrony(&self, hours_ahead: u8) -> Server {
        let address = self.address;
        let directory = self.path().display();
        let config = format!(
            "bindaddress {address}\nallow\nlocal stratum 3\ncmdport 0\nbindcmdaddress /\n\
             pidfile {directory}/chrony.pid\n"
        );
        let mut command = self.private_copy("chronyd");
        command.args(["-d", "-x", "-u", "root", "-f"]).arg(self.write("chrony.conf", &config));
        command.env("LD_PRELOAD", FAKETIME).env("FAKETIME", format!("+{hours_ahead}h"));
        self.start_server(123, command)
    }

    /// The site's own copy of a daemon. The AppArmor profile of the installed one allows only the
    /// files of the host's service.
    fn private_copy(&self, daemon: &str) -> Command {
        let copy = self.path().join(daemon);
        if !copy.exists() {
            // If this process wrote the file, another test's child could keep it open: ETXTBSY.
            let copied = Command::new("cp").arg(format!("/usr/sbin/{daemon}")).arg(&copy).status();
            assert!(copied.expect("cp").success(), "{daemon} is missing");
        }
        Command::new(copy)
    }

    /// `dnsmasq` on port 53. It knows only [`NAME`], and queries no other server.
    #[must_use]
    pub fn dnsmasq(&self) -> Server {
        let mut command = Command::new("/usr/sbin/dnsmasq");
        command.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts"]);
        command.args(["--bind-interfaces", "--local=/example.org/"]);
        command.arg(format!("--listen-address={}", self.address));
        command.arg(format!("--host-record={NAME},{}", self.address));
        self.start_server(53, command)
    }

    fn start_python(&self, port: u16, script: &str, arguments: &[&str]) -> Server {
        let mut command = Command::new(PYTHON);
        command.args(["-c", script, &self.address.to_string(), &port.to_string()]);
        command.arg(self.received_file(port)).args(arguments);
        self.start_server(port, command)
    }

    /// The file to which the server on this port writes its messages.
    fn received_file(&self, port: u16) -> PathBuf {
        self.path().join(format!("{port}.received"))
    }

    /// Starts a server, and waits until it listens on the port.
    fn start_server(&self, port: u16, mut command: Command) -> Server {
        let errors = self.path().join(format!("{port}.errors"));
        command.current_dir(self.path()).stdin(Stdio::null()).stdout(Stdio::null());
        let child = command.stderr(File::create(&errors).expect("a file")).spawn();
        let server =
            Server { port, child: child.expect("it starts"), received: self.received_file(port) };
        let why = || std::fs::read_to_string(&errors).unwrap_or_default();
        until(|| {
            if listens(server.child.id(), port) {
                Ok(())
            } else {
                Err(format!("{:?} does not listen: {}", command.get_program(), why()))
            }
        });
        server
    }
}

/// Whether a socket without a peer has this port, in the network namespace of a process.
#[must_use]
pub fn listens(process: u32, port: u16) -> bool {
    let table = |name| std::fs::read_to_string(format!("/proc/{process}/net/{name}"));
    let socket = format!(":{port:04X} 00000000:0000 ");
    ["tcp", "udp"].into_iter().flat_map(table).any(|table| table.contains(&socket))
}

impl Server {
    /// The complete lines so far that contain `text`.
    #[must_use]
    pub fn lines(&self, text: &str) -> Vec<String> {
        let all = String::from_utf8_lossy(&std::fs::read(&self.received).unwrap_or_default())
            .into_owned();
        let lines = all.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        lines.filter(|line| line.contains(text)).map(str::to_owned).collect()
    }

    /// Waits for `count` lines that contain `text`, and returns all such lines.
    pub fn wait(&self, text: &str, count: usize) -> Vec<String> {
        until(|| {
            let lines = Some(self.lines(text)).filter(|lines| lines.len() >= count);
            lines.ok_or_else(|| format!("not {count} lines with {text:?}: {:#?}", self.lines("")))
        })
    }

    /// Waits for a line that contains `text`, and parses it.
    pub fn json(&self, text: &str) -> Value {
        serde_json::from_str(&self.wait(text, 1)[0]).expect("a line of JSON")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
