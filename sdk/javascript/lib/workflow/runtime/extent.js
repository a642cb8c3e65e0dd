// Tells which operations belong to the branches of a gather, or to a member of a race.
//
// JavaScript does not show where an async function returns to its caller. So its branch has all that is started from its
// call until the gather or the caller's next await, and all that follows from that.

/** @import { Flow, Lineage, Trace } from "./causes.js" */

export class Extent {
  /** @type {Set<Lineage | undefined>} The operations and the callbacks that are branches. */
  #members = new Set();
  /** @type {Map<Lineage | undefined, number>} By caller, when it has called the first function that is a branch. */
  #functions = new Map();
  /** @type {Set<Lineage>} The awaits of the code that has called gather. */
  #caller = new Set();
  /** @type {Extent[]} */
  #nested = [];
  #start;
  #end;

  /**
   * @param {Flow} flow
   * @param {Trace[]} branches
   */
  constructor(flow, branches) {
    this.#start = this.#end = flow.clock;
    for (const branch of branches) this.#add(branch);
    for (let at = flow.running?.lineage; at && at.created >= this.#start; at = at.creator) this.#caller.add(at);
  }

  /** @param {Trace} branch */
  #add({ lineage, since, parent, extent, isOperation }) {
    this.#members.add(lineage);
    this.#start = Math.min(this.#start, since);

    const caller = lineage?.creator;
    if (extent) this.#nested.push(extent);
    else if (parent?.settled === false) this.#add(parent);
    else if (!parent && !isOperation) this.#functions.set(caller, Math.min(since, this.#functions.get(caller) ?? since));
  }

  /**
   * Reports whether a branch has started an operation, or waits for it.
   * @param {Trace} operation
   * @returns {boolean}
   */
  has(operation) {
    const isOwn = [operation, ...operation.readers].some(({ lineage }) => this.#hasCreated(lineage));
    return isOwn || this.#nested.some((extent) => extent.has(operation));
  }

  /** @param {Lineage} [promise] */
  #hasCreated(promise) {
    for (let at = promise; at && at.created >= this.#start && !this.#caller.has(at); at = at.creator) {
      if (this.#members.has(at)) return true;
      if (at.created <= this.#end && at.created >= (this.#functions.get(at.creator) ?? Infinity)) return true;
    }
    return false;
  }
}
