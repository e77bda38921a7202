// Chains of waits: who blocks a waiter, who blocks that one in turn, and the cycles that are possible deadlocks.

import { h } from "./dom.js";
import { counted, duration } from "./format.js";
import { nameOf, who } from "./holders.js";
import { text } from "./text.js";
import {
  badge,
  detail,
  lockLink,
  none,
  notice,
  section,
  table,
} from "./widgets.js";

/** @import { Child, Client, Link, LockDetails, Moment, Waiting } from "./types.js" */

/** The API cuts a chain at this length. */
const LINKS_MAX = 32;
const HIDDEN_LOCK = "a lock that your key can't see";

/**
 * Whether the chain's own lock is part of a possible deadlock.
 * @param {Link[]} chain
 */
export function isCycle(chain) {
  return chain.length > 0 && chain[0].possible_deadlock;
}

/**
 * Each cycle once. Every lock of a cycle has it as its chain, as far as the key may read it.
 * @param {Waiting} waiting
 */
export function cyclesOf({ locks }) {
  const chains = locks.map(({ chain }) => chain).filter(isCycle);
  const seen = new Set();
  return chains
    .sort((a, b) => b.length - a.length)
    .filter((chain) => {
      const ids = chain
        .filter(({ name }) => name !== null)
        .map(({ name, fence }) => `${fence} ${name}`);
      const isNew = !ids.some((id) => seen.has(id));
      for (const id of ids) seen.add(id);
      return isNew;
    });
}

export function deadlockBadge() {
  return badge("Possible deadlock", "bad");
}

/**
 * A line for each program of a cycle: what it holds, and what it waits for.
 * @param {Link[]} cycle
 * @param {number} linesMax
 */
export function cycleLines(cycle, linesMax) {
  const steps = stepsOf(cycle);
  return [
    steps
      .slice(0, linesMax)
      .map(({ link, next }) =>
        h(
          "div",
          { class: "step" },
          program(link),
          has(link),
          next && [" and waits for ", lockOf(next)],
          ".",
        ),
      ),
    steps.length > linesMax &&
      detail(`and ${counted(steps.length - linesMax, "more program")}`),
  ];
}

/**
 * A sentence on the end of a chain. Null if the chain is empty.
 * @param {Link[]} chain
 * @param {number} ageMs
 * @returns {Child}
 */
export function chainEnd(chain, ageMs) {
  const [last, inCycle] = [
    chain.at(-1),
    chain.find((link) => link.possible_deadlock),
  ];
  if (!last) return null;
  if (inCycle)
    return ["It waits behind a possible deadlock at ", lockOf(inCycle), "."];
  if (last.name === null) return `The chain of waits leads to ${HIDDEN_LOCK}.`;
  const time = last.held_ms !== null && duration(last.held_ms + ageMs);
  if (chain.length === 1 && time)
    return [`Held for ${time} by `, program(last), "."];
  return [
    chain.length < LINKS_MAX
      ? "Blocked in the end by "
      : "Blocked, far down the chain, by ",
    program(last),
    time
      ? [", which has held ", lockOf(last), ` for ${time}.`]
      : [", which", has(last), "."],
  ];
}

/**
 * The warning at the top of a lock's page.
 * @param {LockDetails} lock
 * @param {Moment} moment
 */
export function chainNotice({ name, chain }, { ageMs }) {
  if (chain.length === 0) return null;
  if (isCycle(chain))
    return notice(
      "bad",
      "Possible deadlock.",
      "The programs in the chain wait for each other, and no lock expires while its holder renews it. " +
        "Threads share a pid, so check that they are stuck. Then stop one, or break its hold.",
    );
  const title =
    chain[0].name !== name
      ? "A waiter also needs another lock."
      : chain[0].fence === null
        ? "An earlier waiter is in the way."
        : "The holder waits too.";
  const tone = chain.some((link) => link.possible_deadlock) ? "bad" : "warn";
  return notice(tone, title, chainEnd(chain, ageMs));
}

/**
 * @param {LockDetails} lock
 * @param {Moment} moment
 */
export function chainSection({ chain }, { ageMs }) {
  const rows = stepsOf(chain).map(({ link, next }, index) => ({
    key: index,
    tone: link.possible_deadlock ? "bad" : "",
    cells: [
      who(link),
      [
        lockOf(link),
        detail(
          link.held_ms === null
            ? "not yet: it is ahead in the queue"
            : `for ${duration(link.held_ms + ageMs)}`,
        ),
      ],
      next
        ? [lockOf(next), detail(`for ${duration(next.waiting_ms + ageMs)}`)]
        : link.possible_deadlock
          ? "the rest of the cycle"
          : none(),
    ],
  }));
  return (
    rows.length > 0 &&
    section(
      "Who blocks whom",
      table("Chain", ["Program", "Holds", "Waits for"], rows),
      chain.length >= LINKS_MAX &&
        detail(`Only the first ${LINKS_MAX} programs are shown.`),
    )
  );
}

/**
 * Each link that names a program, with the link for which that program waits.
 * @param {Link[]} chain
 * @returns {{ link: Link, next: Link | undefined }[]}
 */
function stepsOf(chain) {
  const afterLast =
    isCycle(chain) && chain.length < LINKS_MAX ? chain[0] : undefined;
  return chain
    .map((link, index) => ({ link, next: chain[index + 1] ?? afterLast }))
    .filter(({ link }) => link.name !== null);
}

/**
 * A client within a sentence: `billing.py (web-3, pid 311)`.
 * @param {Client} client
 */
export function program(client) {
  const { program, host, pid } = client.metadata;
  const [name, ...facts] = [
    ...new Set([
      client.owner,
      program,
      nameOf(client),
      host,
      pid && `pid ${pid}`,
    ]),
  ].flatMap((fact) => (fact ? [text(fact)] : []));
  if (!name) return "an unnamed client";
  return [
    name,
    facts.length > 0 && [
      " (",
      facts.flatMap((fact) => [", ", fact]).slice(1),
      ")",
    ],
  ];
}

/** @param {Link} link */
function has(link) {
  return [
    link.fence === null ? " is ahead in the queue of " : " holds ",
    lockOf(link),
  ];
}

/** @param {Link} link */
function lockOf({ name }) {
  return name === null ? HIDDEN_LOCK : lockLink(name);
}
