// Tells which operations belong to the branches of a gather, or to a member of a race.
//
// A branch has all that its async function starts before it returns to its caller, and all that follows from that.
// JavaScript shows that return only if the function awaits an operation. Otherwise the branch extends to the next branch,
// the gather or the caller's next await.

/** @import { Flow, Lineage, Trace } from "./causes.js" */

export class Extent {
  /** @type {Map<Lineage | undefined, Trace>} The branch of each operation or callback that is one, or begins one. */
  #members = new Map();
  /** @type {{ since: number, fn?: Trace, branch: Trace }[]} How the branches begin, oldest first. */
  #beginnings = [];
  /** @type {Set<Lineage>} The awaits of the code that has called gather. */
  #caller = new Set();
  /** @type {{ extent: Extent, branch: Trace }[]} */
  #nested = [];
  #start;
  #end;

  /**
   * @param {Flow} flow
   * @param {Trace[]} branches
   */
  constructor(flow, branches) {
    this.#start = this.#end = flow.clock;
    for (const branch of branches) this.#add(branch, branch);
    this.#beginnings.sort((a, b) => a.since - b.since);
    for (let at = flow.running?.lineage; at && at.created >= this.#start; at = at.creator) this.#caller.add(at);
  }

  /**
   * @param {Trace} part
   * @param {Trace} branch
   * @returns {void}
   */
  #add(part, branch) {
    const { lineage, since, parent, extent, isOperation } = part;
    this.#members.set(lineage, branch);
    this.#start = Math.min(this.#start, since);

    if (extent) this.#nested.push({ extent, branch });
    else if (parent?.settled === false) return this.#add(parent, branch);

    const fn = parent || isOperation ? undefined : part;
    this.#beginnings.push({ since: extent ? extent.#start : since, fn, branch });
  }

  /** @param {Trace} operation */
  has(operation) {
    return this.branchesOf(operation).length > 0;
  }

  /**
   * Returns the branches that have started an operation, or wait for it.
   * @param {Trace} operation
   * @returns {Trace[]}
   */
  branchesOf(operation) {
    const own = [operation, ...operation.readers].flatMap(({ lineage }) => this.#creatorOf(lineage) ?? []);
    return own.length > 0 ? own : this.#nested.filter(({ extent }) => extent.has(operation)).map(({ branch }) => branch);
  }

  /** @param {Lineage} [promise] */
  #creatorOf(promise) {
    for (let at = promise; at && at.created >= this.#start && !this.#caller.has(at); at = at.creator) {
      const branch = this.#members.get(at) ?? (at.created <= this.#end ? this.#runningAt(at) : undefined);
      if (branch) return branch;
    }
    return undefined;
  }

  /**
   * Returns the branch whose function had not yet returned to its caller when a promise was created.
   * @param {Lineage} promise
   */
  #runningAt({ created, creator }) {
    let [low, high] = [0, this.#beginnings.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#beginnings[middle].since <= created) low = middle + 1;
      else high = middle;
    }

    const { fn, branch } = this.#beginnings[low - 1] ?? {};
    return fn && fn.lineage?.creator === creator && created <= fn.suspended ? branch : undefined;
  }
}
