// The focus and the scroll position. Both outlast a redraw, and both come back when the user returns to a view.
//
// A view is drawn only after its data has come, which is too late for the browser to restore either by itself. So each
// entry of the browser's history keeps them in its state. A browser without the Navigation API starts at the top.

import { byId, identify } from "./dom.js";

/** @import { View } from "./types.js" */

/**
 * The position of an element, in terms that still fit after its view was built anew.
 * @typedef {object} Spot
 * @property {{ id: string, index: number }[]} path Its ancestors below the body, and then itself.
 * @property {number | null} top Its distance from the top of the window, or null if it is out of view.
 */
/** @typedef {{ entry: string, scrollY: number, spot: Spot | undefined }} Saved */

const CONTROLS = "a, button, input, [tabindex]";

const title = byId("title", HTMLElement);
/** @type {Navigation | undefined} */
const navigation = window.navigation;

/**
 * The element that has the focus, or that gets it back when a dialog closes.
 * @type {{ element: Element, spot: Spot } | undefined}
 */
let focus;
/** The entry of the history whose view was drawn last. */
let drawnEntry = "";

if (navigation) history.scrollRestoration = "manual";
navigation?.addEventListener("navigate", save);
window.addEventListener("beforeunload", save);
document.addEventListener("focusin", noteFocus);
document.addEventListener("close", keepFocus, { capture: true });

/**
 * Makes a view keep the focus when it is redrawn. If the user has been here before, its first draw restores the
 * scroll position and the focus.
 * @template T
 * @param {View<T>} view
 * @returns {View<T>}
 */
export function keepingFocus(view) {
  const entry = currentEntry();
  const focusAtStart = document.activeElement;
  let saved = savedState();
  drawnEntry = "";

  function afterDraw() {
    const hasMovedOn = hasFocus() && document.activeElement !== focusAtStart;
    if (saved && !hasMovedOn) restore(saved);
    else keepFocus();
    saved = undefined;
    drawnEntry = entry;
  }

  return {
    ...view,
    render(data, moment) {
      noteFocus();
      // The caller draws the result before it yields.
      queueMicrotask(afterDraw);
      return view.render(data, moment);
    },
  };
}

/** Scrolls to the top. The focus comes along if it would be left out of view. */
export function goToTop() {
  window.scrollTo(0, 0);
  if (hasFocus() && topOf(document.activeElement) === null) title.focus();
}

function currentEntry() {
  return `${navigation?.currentEntry?.key} ${location.hash}`;
}

function save() {
  if (drawnEntry !== currentEntry()) return;
  noteFocus();
  /** @type {Saved} */
  const state = { entry: drawnEntry, scrollY, spot: focus?.spot };
  navigation?.updateCurrentEntry({ state });
}

function savedState() {
  const state = /** @type {Saved | undefined} */ (
    navigation?.currentEntry?.getState()
  );
  // A new entry inherits the state of the entry before it.
  return state?.entry === currentEntry() ? state : undefined;
}

/** @param {Saved} saved */
function restore({ scrollY, spot }) {
  window.scrollTo(0, scrollY);
  if (!spot) return;
  const element = elementAt(spot);
  element.focus({ preventScroll: true });
  // Rows may have come or gone above it.
  if (spot.top !== null && element.closest("tr"))
    window.scrollBy(0, element.getBoundingClientRect().top - spot.top);
}

function hasFocus() {
  return !document.activeElement?.matches("body, dialog:not([open]) *");
}

function noteFocus() {
  const element = document.activeElement;
  if (!element || element.closest("dialog")) return;
  if (hasFocus()) focus = { element, spot: spotOf(element) };
  else if (focus?.element.isConnected) focus = undefined;
}

/** Passes the focus on if its element is gone, and follows an element that has moved out of view. */
function keepFocus() {
  if (!focus) return;
  const { element, spot } = focus;
  if (!hasFocus()) elementAt(spot).focus({ preventScroll: true });
  else if (element !== document.activeElement) return;
  const active = document.activeElement;
  if (spot.top !== null && topOf(active) === null)
    active?.scrollIntoView({ block: "center" });
}

/**
 * @param {Element} element
 * @returns {Spot}
 */
function spotOf(element) {
  const path = [];
  let node = element;
  while (node !== document.body && node.parentElement) {
    const siblings = [...node.parentElement.children];
    const index = siblings.indexOf(node);
    path.unshift({ id: identify(siblings)[index][0], index });
    node = node.parentElement;
  }
  return { path, top: topOf(element) };
}

/**
 * The element at a spot. If its row is gone, the row that took its place stands in. Failing that, the nearest heading does.
 * @param {Spot} spot
 * @returns {HTMLElement}
 */
function elementAt({ path }) {
  /** @type {Element} */
  let found = document.body;
  for (const { id, index } of path) {
    const children = [...found.children];
    const same = new Map(identify(children)).get(id);
    const nextRow =
      found.matches("tbody") && (children[index] ?? children.at(-1));
    const child = same ?? nextRow;
    if (!child) break;
    found = child;
  }
  const element = found.matches(CONTROLS)
    ? found
    : (found.closest("tr")?.querySelector(CONTROLS) ??
      found.closest("section")?.querySelector("h2[tabindex]"));
  return element instanceof HTMLElement ? element : title;
}

/**
 * The distance of an element from the top of the window. Null if it is out of view, or behind the warning banner.
 * @param {Element | null} element
 */
function topOf(element) {
  if (!element) return null;
  const { top, bottom } = element.getBoundingClientRect();
  const banner = byId("trouble", HTMLElement).getBoundingClientRect();
  const isCovered = top < banner.bottom && bottom > banner.top;
  const middle = (top + bottom) / 2;
  return middle >= 0 && middle <= innerHeight && !isCovered ? top : null;
}
