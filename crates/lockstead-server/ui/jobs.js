// The list of scheduled jobs.

import { readablePage } from "./access.js";
import { get, hasCode } from "./api.js";
import { h } from "./dom.js";
import { dateTime, duration, exactDuration } from "./format.js";
import { emptyPage, pageLinks, scopeNote } from "./paging.js";
import { placeOf } from "./routes.js";
import { badge, detail, lockLink, none, table, text, when } from "./widgets.js";

/** @import { Route } from "./routes.js" */
/** @import { Identity, Job, Page, Run, View } from "./types.js" */

const COLUMNS = [
  "Job",
  "State",
  "Schedule",
  "Last success",
  "Last failure",
  "Next run",
];

/**
 * @param {Route} route
 * @param {Identity} identity
 * @returns {View<Page<Job>>}
 */
export function jobsView(route, identity) {
  const place = placeOf(route);
  return {
    title: "Jobs",
    load: (signal) => readablePage(identity, place, source(signal)),
    render(page, { now }) {
      const rows = page.items.map((job) => ({
        key: job.name,
        cells: cells(job, now),
      }));
      return [
        scopeNote(identity),
        rows.length > 0
          ? table("Jobs", COLUMNS, rows)
          : emptyPage(
              identity,
              place,
              "scheduled jobs",
              "--schedule '* * * * *' --repeat -- date",
            ),
        pageLinks("jobs", place, page.next),
      ];
    },
  };
}

/** @param {AbortSignal} signal */
function source(signal) {
  return {
    /**
     * @param {Record<string, string | number>} query
     * @returns {Promise<Page<Job>>}
     */
    async list(query) {
      const { jobs, next } = await get("v1/jobs", query, signal);
      return { items: jobs, next };
    },
    /**
     * @param {string} name
     * @returns {Promise<Job | null>}
     */
    async get(name) {
      try {
        return await get("v1/jobs/get", { name }, signal);
      } catch (error) {
        if (hasCode(error, "unknown_job")) return null;
        throw error;
      }
    },
  };
}

/**
 * @param {Job} job
 * @param {number} now
 */
function cells(job, now) {
  return [
    lockLink(job.name),
    state(job, now),
    [h("code", {}, text(job.schedule)), detail(text(job.zone))],
    run(job.last_success, now),
    run(job.last_failure, now),
    job.next_period && !job.paused
      ? [
          when(job.next_period, now),
          detail(dateTime(Date.parse(job.next_period))),
        ]
      : none(),
  ];
}

/**
 * @param {Job} job
 * @param {number} now
 */
function state(job, now) {
  const { running, overdue, overdue_at, paused } = job;
  const { last_start, last_success, last_failure } = job;
  const pauseNote = paused && [badge("Paused"), detail(text(paused.reason))];
  const overdueNote = overdue && [
    badge("Overdue", "bad"),
    overdue_at && detail(`by ${duration(now - Date.parse(overdue_at))}`),
  ];
  if (running) {
    const time = duration(now - Date.parse(last_start.started_at));
    return [
      badge("Running", "info"),
      detail(`for ${time}`, onHost(last_start)),
      overdueNote,
      pauseNote,
    ];
  }
  if (overdue) return overdueNote;
  if (paused) return pauseNote;
  if (last_start.result === "declared") return badge("Not run yet");
  if (last_failure?.fence === last_start.fence) return badge("Failed", "warn");
  return last_success?.fence === last_start.fence
    ? badge("Succeeded", "good")
    : badge("No result");
}

/**
 * @param {Run | null} run
 * @param {number} now
 */
function run(run, now) {
  if (!run) return none();
  return [
    when(run.started_at, now),
    detail(
      run.duration_ms !== null && `took ${exactDuration(run.duration_ms)}`,
      onHost(run),
    ),
  ];
}

/** @param {Run} run */
function onHost({ host }) {
  return host && [" on ", text(host)];
}
