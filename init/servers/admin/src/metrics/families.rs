//! The names, labels and descriptions of all metrics.

/// A metric family.
#[derive(Clone, Copy, Debug)]
pub struct Family {
    /// Its name after `kodo_`.
    pub name: &'static str,
    /// The labels that its series may have.
    pub labels: &'static [&'static str],
    /// Its description.
    pub help: &'static str,
}

macro_rules! families {
    ($($constant:ident $name:literal [$($label:ident)*] $help:literal,)*) => {
        $(pub(super) const $constant: Family =
            Family { name: $name, labels: &[$(stringify!($label)),*], help: $help };)*

        /// All families.
        pub const FAMILIES: &[Family] = &[$($constant),*];
    };
}

families! {
    PROBLEMS "problems" [reason subject node severity] "The number of current problems with these labels. The series exists only while they last.",
    INFO "info" [cluster node release] "The node that answers.",
    HEALTHY "healthy" [] "Whether the status has no problem.",
    MEMBER "member" [] "Whether this node is a member with quorum.",
    MAINTENANCE "maintenance" [] "Whether maintenance is on.",
    UPTIME_SECONDS "uptime_seconds" [] "Time since this node booted.",
    ALERTS_TOTAL "alerts_total" [] "Log lines of the level alert.",
    HEARTBEATS_REJECTED_TOTAL "heartbeats_rejected_total" [reason] "Heartbeats that were forged, replayed or damaged.",
    LEASE_MARGIN_SECONDS "lease_margin_seconds" [] "The least time left of this node's lease in the last five to ten minutes; 0 if it expired. Only on a node that held a group, and not with the split_brain modes accept and fence.",
    WITNESS_UP "witness_up" [] "Whether the witness answers.",
    CLOCK_SYNCHRONIZED "clock_synchronized" [] "Whether NTP servers confirmed the clock within an hour.",
    API_CERTIFICATE_EXPIRY_SECONDS "api_certificate_expiry_seconds" [] "Time until the API's certificate expires.",
    PEERING_UP "peering_up" [peer protocol] "Whether BGP or BFD with a router is up.",
    FILTER_DROPPED_PACKETS_TOTAL "filter_dropped_packets_total" [chain] "Packets that the packet filter has dropped.",
    ACME_CERTIFICATE_EXPIRY_TIMESTAMP_SECONDS "acme_certificate_expiry_timestamp_seconds" [proxy] "When a proxy's certificate expires; 0 without one.",
    ACME_FAILED_ORDERS "acme_failed_orders" [proxy] "Orders that have failed since the last success.",
    NODE_UP "node_up" [node] "Whether a node is a member.",
    NODE_STANDBY "node_standby" [node] "Whether a node is on standby or in quarantine.",
    PATH_UP "path_up" [node path] "Whether heartbeats pass a path to a node in both directions.",
    GROUP_RUNNING "group_running" [group node] "Whether all of a group runs on a node.",
    GROUP_FAILURES "group_failures" [group] "The failures of a group that count on this node.",
    FAILOVERS_TOTAL "failovers_total" [group] "Failovers of a group to this node.",
    FAILOVER_DURATION_SECONDS "failover_duration_seconds" [group] "The duration of a group's latest failover; 0 before the first.",
    VOLUME_SYNCED "volume_synced" [volume] "Whether the replica on this node is in sync with the other one.",
    VOLUME_USED_RATIO "volume_used_ratio" [volume] "The used part of a volume that is mounted on this node.",
    JOB_LAST_SUCCESS_TIMESTAMP_SECONDS "job_last_success_timestamp_seconds" [service name] "When the last successful run of a job or backup began; 0 before the first. Only on the node that runs it.",
    JOB_MAX_AGE_SECONDS "job_max_age_seconds" [service name] "The age of that run at which the job is overdue.",
    DISK_HEALTHY "disk_healthy" [serial] "Whether the SMART data of a disk shows no problem.",
    DISK_WEAR_RATIO "disk_wear_ratio" [serial] "The used part of an SSD's rated writes.",
    DISK_MEDIA_ERRORS "disk_media_errors" [serial] "The media errors and defective sectors that a disk reports.",
    SERVER_STATE "server_state" [balancer server state emergency] "The state of a real server, as this node checks it. Only an emergency server has the label emergency.",
    SERVER_WEIGHT "server_weight" [balancer server] "The weight of a real server.",
    SERVER_CONNECTIONS "server_connections" [balancer server] "The open connections of a real server that this node knows.",
    CONNECTION_TABLE_COMPLETE "connection_table_complete" [node] "Whether a node has the balancers' connection table.",
    LIMIT "limit" [limit service] "A limit that load can reach on this node.",
    LIMIT_USED "limit_used" [limit service] "How much of a limit is in use.",
    MEMBER_BUSY "member_busy" [group member] "Whether a member of a group is a service that is busy on this node.",
    CPU_SECONDS_TOTAL "cpu_seconds_total" [mode] "The time of all processors.",
    MEMORY_BYTES "memory_bytes" [] "This node's memory.",
    MEMORY_AVAILABLE_BYTES "memory_available_bytes" [] "Memory that programs could get.",
    DISK_BYTES_TOTAL "disk_bytes_total" [] "Bytes read from and written to disks.",
    NETWORK_BYTES_TOTAL "network_bytes_total" [interface direction] "Bytes that passed an interface.",
    NETWORK_ERRORS_TOTAL "network_errors_total" [interface direction] "Errors of an interface.",
}
