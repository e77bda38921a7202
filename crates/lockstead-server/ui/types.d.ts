// The parts of the API's responses that the page reads (see docs/api.md), and the shape of a view.

export interface Identity {
  key: string | null;
  allow: string[];
  cluster_name: string | null;
}

/** The fields that say who a client is. */
export interface Client {
  owner: string | null;
  key?: string | null;
  via?: string | null;
  metadata: Record<string, string>;
}

/** The fields that holders, waiters and past holds share. */
export interface Party extends Client {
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
  /** The hold lasts only for its running steps. */
  released?: boolean;
}

export interface Waiter extends Party {
  waiting_ms: number;
  any_of?: string[];
}

export interface PastHold extends Party {
  name: string;
  period: string | null;
  fence: number;
  acquired_at: string;
  ended_at: string;
  held_ms: number;
  waited_ms: number;
  why: string;
  reason: string | null;
  broken_by: string | null;
  /** The break freed the lock at once. */
  holder_is_dead: boolean;
  result: string | null;
  exit_code: number | null;
}

export interface Pause {
  reason: string;
  at: string;
  by: string | null;
  until?: string;
}

export interface Notes {
  paused?: Pause;
  sequence?: {
    number: number;
    fence: number;
    acquired_at: string;
    key: string | null;
    metadata: Record<string, string>;
  };
}

export interface Lock extends Notes {
  name: string;
  holders: Holder[];
  holder_count: number;
  permits_taken: number;
}

/** A holder, or without a fence an earlier waiter, that blocks a wait for `name`. It waits at the next link. */
export interface Link extends Client {
  /** Null if the key may not read it. */
  name: string | null;
  waiting_ms: number;
  fence: number | null;
  held_ms: number | null;
  possible_deadlock: boolean;
  /** No guess leads to this link. In a cycle: the cycle is a fact. */
  certain: boolean;
  /** Only if the blocker's program no longer uses the hold. */
  state?: string;
  /** The paused lock at which the chain ends. */
  waits_for_paused?: string;
}

export interface LockDetails extends Lock {
  waiters: Waiter[];
  /** Empty unless it says more than the holders do. */
  chain: Link[];
}

export interface LockHistory {
  holds: PastHold[];
  has_more: boolean;
  since: string;
  next: string | null;
}

export interface Queue {
  name: string;
  waiting: number;
  standbys: number;
  longest_wait_ms: number;
  chain: Link[];
  paused?: Pause;
}

export interface Waiting {
  waiting: number;
  standbys: number;
  possible_deadlocks: number;
  locks_waited_for: number;
  longest_wait_ms: number;
  locks: Queue[];
  /** When the page got this, by the node's wall clock. */
  time: number;
}

export interface TopRow {
  name: string;
  waited_ms: number;
  held_ms: number;
  holds: number;
  refusals: number;
  expiries: number;
}

export interface Top {
  since: string;
  approximate: boolean;
  locks: TopRow[];
  prefixes: TopRow[];
  /** When the page got this, by the node's wall clock. */
  time: number;
}

/** A lock that is waited for, as it was at `time`. */
export interface Contended {
  queue: Queue;
  lock: Lock;
  time: number;
}

/** A part that could not be loaded is null. */
export interface Totals {
  waiting: Waiting | null;
  /** Only for a key that reads everything. */
  cluster?: Cluster | null;
}

export interface Run {
  fence: number;
  period: string;
  started_at: string;
  duration_ms: number | null;
  host: string | null;
  result?: string;
  exit_code?: number | null;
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
  overdue_after_ms: number | null;
  schedule_error?: string;
  failed: boolean;
  paused: Pause | null;
  lock_paused: Pause | null;
}

/** The fields of a job that mean trouble. Several can be set at once. */
export type JobProblem = "overdue" | "failed" | "lock_paused";
export type JobFilter = JobProblem | "running" | "paused" | "ok";

/** The number of jobs in each filter, and the first few with each problem. */
export interface JobTrouble {
  counts: Record<JobFilter | "all" | "overdue_or_failed", number>;
  first: Record<JobProblem, Job[]>;
}

/** A row of periods in which no run has started. `first` and `last` are starts of periods. */
export interface Gap {
  first: string;
  last: string;
  /** Null if the node has stopped counting. */
  count: number | null;
}

export interface Missed {
  since: string;
  gaps: Gap[];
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
  founders: number;
  disk_bytes: number;
  members: Member[];
  other_clusters?: Record<string, string>;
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

/** A page as it was loaded, perhaps by a search. */
export interface Listing<T> extends Page<T> {
  /** The search stopped before it had filled the page or reached the end. */
  isCut: boolean;
  /** How often the search had to go on with another request. */
  steps: number;
  /** When it was loaded, by the node's wall clock. */
  time: number;
}

/** The search, the filters and the page of a list, as in its URL. Each is empty if it is not set. */
export type Place = {
  q: string;
  prefix: string;
  state: string;
  label: string;
  after: string;
};

export type Child = Node | string | false | null | undefined | Child[];

/** The moment for which data is drawn. It stands still while the data is old. */
export interface Moment {
  /** The node's wall clock, in milliseconds since 1970. */
  now: number;
  /** How long ago the data came. */
  ageMs: number;
  /** The last load succeeded, with a quorum. Only then may a view say that all is well. */
  isCurrent: boolean;
  /** The data is the node's own copy, read without a quorum. */
  isStale: boolean;
}

export interface View<T> {
  title: string;
  load(signal: AbortSignal): Promise<T>;
  render(data: T, moment: Moment): Child;
  /** The time between two loads. The default is a second. */
  intervalMs?: number;
}
