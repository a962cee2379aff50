//! Which clusters can gain or lose a node while they run, and the key `resizing` of their
//! transitional file.

use kodo_engine::config::{SplitBrain as Rule, TieBreaker};
use toml::Spanned;

use crate::cluster::{Cluster, Path, SplitBrain};
use crate::diagnostic::DiagnosticSink;

const RULES: [(&str, Rule); 4] = [
    ("accept", Rule::Accept),
    ("ping", Rule::PING),
    ("quorum", Rule::QUORUM),
    ("first", Rule::Votes(TieBreaker::First)),
];

/// Parses the value of `resizing` into a split-brain rule; `None` if the value is unknown. Also
/// reports an error if the cluster cannot be resized.
pub(crate) fn read(
    sink: &mut DiagnosticSink<'_>,
    word: &Spanned<String>,
    cluster: &Cluster,
) -> Option<Rule> {
    let rule = RULES.iter().find(|(name, _)| *name == word.get_ref()).map(|(_, rule)| *rule);
    if let Some(why) = resize_obstacle(cluster).or(rule.is_none().then_some("this is not a policy"))
    {
        sink.error(word, why)
            .help("remove the line: `kodo resize` writes it into a file of its own");
    }
    rule
}

/// Why `large` cannot be the larger of the two clusters in a resize; `None` if it can.
fn resize_obstacle(large: &Cluster) -> Option<&'static str> {
    if !large.volumes.is_empty() {
        Some("a cluster with volumes or synced directories cannot be resized while it runs")
    } else if large.split_brain != SplitBrain::Quorum || large.nodes.len() < 3 {
        Some("the larger cluster must have three nodes or more, and `split_brain = \"quorum\"`")
    } else if large.nodes.iter().any(|node| node.votes != 1) {
        Some("every node must have one vote")
    } else {
        None
    }
}

impl Cluster {
    /// The value of `resizing` for a change between this cluster and `small`, which has one node
    /// fewer. The value is the same in both directions.
    ///
    /// # Errors
    /// The reason why running nodes cannot make that change.
    pub fn resizing_with(&self, small: &Cluster) -> Result<&'static str, &'static str> {
        let [large, smaller] = [self, small].map(|cluster| cluster.engine(0));
        let common_nodes = large.nodes.len() - 1;
        // Not by name: that of a serial link depends on the number of nodes.
        let path = |path: &Path| {
            (
                path.kind,
                path.index,
                path.ends
                    .iter()
                    .map(|end| end.node)
                    .filter(|node| *node < common_nodes)
                    .collect::<Vec<_>>(),
            )
        };
        let requirements = [
            (
                large.nodes[..common_nodes] == smaller.nodes[..],
                "the files must have the same nodes in the same order, and one of them one more at the end",
            ),
            (self.resizing.or(small.resizing).is_none(), "neither file may have `resizing`"),
            (smaller.votes.iter().all(|votes| *votes == 1), "every node must have one vote"),
            (
                (&self.name, &self.keys, &self.ping, self.udp_port)
                    == (&small.name, &small.keys, &small.ping, small.udp_port),
                "the files must have the same `name`, keys, `ping` and `udp_port`",
            ),
            (
                self.paths.iter().map(path).eq(small.paths.iter().map(path)),
                "the files must have the same heartbeat paths: `kodo check` lists them",
            ),
            (
                large
                    .resources
                    .iter()
                    .map(|resource| &resource.name)
                    .eq(smaller.resources.iter().map(|resource| &resource.name))
                    && self
                        .groups
                        .iter()
                        .map(|group| &group.name)
                        .eq(small.groups.iter().map(|group| &group.name)),
                "the files must have the same resources and groups",
            ),
        ];
        let unmet = requirements.iter().find(|(is_met, _)| !*is_met).map(|(_, why)| *why);
        if let Some(why) = unmet.or(resize_obstacle(self)) {
            return Err(why);
        }
        RULES.iter().find(|(_, rule)| *rule == smaller.split_brain).map(|(name, _)| *name).ok_or(
            "a cluster that decides by a witness or by fencing cannot be resized while it runs",
        )
    }
}
