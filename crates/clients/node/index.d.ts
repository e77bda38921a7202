/// <reference lib="esnext.disposable" />

/**
 * All times are in milliseconds.
 *
 * An unknown option gives a process warning. `require("lockstead")` works too,
 * also in Jest, and fake timers don't affect a lock.
 */
export class Client {
  /**
   * Connects to nothing yet.
   *
   * @param endpoints the nodes, as in `http://10.0.0.1:7401,http://10.0.0.2:7401`;
   * they are all http or all https. A path, as in `http://proxy/locks`, goes
   * before that of every request. Default: LOCKSTEAD_ENDPOINTS of the
   * environment, or else `http://127.0.0.1:7401`
   */
  constructor(
    endpoints?: string | URL | readonly (string | URL)[],
    options?: ClientOptions,
  );

  /**
   * Runs `work` while holding the lock, and resolves to its result. `signal`
   * aborts if the lock is lost: stop then, because somebody else may get it.
   *
   * Rejects with a `NotHolderError` if the lock was lost and `work` ended
   * without an error all the same.
   *
   * With a `schedule`, the period is done if `work` returns, and the run has
   * failed if it throws. See `done` of `Lock`.
   *
   * With a `schedule` or a `keep`, only finished work counts. If `work` returns an
   * array, the promises in it are awaited. If it returns a function, a generator
   * or an iterator helper, it has failed, and you get a `TypeError`.
   */
  withLock<T>(name: string, work: Work<T>): Promise<T>;
  withLock<T>(name: string, options: WorkOptions, work: Work<T>): Promise<T>;

  /** Takes a lock and renews it until you release it. */
  lock(name: string, options?: LockOptions): Promise<Lock>;

  /**
   * `lock` for any one lock of a pool. You get the first that is free, or else
   * wait for whichever becomes free first. `lock.name` says which. A `limit`
   * applies to each of them, and a `HeldError` describes the first.
   *
   * @param pool 1 to 64 different names, in order of preference
   */
  lockAnyOf(pool: readonly string[], options?: PoolOptions): Promise<Lock>;

  /** `withLock` for any one lock of a pool: see `lockAnyOf`. */
  withLockAnyOf<T>(pool: readonly string[], work: Work<T>): Promise<T>;
  withLockAnyOf<T>(
    pool: readonly string[],
    options: PoolOptions,
    work: Work<T>,
  ): Promise<T>;

  /**
   * Takes a lock that you renew and release yourself, and resolves to its
   * token, which is a secret. With `also`, renewing or releasing `name` acts on
   * all the locks.
   */
  acquire(name: string, options?: AcquireOptions): Promise<string>;

  /**
   * Renews the lock if this owner holds it, takes it if it is free, and rejects
   * otherwise. Two programs with the same owner both get the lock. A lock that
   * the owner holds on other `Terms` is in the way like anybody else's.
   */
  acquireAs(
    name: string,
    owner: string,
    options?: { ttl?: number } & Terms,
  ): Promise<string>;

  /** Renews a lock, by its own TTL unless you give another one. */
  renew(name: string, token: string, options?: { ttl?: number }): Promise<void>;

  /** Frees the lock at once. Each `Lock` of this process with that token is lost. */
  release(name: string, token: string): Promise<void>;

  /** Says who holds a lock and who waits for it; `undefined` if it is free. */
  get(name: string): Promise<LockState | undefined>;

  /** The record of a scheduled job; `undefined` if there is none. */
  getJob(name: string): Promise<Job | undefined>;

  /**
   * Makes a scheduled job known before its first run, so that it becomes overdue
   * if it never runs. Resolves to when the next period begins. Call it as your
   * scheduler starts: it takes no lock, and is safe to repeat.
   *
   * @param schedule as in `LockOptions`, like `zone`
   * @param options.overdueAfter the job is overdue if a period has not succeeded
   * within this time. Default, also for 0: that of the nodes
   */
  declareJob(
    name: string,
    schedule: string,
    options?: { zone?: string; overdueAfter?: number; signal?: AbortSignal },
  ): Promise<Date>;

  /** The locks that are held and whose names begin with `prefix`. */
  list(prefix?: string): AsyncGenerator<HeldLock, void, undefined>;

  /** With `outages`, a watch also says when it reaches no node, and is back. */
  watch(
    name: string,
    options: WatchOptions & { outages: boolean | undefined },
  ): AsyncGenerator<WatchEvent | OutageEvent, void, undefined>;
  /**
   * The state of a lock, and then each change. A watch informs and may lag: only
   * holding the lock, or a fence, protects anything.
   *
   * It has a connection of its own, which closes when you leave the loop or
   * `signal` aborts. Events are read only as fast as you take them. An open watch
   * keeps the program running.
   *
   * If no node opens the stream within `timeout`, you get an `UnavailableError`.
   * Once one has, the watch reconnects and resumes by itself for ever. A
   * `RefusedError` ends it, as when the key was revoked.
   */
  watch(
    name: string,
    options?: WatchOptions,
  ): AsyncGenerator<WatchEvent, void, undefined>;

  /** `outages` is as in `watch`. */
  watchPrefix(
    prefix: string,
    options: WatchOptions & { outages: boolean | undefined },
  ): AsyncGenerator<WatchEvent | OutageEvent, void, undefined>;
  /**
   * `watch` for all locks whose names begin with `prefix`, which may be empty. If
   * they have more than 10,000 holds, you get a `RefusedError`.
   */
  watchPrefix(
    prefix: string,
    options?: WatchOptions,
  ): AsyncGenerator<WatchEvent, void, undefined>;

  /**
   * Breaks a lock whose holder doesn't release it. The holder can't renew it
   * any more, and nobody else gets it for `free_in_ms`, while the holder may
   * still count on it.
   *
   * @param fence the fence of the holder: a later one is not touched
   * @param reason for people; everyone who looks at the lock sees it
   * @param options.holderIsDead frees the lock at once. Only if you are sure
   * that its holder has stopped: else two programs hold the lock.
   */
  breakLock(
    name: string,
    fence: number,
    reason: string,
    options?: { holderIsDead?: boolean },
  ): Promise<{
    name: string;
    fence: number;
    free_in_ms: number;
    /** All locks that the holder took together, if the node says so. */
    names?: string[];
  }>;
}

export interface ClientOptions {
  /**
   * After its wait, a call tries for this long to get an answer. Default 10 s.
   * The last try may take up to 6 s more.
   */
  timeout?: number;
  /**
   * The API key that https nodes may want. Default: LOCKSTEAD_KEY of the
   * environment, or else the key in the file that LOCKSTEAD_KEY_FILE names.
   */
  key?: string;
  /**
   * A file with the API key, in place of `key`. It is read again when the key
   * is refused.
   */
  keyFile?: string | URL;
  /**
   * A PEM file with the certificates to trust, in place of those that Node.js
   * knows. Default: LOCKSTEAD_CA of the environment.
   */
  ca?: string | URL;
  /**
   * Default: nothing is logged, but a task that waits for itself and a node's
   * doubts about a schedule or a zone are process warnings.
   */
  logger?: Logger;
}

/** `console`, or a logger like it. It never gets a token or a key. */
export interface Logger {
  /** Gets each try that has failed or is slow. */
  debug(message: string): unknown;
  /**
   * Gets failing renewals, lost locks, interrupted watches, schedules that look
   * wrong, and tasks that wait for themselves.
   */
  warn(message: string): unknown;
}

/**
 * - `expired`: no renewal has succeeded in time
 * - `not_holder`: the lock was broken, or released by somebody else
 * - `wrong_cluster`: another cluster answers now, as after a restore
 */
export type LostReason = "expired" | "not_holder" | "wrong_cluster";

export type Work<T> = (lock: Lock, signal: AbortSignal) => T | PromiseLike<T>;

/** What to take. The default is one exclusive lock. */
export interface Terms {
  /**
   * Takes the lock beside any number of other shared holders, as readers do. Not
   * with `limit`, `permits` or `keep`.
   */
  shared?: boolean;
  /**
   * Makes the lock a semaphore: while you hold it, all holders together take at
   * most this many permits, 1 to 1,000,000. Not with `keep`.
   */
  limit?: number;
  /** How many permits of `limit` you take. Default 1. */
  permits?: number;
  /**
   * Up to 63 further locks. You get all of them or none, with one token and one
   * fence. The other options apply to each.
   */
  also?: readonly string[];
}

export interface AcquireOptions extends Terms {
  /** How long the lock lasts without a renewal: 100 ms to a day. Default 30 s. */
  ttl?: number;
  /** How long to wait while somebody else holds it. Default 0, at most `Infinity`. */
  wait?: number;
  /**
   * Gives up. This leaves neither a waiter nor a lock behind. Once you have the
   * lock, it has no effect.
   */
  signal?: AbortSignal;
}

export interface LockOptions extends AcquireOptions {
  /**
   * Makes the lock a job that succeeds once per period: a cron expression as in
   * crontab(5). A sixth field in front is the second. If the period has succeeded
   * already, you get an `AlreadyDoneError`. Not with `keep`, `unlessDone`, `owner`
   * or other `Terms`.
   */
  schedule?: string;
  /** The IANA time zone of `schedule`. Default: that of this host. */
  zone?: string;
  /** Picks the period: the latest one that has begun by then. Default: now. */
  at?: Date;
  /**
   * For work that is to be done once, and ends with `lock.keep()`: as soon as
   * somebody has done it, the wait is over and you get a `HeldError`. `withLock`
   * sets it if you give it `keep`.
   */
  unlessDone?: boolean;
  /**
   * As in `acquireAs`. This makes the lock re-entrant: it is released with the
   * last `Lock` of this process that has this owner and these `Terms`. Tasks that
   * share an owner don't exclude each other.
   */
  owner?: string;
  /** If the lock is lost, it stays taken for this much longer, up to a minute. */
  delay?: number;
  /**
   * Texts that others see beside the lock, of up to 256 bytes each. `host`,
   * `pid` and `program` are there unless you set them. If the `owner` holds the
   * lock already, they replace its labels, unless a `Lock` of this process has it.
   */
  labels?: Record<string, Label> | Map<string, Label>;
}

/** The options that go with a pool. */
export interface PoolOptions
  extends Omit<AcquireOptions, "also">, Pick<LockOptions, "delay" | "labels"> {}

export type Label = string | number | bigint | boolean;

export interface WorkOptions extends LockOptions {
  /**
   * For work that is to be done once in this time: if it succeeds, nobody else
   * gets the lock until then, and those who wait to do the same work get a
   * `HeldError` at once. See `keep` of `Lock`. If the cluster grants no lock for
   * so long, you get a `RefusedError` before the work starts.
   */
  keep?: number;
}

/**
 * A lock that renews itself. It doesn't keep the program running: if that ends
 * without a release, the lock ends with its TTL.
 *
 * Renewals need the event loop, so yield with `setImmediate` between long steps.
 * After `setTimeout`, Node.js may start the next step without reading its
 * sockets. Over https, the renewals of many locks need new connections, and steps
 * of over 2 s can stretch a TLS handshake beyond the 10 s that a node allows.
 *
 * A lock from a `Client` always has `names`, `done` and `fail`. They are optional
 * so that a mock can leave them out.
 */
export interface Lock extends AsyncDisposable {
  readonly name: string;
  /** All locks that were taken together: `name`, and then those of `also`. */
  readonly names?: readonly string[];
  /** With a `schedule`: when the period of this run began. */
  readonly period?: Date;
  /** With a `schedule`: when the next period begins. */
  readonly nextPeriod?: Date;
  /**
   * A number that rises with every grant. Send it with every write, and refuse a
   * write whose fence is lower than the highest one seen.
   */
  readonly fence: number;
  /** The secret that proves that the lock is yours. */
  readonly token: string;
  /** Whether the lock is surely yours at this moment. Once false, it stays so. */
  readonly held: boolean;
  /** For how long it surely is, if no renewal succeeds any more. */
  readonly validFor: number;
  /** Aborts when the lock is lost, not when you release it. */
  readonly signal: AbortSignal;
  /** Why the lock was lost; `null` while it is held, and after a good release. */
  readonly lostReason: LostReason | null;
  /**
   * Rejects with a `NotHolderError` if the lock was lost before. If another `Lock`
   * of its `owner` still holds, only this one ends.
   *
   * If no node answers, or the lock has expired, the client goes on trying in the
   * background. With an `owner`, or if a lock with a `delay` was lost, it leaves
   * the lock to its TTL.
   */
  release(): Promise<void>;
  /**
   * Instead of a release: nobody gets the lock until `length` has passed since
   * you got it.
   *
   * If this rejects, the work may be done again before: with a `NotHolderError`
   * if the lock was lost, an `UnavailableError` if no node answered, and a
   * `RefusedError` if the cluster grants no lock for so long. The lock is then
   * kept for as long as the cluster allows.
   *
   * Only an exclusive lock without a `schedule` can be kept. For any other you get
   * a `TypeError`, and still have to release it.
   */
  keep(length: number): Promise<void>;
  /**
   * Releases a lock with a `schedule`, and records that its period has succeeded.
   * A plain release records neither a success nor a failure.
   *
   * It tries for as long as the lock is valid. It rejects with a `NotHolderError`
   * if the lock was lost, or no node has confirmed the success: the job may run
   * again then. Without a `schedule` you get a `TypeError`.
   */
  done?(): Promise<void>;
  /**
   * Releases a lock with a `schedule`, and records a failure. Another machine may
   * then run the same period. Without a `schedule` you get a `TypeError`.
   */
  fail?(): Promise<void>;
}

/** A scheduled job, as the HTTP interface shows it. Times are RFC 3339, in UTC. */
export interface Job {
  name: string;
  /** The expression and the zone of the last start or declaration. */
  schedule: string;
  zone: string;
  /** The last period that succeeded. */
  done_period: string | null;
  /** Until the first run, its `result` is `declared`. */
  last_start: JobRun;
  last_success: JobRun | null;
  /** A lock that expired or was broken counts as a failure. */
  last_failure: JobRun | null;
  running: boolean;
  next_period: string | null;
  /** From when on it is overdue, unless it succeeds. */
  overdue_at: string | null;
  overdue: boolean;
  /** The job's own `overdueAfter`. A mock can leave this and `paused` out. */
  overdue_after_ms?: number | null;
  /** `by` is the name of an API key. */
  paused?: { reason: string; at: string; by: string | null } | null;
}

export interface JobRun {
  fence: number;
  period: string;
  started_at: string;
  /** `null` while it runs, and if it was released without a result. */
  duration_ms: number | null;
  host: string | null;
  /** In a `Job`, such as `done` or `timed_out`. Absent if the run has no result. */
  result?: string;
}

/**
 * What a holder takes, or a waiter asks for. A `Client` always sets these fields.
 * They are optional so that a mock can leave them out.
 */
export interface ShownTerms {
  /** All locks that it takes together, sorted. */
  names?: string[];
  /** How many permits it takes of each. */
  permits?: number;
  /** 1 if it is exclusive, `null` if there is no limit. */
  limit?: number | null;
}

/** A holder, as the HTTP interface shows it. */
export interface Holder extends ShownTerms {
  fence: number;
  owner: string | null;
  /** The name of the key that the lock was taken with. */
  key: string | null;
  /**
   * A semaphore is `shared`. A newer cluster may have more values, here and in
   * `cooldown.why`.
   */
  mode: "exclusive" | "shared";
  /** For people: RFC 3339, by the clock of the leader. */
  acquired_at: string;
  expires_in_ms: number;
  metadata: Record<string, string>;
  /** Why the holder has lost the lock, which stays taken for `expires_in_ms`. */
  cooldown: { why: "expired" | "broken"; reason: string | null } | null;
  /** Whether the work is done, and the lock only keeps others from doing it again. */
  done: boolean;
}

/** A `Client` always sets the optional fields. A mock can leave them out. */
export interface HeldLock {
  name: string;
  /** The oldest first: at most 100. */
  holders: Holder[];
  /** How many hold the lock, including those that `holders` leaves out. */
  holder_count?: number;
  /** The permits that all holders take together. */
  permits_taken?: number;
}

export interface LockState extends HeldLock {
  /** In the order in which they get the lock: at most the first 100. */
  waiters: Waiter[];
}

export interface Waiter extends ShownTerms {
  mode?: Holder["mode"];
  /** The pool, if it waits for one. `names` then has only this lock. */
  any_of?: string[];
  owner: string | null;
  waiting_ms: number;
  metadata: Record<string, string>;
}

export interface WatchOptions {
  /** Asks for `renewed` events too. */
  renewals?: boolean;
  /**
   * The `id` of the last event that you have handled in an earlier watch of the
   * same locks. The watch resumes after it if it can, and otherwise begins with
   * a `state`.
   */
  after?: string;
  /** Ends the watch at once. The loop throws the signal's reason. */
  signal?: AbortSignal;
}

/** Types of events that only a newer cluster knows are skipped. */
export type WatchEvent = StateEvent | ChangeEvent;

/** It replaces all that you knew, and may come again at any time. */
export interface StateEvent {
  type: "state";
  /** Opaque, for the option `after`. */
  id: string;
  /** Empty if the locks are free. */
  holds: Hold[];
}

export interface ChangeEvent {
  /**
   * - `held`: the lock was granted, or its owner has replaced the labels
   * - `renewed`: only with the option `renewals`
   * - `done`: the work is done, and the hold only keeps others from the lock
   * - `cooldown`: the holder has lost the lock, which stays taken for a while
   * - `ended`: the hold is gone
   */
  type: "held" | "renewed" | "done" | "cooldown" | "ended";
  /** Opaque, for the option `after`. */
  id: string;
  /** The whole hold as it is now. */
  hold: Hold;
}

/** Only a watch with the option `outages` has these. */
export interface OutageEvent {
  /**
   * - `disconnected`: every endpoint has been tried in vain since the stream
   *   ended, so what you know may be out of date. The watch goes on trying
   * - `reconnected`: a node answers again. What you have missed follows
   */
  type: "disconnected" | "reconnected";
  /** That of the last event, for the option `after`. */
  id: string;
  /** For `disconnected`: what was seen at each endpoint. */
  message?: string;
}

/**
 * One holder of one lock. `name` and `fence` identify it. A holder of several
 * locks has one hold for each.
 */
export interface Hold extends Holder {
  name: string;
  /** `null` unless the event is `ended`. A newer cluster may have more values. */
  why:
    "released" | "expired" | "given_back" | "broken" | "cooldown_over" | null;
}

/** What all errors of this package have in common. */
export class LocksteadError extends Error {
  /** For programs, as in the HTTP interface. */
  readonly code: string;
}

/** Somebody else holds the lock, or waits for it, and your wait is over. */
export class HeldError extends LocksteadError {
  /** The lock that is in the way. */
  readonly lockName: string;
  /** How many hold it, including those that `holders` leaves out. */
  readonly holderCount: number;
  /** The permits that all holders take together. */
  readonly permitsTaken: number;
  /** The oldest 100 at most. Empty if only waiters are in the way. */
  readonly holders: Holder[];
  /** When the last of them loses the lock, unless it renews it. */
  readonly expiresIn: number | undefined;
  /** With a `schedule`: the period that you asked for. */
  readonly period?: Date;
  /** With a `schedule`: the period that the holder runs, if it runs one. */
  readonly holderPeriod?: Date;
  /** Why an operator has paused the lock, if so. Nobody else gets it either. */
  readonly paused?: string;
}

/**
 * This period of a scheduled job, or a later one, has succeeded. Or the job is
 * paused: check `paused` first.
 */
export class AlreadyDoneError extends HeldError {
  /** Why the job is paused, if it is. `lastSuccess` and `lateBy` are `undefined` then. */
  readonly paused?: string;
  readonly period: Date;
  /** When the period after `period` begins. */
  readonly nextPeriod: Date;
  /** Who ran the job, and when. */
  readonly lastSuccess: JobRun;
  /** How far `at` was into `period`. */
  readonly lateBy: number;
  /** The expression that the job last ran with, if it is not yours. */
  readonly otherSchedule: string | undefined;
}

/** The lock isn't yours any more, or never was. */
export class NotHolderError extends LocksteadError {}

/** The request is wrong, or the cluster grants nothing: the message says why. */
export class RefusedError extends LocksteadError {}

/** No node could answer in time: the message says what each of them did. */
export class UnavailableError extends LocksteadError {}
