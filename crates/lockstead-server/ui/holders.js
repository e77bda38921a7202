// The cells that describe a holder, a waiter or a past hold.

import { h } from "./dom.js";
import { ending } from "./endings.js";
import { counted, duration, number } from "./format.js";
import { linkedText, text } from "./text.js";
import { badge, detail, lockLink } from "./widgets.js";

/** @import { Client, Holder, Link, Moment, Party, PastHold } from "./types.js" */

/** The labels that clients set by themselves, and that `who` shows. */
const STANDARD_LABELS = ["host", "program", "program_script", "user", "pid"];
/** The node keeps what another protocol needs in labels with this prefix. */
const INTERNAL_PREFIX = "lockstead.";
/** The labels that clients set for the node, and not for people. With another value, such a label is a user's own. */
const MARKS = /^(standby=true|exec=[\d: ]+)$/;
/** @type {Record<string, string | undefined>} */
const PROTOCOLS = { redis: "Redis client", terraform: "Terraform" };

/**
 * The best short name of a party.
 * @param {Client} party
 */
export function nameOf({ owner, metadata, key, via }) {
  const protocol = PROTOCOLS[via ?? ""] ?? "";
  return owner || metadata.host || (key ? `key ${key}` : protocol);
}

/**
 * The program of a party, with its script if it is an interpreter: `python3 backup.py`.
 * @param {Client} party
 */
export function programOf({ metadata }) {
  return [metadata.program, metadata.program_script].filter(Boolean).join(" ");
}

/**
 * Whether a waiter only waits to take over. The label stays on its hold, and then describes the wait before it.
 * @param {Party} party
 */
export function isStandby({ metadata }) {
  return metadata.standby === "true";
}

/** @param {Client} party */
export function who(party) {
  const { host, user, pid, client } = party.metadata;
  const protocol = PROTOCOLS[party.via ?? ""];
  const name = nameOf(party);
  const facts = [
    host,
    party.via === "redis" && client ? `${protocol} ${client}` : protocol,
    programOf(party),
    user && `user ${user}`,
    pid && `pid ${pid}`,
    party.key && `key ${party.key}`,
  ];
  const parts = facts
    .flatMap((fact) => (fact && fact !== name ? [" · ", text(fact)] : []))
    .slice(1);
  return [
    name ? text(name) : h("span", { class: "muted" }, "Unnamed"),
    parts.length > 0 && detail(parts),
  ];
}

/**
 * The labels that `who` leaves out, without the node's own.
 * @param {Client} party
 * @param {number} [countMax]
 */
export function labels(party, countMax = Infinity) {
  const isNoise = (/** @type {string} */ name) =>
    Boolean(party.via) && name.startsWith(INTERNAL_PREFIX);
  const own = otherLabels(party).filter(([name]) => !isNoise(name));
  return labelList(own, countMax);
}

/**
 * All labels that `who` leaves out. The node's own have Terraform's lock ID, or the value of a Redis key.
 * @param {Party} party
 */
export function allLabels(party) {
  return labelList(otherLabels(party), Infinity);
}

/** @param {Client} party */
function otherLabels({ metadata, via }) {
  const shown = [...STANDARD_LABELS, ...(via === "redis" ? ["client"] : [])];
  return Object.entries(metadata).filter(
    ([name, value]) => !shown.includes(name) && !MARKS.test(`${name}=${value}`),
  );
}

/**
 * @param {[string, string][]} all
 * @param {number} countMax
 */
function labelList(all, countMax) {
  if (all.length === 0) return null;
  return h(
    "div",
    { class: "labels" },
    all
      .slice(0, countMax)
      .map(([name, value]) =>
        h("span", { class: "label" }, text(name), "=", linkedText(value)),
      ),
    all.length > countMax &&
      detail(`and ${number(all.length - countMax)} more`),
  );
}

/** @param {Party} party */
export function modeName({ mode, limit }) {
  if (limit !== null && limit > 1) return "Semaphore";
  return mode === "shared" ? "Shared" : "Exclusive";
}

/**
 * The mode of a party, its permits, and the other locks that it takes in the same step.
 * @param {Party} party
 * @param {string} name The lock that is shown.
 * @param {string[]} [pool] The locks of a waiter that needs only one of them.
 */
export function terms(party, name, pool) {
  const others = (pool ?? party.names).filter((other) => other !== name);
  return [
    modeName(party),
    (party.limit ?? 0) > 1 &&
      detail(
        `${number(party.permits)} of ${counted(party.limit ?? 0, "permit")}`,
      ),
    others.length > 0 &&
      detail(
        pool ? "or else " : "with ",
        others.flatMap((other) => [", ", lockLink(other)]).slice(1),
      ),
  ];
}

/** @param {Holder} holder */
export function state({ cooldown, done, released }) {
  if (cooldown)
    return badge(
      cooldown.why === "broken" ? "Broken" : "Expired",
      cooldown.why === "broken" ? "bad" : "warn",
    );
  if (released)
    return [badge("Released", "info"), detail("held until its steps end")];
  return done ? badge("Done", "good") : badge("Held", "info");
}

/**
 * @param {Holder} holder
 * @param {Moment} moment
 * @param {Link[] | null} chain What blocks the lock's waiters, or null if it has none but standbys.
 */
export function timeLeft(holder, { ageMs }, chain) {
  const left = duration(holder.expires_in_ms - ageMs);
  if (holder.cooldown) return [left, detail("cooldown")];
  if (holder.done) return [left, detail("kept")];
  // A countdown would promise an end that doesn't come.
  const isStuck =
    chain?.some((link) => link.possible_deadlock && link.certain) &&
    chain.some((link) => link.fence === holder.fence);
  if (isStuck)
    return [
      h("strong", { class: "error" }, "No end"),
      detail("while it renews"),
    ];
  return [left, chain && detail("unless renewed")];
}

/**
 * How a hold ended.
 * @param {PastHold} hold
 * @param {string} [why]
 */
export function outcome(hold, why = hold.result ?? hold.why) {
  return [
    ending(why),
    hold.exit_code !== null && detail(`exit code ${hold.exit_code}`),
    hold.broken_by && detail("by ", text(hold.broken_by)),
    hold.reason && detail(text(hold.reason)),
    hold.holder_is_dead && detail("freed at once: holder declared dead"),
  ];
}
