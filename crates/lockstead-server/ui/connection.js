// The state of the connection: a light in the top bar, and a banner when something is wrong.

import { ApiError } from "./api.js";
import { byId, h, patch } from "./dom.js";
import { dateTime } from "./format.js";
import { nodeLink, otherNodes } from "./members.js";
import { text } from "./text.js";

const light = byId("connection", HTMLElement);
const banner = byId("trouble", HTMLElement);

export function showLive() {
  setLight("Live", "good");
  patch(banner, null);
}

export function showNoConnection() {
  setLight("", "");
  patch(banner, null);
}

/** Says that there is no quorum, while the view shows what this node knows without one. */
export function showOwnCopy() {
  showBanner(
    new ApiError("no_leader", ""),
    "The data below is this node's own copy, and may be out of date.",
  );
}

/**
 * @param {unknown} error
 * @param {number} [dataTime] When the data that is still shown was loaded.
 */
export function showTrouble(error, dataTime) {
  showBanner(
    error,
    dataTime === undefined
      ? "No data could be loaded."
      : `The data below is old: it is from ${dateTime(dataTime)}.`,
  );
}

/**
 * @param {unknown} error
 * @param {string} aboutData
 */
function showBanner(error, aboutData) {
  const { title, tone, detail, mayBeThisNode } = describe(error);
  const others = mayBeThisNode ? otherNodes() : [];
  setLight(title, tone);
  patch(
    banner,
    h(
      "div",
      { class: `notice ${tone}` },
      h(
        "p",
        {},
        h("strong", {}, `${title}. `),
        text(detail),
        mayBeThisNode && " The page keeps trying.",
      ),
      h("p", {}, aboutData),
      others.length > 0 &&
        h(
          "p",
          { class: "links" },
          "Try another node:",
          others.map((node) => nodeLink(node)),
        ),
    ),
  );
}

/** @param {unknown} error */
function describe(error) {
  const trouble = { tone: "bad", mayBeThisNode: true };
  if (!(error instanceof ApiError)) {
    return {
      ...trouble,
      title: "Error",
      detail: `The page can't show the response: ${error}.`,
    };
  }
  switch (error.code) {
    case "disconnected":
      return { ...trouble, title: "Disconnected", detail: error.message };
    case "no_leader":
      return {
        ...trouble,
        title: "No quorum",
        detail:
          "This node reaches no leader with a quorum, so it can't grant, renew or release locks.",
      };
    case "slow":
      return {
        ...trouble,
        tone: "warn",
        title: "Waiting",
        detail:
          "The node is slow to answer, or the cluster is electing a leader.",
      };
    default:
      return error.status === 503
        ? {
            ...trouble,
            title: "Unavailable",
            detail: `The node says: ${error.message}.`,
          }
        : {
            tone: "bad",
            mayBeThisNode: false,
            title: "Refused",
            detail: `The node says: ${error.message}.`,
          };
  }
}

/**
 * @param {string} label
 * @param {string} tone
 */
function setLight(label, tone) {
  light.className = `connection ${tone}`;
  patch(light, label);
}
