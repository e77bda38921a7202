// The state of the connection: a light in the top bar, and a banner when something is wrong.

import { ApiError } from "./api.js";
import { byId, h, patch } from "./dom.js";
import { dateTime } from "./format.js";
import { nodeLink, otherNodes } from "./members.js";
import { isFinal } from "./poll.js";
import { text } from "./text.js";

/** @import { Child } from "./types.js" */

/** Room for the outline of the focused element. */
const FOCUS_GAP_PX = 8;

const light = byId("connection", HTMLElement);
/** It stays in view, so it is short enough for a phone. */
const banner = byId("trouble", HTMLElement);
/** The cause, and what to do. It scrolls with the page. */
const advice = byId("advice", HTMLElement);

new ResizeObserver(keepFocusInView).observe(banner);

export function showLive() {
  setLight("Live", "good");
  clearBanner();
}

export function showNoConnection() {
  setLight("", "");
  clearBanner();
}

/**
 * Says that there is no quorum, while the view shows what this node knows without one.
 * @param {number} [currentTime] The time of the last answer with a quorum.
 */
export function showOwnCopy(currentTime) {
  showBanner(new ApiError("no_leader", ""), [
    "The data below is this node's own copy, and may be old. ",
    lastAnswer(currentTime),
  ]);
}

/**
 * Says why the view still shows what it loaded earlier.
 * @param {unknown} error
 * @param {number} [currentTime] The time of the last answer with a quorum.
 */
export function showOldData(error, currentTime) {
  showBanner(error, ["The data below is old. ", lastAnswer(currentTime)]);
}

/**
 * Says why there is nothing to show.
 * @param {unknown} error
 */
export function showTrouble(error) {
  showBanner(error, "No data could be loaded.");
}

function clearBanner() {
  patch(banner, null);
  patch(advice, null);
}

/** @param {number} [time] */
function lastAnswer(time) {
  return time === undefined
    ? "The page has had no current answer."
    : [
        "The last current answer is from ",
        h("time", { datetime: new Date(time).toISOString() }, dateTime(time)),
        ".",
      ];
}

/**
 * @param {unknown} error
 * @param {Child} aboutData
 */
function showBanner(error, aboutData) {
  const { title, tone, detail, mayBeThisNode } = describe(error);
  const others = mayBeThisNode ? otherNodes() : [];
  const notice = { class: `notice ${tone}` };
  setLight(title, tone);
  patch(banner, h("p", notice, h("strong", {}, `${title}. `), aboutData));
  patch(
    advice,
    h(
      "div",
      notice,
      h(
        "p",
        {},
        text(detail),
        isFinal(error)
          ? " This view has stopped refreshing. Reload the page to try again."
          : " The page keeps trying.",
      ),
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

/** The banner covers the top of the window. Neither the focused element nor the next one may be under it. */
function keepFocusInView() {
  const { top, bottom, height } = banner.getBoundingClientRect();
  const padding = height > 0 ? `${height + FOCUS_GAP_PX}px` : "";
  document.documentElement.style.scrollPaddingTop = padding;
  const focused = document.querySelector("main :focus");
  const box = focused?.getBoundingClientRect();
  if (box && box.bottom > top && box.top < bottom)
    focused?.scrollIntoView({ block: "nearest" });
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
    case "overdue":
      return {
        tone: "warn",
        mayBeThisNode: false,
        title: "Refreshing",
        detail:
          "Nothing is loaded while the tab is hidden or the computer sleeps.",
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
