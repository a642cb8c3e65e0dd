// Handles the node's lines in order, each after the reply to the previous step has been written.

import { within } from "../base/scope.js";

const { setImmediate } = globalThis; // an app may replace it

export class Turns {
  /** A step is in progress, or has just ended and others are waiting. */
  busy = false;
  /** @type {(() => void)[]} */
  #waiting = [];

  /** @param {() => void} action It sets busy if it begins a step. */
  take(action) {
    if (this.busy) this.#waiting.push(action);
    else action();
  }

  /** Ends a step. The event loop runs before the next one, so that quick functions end while the node waits. */
  release() {
    this.busy = this.#waiting.length > 0;
    if (this.busy) within({}, () => setImmediate(() => this.#continue()));
  }

  #continue() {
    this.busy = false;
    while (!this.busy && this.#waiting.length > 0) this.#waiting.shift()?.();
  }
}
