//! The settings for applications, as changes to the example `wordpress`.

use kodo_config::{Cluster, Severity};
use kodo_settings::balancer::CheckKind;

const EXAMPLE: &str = include_str!("../../../../image/examples/wordpress/cluster.toml");
const JOB: &str = "job = [{ name = \"a\", schedule = \"@daily\", command = [\"php\"] }]\nprobe =";

/// The file's hash, or its errors.
fn hash_with_replacement(old: &str, new: &str) -> Result<u64, String> {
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
        ("probe =", "shared_memory = \"1G\"\nprobe ="),
    ] {
        assert_ne!(
            hash_with_replacement(old, new).unwrap(),
            hash_with_replacement("", "").unwrap(),
            "{new}"
        );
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
        ("service = \"wordpress\"", "service = \"wordpres\"", "did you mean `wordpress`?"),
        ("probe =", "port = 80\nprobe =", "the redirect to HTTPS needs it"),
        ("probe =", "shared_memory = \"0M\"\nprobe =", "cannot be 0"),
        ("probe =", &JOB.replace("@daily", "daily"), "not a valid schedule"),
        ("probe =", &JOB.replace("php", "php cron.php"), "not a valid command"),
        (
            "probe =",
            &format!("arguments = [\"{}\"]\nprobe =", "x".repeat(32_000)),
            "the limit is 32000",
        ),
    ] {
        let errors = hash_with_replacement(old, new).unwrap_err();
        assert!(errors.contains(message), "{new}: {errors}");
    }
}

#[test]
fn probable_mistakes_get_a_warning() {
    for (old, new, message) in [
        ("[\"/data/wp-content\"]", "[\"/data/wp-contnet\"]", "is not durable"),
        ("durable =", "# durable =", "can lose the last uploads"),
        ("probe =", &JOB.replace("\"php\"", "'php', '>>', 'log'"), "no shell runs a job"),
        ("probe =", &format!("environment = {{ CRON_TZ = 'Asia/Tokyo' }}\n{JOB}"), "is in UTC"),
        (
            "probe =",
            "environment = { A = 'kodo-example-a' }\nprobe =",
            "that of a published example: A",
        ),
        ("persistent = {", "persistent = { \"/a\" = \"/data/wp-content\",", "keeps both"),
        ("\"mariadb\", \"wordpress\"", "\"wordpress\", \"mariadb\"", "`start_early` has no effect"),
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
        hash_with_replacement(
            "probe =",
            &format!("job = [{}]\nprobe =", (0..count).map(job).collect::<String>()),
        )
    };
    assert!(with(32).is_ok() && with(33).is_err());
}

fn cluster(text: &str) -> Cluster {
    let parsed = Cluster::parse("a.toml", text, &|_, _| Ok(String::new()));
    parsed.unwrap_or_else(|all| panic!("{}", all[0]))
}

const SHORT: &str = "service = \"wordpress\"\n";

/// The example with the long form of its proxy, and these further settings in it.
fn long_form(settings: &str) -> String {
    let proxy = format!(
        "name = 'site'\nvip = 'vip'\nroute = [{{ server = [{{ service = 'wordpress' }}] }}]\n{settings}\n"
    );
    EXAMPLE.replace(SHORT, &proxy).replace("probe =", "port = 8080\nprobe =")
}

#[test]
fn short_form_has_a_redirect_and_a_hot_standby() {
    let short = cluster(EXAMPLE);
    let listeners = |cluster: &Cluster| -> Vec<_> {
        cluster.proxies.iter().map(|proxy| format!("{} {}", proxy.name, proxy.port)).collect()
    };
    assert_eq!(listeners(&short), ["wordpress 443", "wordpress-redirect 80"]);
    assert_eq!(short.proxies[0].routes[0].servers[0].address.to_string(), "127.0.0.1:8080");
    assert_eq!(
        (short.groups[0].optional_clone, short.groups[1].name.as_str()),
        (Some(1), "blog-proxy")
    );

    let own_port = EXAMPLE.replace(SHORT, &format!("{SHORT}port = 443\n"));
    assert_eq!(listeners(&cluster(&own_port)), ["wordpress 443"]);
    let own_redirect =
        format!("{EXAMPLE}[[proxy]]\nname = 'own'\nvip = 'vip'\nroute = [{{ redirect = '/a' }}]");
    assert_eq!(listeners(&cluster(&own_redirect)), ["wordpress 443", "own 80"]);

    assert!(short.proxies[0].remove_headers.contains(&"Forwarded".to_owned()));
    assert_eq!(short.proxies[0].routes[0].check.kind, CheckKind::None);
    let everywhere = include_str!("../../../../image/examples/web.toml")
        .replace("port = 80\n", "port = 8080\nmode = 'everywhere'\n");
    let both_nodes = cluster(&(everywhere + "[[proxy]]\nservice = 'web'"));
    assert_eq!(both_nodes.proxies[0].routes[0].check.kind, CheckKind::Tcp);

    let long = cluster(&long_form(""));
    assert_eq!(long.groups.len(), 1, "0.5.0 has no second group for this file");
    for cluster in [short, long] {
        assert!(!cluster.notes.iter().any(|note| note.to_string().contains("proxy`")));
    }
}

#[test]
fn service_trusts_only_the_http_proxies_that_lead_to_it() {
    let trusted = |text: &str| {
        let cluster = cluster(text);
        let variables = &cluster.services[1].kind.root().unwrap().environment;
        ["APACHE_HAS_PROXIES", "APACHE_PROXIES"].map(|name| variables[name].expose()).join(" ")
    };
    assert_eq!(trusted(EXAMPLE), "true 127.0.0.1");
    assert_eq!(trusted(&long_form("protocol = 'tcp'\nport = 443")), "false ");
    let beside_tcp =
        format!("{EXAMPLE}[[proxy]]\nname = 'raw'\n{SHORT}protocol = 'tcp'\nport = 81");
    assert_eq!(trusted(&beside_tcp), "false ");
    let elsewhere =
        long_form("").replace("{ service = 'wordpress' }", "{ address = '192.168.0.9:8080' }");
    assert_eq!(trusted(&elsewhere), "false ");
    let other_group = EXAMPLE.replace(SHORT, &format!("{SHORT}vip = 'front'\n"))
        + "[[vip]]\nname = 'front'\naddress = '192.168.0.34/24'\n[[group]]\nname = 'edge'\nmembers = ['front']";
    assert_eq!(trusted(&other_group), "true 10.9.8.1 10.9.8.2 192.168.0.18 192.168.0.19");
}

#[test]
fn container_beside_a_volume_has_time_to_recover_and_keeps_its_hash() {
    let with = |settings: &str| {
        cluster(
            &EXAMPLE.replace("recipe = \"mariadb-volume\"", &format!("oci = 'a.tar'\n{settings}")),
        )
    };
    let default = with("");
    let released = with("start_timeout = '10s'\nstop_timeout = '2s'");
    let database = &default.services[0];
    assert_eq!((database.start_timeout.as_secs(), database.stop_timeout.as_secs()), (180, 20));
    assert_eq!(default.file_hash(), released.file_hash());
}
