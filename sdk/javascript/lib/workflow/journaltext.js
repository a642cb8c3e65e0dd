// The JSON text of a workflow's state. A step prints and parses only the parts that have changed since the last one.

import * as json from "../base/json.js";

const JOURNAL = ',"journal":[';
const EMPTY = Buffer.alloc(0);

/** How many members of that name are skipped in the data of a state before the whole request is parsed. */
const MAX_NAMESAKES = 4;

/** A shorter list is printed anew. */
const MIN_ITEMS = 8;

export class JournalText {
  /** @type {json.Fields} The state that was printed last. */
  #state = {};
  /** @type {Buffer[]} */
  #parts = [];
  #entries = new ListText();
  #lists = new Map([["journal", this.#entries]]);

  /** The length of the text in bytes. */
  get size() {
    return this.#parts.reduce((sum, part) => sum + part.length, 0);
  }

  /**
   * Returns the bytes of json.stringify(state). A list's item must not change once it is printed, except with rewrite.
   * @param {json.Fields} state
   */
  print(state) {
    if (state === this.#state) return this.#parts;

    const parts = [];
    let text = "";
    for (const [name, value] of Object.entries(state)) {
      text += `${text ? "," : "{"}"${name}":`;
      if (name !== "progress" && !this.#lists.has(name) && value.length >= MIN_ITEMS && Array.isArray(value)) {
        this.#lists.set(name, new ListText());
      }

      const list = this.#lists.get(name);
      if (list) parts.push(Buffer.from(`${text}[`), list.print(value));
      text = list ? "]" : text + json.stringify(value);
    }

    this.#state = state;
    this.#parts = [...parts, Buffer.from(`${text}}`)];
    return this.#parts;
  }

  /**
   * Is like print for a whole reply, which has members both before and after its state.
   * @param {json.Fields} reply
   */
  printReply(reply) {
    /** @type {json.Fields[]} */
    const [before, after] = [{}, {}];
    let side = before;
    for (const name of Object.keys(reply)) {
      if (name === "state") side = after;
      else side[name] = reply[name];
    }

    const [head, tail] = [json.stringify(before).slice(0, -1), json.stringify(after).slice(1)];
    return [Buffer.from(`${head},"state":`), ...this.print(reply.state), Buffer.from(`,${tail}`)];
  }

  /** @param {json.Fields} entry One that has changed. */
  rewrite(entry) {
    this.#entries.forget(entry);
  }

  /**
   * Parses a request whose journal starts with the printed entries, which the result shares. Otherwise it returns
   * undefined.
   * @param {Buffer} line
   * @param {number} start Where the request's state begins.
   * @returns {json.Fields | undefined}
   */
  parseRequest(line, start) {
    const { journal } = this.#state;
    if (hasAt(line, start, this.#parts)) {
      const request = parseWithout(line, start, this.size);
      request.state = { ...this.#state, journal: journal.slice() };
      return request;
    }

    const { bytes } = this.#entries;
    const entries = findMember(line, start, JOURNAL);
    if (entries === undefined || !hasAt(line, entries.offset, [bytes])) return undefined;

    const request = parseWithout(line, entries.offset, bytes.length);
    request.state.journal = journal.concat(request.state.journal.slice(1));
    return request;
  }
}

/**
 * Finds a member of the object that begins at start. It returns the offset after the label, and the earlier members.
 * Those are a valid object only if the label is not nested, so no data can be mistaken for it.
 * @param {Buffer} line
 * @param {number} start
 * @param {string} label From the comma before the member's name.
 * @returns {{ offset: number, earlier: json.Fields } | undefined}
 */
export function findMember(line, start, label) {
  for (let i = 0, at = start; i <= MAX_NAMESAKES && (at = line.indexOf(label, at + 1)) >= 0; i++) {
    try {
      return { offset: at + label.length, earlier: JSON.parse(`${line.toString("utf8", start, at)}}`) };
    } catch {
      // The label belongs to another object.
    }
  }
  return undefined;
}

/**
 * @param {Buffer} line
 * @param {number} offset
 * @param {Buffer[]} parts
 */
function hasAt(line, offset, parts) {
  return parts.every((part) => part.equals(line.subarray(offset, (offset += part.length))));
}

/**
 * Parses a line with null in place of some bytes.
 * @param {Buffer} line
 * @param {number} offset
 * @param {number} length
 */
function parseWithout(line, offset, length) {
  return json.parse(`${line.toString("utf8", 0, offset)}null${line.toString("utf8", offset + length)}`);
}

/** The text of a list that loses items anywhere, and gains them at its end. */
class ListText {
  /** @type {unknown[]} */
  #items = [];
  /** Where each item begins, and where the last one ends. A comma follows each. */
  #offsets = [0];
  /** Its used bytes never change, because a reply may still be waiting to be written. */
  #buffer = EMPTY;

  get #used() {
    return this.#offsets[this.#items.length];
  }

  /** The text between the brackets. */
  get bytes() {
    return this.#buffer.subarray(0, Math.max(0, this.#used - 1));
  }

  /** @param {unknown} item */
  forget(item) {
    const index = this.#items.lastIndexOf(item);
    if (index >= 0) this.#items[index] = undefined;
  }

  /** @param {unknown[]} items */
  print(items) {
    const printed = this.#items;
    let same = 0;
    while (same < printed.length && printed[same] === items[same]) same++;
    if (same < printed.length) this.#removeMissing(items, same);

    for (let i = printed.length; i < items.length; i++) this.#append(items[i]);
    return this.bytes;
  }

  /**
   * Removes printed items until the rest is the beginning of a list.
   * @param {unknown[]} items
   * @param {number} count How many are already known to stay.
   */
  #removeMissing(items, count) {
    const [printed, offsets, old] = [this.#items, this.#offsets, this.#buffer];
    const used = this.#used;
    this.#buffer = Buffer.allocUnsafeSlow(withSpare(used));

    let [from, removed] = [0, 0];
    for (let i = count; i < printed.length; i++) {
      if (printed[i] === items[count]) {
        printed[count++] = printed[i];
        offsets[count] = offsets[i + 1] - removed;
      } else {
        old.copy(this.#buffer, from - removed, from, offsets[i]);
        from = offsets[i + 1];
        removed += from - offsets[i];
      }
    }

    old.copy(this.#buffer, from - removed, from, used);
    printed.length = count;
    offsets.length = count + 1;
  }

  /** @param {unknown} item */
  #append(item) {
    const text = `${json.stringify(item)},`;
    const end = this.#used + Buffer.byteLength(text);
    if (end > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(withSpare(end));
      this.#buffer.copy(larger, 0, 0, this.#used);
      this.#buffer = larger;
    }

    this.#buffer.write(text, this.#used);
    this.#items.push(item);
    this.#offsets.push(end);
  }
}

/** @param {number} bytes */
function withSpare(bytes) {
  return Math.ceil(1.25 * bytes) + 1024;
}
