// The word and the colour for each way in which a hold or a run can end.

import { h } from "./dom.js";
import { badge } from "./widgets.js";

/** @type {Record<string, { label: string, tone: string } | undefined>} */
const ENDINGS = {
  held: { label: "Held", tone: "info" },
  running: { label: "Running", tone: "info" },
  released: { label: "Released", tone: "" },
  no_result: { label: "No result", tone: "" },
  done: { label: "Done", tone: "good" },
  succeeded: { label: "Succeeded", tone: "good" },
  failed: { label: "Failed", tone: "bad" },
  timed_out: { label: "Timed out", tone: "bad" },
  expired: { label: "Expired", tone: "warn" },
  broken: { label: "Broken", tone: "bad" },
  missed: { label: "Missed", tone: "warn" },
  given_back: { label: "Given back", tone: "warn" },
};

/** @param {string} why A newer node may know more endings than this page. */
export function styleOf(why) {
  return ENDINGS[why] ?? { label: why, tone: "" };
}

/** @param {string} why */
export function ending(why) {
  const { label, tone } = styleOf(why);
  return badge(label, tone);
}

/**
 * The ending of a job's run. The API's `done` is a success here.
 * @param {{ result?: string | null }} run
 */
export function resultOf({ result }) {
  return result === "done" ? "succeeded" : (result ?? "no_result");
}

/**
 * The caption of a figure whose bars have these endings.
 * @param {string[]} endings
 * @param {string} remark
 * @param {Node[]} [others] Entries for what is not a bar.
 */
export function legend(endings, remark, others) {
  const styles = [...new Set(endings)].sort().map(styleOf);
  return h(
    "figcaption",
    { class: "legend" },
    styles.map(({ label, tone }) => h("span", { class: tone }, label)),
    others,
    h("p", { class: "muted" }, remark),
  );
}
