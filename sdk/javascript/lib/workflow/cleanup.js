// The blocks of ctx.cleanup. A stop neither refuses nor ends their operations.

import { AsyncLocalStorage } from "node:async_hooks";
import { ASK_PREFIX } from "../agents/effects.js";
import * as time from "../base/time.js";
import { Operation } from "./scheduler.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Execution, Open } from "./execution.js" */

/**
 * The code that a block starts belongs to it until it ends.
 * @typedef {{ owner: Cleanup, outer?: Block, end: Operation }} Block
 */

/** How long cleanup waits until a device's run has taken a release. That run may be paused. */
const RELEASE_TIMEOUT = "10s";

/** @type {AsyncLocalStorage<Block>} */
const blocks = new AsyncLocalStorage();

/**
 * Returns a block, or the nearest one around it, that has not ended.
 * @param {Block} [block]
 */
export function running(block) {
  while (block?.end.done) block = block.outer;
  return block;
}

/**
 * Reports whether a block protects its code from the failure of a gather.
 * @param {Block | undefined} block
 * @param {{ block?: Block }} gather
 */
export function protects(block, gather) {
  return ![undefined, running(gather.block)].includes(running(block));
}

/** @param {Open} waiting */
export function isCleanup({ kind, block }) {
  return kind === "release" || running(block) !== undefined;
}

export class Cleanup {
  /** How many blocks are running. */
  count = 0;
  /** @type {Map<string, { release: Fields, lock: boolean, block?: Block }>} The latest hold on each device, by its run. */
  #holds = new Map();
  /** @type {Operation[]} */
  #releases = [];
  #execution;

  /** @param {Execution} execution */
  constructor(execution) {
    this.#execution = execution;
  }

  /** The block of the running code. */
  get block() {
    const block = this.count > 0 ? blocks.getStore() : undefined;
    return block?.owner === this ? running(block) : undefined;
  }

  /**
   * @template T
   * @param {() => T} fn
   */
  async run(fn) {
    const execution = this.#execution;
    const end = execution.branches.track("cleanup", new Operation(execution.scheduler));
    const block = { owner: this, outer: this.block, end };
    this.count++;
    try {
      return await blocks.run(block, () => this.#afterHolds(fn));
    } finally {
      this.count--;
      end.resolve(undefined);

      // The stop now applies to the waits that the block leaves behind.
      if (execution.stopped !== undefined) execution.stop(execution.stopped, { children: execution.failing });
    }
  }

  /**
   * Waits until the devices have been commanded, so that a contactor opens before a meter is read.
   * @template T
   * @param {() => T} fn
   */
  async #afterHolds(fn) {
    this.release();
    for (const release of this.#releases) if (!release.done) await release.catch(() => {});
    return await fn();
  }

  /**
   * @param {Fields} release
   * @param {boolean} lock
   */
  noteHold(release, lock) {
    this.#holds.set(release.run, { release, lock, block: this.block });
  }

  /** Ends the holds of a run that fails. The undo list releases them again, together with the locks. */
  release() {
    const execution = this.#execution;
    if (!execution.failing) return;

    for (const [run, { release, lock, block }] of this.#holds) {
      if (!execution.journal.decide(`release ${run}`, !lock && !running(block))) continue;

      this.#holds.delete(run);
      execution.follows.noteRelease(run);
      const { id, operation } = execution.start({ kind: "release", name: run, compensation: true, brief: true });
      if (id === undefined) continue;

      execution.reply.add("commands", { ...release, id: ASK_PREFIX + id });
      execution.setTimer(id, time.due(RELEASE_TIMEOUT));
      operation.observed = true;
      this.#releases.push(execution.branches.track("release", operation));
    }
  }
}
