//! The agent's objects: a sorted table that is made from the API's answers when a manager asks.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

use async_snmp::{
    BoxFuture, GetNextResult, GetResult, HandlerError, HandlerResult, MibHandler, Oid,
    RequestContext, Value, VarBind,
};
use kodo_api::{Cpu, Machine, Overview};
use kodo_settings::monitoring::Snmp;
use tokio::sync::Mutex;

use super::{kodo_mib, linux_ha, standard};
use crate::api::Api;
use crate::{limits, text};

/// The values of all objects, sorted by OID.
#[derive(Default)]
pub(super) struct Objects(BTreeMap<Oid, Value>);

impl Objects {
    /// Adds a row of the table whose entry is `entry`, from columns' numbers and values.
    pub(super) fn add_row<const N: usize>(
        &mut self,
        entry: &[u32],
        index: &[u32],
        cells: [(u32, Value); N],
    ) {
        for (column, value) in cells {
            self.0.insert([entry, &[column], index].concat().into(), value);
        }
    }

    /// Adds the scalar objects of a group, from their numbers and values.
    pub(super) fn add_scalars<const N: usize>(&mut self, group: &[u32], cells: [(u32, Value); N]) {
        self.add_row(group, &[0], cells);
    }
}

/// A DisplayString: one line, cut to the maximum length.
pub(super) fn string(text: &str) -> Value {
    Value::OctetString(text::cut(&text::line(text), limits::SNMP_STRING).to_owned().into())
}

/// An INTEGER, which saturates at its maximum.
pub(super) fn integer(number: impl TryInto<i32>) -> Value {
    Value::Integer(number.try_into().unwrap_or(i32::MAX))
}

/// A Gauge32, which saturates at its maximum.
pub(super) fn gauge(number: impl TryInto<u32>) -> Value {
    Value::Gauge32(number.try_into().unwrap_or(u32::MAX))
}

/// A Counter32, which wraps around.
pub(super) fn counter(number: u64) -> Value {
    Value::Counter32(low_bits(number))
}

/// A TruthValue (RFC 2579).
pub(super) fn truth(value: bool) -> Value {
    Value::Integer(if value { 1 } else { 2 })
}

/// Milliseconds as TimeTicks.
pub(super) fn ticks(ms: u64) -> u32 {
    low_bits(ms / 10)
}

fn low_bits(number: u64) -> u32 {
    (number & 0xffff_ffff) as u32
}

/// Answers SNMP requests from objects that are refreshed from the API when they are too old.
pub(super) struct ObjectCache {
    config: Snmp,
    api: Api,
    state: Mutex<CacheState>,
}

#[derive(Default)]
struct CacheState {
    /// `None` inside: the API did not answer then.
    fetched: Option<(Instant, Option<Arc<Objects>>)>,
    /// The two newest samples of the processors, a load period apart. The older one is first.
    samples: [Vec<Cpu>; 2],
    sampled_at: Option<Instant>,
}

impl ObjectCache {
    pub(super) fn new(config: &Snmp, api: &Api) -> ObjectCache {
        ObjectCache { config: config.clone(), api: api.clone(), state: Mutex::default() }
    }

    /// Returns the current objects. Fails, and returns no old values, if the API does not answer.
    async fn objects(&self) -> HandlerResult<Arc<Objects>> {
        let mut state = self.state.lock().await;
        if state.fetched.as_ref().is_none_or(|(at, _)| at.elapsed() > limits::SNMP_CACHE) {
            let api = self.api.clone();
            let fetch = move || Some((api.get(kodo_api::OVERVIEW)?, api.get(kodo_api::MACHINE)?));
            let answers = tokio::task::spawn_blocking(fetch).await.ok().flatten();
            let objects = answers.map(|(answer, machine)| {
                Arc::new(self.build_objects(&mut state, &answer, &machine))
            });
            state.fetched = Some((Instant::now(), objects));
        }
        let objects = state.fetched.as_ref().and_then(|(_, objects)| objects.clone());
        objects.ok_or_else(|| HandlerError::new("the node's API does not answer"))
    }

    /// Builds the objects of all MIBs, and samples the processors if that is due.
    fn build_objects(
        &self,
        state: &mut CacheState,
        overview: &Overview,
        machine: &Machine,
    ) -> Objects {
        if state.sampled_at.is_none_or(|at| at.elapsed() >= limits::LOAD_PERIOD) {
            state.samples = [std::mem::take(&mut state.samples[1]), machine.cpus.clone()];
            state.sampled_at = Some(Instant::now());
        }
        let mut objects = Objects::default();
        standard::add_system(&mut objects, &self.config, &overview.status);
        standard::add_interfaces(&mut objects, machine);
        standard::add_storage(&mut objects, machine, &overview.status);
        standard::add_load(&mut objects, machine, &state.samples[0]);
        linux_ha::add_tables(&mut objects, overview);
        kodo_mib::add_tables(&mut objects, overview);
        objects
    }
}

impl MibHandler for ObjectCache {
    fn get<'a>(
        &'a self,
        _: &'a RequestContext,
        oid: &'a Oid,
    ) -> BoxFuture<'a, HandlerResult<GetResult>> {
        Box::pin(async move {
            let value = self.objects().await?.0.get(oid).cloned();
            Ok(value.map_or(GetResult::NoSuchObject, GetResult::Value))
        })
    }

    fn get_next<'a>(
        &'a self,
        _: &'a RequestContext,
        oid: &'a Oid,
    ) -> BoxFuture<'a, HandlerResult<GetNextResult>> {
        Box::pin(async move {
            let objects = self.objects().await?;
            let next = objects.0.range((Bound::Excluded(oid), Bound::Unbounded)).next();
            let next = next.map(|(oid, value)| VarBind::new(oid.clone(), value.clone()));
            Ok(next.map_or(GetNextResult::EndOfMibView, GetNextResult::Value))
        })
    }
}
