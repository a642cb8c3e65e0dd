// Keeps suspended workflows between their steps, so that a step need not replay the journal.
//
// A kept workflow is valid only if the bytes of its entries begin the request's journal. That holds whichever process
// has taken the steps in between, and whichever replies the node has committed.
//
// A workflow that is not concurrent is exclusive: it may keep its run's data in the state of a module or a library, which
// each replay sets up again. So it is dropped before any other run's code executes.
//
// To find nondeterministic code early, a step still replays fully when the journal has doubled, after an operation from a
// call site that no replay of this run has checked, and before a long wait. A call site is an operation's whole stack.

import { getHeapStatistics } from "node:v8";
import { log } from "../../base/errors.js";
import * as json from "../../base/json.js";
import { findMember } from "../journaltext.js";
import { watchPromises } from "../runtime/patches.js";

/** @import { Step } from "../step.js" */

const SETTING = "POSTRIDER_SDK_CACHE_MIB";
const DEFAULT_MIB = 16;

/** The setting under postrider dev, which SDKs without concurrent workflows read as 0. */
const DEV = "00";

// The log suggests concurrent when that would have saved this many replays of at least this many entries.
const COSTLY_REPLAYS = 100;
const COSTLY_ENTRIES = 50;
const HINT =
  "often replays long journals; declare it with { concurrent: true } to keep its runs in memory, but only if it keeps " +
  "a run's data in local variables: runs would see each other's changes to shared state, such as a client's headers";

const MAX_IDLE_MS = 5 * 60_000;

/** A shorter journal is replayed before every long wait, and is not kept during it. */
const SHORT_JOURNAL = 16;

/** A longer one is replayed before a long wait if it has grown by this factor since its last replay. */
const GROWTH_BEFORE_WAIT = 1.5;

/** The limit for short journals. Most runs are short, and only a resident process always learns of their end. */
const MAX_SHORT = 128;

// The measured memory of a workflow, of each part of it, and of each byte of its state.
const WORKFLOW_BYTES = 16_000;
const OPERATION_BYTES = 2400;

// This size applies once the run has had an input.
const TRACED_OPERATION_BYTES = 3600;

const OPEN_BYTES = 1000;
const TEXT_FACTOR = 3;

/** What a process knows of a run. */
export class Slot {
  /** @type {Step | undefined} The latest step. */
  step;
  size = 0;
  usedAt = 0;

  /** How many entries the last full replay has checked. */
  #checked = 0;
  /** @type {Map<string, { stack?: string }>} The run's call sites, of which a replay has checked the first few. */
  #sites = new Map();
  #checkedSites = 0;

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
}

export class Cache {
  /** The estimated bytes of the kept workflows. */
  size = 0;

  #limit;
  #now;
  #onlyConcurrent = false;
  /** It may observe the process's promises and memory for good. That of a Sim must not. */
  #ownsProcess = true;
  /** The key of the exclusive workflow. */
  #exclusive = "";
  /** The key of the one workflow that is kept beyond the limit. A replay in each step would need its memory too. */
  #oversized = "";
  /** @type {Map<string, number>} The costly replays of each workflow. */
  #costly = new Map();
  /** @type {Map<string, Slot>} The least recently used comes first. */
  #slots = new Map();
  /** @type {Set<string>} The keys of those that count toward MAX_SHORT, in the same order. */
  #short = new Set();
  /** @type {Map<string, Slot>} The runs with functions in flight. No limit applies: the functions hold their memory. */
  #pinned = new Map();
  /** @type {WeakMap<object, Slot>} The slot whose entries begin each request's journal. */
  #matches = new WeakMap();

  /** The memory of the process without the cache. */
  #baseline = Infinity;
  /** The first part of its growth since then, which is mostly compiled code. */
  #overhead = 0;
  /** The rest of the growth, for each workflow. */
  #overheadPerWorkflow = 0;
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
    if (text === DEV) return Cache.forConcurrent();
    return Number(text) > 0 ? new Cache(Number(text) * 2 ** 20) : undefined;
  }

  /** Returns a cache that lets every other workflow replay in each step. */
  static forConcurrent({ ownsProcess = true } = {}) {
    const cache = new Cache(DEFAULT_MIB * 2 ** 20);
    cache.#onlyConcurrent = true;
    cache.#ownsProcess = ownsProcess;
    return cache;
  }

  /** Drops all kept workflows. None of their code runs. */
  clear() {
    this.#slots.clear();
    this.#short.clear();
    this.#pinned.clear();
    this.#oversized = "";
    this.size = 0;
  }

  /**
   * Parses a line from the node, except for the entries that a kept workflow already has. It drops the exclusive
   * workflow, unless the line continues it.
   * @param {Buffer} line
   * @returns {json.Fields}
   */
  parse(line) {
    this.#evict();
    for (const [key, { step }] of this.#pinned) if (!step?.functions?.size) this.#pinned.delete(key);

    const state = this.#slots.size + this.#pinned.size > 0 ? findMember(line, 0, ',"state":') : undefined;
    const slot = state && this.#get(keyOf(state.earlier));
    const request = state && slot?.step?.journal.text.parseRequest(line, state.offset);
    const matches = slot && request && !request.replay;
    if (!matches || slot !== this.#slots.get(this.#exclusive)) this.#dropExclusive();
    if (!matches) return json.parse(line.toString());

    this.#matches.set(request, slot);
    return request;
  }

  /**
   * Removes the slot of a request's run, so that a failed step keeps nothing. It returns an empty one for a miss.
   * @param {json.Fields} request
   * @param {{ concurrent: boolean }} workflow
   */
  take(request, { concurrent }) {
    if (this.#onlyConcurrent && !concurrent) return undefined;
    if (this.#ownsProcess && this.#collections === undefined) this.#start();

    const slot = this.#remove(keyOf(request));
    return slot && slot === this.#matches.get(request) ? slot : new Slot();
  }

  /**
   * Keeps the workflow of a successful step if that is safe and worthwhile. It returns the reply if it has printed it.
   * @param {json.Fields} request
   * @param {Slot} slot
   * @param {json.Fields} reply
   * @returns {Buffer[] | undefined}
   */
  keep(request, slot, reply) {
    const { step } = slot;
    if (!step?.isSuspended || reply.state.journal !== step.journal.entries) return undefined;

    const { entries, text } = step.journal;
    if (entries.length < SHORT_JOURNAL && step.waitsLong) return undefined;

    const parts = text.printReply(reply);
    if (step.functions?.size) {
      this.#pinned.set(keyOf(request), slot);
      return parts;
    }
    if (reply.defer) return parts; // any number of runs may be queued for a place

    slot.size = estimate(step);
    slot.usedAt = this.#now();
    if (slot.size > this.#limit && step.waitsLong) return parts;

    this.#add(keyOf(request), slot, entries.length < SHORT_JOURNAL && !step.jobs);
    return parts;
  }

  /**
   * Charges the kept workflows for the memory that their estimates miss, such as large local variables. V8 cannot
   * measure one function's variables, so any growth of the process counts until at most one workflow is left.
   * @param {number} used The bytes in use after a full garbage collection.
   */
  calibrate(used) {
    const [count, other] = [this.#slots.size + this.#pinned.size, used - this.size];
    if (count <= 1 || other < this.#baseline) this.#baseline = other;
    this.#overhead = Math.min(other - this.#baseline, this.#limit / 4);
    this.#overheadPerWorkflow = (other - this.#baseline - this.#overhead) / Math.max(1, count);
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
    if (!slot.step?.agent.concurrent) this.#exclusive = key;
    if (slot.size > this.#limit) {
      this.#remove(this.#oversized);
      this.#oversized = key;
    }

    if (isShort && this.#short.add(key).size > MAX_SHORT) {
      const [oldest] = this.#short;
      this.#remove(oldest);
    }
    this.#evict();
  }

  /** @param {string} key */
  #get(key) {
    return this.#slots.get(key) ?? this.#pinned.get(key);
  }

  /** @param {string} key */
  #remove(key) {
    const slot = this.#get(key);
    if (this.#slots.delete(key)) this.size -= slot?.size ?? 0;
    this.#short.delete(key);
    this.#pinned.delete(key);
    if (key === this.#oversized) this.#oversized = "";
    return slot;
  }

  #dropExclusive() {
    const step = this.#remove(this.#exclusive)?.step;
    if (!step || step.journal.entries.length < COSTLY_ENTRIES) return;

    const { name } = step.agent;
    this.#costly.set(name, (this.#costly.get(name) ?? 0) + 1);
    if (this.#costly.get(name) === COSTLY_REPLAYS) log(`workflow.costly_replays: ${name} ${HINT}`);
  }

  #evict() {
    for (const [key, { usedAt }] of this.#slots) {
      const count = this.#slots.size;
      const size = this.size - (this.#slots.get(this.#oversized)?.size ?? 0);
      const fits = count === 1 || size + this.#overhead + this.#overheadPerWorkflow * count <= this.#limit;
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
