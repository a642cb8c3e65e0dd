// MQTT topic filters.

const WILDCARD = /[+#]/;

/** @param {string} text */
export function checkFilter(text) {
  const levels = text.split("/");
  if (!text || levels.slice(0, -1).includes("#") || levels.some((level) => level.length > 1 && WILDCARD.test(level))) {
    throw new TypeError(`"${text}" is not an MQTT filter: + must be a whole level, and # the whole last level`);
  }
}

/**
 * Reports whether some topic matches both filters. A topic is a filter that matches only itself.
 * @param {string} first
 * @param {string} second
 */
export function overlap(first, second) {
  if ((/^[+#]/.test(first) && second[0] === "$") || (/^[+#]/.test(second) && first[0] === "$")) return false;

  const [a, b] = [first.split("/"), second.split("/")];
  for (let i = 0; i < Math.max(a.length, b.length); i++) {
    if (a[i] === "#" || b[i] === "#") return true;
    if (i >= a.length || i >= b.length || (a[i] !== b[i] && a[i] !== "+" && b[i] !== "+")) return false;
  }
  return true;
}

/**
 * Reports whether every topic that matches the second filter also matches the first.
 * @param {string} first
 * @param {string} second
 */
export function covers(first, second) {
  const levels = second.split("/");
  const includes = (/** @type {string} */ level, /** @type {number} */ i) =>
    level === "#" || level === levels[i] || (level === "+" && levels[i] !== "#");
  const endsAlike = first.endsWith("#") || !second.endsWith("#");
  return overlap(first, second) && endsAlike && first.split("/").every(includes);
}

/**
 * Finds items by their filters. Each device has an exact filter, so only those with wildcards are compared.
 * @template T
 */
export class FilterIndex {
  /** @type {{ filter: string, item: T }[]} */
  #entries = [];
  /** @type {Map<string, number[]>} Positions in #entries, as in #wildcards. */
  #exact = new Map();
  /** @type {number[]} */
  #wildcards = [];

  /**
   * @param {string} filter
   * @param {T} item
   */
  add(filter, item) {
    const position = this.#entries.push({ filter, item }) - 1;
    if (WILDCARD.test(filter)) this.#wildcards.push(position);
    else this.#exact.getOrInsert(filter, []).push(position);
  }

  /**
   * Returns the items whose filters overlap a filter or match a topic, in the order in which they were added.
   * @param {string} filter
   */
  overlapping(filter) {
    let entries = this.#entries;
    if (!WILDCARD.test(filter)) {
      const positions = [...(this.#exact.get(filter) ?? []), ...this.#wildcards].sort((a, b) => a - b);
      entries = positions.map((i) => this.#entries[i]);
    }
    return entries.filter((entry) => overlap(entry.filter, filter)).map(({ item }) => item);
  }
}
