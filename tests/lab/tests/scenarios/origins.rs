//! Services that are third-party programs, one from each supported source, all on one pair. Each
//! has its own group and VIP, and one image contains them all.
//!
//! Concerns: `image/src/root`

use std::time::Duration;

use kodo_tests_lab::{PAIR, Scenario, brought};

/// Time of a takeover. It is like that of the built-in server, because programs and libraries are
/// read from memory.
const TAKEOVER: Duration = Duration::from_secs(40);
/// Time for actions that a service or a node begins at once, under emulation.
const SOON: Duration = Duration::from_secs(30);
/// Enough for the image and six services.
const MEMORY_MB: u32 = 512;

/// In the order of their VIPs, the file's own service first. The container image declares its port
/// itself.
const SERVICES: [&str; 6] = ["web", "blog", "apache", "nginx", "haproxy", "shop"];
const PORTS: &[u16] = &[81, 80, 82, 83, 84, 85];

/// The port at which nginx serves HTTPS and is probed, beside the client's port.
const HTTPS_PORT: u16 = 86;
/// Seven programs that start together are slow under emulation.
const PROBE_TIMEOUT: &str = "timeout = \"5s\"\n";

/// The cluster file's entries for all services except the built-in one. Their sources are in `dir`.
fn service_tables(dir: &str) -> String {
    // nginx first checks its configuration. HAProxy reports with -Ws when it is up.
    let origins = [
        format!("oci = \"{dir}/image.tar\"\nwritable = [\"/run/nginx\"]"),
        "recipe = \"apache\"".to_owned(),
        format!(
            "recipe = \"nginx\"\nfiles = \"{dir}/tls\"\nfiles_at = \"/etc/nginx\"\n\
             before_start = [\"/usr/sbin/nginx\", \"-t\", \"-e\", \"stderr\"]"
        ),
        "recipe = \"haproxy\"\nready = \"notify\"\n\
         arguments = [\"-Ws\", \"-f\", \"/etc/haproxy/haproxy.cfg\"]"
            .to_owned(),
        format!("program = \"{dir}/server\"\narguments = [\"85\"]"),
    ];
    let named = SERVICES.iter().zip(PORTS).skip(1);
    let blocks = named.zip(origins).enumerate().map(|(at, ((name, port), origin))| {
        let (port, probe) = match *name {
            "nginx" => (&HTTPS_PORT, "kind = \"https\"\nstatus = 200\nbody = \"nginx\"\n"),
            _ => (port, ""),
        };
        format!(
            "\n[[service]]\nname = \"{name}\"\nport = {port}\nstart_timeout = \"30s\"\n{origin}\n\
                 [service.probe]\n{PROBE_TIMEOUT}{probe}\
                 [[vip]]\nname = \"{name}-vip\"\naddress = \"192.168.0.{}/24\"\n\
                 [[group]]\nname = \"{name}\"\nmembers = [\"{name}\", \"{name}-vip\"]\n\
                 prefer = [\"node1\", \"node2\"]\nfailback = \"manual\"\n",
            40 + at
        )
    });
    blocks.collect()
}

/// Every service serves. All are killed and restarted in place. Then their node fails, and the
/// other one serves them all.
#[test]
#[ignore = "long"]
fn every_origin() {
    let dir = tempfile::tempdir().expect("a directory");
    brought::build_container(dir.path());
    brought::compile_server(dir.path());
    brought::write_tls_config(dir.path(), PORTS[3], HTTPS_PORT);
    let last =
        "failure_timeout = \"10min\"       # failures expire after this time without another\n";
    let more = format!("{last}{}", service_tables(&dir.path().display().to_string()));
    let variant = [
        ("port = 80\n", "port = 81\n"),
        ("timeout = \"1s\"\n", PROBE_TIMEOUT),
        (last, &*more.leak()),
    ];
    let pair = PAIR.with(Box::leak(Box::new(variant))).with_ports(PORTS);
    let scenario = Scenario::powered_off_with_memory(pair, MEMORY_MB).boot_and_settle();
    let on = scenario.start_mark();
    scenario.wait_all_served_by(&["node1"; 6], TAKEOVER);

    // The container image's log file is its standard output.
    scenario.wait_log("node1", "blog says: 127.0.0.1 - - [", on, SOON);

    let killed = scenario.now();
    scenario.drill("node1", "service-kill");
    for service in SERVICES {
        scenario.wait_log("node1", &format!("{service}: runs again"), killed, SOON);
    }
    scenario.wait_all_served_by(&["node1"; 6], TAKEOVER);
    for (vip, service) in SERVICES.iter().enumerate() {
        println!("{service}: outage in place {:?}", scenario.outage_at(vip, killed));
    }

    let cut = scenario.now();
    scenario.simulate("--fail node1");
    scenario.lab.power_off("node1").expect("power off");
    scenario.wait_all_served_by(&["node2"; 6], TAKEOVER);
    for (vip, service) in SERVICES.iter().enumerate() {
        println!("{service}: outage with move {:?}", scenario.outage_at(vip, cut));
    }
    scenario.end();
}
