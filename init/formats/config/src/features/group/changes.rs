//! Differences between groups, and between the rules for them.

use std::collections::BTreeSet;

use kodo_engine::config::{Affinity, Failback};
use kodo_settings::time::ExactDuration;

use crate::cluster::{Cluster, Group, LocationScore, Member, Order};
use crate::shared::changes::{
    ChangeCost, ChangeList, NamedTable, Place, Row, comma_list, duration_text, keyword, or_none,
};
use crate::shared::words::and;

/// Adds the differences in the groups, their order, and the rules between them to `list`.
pub(crate) fn compare(list: &mut ChangeList, both @ [old, new]: [&Cluster; 2]) {
    list.named("group", &GroupInFile::all(old), &GroupInFile::all(new));
    let order = both.map(|file| file.groups.iter().map(|group| &group.name).collect::<Vec<_>>());
    let [old_names, new_names] = order.each_ref().map(BTreeSet::from_iter);
    if old_names == new_names {
        let rows =
            order.map(|names| vec![("order in the file", ChangeCost::Nothing, comma_list(names))]);
        list.rows("groups", rows);
    }
    compare_constraints(list, old, new);
}

/// A group with its file. The group refers to nodes, members and groups by position in that file.
struct GroupInFile<'c> {
    file: &'c Cluster,
    group: &'c Group,
}

impl<'c> GroupInFile<'c> {
    /// Pairs each group with the file that it is in.
    fn all(file: &'c Cluster) -> Vec<Self> {
        let groups = file.groups.iter();
        groups.map(|group| Self { file, group }).collect()
    }

    /// The names of its members, without the VIPs that the other file lacks altogether. Those come
    /// and go while the group runs.
    fn shared_members(&self, other: &Self) -> impl Iterator<Item = &'c str> {
        let file = self.file;
        let other = other.file;
        let shared = move |member: &&Member| match member {
            Member::Vip(at) => other
                .vips
                .iter()
                .any(|vip| vip.name == file.vips[*at].name || vip.overlaps(&file.vips[*at])),
            Member::Service(_) | Member::Volume(_) => true,
        };
        self.group.members.iter().filter(shared).map(|member| file.member_name(*member))
    }
}

impl NamedTable for GroupInFile<'_> {
    fn name(&self) -> &str {
        &self.group.name
    }

    fn summary(&self) -> String {
        let members = self.group.members.iter();
        comma_list(members.map(|member| self.file.member_name(*member)))
    }

    fn rows(&self, old: Option<&Self>) -> Vec<Row> {
        let Group {
            name: _,
            guarded,
            members: _,
            prefer,
            locations,
            priority,
            weight,
            clones,
            promotes,
            stickiness,
            failback,
            migration_threshold,
            failure_timeout,
            health,
            start_failure_is_fatal,
            retry_when_down,
            requires_services,
            optional_clone: _,
            on_stop_failure,
        } = self.group;
        let node = |at: usize| &self.file.nodes[at].name;
        let locations = locations.iter().map(|location| match location.worth {
            LocationScore::Never => format!("{} never", node(location.node)),
            LocationScore::Score(score) => format!("{} {score}", node(location.node)),
        });
        let failback = match failback {
            Failback::Auto => "auto".to_owned(),
            Failback::Manual => "manual".to_owned(),
            Failback::Delayed(delay) => format!("delayed by {}", ExactDuration(*delay)),
        };
        let promotes = promotes.map(|at| &self.file.groups[at].name);
        let live = ChangeCost::Nothing;
        let restart = ChangeCost::Restart;
        let keeps_running =
            old.is_some_and(|old| self.shared_members(old).eq(old.shared_members(self)));
        vec![
            ("members", if keeps_running { live } else { restart }, self.summary()),
            ("guarded", restart, guarded.to_string()),
            ("clones", restart, or_none(clones)),
            ("promotes", restart, or_none(&promotes)),
            ("requires_services", restart, requires_services.to_string()),
            ("prefer", live, comma_list(prefer.iter().map(|at| node(*at)))),
            ("location scores", live, comma_list(locations)),
            ("priority", live, priority.to_string()),
            ("weight", live, weight.to_string()),
            ("stickiness", live, stickiness.to_string()),
            ("failback", live, failback),
            ("migration_threshold", live, migration_threshold.to_string()),
            ("failure_timeout", live, duration_text(*failure_timeout)),
            ("health", live, keyword(*health)),
            ("start_failure_is_fatal", live, start_failure_is_fatal.to_string()),
            ("retry_when_down", live, retry_when_down.to_string()),
            ("on_stop_failure", live, keyword(*on_stop_failure)),
        ]
    }
}

/// Adds the colocations and orders that were added, removed or changed to `list`.
fn compare_constraints(list: &mut ChangeList, old: &Cluster, new: &Cluster) {
    for [was, becomes] in [[old, new].map(describe_colocations), [old, new].map(describe_orders)] {
        let find = |rules: &[(Place, String)], place: &Place| {
            let found = rules.iter().find(|(known, _)| known == place);
            found.map(|(_, word)| word.clone())
        };
        let fresh = becomes.iter().filter(|(place, _)| find(&was, place).is_none());
        for (place, _) in was.iter().chain(fresh) {
            list.push(place.clone(), find(&was, place), find(&becomes, place), ChangeCost::Nothing);
        }
    }
}

fn describe_colocations(file: &Cluster) -> Vec<(Place, String)> {
    let name = |at: usize| file.groups[at].name.as_str();
    let pairs = file.colocations.iter().map(|pair| {
        let affinity = match pair.affinity {
            Affinity::Must => "must".to_owned(),
            Affinity::Never => "never".to_owned(),
            Affinity::Score(score) => score.to_string(),
        };
        (
            Place::named("colocation", &format!("{} with {}", name(pair.group), name(pair.with))),
            affinity,
        )
    });
    pairs.collect()
}

fn describe_orders(file: &Cluster) -> Vec<(Place, String)> {
    let name = |at: usize| file.groups[at].name.as_str();
    let orders = file.orders.iter().map(|Order { first, then, must }| {
        let kind = if *must { "must" } else { "should" };
        let both = and(&[name(*first), name(*then)]);
        (Place::named("order", &both).key(format!("{} first", name(*first))), kind.to_owned())
    });
    orders.collect()
}
