//! Files that no person writes. They must be refused quickly, and in few words.

use std::time::Duration;

use kodo_config::report::{RenderStyle, load, render};
use kodo_config::{Cluster, Severity};

const EXAMPLE: &str = include_str!("../../../../image/examples/web.toml");
/// The limit of processor time, for unoptimised code.
const MAX_CPU_TIME: Duration = Duration::from_secs(5);
/// The length limit for all messages: a few screens.
const MAX_OUTPUT_BYTES: usize = 40_000;

/// The processor time of this thread. Other work on the machine does not count.
fn thread_cpu_time() -> Duration {
    let counters = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(counters.split(' ').next().unwrap().parse().unwrap())
}

#[test]
fn huge_invalid_files_are_refused_quickly_with_bounded_output() {
    let lines = |line: fn(usize) -> String| (0..5_000).map(line).collect::<String>();
    let long = "x".repeat(2_000_000);
    for (what, text) in [
        ("tables", lines(|_| "[[vip]]\n".into())),
        ("keys", "[[vip]]\n".to_owned() + &lines(|n| format!("key{n} = 1\n"))),
        ("duplicates", lines(|_| "schema = 1\n".into())),
        ("bare words", lines(|n| format!("key{n} = yes\n"))),
        (
            "names",
            format!("[[group]]\nname = \"g\"\nmembers = [{}]\n", lines(|n| format!("\"m{n}\",\n"))),
        ),
        ("groups", lines(|n| format!("[[group]]\nname = \"g{n}\"\nmembers = [\"v{n}\"]\n"))),
        (
            "names on one line",
            format!("[[group]]\nname = \"g\"\nmembers = [{}]\n", lines(|n| format!("\"m{n}\", "))),
        ),
        (
            "addresses on one line",
            format!(
                "[cluster.x]\n[[node]]\nname = \"x\"\n[[node.nic]]\nrole = \"lan\"\naddress = [{}]\n",
                lines(|n| format!("\"m{n}\", "))
            ),
        ),
        ("a long value", format!("[timing]\nkeepalive = \"{long}\"\n")),
        ("a long word", format!("[[location]]\nhealth = \"{long}\"\n")),
        ("a long key", format!("[[vip]]\n{long} = 1\n")),
        ("a long name", format!("[[vip]]\nname = \"{long}\"\n")),
        ("brackets", format!("[timing]\nkeepalive = {}\n", "[".repeat(5_000))),
        ("the most tables", "[[vip]]\n".repeat(120_000)),
        (
            "a long list",
            format!("[[group]]\nname = \"g\"\nmembers = [\n{}]\n", "\"web\",\n".repeat(120_000)),
        ),
    ] {
        let text = format!("{EXAMPLE}\n{text}");
        let begun = thread_cpu_time();
        let refused = Cluster::parse("many.toml", &text, &kodo_config::no_files).unwrap_err();
        let drawn = render(&refused, &text, RenderStyle::Plain);
        let took = thread_cpu_time().saturating_sub(begun);
        eprintln!("{what}: {} messages, {} bytes, {took:?}", refused.len(), drawn.len());
        assert!(took < MAX_CPU_TIME, "{what}: {took:?}");
        assert!(drawn.len() < MAX_OUTPUT_BYTES, "{what}: {} bytes", drawn.len());
        assert_eq!(refused[0].severity, Severity::Error, "{what}");
        let plain: usize = refused.iter().map(|item| item.to_string().len()).sum();
        assert!(plain < MAX_OUTPUT_BYTES, "{what}: {plain} bytes");
    }
}

#[test]
fn seccomp_profile_with_many_unknown_calls_is_checked_quickly() {
    let services = include_str!("../../../../image/examples/services.toml");
    let directory = std::env::temp_dir().join(format!("kodo-limits-{}", std::process::id()));
    std::fs::create_dir_all(&directory).unwrap();
    let file = directory.join("services.toml");
    let named = "seccomp = \"calls.json\"\nrecipe = \"apache\"";
    let text = services.replacen("recipe = \"apache\"", named, 1);
    std::fs::write(&file, text).unwrap();
    let calls: Vec<String> = (0..5_000).map(|n| format!("\"call{n}\"")).collect();
    let rule = format!("{{\"names\": [{}], \"action\": \"SCMP_ACT_KILL\"}}", calls.join(", "));
    let profile = format!("{{\"defaultAction\": \"SCMP_ACT_ALLOW\", \"syscalls\": [{rule}]}}");
    std::fs::write(directory.join("calls.json"), profile).unwrap();
    let begun = thread_cpu_time();
    let (_, remarks) = load(&file, RenderStyle::Plain).unwrap();
    let took = thread_cpu_time().saturating_sub(begun);
    std::fs::remove_dir_all(&directory).unwrap();
    assert!(remarks.contains("`call0`"), "{remarks}");
    assert!(
        took < MAX_CPU_TIME && remarks.len() < MAX_OUTPUT_BYTES,
        "{took:?}, {} bytes",
        remarks.len()
    );
}
