//! The settings for applications, as changes to the example `wordpress`.

use kodo_config::{Cluster, Severity};

const EXAMPLE: &str = include_str!("../../../image/examples/wordpress/cluster.toml");
const JOB: &str = "job = [{ name = \"a\", schedule = \"@daily\", command = [\"php\"] }]\nprobe =";

/// The file's hash, or its errors.
fn parse(old: &str, new: &str) -> Result<u64, String> {
    assert!(EXAMPLE.contains(old), "{old}");
    let load = |_, path: &str| Ok(format!("FILE={path}"));
    Cluster::parse("a.toml", &EXAMPLE.replace(old, new), &load)
        .map(|cluster| cluster.file_hash())
        .map_err(|all| {
            all.iter()
                .filter(|item| item.severity == Severity::Error)
                .map(ToString::to_string)
                .collect()
        })
}

#[test]
fn each_setting_enters_the_hash() {
    for (old, new) in [
        ("durable =", "# durable ="),
        ("persistent =", "# persistent ="),
        ("wordpress.env", "other.env"),
        ("config-default.php", "other.php"),
        ("document_root =", "# document_root ="),
        ("probe = {", "probe = { host = \"a.test\","),
        ("probe =", JOB),
    ] {
        assert_ne!(parse(old, new).unwrap(), parse("", "").unwrap(), "{new}");
    }
}

#[test]
fn mistakes_are_refused() {
    for (old, new, message) in [
        ("[\"/data/wp-content\"]", "[\"/database\"]", "/database is not on the volume"),
        ("= \"/data/wp-content\"", "= \"/srv/a\"", "`persistent` cannot keep"),
        ("\"/etc/wordpress/", "\"etc/", "is not a path in the service's root"),
        ("probe =", "files_at = \"/a\"\nprobe =", "already names its places"),
        ("probe =", "kind = \"worker\"\nprobe =", "no port to check"),
        (
            "probe =",
            &JOB.replace(r#"["php"]"#, r#""php a.php""#),
            "list the program and each argument",
        ),
        ("probe =", &JOB.replace("@daily", "daily"), "not a valid schedule"),
        ("probe =", &JOB.replace("php", "php cron.php"), "not a valid command"),
        (
            "probe =",
            &format!("arguments = [\"{}\"]\nprobe =", "x".repeat(32_000)),
            "the limit is 32000",
        ),
    ] {
        let errors = parse(old, new).unwrap_err();
        assert!(errors.contains(message), "{new}: {errors}");
    }
}

#[test]
fn probable_mistakes_get_a_warning() {
    for (old, new, message) in [
        ("[\"/data/wp-content\"]", "[\"/data/wp-contnet\"]", "is not durable"),
        ("persistent = {", "persistent = { \"/a\" = \"/data/wp-content\",", "keeps both"),
    ] {
        let warns = |text: &str| {
            let cluster = Cluster::parse("a.toml", text, &|_, _| Ok(String::new())).unwrap();
            cluster.notes.iter().any(|note| note.to_string().contains(message))
        };
        assert!(warns(&EXAMPLE.replace(old, new)) && !warns(EXAMPLE), "{new}");
    }
}

#[test]
fn service_may_have_32_jobs() {
    let with = |count| {
        let job = |n| format!("{{ name = 'j{n}', schedule = '@daily', command = ['php'] }},");
        parse("probe =", &format!("job = [{}]\nprobe =", String::from_iter((0..count).map(job))))
    };
    assert!(with(32).is_ok() && with(33).is_err());
}
