// The functions of ctx.run that the resident process executes between the steps of concurrent workflows.
//
// A step defers its run while the functions are in flight, and the end of each function wakes the run. Only the count of
// starts is stored: after a crash, the next step starts each open function again.

import { Stuck } from "../base/errors.js";
import { MAX_STATE, leastSize, tooLarge } from "../base/limits.js";
import { Job, later } from "./job.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Step } from "./step.js" */

/**
 * @typedef {object} Host
 * @property {(run: string, entry?: Fields) => void} wake It gets the entry of a function that has just ended.
 * @property {import("./revisions.js").Revisions} [revisions] Given if the node accepts them.
 * @property {(full: boolean) => void} [full] Runs have begun or ceased to wait for a place.
 * @property {(request: Fields) => string} keyOf Names a request's run.
 * @property {(run: string, agent: string) => import("../base/scope.js").Output} [output] Is called for each function.
 */

/**
 * The jobs of one run, by operation ID. Those that have ended are in the order of their ends.
 * @typedef {{ key: string, branch?: string, jobs: Map<string, Job> }} RunJobs
 */

/** @typedef {typeof LIMITS} Limits */

const MAX_STARTS = 20;

const LIMITS = {
  inFlight: 512,
  attemptMs: 15 * 60_000,
  /** How long an interrupted function that has not ended keeps its place. */
  graceMs: 60_000,
  /** How long a place is reserved for a run that has been woken. */
  reservationMs: 60_000,
  /** How long an outcome waits for a step. */
  outcomeMs: 60 * 60_000,
  backsOff: true,
};

export class Jobs {
  /** @type {Map<string, RunJobs>} */
  runs = new Map();

  #host;
  #limits;
  #inFlight = 0;
  #full = false;
  /** @type {Set<string>} The runs that wait for a place, oldest first. */
  #queue = new Set();
  /** @type {Map<string, () => void>} The runs that have a place reserved, each with a function that cancels its timer. */
  #reserved = new Map();
  /** @type {(() => void)[] | undefined} The starts and wakes that wait until a step's reply is written. */
  #deferred;

  /**
   * @param {Host} host
   * @param {Partial<Limits>} [limits]
   */
  constructor(host, limits) {
    this.#host = host;
    this.revisions = host.revisions;
    this.#limits = { ...LIMITS, ...limits };
  }

  get isIdle() {
    return this.#inFlight === 0;
  }

  /**
   * Brings a run's jobs in line with its open operations at the end of a step. The host must then call replied.
   * @param {Step} step
   * @returns {{ starts: Record<string, number>, pause?: string, defer?: boolean, jobs?: Map<string, Job> }}
   */
  conclude(step) {
    this.#deferred ??= [];
    const { request, journal } = step;
    const open = [...step.execution.open].filter(([, { kind }]) => kind === "run").map(([id]) => id);
    const run = this.#prune(step);
    if (request.input === null && !journal.next) this.#collect(run, step);

    const stored = request.state?.starts ?? {};
    const starts = Object.fromEntries(open.filter((id) => stored[id]).map((id) => [id, stored[id]]));
    const missing = open.filter((id) => !run.jobs.has(id) && id !== journal.next?.op);
    if (step.mayExecute) {
      const pause = checkStarts(step, missing, starts);
      if (pause) return { starts, pause };

      for (const id of missing.splice(0, this.#places(run.key))) {
        this.#start(run, step, id, starts[id] ?? 0);
        starts[id] = (starts[id] ?? 0) + 1;
      }
    }

    const canStart = missing.length > 0 && this.#places(run.key) > 0;
    if (missing.length === 0) this.#leaveQueue(run.key);
    else if (!canStart) this.#queue.add(run.key);

    const ended = firstEnded(run);
    const defer = open.length > 0 && !journal.next && !canStart && (!ended || ended.fresh);
    if (defer) for (const job of run.jobs.values()) job.fresh = false;
    if (defer && ended) this.#wake(run.key);
    return { starts, defer, jobs: run.jobs };
  }

  /** Follows the writing of a reply. The node would ignore a wake that came before it. */
  replied() {
    const deferred = this.#deferred ?? [];
    this.#deferred = undefined;
    for (const action of deferred) action();
    this.#reportFull();
  }

  /**
   * Interrupts and forgets a run's functions if they belong to a branch.
   * @param {string} key
   * @param {string} [branch]
   */
  interrupt(key, branch) {
    const run = this.runs.get(key);
    if (run && run.branch !== branch) return;

    if (run) for (const id of run.jobs.keys()) this.#forget(run, id);

    // The queue has no branches, so the run may have to join it again.
    if (this.#queue.has(key)) this.#wake(key);
    this.#leaveQueue(key);
  }

  /**
   * Forgets the jobs that a step does not want, and returns the rest.
   * @param {Step} step
   * @returns {RunJobs}
   */
  #prune({ request, execution }) {
    const key = this.#host.keyOf(request);
    const run = this.runs.get(key);
    if (run) {
      // A repeated request may give the same operation ID to a function with other arguments.
      for (const [id, job] of run.jobs) {
        if (run.branch !== request.branch || job.request === request.id || !execution.open.has(id)) this.#forget(run, id);
      }
    }
    return this.runs.get(key) ?? { key, branch: request.branch, jobs: new Map() };
  }

  /**
   * Gives the step the earliest outcome. A result stays until its operation closes, because the step may be lost.
   * @param {RunJobs} run
   * @param {Step} step
   */
  #collect(run, step) {
    // Without a deferral in between, two loops of quick functions would starve the run's timers and inputs.
    const job = firstEnded(run);
    if (!job?.outcome || job.fresh) return;

    if (job.outcome.entry) {
      step.journal.next = job.outcome.entry;
    } else if (step.mayExecute) {
      // One resume starts all failed functions again.
      for (const [id, { outcome }] of run.jobs) if (outcome && !outcome.entry) this.#forget(run, id);
      throw job.outcome.error;
    }
  }

  /**
   * @param {RunJobs} run
   * @param {Step} step
   * @param {string} id
   * @param {number} starts
   */
  #start(run, step, id, starts) {
    const [job, task] = [new Job(step.request.id, this.#limits), step.task(id)];
    task.scope.output = this.#host.output?.(run.key, task.agent);
    run.jobs.set(id, job);
    this.runs.set(run.key, run);
    this.#inFlight++;
    this.#leaveQueue(run.key);

    this.#deferred?.push(async () => {
      job.outcome = await job.run(task, starts).catch((error) => ({ error }));
      task.scope.output?.end();
      this.#end(run, id, job);
    });
  }

  /**
   * @param {RunJobs} run
   * @param {string} id
   * @param {Job} job
   */
  #end(run, id, job) {
    if (!job.interrupted) {
      run.jobs.delete(id);
      run.jobs.set(id, job);
      limitResults(run, job);
      job.cancelExpiry = later(this.#limits.outcomeMs, () => this.#forget(run, id));
      this.#wake(run.key, job.outcome?.entry);
    }

    this.#inFlight--;
    this.#offerPlaces();
  }

  /**
   * @param {RunJobs} run
   * @param {string} id
   */
  #forget({ key, jobs }, id) {
    const job = /** @type {Job} */ (jobs.get(id));
    job.cancelExpiry();
    job.interrupt();
    if (!job.outcome) this.#wake(key); // the step that interrupts it may not be committed

    jobs.delete(id);
    if (jobs.size === 0) this.runs.delete(key);
  }

  /**
   * Returns how many functions a run may start. While runs are queued, every free place is reserved.
   * @param {string} key
   */
  #places(key) {
    return this.#limits.inFlight - this.#inFlight - this.#reserved.size + Number(this.#reserved.has(key));
  }

  #offerPlaces() {
    for (const key of this.#queue) {
      if (this.#places(key) === 0) return;

      const cancel = later(this.#limits.reservationMs, () => this.#leaveQueue(key));
      this.#queue.delete(key);
      this.#reserved.set(key, cancel);
      this.#wake(key);
    }
  }

  /** @param {string} key */
  #leaveQueue(key) {
    this.#queue.delete(key);
    this.#reserved.get(key)?.();
    if (this.#reserved.delete(key)) this.#offerPlaces();
    if (!this.#deferred) this.#reportFull(); // a step may join the queue again
  }

  #reportFull() {
    const full = this.#queue.size + this.#reserved.size > 0;
    if (full !== this.#full) this.#host.full?.(full);
    this.#full = full;
  }

  /**
   * @param {string} key
   * @param {Fields} [entry]
   */
  #wake(key, entry) {
    if (this.#deferred) this.#deferred.push(() => this.#host.wake(key, entry));
    else this.#host.wake(key, entry);
  }
}

/**
 * Results come before errors, because a paused run could lose them.
 * @param {RunJobs} run
 */
function firstEnded({ jobs }) {
  const ended = [...jobs.values()].filter((job) => job.outcome);
  return ended.find((job) => job.outcome?.entry) ?? ended.at(0);
}

/**
 * Returns the reason to pause if a function has been started too often. It removes the count, so that a resume works.
 * @param {Step} step
 * @param {string[]} missing
 * @param {Record<string, number>} starts
 */
function checkStarts({ execution }, missing, starts) {
  const spent = missing.filter((id) => starts[id] >= MAX_STARTS);
  if (spent.length === 0) return undefined;

  const reason = `ctx.${execution.get(spent[0]).label} was started ${MAX_STARTS} times, and its process ended each time`;
  if (execution.unattended) throw new Stuck(reason);

  for (const id of spent) delete starts[id];
  return reason;
}

/**
 * Drops a result unless the run's state could hold it with the others that wait for a step.
 * @param {RunJobs} run
 * @param {Job} ended
 */
function limitResults(run, ended) {
  if (ended.outcome?.entry?.status !== "ok") return;

  const size = leastSize(ended.outcome.entry.data);
  const total = run.jobs.values().reduce((sum, job) => sum + job.size, size);
  if (total > MAX_STATE) ended.outcome = { error: new Stuck(tooLarge("the sum of the results of ctx.run", MAX_STATE)) };
  else ended.size = size;
}
