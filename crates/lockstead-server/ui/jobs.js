// The list of scheduled jobs. Those that are overdue or have failed come first.

import { h } from "./dom.js";
import { dateTime, number } from "./format.js";
import { isInTrouble, runCell, stateCell, stateOf } from "./job-state.js";
import { listLoader, momentOf } from "./listing.js";
import {
  ageNote,
  cutNotice,
  emptyPage,
  pageLinks,
  prefixNote,
  scopeNote,
} from "./paging.js";
import { read } from "./quorum.js";
import { href, isAt, placeOf } from "./routes.js";
import { text } from "./text.js";
import { countTile, tiles } from "./tiles.js";
import { loadJobTrouble, orUnknown } from "./trouble.js";
import { detail, jobLink, none, notice, table, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, Job, JobState, JobTrouble, Listing, Moment, Place, View } from "./types.js" */

const COLUMNS = [
  "Job",
  "State",
  "Schedule",
  "Last success",
  "Last failure",
  "Next run",
];
/** @type {{ state: JobState, label: string, things: string, tone?: string }[]} */
const FILTERS = [
  { state: "overdue", label: "Overdue", things: "overdue jobs", tone: "bad" },
  { state: "failed", label: "Failed", things: "failed jobs", tone: "bad" },
  { state: "running", label: "Running", things: "running jobs" },
  { state: "paused", label: "Paused", things: "paused jobs" },
  { state: "ok", label: "OK", things: "jobs in this state" },
];
const EXAMPLE = "--schedule '* * * * *' --repeat -- date";

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<[Listing<Job>, JobTrouble | null]>}
 */
export function jobsView(route, identity) {
  const place = placeOf(
    route,
    FILTERS.map(({ state }) => state),
  );
  const filter = FILTERS.find(({ state }) => state === place.state);
  const loadPage = listLoader(identity, place, async (query, signal) => {
    const { jobs, next } = await read(
      "v1/jobs",
      { ...query, state: place.state },
      signal,
    );
    return { items: /** @type {Job[]} */ (jobs), next };
  });
  return {
    title: "Jobs",
    intervalMs: 2000,
    load: (signal) =>
      Promise.all([loadPage(signal), orUnknown(loadJobTrouble())]),
    render([page, trouble], moment) {
      const isSorted = !filter && place.after === "";
      const jobs = isSorted
        ? troubleFirst(page.items, trouble, place)
        : page.items;
      const { now } = momentOf(page, moment);
      const rows = jobs.map((job) => ({
        key: job.name,
        tone: isInTrouble(job) ? "bad" : "",
        cells: cells(job, now),
      }));
      const things = filter?.things ?? "scheduled jobs";
      return [
        filterTiles(trouble, place, moment),
        !trouble &&
          notice(
            "warn",
            "The jobs could not be counted.",
            "Overdue and failed jobs may be on any page.",
          ),
        scopeNote(identity),
        prefixNote("jobs", place),
        cutNotice("jobs", place, page),
        isSorted && trouble && moreTrouble(trouble, place),
        rows.length > 0
          ? table("Jobs", COLUMNS, rows)
          : emptyPage(identity, place, page, things, filter ? "" : EXAMPLE),
        ageNote(page),
        pageLinks("jobs", place, page.next),
      ];
    },
  };
}

/**
 * The jobs of the first page, led by the overdue and failed ones of all pages.
 * @param {Job[]} jobs
 * @param {JobTrouble | null} trouble
 * @param {Place} place
 */
function troubleFirst(jobs, trouble, place) {
  const names = new Set(jobs.map(({ name }) => name));
  const all = [...(trouble?.overdue ?? []), ...(trouble?.failed ?? [])]
    .filter(({ name }) => !names.has(name) && isAt(place, name))
    .concat(jobs);
  return [
    ...all.filter((job) => stateOf(job) === "overdue"),
    ...all.filter((job) => stateOf(job) === "failed"),
    ...all.filter((job) => !isInTrouble(job)),
  ];
}

/**
 * @param {JobTrouble} trouble
 * @param {Place} place
 */
function moreTrouble(trouble, place) {
  const states = /** @type {const} */ (["overdue", "failed"]);
  const links = states
    .filter((state) => trouble.counts[state] > trouble[state].length)
    .map((state) =>
      h(
        "a",
        { href: href("jobs", { ...place, state }) },
        `Show all ${number(trouble.counts[state])} ${state} jobs`,
      ),
    );
  return (
    links.length > 0 &&
    h(
      "p",
      { class: "muted links", "data-key": "more" },
      "Not all jobs in trouble fit on this page.",
      links,
    )
  );
}

/**
 * @param {JobTrouble | null} trouble
 * @param {Place} place
 * @param {Moment} moment
 */
function filterTiles(trouble, place, moment) {
  const filterBy = (/** @type {string} */ state) => ({
    href: href("jobs", { ...place, state, after: "" }),
    isChosen: state === place.state,
  });
  const total =
    trouble && Object.values(trouble.counts).reduce((a, b) => a + b);
  return tiles([
    countTile({ label: "All jobs", ...filterBy("") }, total, moment),
    ...FILTERS.map(({ state, label, tone }) =>
      countTile(
        { label, tone, ...filterBy(state) },
        trouble && trouble.counts[state],
        moment,
      ),
    ),
  ]);
}

/**
 * @param {Job} job
 * @param {number} now
 */
function cells(job, now) {
  return [
    jobLink(job.name),
    stateCell(job, now),
    [h("code", {}, text(job.schedule)), detail(text(job.zone))],
    runCell(job.last_success, now),
    runCell(job.last_failure, now),
    job.next_period && !job.paused
      ? [
          when(job.next_period, now),
          detail(dateTime(Date.parse(job.next_period))),
        ]
      : none(),
  ];
}
