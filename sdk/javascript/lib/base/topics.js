// MQTT topic filters.

/** @param {string} text */
export function checkFilter(text) {
  const levels = text.split("/");
  if (!text || levels.slice(0, -1).includes("#") || levels.some((level) => level.length > 1 && /[+#]/.test(level))) {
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
