// Keeps suspended workflows between their steps, so that a step need not replay the journal.
//
// A kept workflow is valid only if the bytes of its entries begin the request's journal. That holds whichever process
// has taken the steps in between, and whichever replies the node has committed.
//
// To find nondeterministic code early, a step still replays fully when the journal has doubled, after an operation from a
// call site that no replay of this run has checked, and before a long wait. A call site is an operation's whole stack.

import { getHeapStatistics } from "node:v8";
import * as json from "../../base/json.js";
import { findMember } from "../journaltext.js";
import { watchPromises } from "../runtime/patches.js";

/** @import { Step } from "../step.js" */

const SETTING = "POSTRIDER_SDK_CACHE_MIB";
const DEFAULT_MIB = 16;

const MAX_IDLE_MS = 5 * 60_000;

/** A shorter journal is replayed before every long wait, and is not kept during it. */
const SHORT_JOURNAL = 16;

/** A longer one is replayed before a long wait if it has grown by this factor since its last replay. */
const GROWTH_BEFORE_WAIT = 1.5;

/** The limit for short journals. A process does not learn that another has ended a run, and most runs are short. */
const MAX_SHORT = 128;

// The measured memory of a workflow, of each part of it, and of each byte of its state.
const WORKFLOW_BYTES = 16_000;
const OPERATION_BYTES = 2400;
const TRACED_OPERATION_BYTES = 3600; // once the run has had an input
const OPEN_BYTES = 1000;
const TEXT_FACTOR = 3;

/** What a process knows of a run. */
export class Slot {
  /** @type {Step | undefined} The latest step. */
  step;
  size = 0;
  usedAt = 0;
  /** Another run has taken a step since the latest one. */
  interrupted = false;

  /** How many entries the last full replay has checked. */
  #checked = 0;
  /** @type {Map<string, { stack?: string }>} The run's call sites, of which a replay has checked the first few. */
  #sites = new Map();
  #checkedSites = 0;
  /** @type {Set<string>} See needsComparison. */
  #compared = new Set();

  /**
   * Returns the kept workflow, prepared for a request, unless the step must replay the whole journal.
   * @param {json.Fields} request
   */
  resume(request) {
    const { step } = this;
    if (!step || request.attempt > 1 || this.#sites.size > this.#checkedSites) return undefined;

    // The one entry that starts a wide gather counts as many.
    const unchecked = request.state.journal.length - this.#checked;
    const hasDoubled = unchecked >= Math.max(this.#checked, step.execution.open.size / 2);
    return !hasDoubled && step.resume(request) ? step : undefined;
  }

  /** @param {Step} step One that will replay the whole journal. */
  begin(step) {
    this.step = step;
    this.#checked = step.journal.entries.length;
    step.execution.sites = this.#sites;
    if (step.repeated) return; // its own call sites are not in the journal yet

    this.#checkedSites = this.#sites.size;
    this.#compared.clear();
  }

  /**
   * Reports whether a resumed step must be repeated with a replay of this many entries, because of a long wait.
   * @param {number} entries
   */
  needsCheck(entries) {
    const hasNewSite = this.#sites.size > this.#checkedSites;
    if (!hasNewSite && entries >= SHORT_JOURNAL && entries <= GROWTH_BEFORE_WAIT * this.#checked) return false;
    return Boolean(this.step?.waitsLong);
  }

  /**
   * Reports whether another run may have changed a value that a resumed step has used. No scan of the code finds all
   * shared state, so each call site is compared with a full replay, once for each way in which others have run.
   * @param {Step} step
   */
  needsComparison({ agent, start, reply, execution, lifecycle, ranFunction }) {
    const others = [agent.starts !== start, this.interrupted];
    if (!others.includes(true) || Object.keys(reply.fields).length === 0 || ranFunction) return false;

    const known = this.#compared.size;
    for (const site of execution.latestSites ?? []) this.#compared.add(`${others} ${site}`);
    return this.#compared.size > known || Boolean(lifecycle.ending);
  }
}

export class Cache {
  /** The estimated bytes of the kept workflows. */
  size = 0;

  #limit;
  #now;
  /** The key of the latest step. */
  #latest = "";
  /** @type {Map<string, Slot>} The least recently used comes first. */
  #slots = new Map();
  /** @type {Set<string>} The keys of those with a short journal, in the same order. */
  #short = new Set();
  /** @type {WeakMap<object, Slot>} The slot whose entries begin each request's journal. */
  #matches = new WeakMap();

  /** The memory of the process without the cache. */
  #baseline = Infinity;
  /** The first part of its growth since then, which is mostly compiled code. */
  #overhead = 0;
  /** The rest of the growth, for each workflow. */
  #surcharge = 0;
  /** @type {FinalizationRegistry<void> | undefined} */
  #collections;

  /**
   * @param {number} limit In bytes.
   * @param {() => number} [now] In milliseconds.
   */
  constructor(limit, now = Date.now) {
    this.#limit = limit;
    this.#now = now;
  }

  /**
   * Returns the cache that the environment asks for, if any.
   * @param {Record<string, string | undefined>} environment
   */
  static from(environment) {
    const text = environment[SETTING]?.trim() || String(DEFAULT_MIB);
    if (!/^\d+$/.test(text)) {
      throw new TypeError(`${SETTING} must be a whole number of MiB, or 0 for no cache, not "${text}"`);
    }
    return Number(text) > 0 ? new Cache(Number(text) * 2 ** 20) : undefined;
  }

  /** Drops all kept workflows. None of their code runs. */
  clear() {
    this.#slots.clear();
    this.#short.clear();
    this.size = 0;
  }

  /**
   * Parses a line from the node, except for the entries that a kept workflow already has.
   * @param {Buffer} line
   * @returns {json.Fields}
   */
  parse(line) {
    this.#evict();
    const state = this.#slots.size > 0 ? findMember(line, 0, ',"state":') : undefined;
    const slot = state && this.#slots.get(keyOf(state.earlier));
    const request = state && slot?.step?.journal.text.parseRequest(line, state.offset);
    if (!slot || !request || request.replay) return json.parse(line.toString());

    this.#matches.set(request, slot);
    return request;
  }

  /**
   * Removes the slot of a request's run, so that a failed step keeps nothing. It returns an empty one for a miss.
   * @param {json.Fields} request
   */
  take(request) {
    if (this.#collections === undefined) this.#start();

    const key = keyOf(request);
    const slot = this.#remove(key);
    if (slot) slot.interrupted = key !== this.#latest;
    this.#latest = key;
    return slot && slot === this.#matches.get(request) ? slot : new Slot();
  }

  /**
   * Prints the reply of a successful step, and keeps its workflow if that is safe and worthwhile.
   * @param {json.Fields} request
   * @param {Slot} slot
   * @param {json.Fields} reply
   * @returns {string | Buffer[]}
   */
  keep(request, slot, reply) {
    const { step } = slot;
    if (!step?.isSuspended || reply.state.journal !== step.journal.entries) return json.stringify(reply);

    const { entries, text } = step.journal;
    if (entries.length < SHORT_JOURNAL && step.waitsLong) return json.stringify(reply);

    const parts = printAround(reply, text.print(reply.state));
    slot.size = estimate(step);
    slot.usedAt = this.#now();
    if (slot.size <= this.#limit) this.#add(keyOf(request), slot, entries.length < SHORT_JOURNAL);
    return parts;
  }

  /**
   * Charges the kept workflows for the memory that their estimates miss, such as large local variables. V8 cannot
   * measure one function's variables, so any growth of the process counts until at most one workflow is left.
   * @param {number} used The bytes in use after a full garbage collection.
   */
  calibrate(used) {
    const [count, other] = [this.#slots.size, used - this.size];
    if (count <= 1 || other < this.#baseline) this.#baseline = other;
    this.#overhead = Math.min(other - this.#baseline, this.#limit / 4);
    this.#surcharge = (other - this.#baseline - this.#overhead) / Math.max(1, count);
    this.#evict();
  }

  /** Only a process that takes a workflow's steps pays for these observers. */
  #start() {
    watchPromises();

    const measure = () => {
      const { used_heap_size: heap, external_memory: external = 0 } = getHeapStatistics();
      this.calibrate(heap + external);
      this.#collections?.register({}, undefined);
    };
    this.#collections = new FinalizationRegistry(measure);
    measure();
  }

  /**
   * @param {string} key
   * @param {Slot} slot
   * @param {boolean} isShort
   */
  #add(key, slot, isShort) {
    this.#remove(key);
    this.#slots.set(key, slot);
    this.size += slot.size;

    if (isShort && this.#short.add(key).size > MAX_SHORT) {
      const [oldest] = this.#short;
      this.#remove(oldest);
    }
    this.#evict();
  }

  /** @param {string} key */
  #remove(key) {
    const slot = this.#slots.get(key);
    this.#slots.delete(key);
    this.#short.delete(key);
    this.size -= slot?.size ?? 0;
    return slot;
  }

  #evict() {
    for (const [key, { usedAt }] of this.#slots) {
      const count = this.#slots.size;
      const fits = count === 1 || this.size + this.#overhead + this.#surcharge * count <= this.#limit;
      if (fits && this.#now() - usedAt < MAX_IDLE_MS) return;
      this.#remove(key);
    }
  }
}

/** @param {Step} step */
function estimate({ scheduler, execution, journal }) {
  const operations = scheduler.operations * (scheduler.flow.keepsSites ? TRACED_OPERATION_BYTES : OPERATION_BYTES);
  return WORKFLOW_BYTES + operations + OPEN_BYTES * execution.open.size + TEXT_FACTOR * journal.text.size;
}

/** @param {json.Fields} request */
function keyOf({ tenant, agent, run, branch }) {
  return JSON.stringify([tenant, agent, run, branch]);
}

/**
 * Prints a reply whose state is already printed. A workflow's reply has members both before and after that.
 * @param {json.Fields} reply
 * @param {Buffer[]} state
 */
function printAround(reply, state) {
  /** @type {json.Fields[]} */
  const [before, after] = [{}, {}];
  let side = before;
  for (const name of Object.keys(reply)) {
    if (name === "state") side = after;
    else side[name] = reply[name];
  }

  const [head, tail] = [json.stringify(before).slice(0, -1), json.stringify(after).slice(1)];
  return [Buffer.from(`${head},"state":`), ...state, Buffer.from(`,${tail}`)];
}
