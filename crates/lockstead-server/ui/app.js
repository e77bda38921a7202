// The start of the page: it finds out what the user may see, and then shows the view that the URL names.

import { anyReadableName, readsAll } from "./access.js";
import { activityView } from "./activity.js";
import { get, hasCode, hasKey } from "./api.js";
import { reload } from "./cache.js";
import { clusterView } from "./cluster.js";
import { showNoConnection, showTrouble } from "./connection.js";
import { closeDialogs } from "./dialog.js";
import { byId, patch } from "./dom.js";
import { goToTop, keepingFocus } from "./focus.js";
import { jobView } from "./job.js";
import { jobsView } from "./jobs.js";
import { clearView, showView } from "./live.js";
import { lockView } from "./lock.js";
import { locksView } from "./locks.js";
import { clusterName } from "./members.js";
import { startCounts } from "./nav.js";
import { overviewView } from "./overview.js";
import { poll } from "./poll.js";
import { watchQuorum } from "./quorum.js";
import { currentRoute } from "./routes.js";
import { showSearch, startSearch } from "./search.js";
import { askForKey, signOut } from "./sign-in.js";
import { escaped, text } from "./text.js";
import { topView } from "./top.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, View } from "./types.js" */

/** @type {Record<string, (route: Route, identity: Identity) => View<unknown>>} */
const VIEWS = {
  overview: overviewView,
  locks: locksView,
  lock: lockView,
  jobs: jobsView,
  job: jobView,
  activity: activityView,
  top: topView,
  cluster: clusterView,
};
/**
 * The views of one item, each with the list that it belongs to.
 * @type {Record<string, string | undefined>}
 */
const LISTS = { lock: "locks", job: "jobs" };

const title = byId("title", HTMLElement);

/** @type {Identity | null} */
let identity = null;
/** Ends the polling that lasts as long as the identity. */
let session = new AbortController();
/** Ends the polling of the view. */
let activity = new AbortController();
/** The kind and the title of the view that is shown. */
let shown = "";

byId("sign-out", HTMLElement).onclick = signOut;
window.addEventListener("hashchange", navigate);
startSearch(navigate);
setIdentity(null);
identify();

/** Ends the polling of the view, and gives the signal for what comes next. */
function nextActivity() {
  activity.abort();
  activity = new AbortController();
  return activity.signal;
}

function identify() {
  const signal = nextActivity();
  poll(signal, {
    load: () => get("v1/whoami", {}, signal),
    onData(/** @type {Identity} */ found) {
      setIdentity(found);
      watchQuorum(anyReadableName(found), session.signal);
      startCounts(found, session.signal);
      navigate();
    },
    onError: (error) =>
      hasCode(error, "unauthenticated") ? signIn() : showTrouble(error),
  });
}

function signIn() {
  activity.abort();
  setIdentity(null);
  closeDialogs();
  clearView();
  showNoConnection();
  shown = "";
  document.title = "Sign in · Lockstead";
  askForKey(identify);
}

/** @param {Identity | null} found */
function setIdentity(found) {
  identity = found;
  session.abort();
  session = new AbortController();
  // Nothing that one key has loaded may be shown to the next.
  reload();
  patch(byId("cluster-name", HTMLElement), text(clusterName(found)));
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
  const kind = isAllowed ? route.view : "overview";
  const view = VIEWS[kind](route, identity);

  closeDialogs();
  showSearch(kind, route);
  // A search or another page of a list keeps the old rows until the new ones come, so that nothing flickers.
  if (shown !== `${kind} ${view.title}`) enter(kind, view.title);
  else if (!LISTS[kind]) goToTop();
  showView(keepingFocus(view), nextActivity(), signIn);
}

/**
 * @param {string} kind
 * @param {string} name
 */
function enter(kind, name) {
  clearView();
  document.title = `${escaped(name)} · ${escaped(clusterName(identity))} · Lockstead`;
  title.className = LISTS[kind] ? "name" : "";
  patch(title, text(name));
  const tab = `to-${LISTS[kind] ?? kind}`;
  for (const link of byId("nav", HTMLElement).children) {
    link.setAttribute("aria-current", link.id === tab ? "page" : "false");
  }
  window.scrollTo(0, 0);
  // The link that had the focus may be gone. A search from the overview keeps it.
  const isTyping = document.activeElement?.matches("#search");
  if (shown !== "" && !isTyping) title.focus();
  shown = `${kind} ${name}`;
}
