// The JSON of init/formats/api as far as the page reads it, and the types that its modules share.

declare namespace Api {
  interface Answers {
    overview: Overview;
    events: { events: Event[] };
    history: History;
    simulate: Prediction;
    move: Done;
    standby: Done;
    maintenance: Done;
    drain: Done;
  }
  interface Overview {
    status: Status;
    user: string;
    operator: boolean;
    addresses: Record<string, string[]>;
    members: Record<string, { kind: string; detail: string }>;
    candidates: Record<string, string[]>;
    reports: Record<string, Report>;
    failovers: Failover[];
  }
  interface Status {
    cluster: string;
    node: string;
    release: string;
    uptime_ms: number;
    file: string;
    health: string;
    concerns: string[];
    problems?: { reason: string; cause?: string | null; subject: string; severity: string }[];
    notes: string[];
    view: { epoch: number; members: string[] } | null;
    reachable: boolean;
    witness: { address: string; reachable: boolean } | null;
    bgp?: { peer: string; established: boolean; bfd: boolean }[];
    watchdog: { timeout_ms: number } | null;
    maintenance: boolean;
    nodes: Node[];
    groups: Group[];
    volumes: Volume[];
    balancers?: Balancer[];
    clock?: { time_ms: number; synchronized: boolean | null };
    certificate_days?: number;
    certificate_due?: boolean;
  }
  interface Node {
    name: string;
    role: string;
    standby: boolean;
    quarantined: boolean;
    quarantine_waived: boolean;
    health: string;
    silent_ms: number | null;
    placement: { reachable: boolean } | null;
    table?: { connections: number; complete: boolean };
    paths: { name: string; state: string }[];
  }
  interface Group {
    name: string;
    managed: boolean;
    clones: number | null;
    holder: string | null;
    nodes: string[];
    promotes: string | null;
    stuck_on: string | null;
    state: string;
    failures: number;
    placement: { planned: string[]; holders: string[]; banned: string[] } | null;
    members: Member[];
  }
  interface Member { name: string; state: string }
  interface Volume {
    name: string;
    kind: string;
    copy: string;
    size: number;
    frozen: boolean;
    stalled?: boolean;
    mounted: boolean;
    diverged: boolean;
    contested: boolean;
    differing: number;
    resync: { done: number } | null;
    problem: string | null;
    used_percent: number | null;
  }
  interface Balancer { name: string; proxy: boolean; address: string; method: string; servers: Server[] }
  interface Server { address: string; state: string; emergency: boolean; weight: number; connections: number; reason: string }
  interface Disk {
    serial: string;
    model: string;
    size: number;
    has_running_image: boolean;
    content: string;
    partitions: { name: string; content: string; volume: string | null }[];
    error: string | null;
    progress: number | null;
    health: object | null;
  }
  interface Report {
    disks?: Disk[];
    age_ms: number;
    uptime_ms: number;
    members: Record<string, string>;
    failures: Record<string, number>;
    volumes: Volume[];
    load: Sample | null;
  }
  interface Sample { time_ms: number; cpu: number; memory: number; network: number; disk: number }
  interface History { nodes: Record<string, Sample[]>; servers: Record<string, number[]> }
  interface Event { node: string; boot: string; seq: number; time_ms: number; level: string; kind: string; subject: string; peer: string; text: string }
  interface Failover { group: string; from: string; to: string; time_ms: number; duration_ms: number | null; events: Event[] }
  interface Prediction { refused: string | null; steps: { action: string; group: string; node: string; text: string }[] }
  interface Done { nodes: number; of: number; warning: string }
}

/** All that the page shows at one moment. */
interface Scene extends Api.Overview {
  events: Api.Event[];
  eventsFailed: boolean;
  history: Api.History;
  /** Time since the overview arrived. */
  ageMs: number;
  stale: boolean;
  /** The node's time of day in the overview. */
  nowMs: number;
}

/** What a button asks for. With `choose`, the dialog offers other nodes too. */
type Command =
  | { name: 'move'; group: string; node: string; choose?: boolean }
  | { name: 'standby'; node: string; on: boolean }
  | { name: 'maintenance'; on: boolean }
  | { name: 'drain'; server: string; on: boolean };

/** The answer to a command. */
interface Outcome { line: string; good: boolean; text: () => string; detail: string }
