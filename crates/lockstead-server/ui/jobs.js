// The list of scheduled jobs. Those with a problem come first.

import { h } from "./dom.js";
import { dateTime, number } from "./format.js";
import {
  PROBLEMS,
  runCell,
  stateCell,
  whyNoNextRun,
  worstProblem,
} from "./job-state.js";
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
import { filterJobs } from "./reads.js";
import { href, isAt, placeOf } from "./routes.js";
import { text } from "./text.js";
import { countTile, tiles } from "./tiles.js";
import { loadJobTrouble, orUnknown } from "./trouble.js";
import { detail, jobLink, none, notice, table, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, Job, JobFilter, JobTrouble, Listing, Moment, Place, View } from "./types.js" */

const COLUMNS = [
  "Job",
  "State",
  "Schedule",
  "Last success",
  "Last failure",
  "Next run",
];
/** @type {{ kind: JobFilter, label: string, things: string, tone?: string }[]} */
const FILTERS = [
  ...PROBLEMS,
  { kind: "running", label: "Running", things: "running jobs" },
  { kind: "paused", label: "Paused", things: "paused jobs" },
  { kind: "ok", label: "OK", things: "jobs in this state" },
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
    FILTERS.map(({ kind }) => kind),
  );
  const filter = FILTERS.find(({ kind }) => kind === place.state);
  const loadPage = listLoader(identity, place, async (query, signal) => {
    const { jobs, next } = filter
      ? await filterJobs(filter.kind, query, signal)
      : await read("v1/jobs", query, signal);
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
        tone: worstProblem(job)?.tone,
        cells: cells(job, now),
      }));
      const things = filter?.things ?? "scheduled jobs";
      return [
        filterTiles(trouble, place, moment),
        !trouble &&
          notice(
            "warn",
            "The jobs could not be counted.",
            "It is not known how many are overdue or have failed, and they may be on any page.",
          ),
        scopeNote(identity),
        prefixNote("jobs", place),
        cutNotice("jobs", place, page),
        isSorted &&
          page.next !== null &&
          trouble &&
          moreTrouble(trouble, place),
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
 * The jobs of the first page, led by those with a problem from all pages.
 * @param {Job[]} jobs
 * @param {JobTrouble | null} trouble
 * @param {Place} place
 */
function troubleFirst(jobs, trouble, place) {
  const byName = new Map(jobs.map((job) => [job.name, job]));
  for (const job of Object.values(trouble?.first ?? {}).flat()) {
    if (!byName.has(job.name) && isAt(place, job.name))
      byName.set(job.name, job);
  }
  const groups = Map.groupBy(byName.values(), worstProblem);
  return [...PROBLEMS, undefined].flatMap((key) => groups.get(key) ?? []);
}

/**
 * @param {JobTrouble} trouble
 * @param {Place} place
 */
function moreTrouble({ counts, first }, place) {
  const links = PROBLEMS.filter(
    ({ kind }) => counts[kind] > first[kind].length,
  ).map(({ kind, things }) =>
    h(
      "a",
      { href: href("jobs", { ...place, state: kind }) },
      `Show all ${number(counts[kind])} ${things}`,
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
  const counts = trouble && trouble.counts;
  // Few clusters ever pause a job's lock, so that filter takes room only while it is of use.
  const filters = FILTERS.filter(
    ({ kind }) =>
      kind !== "lock_paused" || counts?.lock_paused || kind === place.state,
  );
  return tiles([
    countTile(
      { label: "All jobs", ...filterBy("") },
      counts && counts.all,
      moment,
    ),
    ...filters.map(({ kind, label, tone }) =>
      countTile(
        { label, tone, ...filterBy(kind) },
        counts && counts[kind],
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
    job.next_period && !whyNoNextRun(job)
      ? [
          when(job.next_period, now),
          detail(dateTime(Date.parse(job.next_period))),
        ]
      : none(),
  ];
}
