// The checksums of arguments that grow from call to call, such as the messages of a conversation.

import { createHash } from "node:crypto";
import * as json from "../base/json.js";

const MAX_OPERATIONS = 8;

export class Checksums {
  /**
   * By operation, the pieces of its latest arguments, and the state of the hash after the first few.
   * @type {Map<string, { pieces: string[], hashed: number, hash: import("node:crypto").Hash }>}
   */
  #latest = new Map();

  /**
   * Returns json.checksum(value). It skips the long strings with which the operation's arguments have begun before.
   * @param {string} operation
   * @param {unknown} value
   */
  of(operation, value) {
    /** @type {string[]} */
    const strings = [];
    const text = json.canonical(json.encode(value, "canonical"), strings);
    if (strings.length === 0) return json.sha256(text).slice(0, json.CHECKSUM_LENGTH);

    const between = text.split(json.OMITTED);
    const pieces = [between[0]];
    for (let i = 0; i < strings.length; i++) pieces.push(strings[i], between[i + 1]);

    const latest = this.#latest.get(operation);
    let same = 0;
    while (same < pieces.length && pieces[same] === latest?.pieces[same]) same++;

    const { hash, hashed } = latest && latest.hashed <= same ? latest : { hash: createHash("sha256"), hashed: 0 };
    hash.update(join(pieces, hashed, same));
    if (!latest && this.#latest.size === MAX_OPERATIONS) this.#latest.clear();
    this.#latest.set(operation, { pieces, hashed: same, hash });

    const rest = join(pieces, same, pieces.length);
    return hash.copy().update(rest).digest("hex").slice(0, json.CHECKSUM_LENGTH);
  }
}

/**
 * @param {string[]} pieces Canonical text alternates with long strings.
 * @param {number} start
 * @param {number} end
 */
function join(pieces, start, end) {
  let text = "";
  for (let i = start; i < end; i++) text += i % 2 === 0 ? pieces[i] : JSON.stringify(pieces[i]);
  return text;
}
