// Chains of waits: who blocks a waiter, who blocks that one in turn, and the cycles that are deadlocks.
// People stop the program that a chain blames, so only the first link and the certain ones are worded as facts.

import { h } from "./dom.js";
import { counted, duration } from "./format.js";
import { nameOf, programOf, who } from "./holders.js";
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

/** A shorter wait is normal in a busy service, so it gets no warning. The overview's all-clear names this time. */
export const LONG_WAIT_MS = 60_000;

/** The API cuts a chain at this length. */
const LINKS_MAX = 32;
const HIDDEN_LOCK = "a lock that your key can't see";
const GUESS =
  "A holder and a waiter that look like one process may be unrelated threads or containers.";
/** @type {Record<string, string | undefined>} */
const STATES = {
  kept: "kept because its work is done",
  broken: "in its cooldown after a break",
  expired: "in its cooldown after an expiry",
};

/**
 * Whether the chain's own lock is part of a deadlock, certain or possible.
 * @param {Link[]} chain
 */
export function isCycle(chain) {
  return chain.length > 0 && chain[0].possible_deadlock;
}

/**
 * Whether the chain surely ends in a deadlock.
 * @param {Link[]} chain
 */
function isDeadlocked(chain) {
  return chain.some((link) => link.possible_deadlock && link.certain);
}

/**
 * Each cycle once, the certain ones first. Every lock of a cycle has it as its chain, as far as the key may read it.
 * @param {Waiting} waiting
 */
export function cyclesOf({ locks }) {
  const chains = locks.map(({ chain }) => chain).filter(isCycle);
  const seen = new Set();
  return chains
    .sort(
      (a, b) =>
        Number(isDeadlocked(b)) - Number(isDeadlocked(a)) ||
        b.length - a.length,
    )
    .filter((chain) => {
      const ids = chain
        .filter(({ name }) => name !== null)
        .map(({ name, fence }) => `${fence} ${name}`);
      const isNew = !ids.some((id) => seen.has(id));
      for (const id of ids) seen.add(id);
      return isNew;
    });
}

/**
 * Such as `1 deadlock and 2 possible deadlocks`.
 * @param {Waiting} waiting
 */
export function deadlockCount(waiting) {
  const certain = cyclesOf(waiting).filter(isDeadlocked).length;
  const possible = waiting.possible_deadlocks - certain;
  return [
    certain > 0 && counted(certain, "deadlock"),
    possible > 0 && counted(possible, "possible deadlock"),
  ]
    .filter(Boolean)
    .join(" and ");
}

/** @param {Link[]} cycle */
export function deadlockBadge(cycle) {
  return badge(isDeadlocked(cycle) ? "Deadlock" : "Possible deadlock", "bad");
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
          next && [
            next.certain ? " and waits for " : " and may wait for ",
            next === link ? "it too" : lockOf(next),
          ],
          ".",
        ),
      ),
    steps.length > linesMax &&
      detail(`and ${counted(steps.length - linesMax, "more wait")}`),
  ];
}

/**
 * A sentence on the last fact of a chain, and one on the guess that follows it. Null if the chain is empty.
 * @param {Link[]} chain
 * @param {number} ageMs
 * @returns {Child}
 */
export function chainEnd(chain, ageMs) {
  const last = chain.at(-1);
  if (!last) return null;
  const facts = chain.filter((link, index) => index === 0 || link.certain);
  const end = obstacleAt(
    chain.find((link) => link.possible_deadlock) ?? last,
    ageMs,
  );
  if (facts.length < chain.length)
    return [
      ["Blocked by ", blocker(facts[facts.length - 1], ageMs), ". "],
      h(
        "em",
        { class: "muted" },
        "A guess: that one may wait behind ",
        end,
        ".",
      ),
    ];
  // A cycle that is not flagged yet repeats a holder.
  const goesRound =
    !last.possible_deadlock &&
    last.fence !== null &&
    chain.slice(0, -1).some((link) => link.fence === last.fence);
  const isEnd =
    !goesRound &&
    last.certain &&
    last.name !== null &&
    chain.length > 1 &&
    chain.length < LINKS_MAX;
  return [isEnd ? "Blocked in the end by " : "Blocked by ", end, "."];
}

/**
 * The deadlock or the pause that a link leads to, or else its blocker.
 * @param {Link} link
 * @param {number} ageMs
 */
function obstacleAt(link, ageMs) {
  if (link.possible_deadlock)
    return [
      link.certain ? "a deadlock at " : "a possible deadlock at ",
      lockOf(link),
    ];
  if (link.waits_for_paused)
    return ["the pause of ", lockLink(link.waits_for_paused)];
  return blocker(link, ageMs);
}

/**
 * A program that no longer uses its hold is not named, because stopping it frees nothing.
 * @param {Link} link
 * @param {number} ageMs
 */
function blocker(link, ageMs) {
  if (link.name === null) return HIDDEN_LOCK;
  if (link.state) return [lockOf(link), `, which is ${stateName(link.state)}`];
  if (link.held_ms === null) return [program(link), ", which", has(link)];
  const time = duration(link.held_ms + ageMs);
  return [program(link), ", which has held ", lockOf(link), ` for ${time}`];
}

/** @param {string} state A newer node may know more states than this page. */
function stateName(state) {
  return STATES[state] ?? `no longer in use (${state})`;
}

/**
 * The warning at the top of a lock's page.
 * @param {LockDetails} lock
 * @param {Moment} moment
 */
export function chainNotice({ name, chain, paused }, { ageMs }) {
  if (isCycle(chain) && isDeadlocked(chain))
    return notice(
      "bad",
      "Deadlock.",
      "These waits form a cycle, and no lock expires while its holder renews it. " +
        "Stop a program in the cycle, or break its hold.",
    );
  if (isCycle(chain))
    return notice(
      "bad",
      "Possible deadlock.",
      "These waits may form a cycle. That is only a guess, so check whether the programs are stuck.",
    );
  // A pause has its own notice, and the end of the chain would not end the wait.
  if (chain.length === 0 || paused) return null;
  const title =
    chain[0].name !== name
      ? "A waiter also needs another lock."
      : chain[0].fence === null
        ? "An earlier waiter is in the way."
        : chain[1]?.certain || chain[0].waits_for_paused
          ? "The holder waits too."
          : "A request waits.";
  const tone = chain[0].waiting_ms >= LONG_WAIT_MS ? "warn" : "";
  return notice(
    isDeadlocked(chain) ? "bad" : tone,
    title,
    chainEnd(chain, ageMs),
  );
}

/**
 * @param {LockDetails} lock
 * @param {Moment} moment
 */
export function chainSection({ chain }, { ageMs }) {
  const steps = stepsOf(chain);
  const rows = steps.map(({ link, next }, index) => ({
    key: index,
    tone: link.possible_deadlock ? "bad" : "",
    cells: [
      who(link),
      [
        lockOf(link),
        detail(
          link.state
            ? stateName(link.state)
            : link.held_ms === null
              ? "not yet: it is ahead in the queue"
              : `for ${duration(link.held_ms + ageMs)}`,
        ),
      ],
      waitCell(link, next, ageMs),
    ],
  }));
  return (
    rows.length > 0 &&
    section(
      "Who blocks whom",
      table("Chain", ["Program", "Holds", "Waits for"], rows),
      steps.some(({ next }) => next && !next.certain) && detail(GUESS),
      chain.length >= LINKS_MAX &&
        detail(`Only the first ${LINKS_MAX} programs are shown.`),
    )
  );
}

/**
 * @param {Link} link
 * @param {Link | undefined} next
 * @param {number} ageMs
 */
function waitCell(link, next, ageMs) {
  if (next)
    return [
      lockOf(next),
      !next.certain && [" ", badge("Guess")],
      detail(`for ${duration(next.waiting_ms + ageMs)}`),
    ];
  if (link.waits_for_paused)
    return [lockLink(link.waits_for_paused), " ", badge("Paused", "warn")];
  return link.possible_deadlock ? "the rest of the cycle" : none();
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
  const { host, pid } = client.metadata;
  const [name, ...facts] = [
    ...new Set([
      client.owner,
      programOf(client),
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
