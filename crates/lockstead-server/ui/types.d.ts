// The parts of the API's responses that the page reads (see docs/api.md), and the shape of a view.

export interface Identity {
  key: string | null;
  allow: string[];
}

/** The fields that holders, waiters and past holds share. */
export interface Party {
  owner: string | null;
  key?: string | null;
  metadata: Record<string, string>;
  mode: string;
  names: string[];
  permits: number;
  limit: number | null;
}

export interface Holder extends Party {
  fence: number;
  acquired_at: string;
  expires_in_ms: number;
  cooldown: { why: string; reason: string | null } | null;
  done: boolean;
}

export interface Waiter extends Party {
  waiting_ms: number;
}

export interface PastHold extends Party {
  fence: number;
  acquired_at: string;
  ended_at: string;
  held_ms: number;
  why: string;
  reason: string | null;
  broken_by: string | null;
  result: string | null;
  exit_code: number | null;
}

export interface Lock {
  name: string;
  holders: Holder[];
  holder_count: number;
  permits_taken: number;
}

export interface LockDetails extends Lock {
  waiters: Waiter[];
}

export interface LockHistory {
  holds: PastHold[];
  has_more: boolean;
  since: string;
}

export interface Waiting {
  waiting: number;
  locks_waited_for: number;
  longest_wait_ms: number;
  locks: { name: string; waiting: number }[];
}

export interface Run {
  fence: number;
  started_at: string;
  duration_ms: number | null;
  host: string | null;
  result?: string;
}

export interface Job {
  name: string;
  schedule: string;
  zone: string;
  last_start: Run;
  last_success: Run | null;
  last_failure: Run | null;
  running: boolean;
  next_period: string | null;
  overdue_at: string | null;
  overdue: boolean;
  paused: { reason: string } | null;
}

export interface Member {
  id: number;
  role: string;
  api: string;
  version: string;
  reachable: boolean | null;
  lag: number | null;
}

export interface Cluster {
  cluster_id: string | null;
  node_id: number;
  leader: number | null;
  term: number;
  failures_tolerated: number;
  live_records: number;
  hold_off_ms: number;
  disk_bytes: number;
  members: Member[];
  unhealthy?: { id: number; reason: string; message: string }[];
  vitals: {
    id: number;
    round_trip_us: number | null;
    sync_us: number | null;
    clock_skew_ms: number | null;
  }[];
}

export interface Upgrade {
  level: number;
  level_max: number;
}

/** One page of a list in the order of names. */
export interface Page<T> {
  items: T[];
  next: string | null;
}

export type Child = Node | string | false | null | undefined | Child[];

/** The moment for which data is drawn. It stands still while the data is old. */
export interface Moment {
  /** The node's wall clock, in milliseconds since 1970. */
  now: number;
  /** How long ago the data came. */
  ageMs: number;
}

export interface View<T> {
  title: string;
  load(signal: AbortSignal): Promise<T>;
  render(data: T, moment: Moment): Child;
  /** For data that a node gives without a leader: whether it has none. */
  lacksLeader?(data: T): boolean;
}
