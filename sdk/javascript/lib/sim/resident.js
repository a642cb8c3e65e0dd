// The resident process of a Sim. Its functions run in real time, while the simulated clock stands still.

import { Jobs } from "../workflow/jobs.js";

const { setImmediate, setTimeout, clearTimeout } = globalThis; // a test may replace them with fakes

const STILL_RUNNING = "a function of ctx.run is still in flight; to wait longer for its result, set functionWait";

export class Resident {
  jobs;
  /** The real milliseconds that the Sim has waited for functions. */
  waited = 0;

  #node;
  #limit;
  #onWake = () => {};

  /**
   * @param {import("./node.js").SimNode} node
   * @param {number} limit How many milliseconds it waits for a function.
   */
  constructor(node, limit) {
    this.#node = node;
    this.#limit = limit;
    this.jobs = new Jobs(
      { wake: (key) => this.#wake(key), keyOf: ({ id, run }) => `${run}@${id.split("/").at(-3)}` },
      { backsOff: false, graceMs: 0 },
    );
  }

  /** Loses all functions, as the end of a process does. */
  restart() {
    for (const key of this.#node.runs.keys()) {
      this.jobs.interrupt(key);
      this.#wake(key);
    }
  }

  /**
   * Waits until a function ends or a timer's delay has passed in real time. It reports whether the Sim should continue.
   * @param {number} since The value of waited when the clock last moved, or the Sim began to settle.
   * @param {number} begin The clock when the Sim began to settle. Timers could keep starting functions forever.
   */
  async wait(since, begin) {
    const node = this.#node;
    if (this.jobs.isIdle) return node.hasWork;

    await new Promise((resolve) => setImmediate(resolve));
    if (node.hasWork) return true;

    const [start, began] = [performance.now(), this.#latestBegin()];
    const left = began + this.#limit - start;
    if (left <= 0 || node.now - begin > this.#limit) {
      if (began > -Infinity) node.warn(STILL_RUNNING);
      return false;
    }

    // The time before a timer was set does not count, or one slow function would make the next time out.
    const timer = node.nextTimer;
    const distance = timer ? timer.at - node.now - (this.waited - Math.max(since, timer.waited)) : Infinity;
    if (timer && distance <= 0) {
      while (node.fireTimer(timer.at));
      return true;
    }

    await new Promise((resolve) => {
      const timeout = setTimeout(resolve, Math.min(left, distance, 2 ** 30));
      this.#onWake = () => resolve(clearTimeout(timeout));
    });
    this.waited += performance.now() - start;
    return true;
  }

  /** Returns when the latest function began for which a run waits. */
  #latestBegin() {
    const runs = [...this.jobs.runs.values()].filter(({ key }) => this.#node.runs.get(key)?.status === "idle");
    const jobs = runs.flatMap((run) => [...run.jobs.values()]).filter((job) => !job.outcome);
    return Math.max(...jobs.map((job) => job.began));
  }

  /** @param {string} key */
  #wake(key) {
    const run = this.#node.runs.get(key);
    if (!run?.deferred) return;

    run.woken = true;
    this.#node.wake(run);
    this.#onWake();
  }
}
