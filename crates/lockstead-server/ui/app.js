// The start of the page: it finds out what the user may see, and then shows the view that the URL names.

import { readsAll } from "./access.js";
import { get, getCluster, hasCode, hasKey } from "./api.js";
import { closeBreakDialog } from "./break.js";
import { clusterView } from "./cluster.js";
import { showNoConnection, showTrouble } from "./connection.js";
import { byId, patch } from "./dom.js";
import { jobsView } from "./jobs.js";
import { clearView, showView } from "./live.js";
import { lockView } from "./lock.js";
import { locksView } from "./locks.js";
import { poll } from "./poll.js";
import { currentRoute } from "./routes.js";
import { showSearch, startSearch } from "./search.js";
import { askForKey, signOut } from "./sign-in.js";
import { escaped, text } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, View } from "./types.js" */

/** @type {Record<string, (route: Route, identity: Identity) => View<unknown>>} */
const VIEWS = {
  locks: locksView,
  lock: lockView,
  jobs: jobsView,
  cluster: clusterView,
};

const title = byId("title", HTMLElement);

/** @type {Identity | null} */
let identity = null;
let activity = new AbortController();
/** The kind and the title of the view that is shown. */
let shown = "";

byId("sign-out", HTMLElement).onclick = signOut;
window.addEventListener("hashchange", navigate);
startSearch(navigate);
identify();

/** Ends all polling, and gives the signal for what comes next. */
function nextActivity() {
  activity.abort();
  activity = new AbortController();
  return activity.signal;
}

function identify() {
  const signal = nextActivity();
  poll(
    signal,
    () => get("v1/whoami", {}, signal),
    (/** @type {Identity} */ found) => {
      setIdentity(found);
      navigate();
      // This only learns the other nodes' addresses. The view reports any trouble.
      if (readsAll(found))
        getCluster(new AbortController().signal).catch(() => {});
    },
    (error) =>
      hasCode(error, "unauthenticated") ? signIn() : showTrouble(error),
  );
}

function signIn() {
  activity.abort();
  setIdentity(null);
  closeBreakDialog();
  clearView();
  showNoConnection();
  shown = "";
  document.title = "Sign in · Lockstead";
  askForKey(identify);
}

/** @param {Identity | null} found */
function setIdentity(found) {
  identity = found;
  byId("page", HTMLElement).hidden = byId("nav", HTMLElement).hidden = !found;
  byId("to-cluster", HTMLElement).hidden = !found || !readsAll(found);
  byId("sign-out", HTMLElement).hidden = !found || !hasKey();
  patch(byId("key-name", HTMLElement), found?.key && text(found.key));
}

function navigate() {
  if (!identity) return;
  const route = currentRoute();
  const isAllowed =
    Object.hasOwn(VIEWS, route.view) &&
    (route.view !== "cluster" || readsAll(identity));
  const kind = isAllowed ? route.view : "locks";
  const view = VIEWS[kind](route, identity);

  closeBreakDialog();
  showSearch(kind, route);
  // A search or another page of a list keeps the old rows until the new ones come, so that nothing flickers.
  if (shown !== `${kind} ${view.title}`) enter(kind, view.title);
  else if (kind !== "lock") window.scrollTo(0, 0);
  showView(view, nextActivity(), signIn);
}

/**
 * @param {string} kind
 * @param {string} name
 */
function enter(kind, name) {
  clearView();
  document.title = `${escaped(name)} · Lockstead`;
  title.className = kind === "lock" ? "name" : "";
  patch(title, text(name));
  const tab = kind === "lock" ? "to-locks" : `to-${kind}`;
  for (const link of byId("nav", HTMLElement).children) {
    link.setAttribute("aria-current", link.id === tab ? "page" : "false");
  }
  // The link that had the focus may be gone.
  if (shown !== "") title.focus();
  shown = `${kind} ${name}`;
}
