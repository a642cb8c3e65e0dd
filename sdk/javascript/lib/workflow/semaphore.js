// Limits how many jobs are in flight at once. The others wait in the order of their arrival.

export class Semaphore {
  #free;
  /** @type {Set<(granted: boolean) => void>} */
  #waiting = new Set();

  /** @param {number} places */
  constructor(places) {
    this.#free = places;
  }

  /**
   * Calls back with true once the caller has a place, or with false if the returned function ends the wait first.
   * @param {(granted: boolean) => void} callback
   */
  acquire(callback) {
    this.#waiting.add(callback);
    this.#grant();
    return () => void (this.#waiting.delete(callback) && callback(false));
  }

  release() {
    this.#free++;
    this.#grant();
  }

  #grant() {
    const [oldest] = this.#waiting;
    if (oldest === undefined || this.#free === 0) return;

    this.#free--;
    this.#waiting.delete(oldest);
    oldest(true);
  }
}
