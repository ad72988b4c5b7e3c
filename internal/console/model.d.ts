// The JSON of overview.go, which describes the fields. Empty lists are left out.

interface Overview {
  cluster: string;
  answeredBy: string;
  engine: string;
  keyGroups: number;
  replication: number;
  health: "healthy" | "degraded" | "unavailable" | "not initialized";
  problems?: Problem[];
  nodes?: ClusterNode[];
  groups?: Group[];
  states?: State[];
  checkpoints?: Checkpoint[];
  operations?: Operation[];
  jobs: Jobs;
  activity: Activity;
}

interface Jobs {
  rows?: Job[];
  total: number;
  partial?: boolean;
}

interface Job {
  keyspace: string;
  name: string;
  flinkId?: string;
  running: boolean;
  bytes: number;
  rowsPerSecond?: number;
  throttled?: number;
  refused?: number;
  progressMs: number;
  pointMs: number;
  backupPointMs: number;
  unreferencedMarks: number;
  overdueTimerMs: number;
  alerts?: string[];
}

interface Problem {
  critical: boolean;
  warning?: boolean;
  title: string;
  cause: string;
  remedy?: string;
  command?: string;
}

interface ClusterNode {
  id: string;
  address: string;
  zone: string;
  state: string;
  version: string;
  uptimeMs: number;
  unreachable?: string;
  notReady?: string;
  downMs?: number;
  diskFree?: number;
  diskSize?: number;
  memoryUsed?: number;
  memoryLimit?: number;
  certificateLeftMs?: number;
}

interface Group {
  name: string;
  lo: number;
  hi: number;
  leader: string;
  replicas: Replica[];
}

interface Replica {
  node: string;
  state: string;
  voter: boolean;
  votes: boolean;
  lag: number;
  bytes: number;
  damage?: string;
}

interface State {
  keyspace: string;
  name: string;
  kind: string;
  function?: string;
  ttlMs: number;
  eventTime: boolean;
  shards: number;
  bytes: number;
  bufferedBytes: number;
  accelerations?: Record<string, number>;
  census?: Census;
}

interface Census {
  shards: number;
  marks: number;
  branches: number;
  garbageBytes: number;
  oldestMs?: number;
  oldestLabel?: string;
}

interface Checkpoint {
  number: number;
  savepoint: boolean;
  cancelled?: boolean;
  phase: string;
  error?: string;
  startedMs: number;
  endedMs: number;
  newBytes: number;
  reusedBytes: number;
}

interface Operation {
  id: number;
  kind: string;
  subject: string;
  phase: string;
  running: boolean;
  error?: string;
  startedMs: number;
  copiedBytes: number;
  totalBytes: number;
}

interface Activity {
  intervalMs: number;
  groupsPerBin: number;
  points?: Point[];
  missing?: string[];
}

interface Point {
  ageMs: number;
  writes?: number[];
  reads?: number[];
  commit?: Latency;
  readWait?: Latency;
}

interface Latency {
  p50: number;
  p99: number;
}
