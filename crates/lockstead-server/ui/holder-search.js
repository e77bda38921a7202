// The holders on a lock's page. The API gives only the oldest 100, so the others are found by a label.

import { h } from "./dom.js";
import { counted, number } from "./format.js";
import { holderTable } from "./hold-tables.js";
import { listLocks } from "./lock-table.js";
import { quoted } from "./paging.js";
import { href } from "./routes.js";
import { detail, empty, section } from "./widgets.js";

/** @import { Holder, Identity, LockDetails, Moment } from "./types.js" */
/** @typedef {{ label: string, holders: Holder[] }} Found The oldest holders that have the label. */

/**
 * @param {string} name
 * @param {string} search A label as `KEY=VALUE`, or the name of a host.
 * @param {AbortSignal} signal
 * @returns {Promise<Found | null>} Null without a search.
 */
export async function findHolders(name, search, signal) {
  if (search === "") return null;
  const label = search.indexOf("=") > 0 ? search : `host=${search}`;
  // Of all names with this prefix, the name itself comes first.
  const { items } = await listLocks({ prefix: name, label, limit: 1 }, signal);
  const holders = items.find((lock) => lock.name === name)?.holders ?? [];
  return { label, holders };
}

/**
 * @param {LockDetails} lock
 * @param {Found | null} found
 * @param {Identity} identity
 * @param {Moment} moment
 */
export function holderSection(lock, found, identity, moment) {
  const { name, holder_count, permits_taken } = lock;
  if (holder_count === 0)
    return section("Holders", holderTable(lock, identity, moment));
  const { holders } = found ?? lock;
  const isCut = holders.length < holder_count;
  const total =
    holder_count > 1 &&
    `${counted(holder_count, "holder")} take ${counted(permits_taken, "permit")}. `;
  const scope = found
    ? foundNote(name, found)
    : isCut && `Only the oldest ${number(holders.length)} are shown.`;
  return section(
    "Holders",
    (isCut || found) && searchForm(name, found?.label ?? ""),
    (total || scope) && detail(total, scope),
    holders.length > 0
      ? holderTable({ ...lock, holders }, identity, moment)
      : empty("No holder has this label. Its whole value must match."),
  );
}

/**
 * @param {string} name
 * @param {Found} found
 */
function foundNote(name, { label, holders }) {
  return [
    ["Only holders with the label ", quoted(label), " are shown. "],
    // The API doesn't say whether it has left out any that match.
    holders.length > 1 &&
      `These are the oldest ${number(holders.length)}, and there may be more. `,
    h("a", { href: href("lock", { name }) }, "Clear the search"),
  ];
}

/**
 * @param {string} name
 * @param {string} label
 */
function searchForm(name, label) {
  const search = (/** @type {Event} */ event) => {
    event.preventDefault();
    const { form } = /** @type {HTMLButtonElement} */ (event.currentTarget);
    const input = form?.querySelector("input");
    if (!form || !input) return;
    location.hash = href("lock", { name, label: input.value.trim() });
    // After a reset, the field follows its attribute again, and so the URL.
    input.defaultValue = input.value;
    form.reset();
  };
  return h(
    "form",
    { class: "form", role: "search", "aria-label": "Holders" },
    h("label", { for: "holder-label" }, "Find a holder by its host or a label"),
    h(
      "div",
      { class: "buttons" },
      h("input", {
        id: "holder-label",
        value: label,
        placeholder: "web-3, or pid=311",
        autocomplete: "off",
        autocapitalize: "off",
        spellcheck: "false",
      }),
      h("button", { onclick: search }, "Find"),
    ),
    detail(
      "If a holder has no labels, take the fencing token from its own log, and run ",
      h("code", {}, "lockstead break NAME --fence N --reason TEXT"),
      ".",
    ),
  );
}
