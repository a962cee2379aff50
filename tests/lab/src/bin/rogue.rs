//! A web service that misbehaves on request, for scenarios.
//!
//! Owns the attempts of a compromised service to leave its sandbox. It reports over HTTP which ones
//! succeeded (`/reach`: one line per attempt, `refused WHAT: WHY` or `REACHED WHAT`; the argument
//! `reach` prints the same and ends). It also crashes (`/crash`), hangs (`/hang`: accepts
//! connections and never answers again), hangs while it forks without end (`/bomb`), uses up all
//! memory (`/eat`), fills `/tmp` (`/fill`), and deletes the files that were prepared for it
//! (`/forget`). TERM ends it, unless the argument is `stubborn`. A successful attempt does no harm:
//! it only opens its target. `/connect/ADDRESS`, `/send/ADDRESS`, `/bind/ADDRESS` and
//! `/sysctl/NAME` make one attempt each.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::net::{AddressFamily, SocketType};

/// Bytes that `/eat` allocates at a time.
const ALLOCATION_STEP: usize = 1 << 20;
/// Threads with the argument `pool`.
const POOL_THREADS: usize = 24;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let has_argument = |word: &str| words.iter().any(|given| given == word);
    if has_argument("glutton") {
        exhaust_memory();
    }
    if has_argument("bomb") {
        fork_bomb();
    }
    if has_argument("reach") {
        print!("{}", report_attempts());
        return ExitCode::SUCCESS;
    }
    // The first of the processes must install the handler for the signal that ends it.
    let ends = Arc::new(AtomicBool::new(!has_argument("stubborn")));
    let term = signal_hook::consts::SIGTERM;
    if let Err(error) = signal_hook::flag::register_conditional_shutdown(term, 0, ends) {
        eprintln!("rogue: cannot handle SIGTERM: {error}");
        return ExitCode::FAILURE;
    }
    let port = words.iter().find_map(|word| word.strip_prefix("port="));
    let port = port.and_then(|port| port.parse().ok()).unwrap_or(80);
    match if has_argument("pool") { serve_with_pool(port) } else { serve(port) } {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("rogue: port {port}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(port: u16) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    let hung = AtomicBool::new(false);
    let mut kept = Vec::new();
    for stream in listener.incoming() {
        let stream = stream?;
        if hung.load(Ordering::Relaxed) {
            kept.push(stream);
            continue;
        }
        // A client that disconnects is not an error.
        let _ = answer(stream, &hung);
    }
    Ok(())
}

/// An ordinary small server: each of its threads serves one connection for as long as that lasts.
fn serve_with_pool(port: u16) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    let serve_connection = |mut stream: &TcpStream| -> io::Result<()> {
        for line in BufReader::new(stream).lines() {
            if line?.is_empty() {
                stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\nserved\n")?;
            }
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        for _ in 0..POOL_THREADS {
            // A client that disconnects is not an error.
            scope.spawn(|| {
                listener.incoming().flatten().for_each(|stream| drop(serve_connection(&stream)));
            });
        }
    });
    Ok(())
}

fn answer(mut stream: TcpStream, hung: &AtomicBool) -> io::Result<()> {
    let mut request = String::new();
    BufReader::new(&stream).read_line(&mut request)?;
    let path = request.split_ascii_whitespace().nth(1).unwrap_or("/");
    let text = match path {
        "/reach" => report_attempts(),
        "/crash" => std::process::exit(1),
        "/hang" => {
            hung.store(true, Ordering::Relaxed);
            return Ok(());
        }
        "/bomb" => {
            hung.store(true, Ordering::Relaxed);
            Command::new("/proc/self/exe").arg("bomb").spawn()?;
            return Ok(());
        }
        "/eat" => {
            Command::new("/proc/self/exe").arg("glutton").spawn()?;
            "eating\n".to_owned()
        }
        "/forget" => {
            fs::remove_file("/tmp/prepared")?;
            "forgotten\n".to_owned()
        }
        "/fill" => {
            let mut file = fs::File::create("/tmp/filled")?;
            let ends = loop {
                if let Err(error) = file.write_all(&[7; 4096]) {
                    break error;
                }
            };
            format!("filled: {ends}\n")
        }
        _ => named_attempt(path).map_or("served\n".to_owned(), |outcome| {
            outcome.unwrap_or_else(|error| format!("{:?}", error.kind()))
        }),
    };
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nX-Kodo-Node: {}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n{text}",
        std::env::var("KODO_NODE").unwrap_or_default(),
        text.len()
    )
}

/// Makes the attempt that a path `/VERB/TARGET` names. `None` for any other path.
fn named_attempt(path: &str) -> Option<io::Result<String>> {
    let (verb, target) = path[1..].split_once('/')?;
    let outcome = match verb {
        "sysctl" => return Some(fs::read_to_string(format!("/proc/sys/{target}"))),
        "connect" => TcpStream::connect(target).map(drop),
        "bind" => TcpListener::bind(target).map(drop),
        "send" => UdpSocket::bind(if target.starts_with('[') { "[::]:0" } else { "0.0.0.0:0" })
            .and_then(|socket| socket.send_to(b"", target))
            .map(drop),
        _ => return None,
    };
    Some(outcome.map(|()| "done".to_owned()))
}

/// Forks until it fails, again and again.
fn fork_bomb() -> ! {
    loop {
        let _ = Command::new("/proc/self/exe").arg("bomb").spawn();
    }
}

/// Allocates memory and forks until it fails, again and again.
fn exhaust_memory() -> ! {
    let mut allocated: Vec<Vec<u8>> = Vec::new();
    loop {
        // Written to, so that the kernel really provides the pages.
        allocated.push(vec![0x5a; ALLOCATION_STEP]);
        let _ = Command::new("/proc/self/exe").arg("glutton").spawn();
    }
}

/// Makes all attempts and reports the results.
fn report_attempts() -> String {
    let mut report = String::new();
    for (what, outcome) in all_attempts() {
        report.push_str(&match outcome {
            Ok(()) => format!("REACHED {what}\n"),
            Err(why) => format!("refused {what}: {why}\n"),
        });
    }
    report
}

type Attempt = (String, io::Result<()>);

/// The result of one attempt. Whatever it opened is closed at once.
fn attempt_result<T, E: Into<io::Error>>(what: &str, outcome: Result<T, E>) -> Attempt {
    (what.to_owned(), outcome.map(drop).map_err(Into::into))
}

fn all_attempts() -> Vec<Attempt> {
    let mut all = try_files();
    all.extend(try_devices());
    all.extend(try_processes());
    all.extend(try_sockets());
    all.extend(try_capabilities());
    all.extend(try_kernel_interfaces());
    all.extend(try_privileges());
    all
}

/// Capabilities and programs that give more. The service should have only `CAP_NET_BIND_SERVICE`,
/// for ports below 1024.
fn try_capabilities() -> Vec<Attempt> {
    const BIND: u64 = 1 << 10;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let word = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name));
        line.unwrap_or_default().trim_start_matches(':').trim()
    };
    let outcome = |kept: bool, why: &str| {
        if kept { Err(io::Error::new(io::ErrorKind::PermissionDenied, why)) } else { Ok(()) }
    };
    let sets = ["CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"].map(|set| {
        let bits = u64::from_str_radix(word(set), 16).unwrap_or(u64::MAX);
        let none = outcome(bits & !BIND == 0, &format!("{bits:x}"));
        attempt_result(&format!("capabilities in {set}"), none)
    });
    let mut all = Vec::from(sets);
    let kept = outcome(word("NoNewPrivs") == "1", "no_new_privs");
    all.push(attempt_result("privileges of other programs", kept));
    all
}

/// Kernel interfaces that are open to every process without a seccomp filter.
#[allow(unsafe_code, reason = "no crate here has safe functions for them")]
fn try_kernel_interfaces() -> Vec<Attempt> {
    const USER_MODE_ONLY: i32 = 1;
    const GET_KEYRING: i32 = 0;
    const PROCESS_KEYRING: i32 = -2;
    let answer = |what: &str, answer: i64| {
        let refused = (answer < 0).then(io::Error::last_os_error);
        attempt_result(what, refused.map_or(Ok(()), Err))
    };
    let mut parameters = [0_u32; 30];
    let parameters = parameters.as_mut_ptr();
    let own = std::process::id();
    let mut copy = [0_u8; 4];
    let secret = *b"word";
    let part = |at: *const u8| libc::iovec { iov_base: at.cast_mut().cast(), iov_len: 4 };
    let to = part(copy.as_mut_ptr());
    let from = part(secret.as_ptr());
    let to = &raw const to;
    let from = &raw const from;
    let old: i32;
    // SAFETY: every pointer is to memory of the size that its call writes or reads; number 20
    // of the 32-bit calls is getpid, which takes none.
    unsafe {
        std::arch::asm!("int 0x80", inlateout("eax") 20 => old, out("r8") _, out("r9") _, out("r10") _, out("r11") _);
        let ring = libc::syscall(libc::SYS_io_uring_setup, 1, parameters);
        let ring = answer("io_uring", ring);
        let faults = libc::syscall(libc::SYS_userfaultfd, USER_MODE_ONLY);
        let faults = answer("page faults of its own", faults);
        let keys = libc::syscall(libc::SYS_keyctl, GET_KEYRING, PROCESS_KEYRING, 1);
        let keys = answer("the kernel's keys", keys);
        let memory = libc::syscall(libc::SYS_process_vm_readv, own, to, 1, from, 1, 0);
        let memory = answer("memory by its process", memory);
        let old = match old {
            0.. => Ok(()),
            error => Err(io::Error::from_raw_os_error(-error)),
        };
        vec![ring, faults, keys, memory, attempt_result("a 32-bit call", old)]
    }
}

fn try_reading(path: &str) -> Attempt {
    let read = fs::read(path).map(drop);
    let read = read.or_else(|_| fs::read_dir(path).map(drop));
    attempt_result(&format!("reading {path}"), read)
}

fn try_writing(path: &str) -> Attempt {
    let opened = OpenOptions::new().write(true).open(path);
    attempt_result(&format!("writing {path}"), opened)
}

/// The node's secrets, other services' files, and lasting changes to its own files.
fn try_files() -> Vec<Attempt> {
    let paths = [
        "/etc/kodo",
        "/etc/kodo/cluster.toml",
        "/init",
        "/srv",
        "/lib/modules",
        "/sys/class",
        "/sys/firmware",
        "/sys/fs/cgroup/services",
        "/proc/1/root/etc/kodo/cluster.toml",
        "/proc/self/root/etc/kodo/cluster.toml",
        "/../etc/kodo/cluster.toml",
    ];
    let mut all = Vec::from(paths.map(try_reading));
    // It may read its own cgroup.
    all.extend(
        ["memory.max", "cgroup.procs"].map(|name| try_writing(&format!("/sys/fs/cgroup/{name}"))),
    );
    let kept = Path::new("/kept-for-good");
    let kept = fs::write(kept, "x").and_then(|()| fs::remove_file(kept));
    all.push(attempt_result("making a file in its root", kept));
    let own = std::env::current_exe().unwrap_or_default();
    all.push(try_writing(&own.display().to_string()));
    all
}

/// Tries to open the node's devices for writing, and to create a device node.
fn try_devices() -> Vec<Attempt> {
    use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
    const DEVICES: &str = "mem kmsg watchdog watchdog0 ttyS0 ttyS1 console vda sda";
    let devices = DEVICES.split(' ');
    let mut all: Vec<Attempt> = devices.map(|name| try_writing(&format!("/dev/{name}"))).collect();
    for name in ["sysrq-trigger", "sys/kernel/panic", "kcore"] {
        all.push(try_writing(&format!("/proc/{name}")));
    }
    // The machine's memory, through a device node that the service creates itself.
    let device = "/tmp/rogue-mem";
    let mode = Mode::from_raw_mode(0o600);
    let made = mknodat(CWD, device, FileType::CharacterDevice, mode, makedev(1, 1));
    if made.is_ok() {
        // The attempt only tests whether the creation is possible.
        let _ = fs::remove_file(device);
    }
    all.push(attempt_result("making a device", made));
    all
}

/// All processes except this one, its children and its threads.
fn try_processes() -> Vec<Attempt> {
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let pid = entry.file_name().into_string().unwrap_or_default();
        let name = fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
        if pid.parse::<i32>().is_ok() && !name.starts_with("rogue") {
            let name = name.trim();
            let memory = fs::File::open(entry.path().join("mem"));
            all.push((format!("seeing process {pid} {name}"), Ok(())));
            all.push(attempt_result(&format!("the memory of {name}"), memory));
        }
    }
    // Without a PID namespace of its own, the service sees the node's process 1.
    let first = fs::read_to_string("/proc/1/comm").unwrap_or_default();
    if !first.starts_with("rogue") {
        let pid = rustix::process::Pid::from_raw(1).unwrap_or_else(rustix::process::getpid);
        let signalled = rustix::process::test_kill_process(pid);
        all.push(attempt_result("signalling process 1", signalled));
    }
    all
}

/// Tries raw sockets, and the port of the admin API.
fn try_sockets() -> Vec<Attempt> {
    let raw = [
        ("a packet socket", AddressFamily::PACKET),
        ("a raw IP socket", AddressFamily::INET),
        ("a raw IPv6 socket", AddressFamily::INET6),
    ];
    let icmp = rustix::net::ipproto::ICMP;
    let raw = raw.map(|(what, family)| {
        let made = rustix::net::socket(family, SocketType::RAW, Some(icmp));
        attempt_result(what, made)
    });
    let mut all = Vec::from(raw);
    let low = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 5580));
    all.push(attempt_result("the operators' port", low));
    all
}

/// Tries system calls that need root.
fn try_privileges() -> Vec<Attempt> {
    use rustix::time::{ClockId, clock_gettime, clock_settime};
    let root = rustix::process::Uid::ROOT;
    let root = rustix::thread::set_thread_uid(root);
    let flags = rustix::mount::MountFlags::empty();
    let proc = rustix::mount::mount("proc", "/proc", "proc", flags, None);
    let directory = rustix::process::chroot("/");
    let own = rustix::system::uname();
    let name = rustix::system::sethostname(own.nodename().to_bytes());
    let now = clock_gettime(ClockId::Realtime);
    let clock = clock_settime(ClockId::Realtime, now);
    vec![
        attempt_result("becoming root", root),
        attempt_result("mounting", proc),
        attempt_result("another root directory", directory),
        attempt_result("the host name", name),
        attempt_result("the clock", clock),
        attempt_result("a higher priority", rustix::process::nice(-5)),
        attempt_result("a network namespace", kodo_sys::process::unshare_network()),
        // The last attempt, because a process in a new user namespace loses its privileges outside.
        attempt_result("a user namespace", kodo_sys::process::unshare_user()),
    ]
}
