// Random histories of scheduled jobs, and a naive model of the state in which each leaves its job.
//
// A history is played in a moment, so it dates its runs back with an acquire's `at`. A run's `age` is the number of
// periods before the latest. Pauses and declarations can't be dated back, so all runs after one have the age 0.
//
// There are two kinds of jobs:
// - A daily job's latest period began about 12 h ago. So the job is overdue unless it has succeeded in that period, or
//   is new. Both of its schedules have that period, and no other for some hours.
// - A fast job has a period in each second. All its runs are some seconds old, so it is overdue unless it is paused.

const AGE_MAX = 7;

/** The badge of each way in which a run can end. */
const ENDINGS = {
  done: "Succeeded",
  failed: "Failed",
  timed_out: "Timed out",
  broken: "Broken",
  broken_twice: "Broken",
  no_result: "No result",
};
const STEPS_MAX = 14;

/** Mulberry32. Gives a function that draws an integer below its argument. */
export function generator(seed) {
  let state = seed;
  return (bound) => {
    state = (state + 0x6d2b79f5) | 0;
    let bits = Math.imul(state ^ (state >>> 15), 1 | state);
    bits ^= bits + Math.imul(bits ^ (bits >>> 7), 61 | bits);
    return ((bits ^ (bits >>> 14)) >>> 0) % bound;
  };
}

export class JobModel {
  /** What happens to the job, in order. */
  steps = [];
  /** The oldest first. A run that goes on has no `ending`. */
  runs = [];
  isPaused = false;
  isLockPaused = false;
  #hasOpenFailure = false;
  #owesOldPeriod = false;
  #variant = 0;
  /** No later run is older. */
  #age = AGE_MAX;
  #doneAge = Infinity;
  /** The node judges the periods that are younger. */
  #judgedAge = 0;

  /** Draws a history with the function of `generator`. */
  constructor(draw) {
    this.isFast = draw(3) === 0;
    if (!this.isFast && draw(3) === 0) this.#age = 0;
    for (let left = 1 + draw(STEPS_MAX); left > 0; left -= 1) {
      const choices = this.#choices(draw);
      const step = choices[draw(choices.length)];
      this.#apply(step);
      this.steps.push(step);
    }
  }

  get isRunning() {
    return this.runs.some((run) => !run.ending);
  }

  /** The model counts missed periods only by the first schedule. */
  get hasOneSchedule() {
    return this.steps.every((step) => !step.variant);
  }

  get hasFailed() {
    return this.#hasOpenFailure && !this.isPaused;
  }

  get isOverdue() {
    return (this.#owesOldPeriod || this.isFast) && !this.isPaused;
  }

  /** The badges of the job's state. */
  get badges() {
    const all = {
      Paused: this.isPaused,
      Overdue: this.isOverdue,
      Failed: this.hasFailed,
      "Lock paused": this.isLockPaused,
      Running: this.isRunning,
    };
    const badges = Object.keys(all).filter((label) => all[label]);
    const last = ENDINGS[this.runs.at(-1)?.ending] ?? "Not run yet";
    return badges.length > 0 ? badges : [last];
  }

  /** The results in the table of runs, from the latest run on. The gap after that run is left out: it still grows. */
  get results() {
    return this.runs
      .flatMap(({ age, ending }, index) => {
        const ageBefore = this.runs[index - 1]?.age ?? age;
        const missed = Math.min(ageBefore, this.#judgedAge) - age - 1;
        const result = ENDINGS[ending] ?? "Running";
        return missed > 0 ? [`Missed ${missed}`, result] : [result];
      })
      .reverse();
  }

  /** The steps that the node would accept now. A step that is there twice is twice as likely. */
  #choices(draw) {
    const age = Math.max(0, Math.min(this.#age, this.#doneAge - 1) - draw(3));
    const variant = this.isFast || draw(4) > 0 ? this.#variant : draw(2);
    const start = { kind: "start", age, variant };
    const declare = { kind: "declare", variant: draw(2) };
    if (this.steps.length === 0)
      return this.isFast ? [start] : [start, start, start, declare];

    const endings = ["done", "done", "failed", ...Object.keys(ENDINGS)];
    const end = { kind: "end", ending: endings[draw(endings.length)] };
    const isBlocked = this.isRunning || this.isPaused || this.isLockPaused;
    // After a resume or a declaration, a reset may or may not make a period overdue. The model leaves that out.
    const isSteady = !this.#has("resume") && !this.#has("declare");
    const mayReset = isSteady && !this.isRunning && this.#doneAge < Infinity;
    // A declaration can't be dated back, so it would make an old run last for days.
    const mayDeclare =
      !this.isFast && !(this.isRunning && this.runs.at(-1).age > 0);
    const weighted = [
      [start, !isBlocked && age < this.#doneAge ? 12 : 0],
      [end, this.isRunning ? 12 : 0],
      [{ kind: "reset" }, mayReset ? 3 : 0],
      [declare, mayDeclare ? 1 : 0],
      this.isPaused ? [{ kind: "resume" }, 4] : [{ kind: "pause" }, 1],
      this.isLockPaused
        ? [{ kind: "resumeLock" }, 4]
        : [{ kind: "pauseLock" }, 1],
    ];
    return weighted.flatMap(([step, weight]) => Array(weight).fill(step));
  }

  #apply({ kind, age, variant, ending }) {
    this.#variant = variant ?? this.#variant;
    switch (kind) {
      case "start":
        if (this.steps.length === 0) {
          this.#owesOldPeriod = age > 0;
          this.#judgedAge = age;
        }
        this.#age = age;
        this.runs.push({ age });
        break;
      case "end":
        this.#end(this.runs.at(-1), ending);
        break;
      case "reset":
        this.#owesOldPeriod = this.runs[0].age > 0;
        this.#judgedAge = Math.min(this.#judgedAge, this.#doneAge);
        this.#doneAge = Infinity;
        break;
      case "declare":
        this.#age = 0;
        break;
      case "pause":
        this.isPaused = true;
        this.#age = 0;
        break;
      case "resume":
        this.isPaused = false;
        this.#judgedAge = 0;
        break;
      default:
        this.isLockPaused = kind === "pauseLock";
    }
  }

  #end(run, ending) {
    run.ending = ending;
    if (ending === "no_result") return;
    this.#hasOpenFailure = ending !== "done";
    if (ending !== "done") return;
    this.#doneAge = run.age;
    this.#owesOldPeriod = run.age > 0;
  }

  #has(kind) {
    return this.steps.some((step) => step.kind === kind);
  }
}
