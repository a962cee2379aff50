//! Routed VIPs: which of them this node announces.

use kodo_engine::Now;
use kodo_resource::vip::Vip;

use crate::io::VipIndex;
use crate::node::Node;

impl Node {
    pub(crate) fn is_routed(&self, vip: VipIndex) -> bool {
        self.config.netstack.vips.get(vip).is_some_and(|it| it.routed)
    }

    /// Whether several nodes announce it at once.
    pub(crate) fn is_anycast(&self, vip: VipIndex) -> bool {
        self.is_routed(vip)
            && !self.config.engine.resources[self.vip_resource(vip).index()]
                .exclusivity
                .is_exclusive()
    }

    /// All routed VIPs.
    pub fn routed_vips(&self) -> impl Iterator<Item = VipIndex> {
        self.config.netstack.vips.iter().filter(|it| it.1.routed).map(|it| it.0)
    }

    /// Those that are up here, each with the epoch of its group.
    pub fn routes(&self) -> impl Iterator<Item = (VipIndex, u64)> {
        self.routed_vips().filter(|vip| self.vips[usize::from(vip.0)] == Vip::Up).map(|vip| {
            let group = self.group_of(self.vip_resource(vip)).filter(|_| !self.is_anycast(vip));
            (vip, group.map_or(0, |it| self.engine.claim(it).tenure))
        })
    }

    /// When the other nodes would declare this one dead, if it stopped now.
    #[must_use]
    pub fn dead_at(&self) -> Now {
        self.now + self.config.engine.timing.deadtime
    }

    /// Takes the news whether routers listen to this node. Otherwise clients do not reach it.
    pub fn peered(&mut self, now: Now, yes: bool) {
        self.now = now;
        self.engine.handle_peering(now, yes);
    }
}
