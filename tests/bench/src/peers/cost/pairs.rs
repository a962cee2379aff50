//! The pairs whose instructions are counted, and the load of each row.

use std::time::Duration;

use kodo_qemu::BootDescription;
use kodo_tests_lab::{Cluster, DIRECTORS, FileEdits, PAIR};

use super::super::wrk::ConnectionMode::{self, Close, KeepAlive};
use super::super::{Result, balancer, image, rows};

/// The names of the pairs.
pub const PAIRS: [&str; 8] =
    ["web", "hardened", "builtin", "table", "cores", "cores-two-lans", "proxy", "nat"];

const BALANCER: &str = r#"[[balancer]]
name = "direct"
vip = "vip"
port = 8000
forward = "direct"
schedule = "rr"
server = [{ address = "192.168.0.21" }]
probe = { kind = "tcp", interval = "2s" }

[[group]]"#;

const NGINX_PAGE: (&str, &str) = (
    "# files = \"site\"",
    concat!(
        "files = '",
        env!("CARGO_MANIFEST_DIR"),
        "/../../image/recipes/nginx/overlay/var/www/html'"
    ),
);

const NAT: FileEdits = &[
    ("profile = \"lab\"", "profile = \"prompt\""),
    ("gateway =", "forward = true\ngateway ="),
    ("port = 21\nprotocol = \"ftp\"", "port = 7000"),
    (
        "[[group]]",
        "[filter]\nallow = [{ from = \"192.168.0.50\" }]\n[[nat]]\nvip = \"outside\"\ntcp = [8080]\nto = \"10.1.0.21:8000\"\n[[group]]",
    ),
];

#[derive(Clone, Copy)]
pub(super) enum Load {
    Idle,
    /// To a port of the VIP.
    Requests((u16, ConnectionMode)),
    /// The same after IPVS's table was filled.
    FullTable((u16, ConnectionMode)),
}

/// A pair of kodo, its counterpart with keepalived, and the loads for both.
pub(super) struct PairSpec {
    pub(super) name: String,
    pub(super) cluster: Cluster,
    pub(super) peer: fn(Cluster, Duration) -> Result<BootDescription>,
    /// The interval of the peer's adverts, and of kodo's heartbeats.
    pub(super) beat: Duration,
    pub(super) has_two_lans: bool,
    pub(super) processors: usize,
    pub(super) memory_mb: u32,
    /// Whether the peer's tuning applies to it: a larger table, or RPS.
    pub(super) can_be_tuned: bool,
    /// What is measured, and the aim for its ratio.
    pub(super) rows: &'static [(&'static str, Load, Option<f64>)],
}

impl PairSpec {
    /// The pair with a name from [`PAIRS`].
    pub(super) fn named(name: &str) -> PairSpec {
        let web = PairSpec {
            name: name.to_owned(),
            cluster: PAIR.with([rows::SAME_WORK, &[("[[group]]", BALANCER)]].concat().leak()),
            peer: image::web_and_balancer,
            beat: Duration::from_millis(100),
            has_two_lans: false,
            processors: 1,
            memory_mb: 384,
            can_be_tuned: false,
            rows: &[
                ("an idle second", Load::Idle, Some(3.0)),
                ("a connection to nginx", Load::Requests((80, Close)), Some(1.07)),
                ("a request on an open connection", Load::Requests((80, KeepAlive)), Some(1.07)),
                ("a connection through IPVS", Load::Requests((8000, Close)), Some(1.10)),
            ],
        };
        match name {
            "hardened" => PairSpec {
                cluster: web.cluster.with_edits_applied().with(&[(
                    "[cluster]\n",
                    "[cluster]\nkernel_parameters = [\"pti=on\", \"init_on_free=1\"]\n",
                )]),
                ..web
            },
            // `rows::KODO[3]` selects nginx, so it is left out.
            "builtin" => PairSpec {
                cluster: PAIR.with(
                    [&rows::SAME_WORK[..3], &rows::SAME_WORK[4..], &[NGINX_PAGE]].concat().leak(),
                ),
                peer: |_, beat| image::web_and_balancer(PairSpec::named("web").cluster, beat),
                rows: &[(
                    "a connection to the built-in web server, or to nginx",
                    Load::Requests((80, Close)),
                    Some(1.0),
                )],
                ..web
            },
            "table" => PairSpec {
                memory_mb: 1024,
                can_be_tuned: true,
                rows: &[(
                    "a connection through IPVS with 500,000 entries",
                    Load::FullTable((8000, Close)),
                    Some(0.67),
                )],
                ..web
            },
            // Eight emulated processors stall too often for short heartbeats.
            "cores" => PairSpec {
                cluster: PAIR
                    .with([&rows::SAME_WORK[..4], &[("[[group]]", BALANCER)]].concat().leak()),
                peer: image::web_and_balancer,
                beat: Duration::from_millis(500),
                processors: 4,
                can_be_tuned: true,
                rows: &[(
                    "busiest of four processors: a connection through IPVS",
                    Load::Requests((8000, Close)),
                    Some(0.6),
                )],
                ..web
            },
            "cores-two-lans" => PairSpec {
                cluster: DIRECTORS.with(&balancer::CLUSTER[1..]),
                peer: image::directors,
                beat: Duration::from_millis(500),
                has_two_lans: true,
                processors: 4,
                can_be_tuned: true,
                rows: &[
                    ("the same with NAT between two NICs", Load::Requests((80, Close)), None),
                    ("the same through the proxy", Load::Requests((8080, Close)), Some(1.0)),
                ],
                ..web
            },
            "proxy" => PairSpec {
                cluster: DIRECTORS.with(balancer::CLUSTER),
                peer: image::directors,
                has_two_lans: true,
                rows: &[("a connection through the proxy", Load::Requests((8080, Close)), None)],
                ..web
            },
            "nat" => PairSpec {
                cluster: DIRECTORS.with(NAT),
                peer: image::gateway,
                has_two_lans: true,
                rows: &[("a connection through NAT", Load::Requests((8080, Close)), None)],
                ..web
            },
            _ => web,
        }
    }
}
