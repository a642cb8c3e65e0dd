// Lets a workflow read the result of streamText. The library turns an error into a part that most readers skip, so each
// stream and promise of the result ends with the outcome of the whole generation instead.

import { asFailure } from "./requests.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Scheduler } from "../workflow/scheduler.js" */

const TIMER_ADVICE = "a stream's transform cannot use timers either, so give smoothStream { delayInMs: null }";

// The items of these streams are the model's data, and not parts.
const OUTPUT_STREAM = /(partialOutput|element)Stream$/;

const ignore = () => {};

export class Playback {
  #scheduler;
  #beginning;
  /** @type {Promise<unknown>} Only a reader handles it, so the run reports a failure that no reader has got. */
  #outcome = Promise.resolve();
  #failed = false;
  /** @type {Map<object, () => void>} The streams and promises in use, each with a function that ends its wait. */
  #readers = new Map();
  /** @type {Promise<void> | undefined} Pending from when the last reader leaves until another one comes. */
  #paused;
  #resume = ignore;
  /** @type {Fields | undefined} The failure of a stopped agent. Its streams end normally, as the library's do. */
  #stop;

  /** @param {Scheduler} scheduler */
  constructor(scheduler) {
    this.#scheduler = scheduler;
    this.#beginning = scheduler.flow.now();
    scheduler.streamAdvice = TIMER_ADVICE;
  }

  /** Returns the settings that keep the clock and random IDs out of the parts, which must be the same in a replay. */
  settings() {
    const prefix = this.#scheduler.nextId();
    let count = 0;
    const generateId = () => `${prefix}-${count++}`;
    return { streamRetries: undefined, _internal: { now: () => 0, generateId, generateCallId: generateId } };
  }

  /**
   * Resolves when the agent may start a request or a call. The readers go first, so that they can leave in time, and
   * so that the order of operations does not depend on the buffers of streams.
   */
  async turn() {
    await this.#scheduler.idle(Number.MAX_SAFE_INTEGER); // before the workflow's end, which waits for operations
    await this.#paused;
  }

  /**
   * Starts a request or a call in the branch that has begun the agent. A stream's callbacks do not show that branch.
   * @template T
   * @param {() => T} start
   */
  inBranch(start) {
    return this.#scheduler.flow.within(this.#beginning, start);
  }

  /**
   * Returns the result for the workflow.
   * @param {any} result The library's.
   * @param {Promise<unknown>} outcome
   * @param {(options: Fields) => void} checkOptions Gets the options of the result's methods.
   * @param {{ error?: Error }} [stop]
   */
  expose(result, outcome, checkOptions, stop) {
    this.#outcome = outcome.catch((error) => {
      if (error && error === stop?.error) return void (this.#stop = error);

      this.#failed = true;
      for (const interrupt of this.#readers.values()) interrupt();
      throw error;
    });

    return new Proxy(result, {
      get: (_, key, proxy) => {
        const [name, member] = [String(key), result[key]];
        if (typeof member !== "function" || key in Object.prototype) return this.#guard(name, member);

        // A response is made from one of the other streams, which must be a guarded one.
        return (/** @type {any[]} */ ...args) => {
          if (name.endsWith("Response")) return member.apply(proxy, args);
          checkOptions(args[0] ?? {});
          return this.#guard(name, member.apply(result, args));
        };
      },
    });
  }

  /**
   * @param {string} name
   * @param {unknown} value
   */
  #guard(name, value) {
    if (value instanceof ReadableStream) return this.#guardStream(value.getReader(), !OUTPUT_STREAM.test(name));
    if (!(value instanceof Promise)) return value;

    value.catch(ignore);
    this.#join(value, ignore);
    return this.#outcome.then(() => {
      if (!this.#stop || name === "consumeStream") return value.catch((error) => Promise.reject(asFailure(error)));
      if (name === "responseMessages") return this.#stop.responseMessages;
      throw this.#stop;
    });
  }

  /**
   * @param {ReadableStreamDefaultReader} reader
   * @param {boolean} hasParts
   */
  #guardStream(reader, hasParts) {
    const pull = async (/** @type {ReadableStreamDefaultController} */ controller) => {
      const { done, value, error } = await this.#read(reader);
      if (!this.#readers.has(reader)) return; // it was cancelled meanwhile
      if (!done && !(hasParts && value.type === "error")) return controller.enqueue(value);

      await this.#outcome;
      if (error) throw asFailure(error);
      controller.close();
    };

    const cancel = () => {
      this.#readers.delete(reader);
      if (this.#readers.size === 0) this.#paused ??= new Promise((resolve) => (this.#resume = resolve));
      reader.cancel().catch(ignore);
    };
    return new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
  }

  /**
   * @param {ReadableStreamDefaultReader} reader
   * @returns {Promise<Fields>}
   */
  #read(reader) {
    return new Promise((resolve) => {
      const end = (/** @type {unknown} */ error = undefined) => resolve({ done: true, error });
      this.#join(reader, end);
      if (this.#failed) end();
      else reader.read().then(resolve, end);
    });
  }

  /**
   * @param {object} reader
   * @param {() => void} interrupt
   */
  #join(reader, interrupt) {
    this.#readers.set(reader, interrupt);
    this.#paused = undefined;
    this.#resume();
  }
}
