// The cells that describe a holder, a waiter or a past hold.

import { h } from "./dom.js";
import { counted, duration, number } from "./format.js";
import { badge, detail, lockLink, text } from "./widgets.js";

/** @import { Holder, Moment, Party } from "./types.js" */

/** The labels that clients set by themselves, and that `who` shows. */
const STANDARD_LABELS = ["host", "program", "user", "pid"];

/**
 * The best short name of a party.
 * @param {Party} party
 */
export function nameOf({ owner, metadata, key }) {
  return owner || metadata.host || (key ? `key ${key}` : "");
}

/** @param {Party} party */
export function who(party) {
  const { host, program, user, pid } = party.metadata;
  const name = nameOf(party);
  const facts = [
    host,
    program,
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
 * The labels that `who` leaves out.
 * @param {Party} party
 * @param {number} [countMax]
 */
export function labels({ metadata }, countMax = Infinity) {
  const all = Object.entries(metadata).filter(
    ([name]) => !STANDARD_LABELS.includes(name),
  );
  if (all.length === 0) return null;
  return h(
    "div",
    { class: "labels" },
    all
      .slice(0, countMax)
      .map(([name, value]) =>
        h("span", { class: "label" }, text(name), "=", text(value)),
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
 */
export function terms(party, name) {
  const others = party.names.filter((other) => other !== name);
  return [
    modeName(party),
    (party.limit ?? 0) > 1 &&
      detail(
        `${number(party.permits)} of ${counted(party.limit ?? 0, "permit")}`,
      ),
    others.length > 0 &&
      detail(
        "with ",
        others.flatMap((other) => [", ", lockLink(other)]).slice(1),
      ),
  ];
}

/** @param {Holder} holder */
export function state({ cooldown, done }) {
  if (cooldown)
    return badge(
      cooldown.why === "broken" ? "Broken" : "Expired",
      cooldown.why === "broken" ? "bad" : "warn",
    );
  return done ? badge("Done", "good") : badge("Held", "info");
}

/**
 * @param {Holder} holder
 * @param {Moment} moment
 */
export function timeLeft(holder, { ageMs }) {
  return [
    duration(holder.expires_in_ms - ageMs),
    holder.cooldown ? detail("cooldown") : holder.done && detail("kept"),
  ];
}
