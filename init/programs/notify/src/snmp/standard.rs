//! The objects that MRTG and Cacti graph: SNMPv2-MIB (RFC 3418), IF-MIB (RFC 2863),
//! HOST-RESOURCES-MIB (RFC 2790) and UCD-SNMP-MIB.

use async_snmp::{Oid, Value, oid};
use kodo_api::{Cpu, Machine, Status};
use kodo_settings::monitoring::Snmp;

use super::kodo_mib;
use super::objects::{Objects, counter, gauge, integer, string, ticks, truth};

const SYSTEM: &[u32] = &[1, 3, 6, 1, 2, 1, 1];
const INTERFACES: &[u32] = &[1, 3, 6, 1, 2, 1, 2];
const IF_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 2, 2, 1];
const IF_X_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 31, 1, 1, 1];
const HR_SYSTEM: &[u32] = &[1, 3, 6, 1, 2, 1, 25, 1];
const HR_STORAGE: &[u32] = &[1, 3, 6, 1, 2, 1, 25, 2];
const HR_STORAGE_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 25, 2, 3, 1];
const HR_PROCESSOR_ENTRY: &[u32] = &[1, 3, 6, 1, 2, 1, 25, 3, 3, 1];
const UCD_MEMORY: &[u32] = &[1, 3, 6, 1, 4, 1, 2021, 4];
const UCD_LOAD_ENTRY: &[u32] = &[1, 3, 6, 1, 4, 1, 2021, 10, 1];
const UCD_SYSTEM_STATS: &[u32] = &[1, 3, 6, 1, 4, 1, 2021, 11];

/// The indexes of the first volume and the first processor are those of Net-SNMP's agent.
const FIRST_VOLUME: u32 = 31;
const FIRST_PROCESSOR: u32 = 196_608;

/// Adds the `system` group and `hrSystemUptime`. The MIBs define the numbers of the columns.
pub(super) fn add_system(objects: &mut Objects, config: &Snmp, status: &Status) {
    const HOST_WITH_APPLICATIONS: i32 = 72;
    let Status { release, node, cluster, .. } = status;
    let uptime = Value::TimeTicks(ticks(status.uptime_ms));
    objects.add_scalars(
        SYSTEM,
        [
            (1, string(&format!("kodo {release} on Linux, node {node} of cluster {cluster}"))),
            (2, Value::ObjectIdentifier(Oid::from_slice(kodo_mib::ROOT))),
            (3, uptime.clone()),
            (4, string(&config.contact)),
            (5, string(node)),
            (6, string(&config.location)),
            (7, integer(HOST_WITH_APPLICATIONS)),
        ],
    );
    objects.add_scalars(HR_SYSTEM, [(1, uptime)]);
}

/// Adds a row of `ifTable` and `ifXTable` for each interface.
pub(super) fn add_interfaces(objects: &mut Objects, machine: &Machine) {
    const ETHERNET: i32 = 6;
    const LOOPBACK: i32 = 24;
    objects.add_scalars(INTERFACES, [(1, integer(machine.interfaces.len()))]);
    for interface in &machine.interfaces {
        let is_loopback = interface.name == "lo";
        let mac = if is_loopback { Vec::new() } else { interface.mac.to_vec() };
        objects.add_row(
            IF_ENTRY,
            &[interface.index],
            [
                (1, integer(interface.index)),
                (2, string(&interface.name)),
                (3, integer(if is_loopback { LOOPBACK } else { ETHERNET })),
                (4, integer(interface.mtu)),
                (5, gauge(u64::from(interface.speed_mbps) * 1_000_000)),
                (6, Value::OctetString(mac.into())),
                (7, truth(!interface.disabled)),
                (8, truth(interface.carrier)),
                (10, counter(interface.received.bytes)),
                (11, counter(interface.received.packets)),
                (13, counter(interface.received.dropped)),
                (14, counter(interface.received.errors)),
                (16, counter(interface.sent.bytes)),
                (17, counter(interface.sent.packets)),
                (19, counter(interface.sent.dropped)),
                (20, counter(interface.sent.errors)),
            ],
        );
        objects.add_row(
            IF_X_ENTRY,
            &[interface.index],
            [
                (1, string(&interface.name)),
                (6, Value::Counter64(interface.received.bytes)),
                (7, Value::Counter64(interface.received.packets)),
                (10, Value::Counter64(interface.sent.bytes)),
                (11, Value::Counter64(interface.sent.packets)),
                (15, gauge(interface.speed_mbps)),
                (17, truth(interface.physical)),
                (18, string(&interface.port)),
            ],
        );
    }
}

/// Adds the use of memory and volumes: `hrStorage`, and UCD's `memory` group.
pub(super) fn add_storage(objects: &mut Objects, machine: &Machine, status: &Status) {
    const OTHER: u32 = 1;
    const RAM: u32 = 2;
    const FIXED_DISK: u32 = 4;
    // Managers count the cache as free, and files in memory never are.
    let cached = machine.memory_cached.saturating_sub(machine.memory_shared);
    let kilobytes = |bytes: u64| integer(bytes / 1024);
    objects.add_scalars(HR_STORAGE, [(2, kilobytes(machine.memory_total))]);
    objects.add_scalars(
        UCD_MEMORY,
        [
            (3, integer(0)),
            (4, integer(0)),
            (5, kilobytes(machine.memory_total)),
            (6, kilobytes(machine.memory_free)),
            (11, kilobytes(machine.memory_free)),
            (13, kilobytes(machine.memory_shared)),
            (14, integer(0)),
            (15, kilobytes(cached)),
            (27, Value::Counter64(machine.memory_available / 1024)),
        ],
    );
    let mut row = |index: u32, kind, name: &str, size: u64, free: u64| {
        // The size must fit 31 bits.
        let unit = ((size >> 31) + 1).next_power_of_two().max(1024);
        objects.add_row(
            HR_STORAGE_ENTRY,
            &[index],
            [
                (1, integer(index)),
                (2, Value::ObjectIdentifier(oid!(1, 3, 6, 1, 2, 1, 25, 2, 1).child(kind))),
                (3, string(name)),
                (4, integer(unit)),
                (5, integer(size / unit)),
                (6, integer(size.saturating_sub(free) / unit)),
            ],
        );
    };
    row(1, RAM, "Physical memory", machine.memory_total, machine.memory_free);
    row(7, OTHER, "Cached memory", cached, 0);
    row(8, OTHER, "Shared memory", machine.memory_shared, 0);
    for (index, volume) in (FIRST_VOLUME..).zip(&status.volumes) {
        if let Some(free) = volume.free {
            row(index, FIXED_DISK, &volume.name, volume.size, free);
        }
    }
}

/// Adds the load averages and the processors' load since the sample `earlier`, or since the boot if
/// that is empty.
pub(super) fn add_load(objects: &mut Objects, machine: &Machine, earlier: &[Cpu]) {
    for ((index, minutes), load) in (1..).zip([1, 5, 15]).zip(machine.load) {
        objects.add_row(
            UCD_LOAD_ENTRY,
            &[index],
            [
                (1, integer(index)),
                (2, string(&format!("Load-{minutes}"))),
                (3, string(&format!("{}.{:02}", load / 100, load % 100))),
                (5, integer(load)),
            ],
        );
    }
    let earlier = earlier.iter().copied().chain(std::iter::repeat(Cpu::default()));
    for ((index, now), then) in (FIRST_PROCESSOR..).zip(&machine.cpus).zip(earlier) {
        let busy = (now.user + now.system).saturating_sub(then.user + then.system);
        let all = busy + now.idle.saturating_sub(then.idle);
        objects.add_row(
            HR_PROCESSOR_ENTRY,
            &[index],
            [(1, Value::ObjectIdentifier(oid!(0, 0))), (2, integer(busy * 100 / all.max(1)))],
        );
    }
    let sum = |part: fn(&Cpu) -> u64| counter(machine.cpus.iter().map(part).sum());
    objects.add_scalars(
        UCD_SYSTEM_STATS,
        [
            (50, sum(|cpu| cpu.user)),
            (51, counter(0)),
            (52, sum(|cpu| cpu.system)),
            (53, sum(|cpu| cpu.idle)),
        ],
    );
}
