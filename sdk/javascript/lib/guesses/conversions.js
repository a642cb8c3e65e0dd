// Remembers what the validators of one step or call have converted, to recognize those values when the code sends them on.

import { unstable } from "../agents/statevalues.js";
import * as json from "../base/json.js";
import { JSON_KINDS, inputNote, typeNotes } from "../values/notes.js";
import { get, kindOf, same, walk } from "../values/places.js";

/** @import { Note } from "../values/notes.js" */
/** @import { Change } from "../values/places.js" */
/** @import { Validator } from "../values/validators.js" */

/** @typedef {{ note: Note, output: unknown, text?: string, holder: any }} Conversion text is the output's JSON. */

const MAX_CANDIDATES = 32;

export class Conversions {
  /** @type {(() => void)[]} Most steps send nothing on, so the work waits until one does. */
  #pending = [];
  /** @type {Map<string | undefined, Conversion[]>} */
  #byOutput = new Map();
  /** These describe the outputs, and rule out most parts of a large value without printing them. */
  #outlines = new Set();
  /** @type {Map<unknown, Map<unknown, Conversion>>} */
  #byHolder = new Map();
  /** @type {[data: unknown, value: unknown][]} */
  #outside = [];
  /** @type {Map<unknown, any>} The data behind each object from outside. */
  #raw = new Map();

  /**
   * Remembers how a validator has made an output.
   * @param {Validator} validator
   * @param {unknown} input
   * @param {Change[]} changes
   */
  learn(validator, input, changes) {
    // The code may change the output.
    const snapshots = changes.flatMap((change) => {
      const text = json.canonicalText(change.to);
      const opaque = text === undefined || (text === "{}" && kindOf(change.to) !== "object"); // as with private fields
      return opaque ? [] : [{ ...change, to: json.copy(change.to), text }];
    });

    this.#pending.push(() => {
      for (const { at, from, to, siblings, text, holder } of unstable(validator, input, snapshots)) {
        this.#add({ note: inputNote(at, from, siblings), output: json.storable(to, "typed"), text, holder });
      }
    });
  }

  /**
   * Remembers the conversions of a sender, for a value that this code only passes on.
   * @param {Note[]} notes
   * @param {unknown} data
   * @param {unknown} value
   */
  inherit(notes, data, value) {
    for (const note of notes) {
      const sent = get(data, note.at);
      if (!note.from || sent === undefined || !same(sent, get(value, note.at))) continue;

      const holder = note.at.length > 0 ? get(value, note.at.slice(0, -1)) : undefined;
      this.#add({ note, output: sent, text: json.canonicalText(sent), holder });
    }
  }

  /**
   * Remembers an input that has no converted values but those of its own validator.
   * @param {unknown} data
   * @param {unknown} value
   */
  fromOutside(data, value) {
    this.#outside.push([data, value]);
  }

  /**
   * Reports whether a field is still as such an input has brought it.
   * @param {any} holder
   * @param {any} key
   */
  isRaw(holder, key) {
    for (const [data, value] of this.#outside.splice(0)) {
      walk(data, (item, keys) => typeof item === "object" && this.#raw.set(get(value, keys), item));
    }
    return holder !== undefined && this.#raw.has(holder) && same(get(this.#raw.get(holder), [key]), holder[key]);
  }

  /** @param {Conversion} conversion */
  #add(conversion) {
    const { note, output, text, holder } = conversion;
    this.#outlines.add(outline(output));
    if (!this.#byOutput.get(text)?.push(conversion)) this.#byOutput.set(text, [conversion]);
    if (holder) this.#byHolder.set(holder, (this.#byHolder.get(holder) ?? new Map()).set(note.at.at(-1), conversion));
  }

  /** Reports whether any value has been converted. */
  any() {
    for (const work of this.#pending.splice(0)) work();
    return this.#byOutput.size > 0;
  }

  /**
   * Returns the note of a field that a validator has converted, whatever its value is now.
   * @param {unknown} holder
   * @param {unknown} key
   */
  original(holder, key) {
    return this.any() ? this.#byHolder.get(holder)?.get(key)?.note : undefined;
  }

  /**
   * Returns the notes of a value that is about to be stored.
   * @param {unknown} value
   * @param {string} [name] The name of the parameter that gets the value.
   * @param {Note[]} notes The notes for the value's types.
   */
  notes(value, name, notes = typeNotes(value)) {
    if (!this.any()) return notes;

    walk(value, (item, keys, holder) => {
      const note = item === undefined ? undefined : this.#find(item, holder, keys.at(-1) ?? name);
      if (note) notes.push({ ...note, at: [...keys] });
      return note && !note.guess;
    });
    return notes;
  }

  /**
   * A number has no identity, so it is recognized by its holder or a copy of that, and otherwise only by its value.
   * @param {unknown} item
   * @param {unknown} holder
   * @param {unknown} key
   * @returns {Note | undefined}
   */
  #find(item, holder, key) {
    if (JSON_KINDS.has(kindOf(item)) && !this.#outlines.has(outline(item))) return undefined;

    const text = json.canonicalText(item);
    const own = this.#byHolder.get(holder)?.get(key);
    if (own && own.text === text) return own.note;

    const equal = this.#byOutput.get(text)?.slice(-MAX_CANDIDATES) ?? [];
    if (equal.length === 0 || this.isRaw(holder, key)) return undefined;

    const namesakes = equal.filter(({ note }) => note.at.at(-1) === key);
    const copied = namesakes.findLast((conversion) => isCopy(holder, conversion.holder));
    if (copied) return copied.note;

    // Without a matching name, equality says nothing about a boolean, or about a field that an input has brought raw.
    const isChance = (/** @type {Conversion} */ { note, holder: source }) =>
      (typeof item === "boolean" && typeof note.from?.value === "boolean") ||
      (this.isRaw(source, key) && source[String(key)] === item);
    if (namesakes.length === 0 && equal.some(isChance)) return undefined;

    const likely = namesakes.at(-1) ?? equal.findLast(({ note }) => note.from?.value !== undefined) ?? equal.at(-1);
    return likely && { ...likely.note, guess: true };
  }
}

/**
 * Returns a primitive that is equal for equal JSON values.
 * @param {unknown} value
 */
function outline(value) {
  return typeof value === "object" ? kindOf(value) : typeof value === "bigint" ? Number(value) : value;
}

/**
 * Reports whether an object has the fields of another, and more than one. The first few decide, which keeps the cost linear.
 * @param {any} copy
 * @param {any} original
 */
function isCopy(copy, original) {
  if (!copy || !original) return false;

  const keys = Object.keys(Array.isArray(original) ? original.slice(0, MAX_CANDIDATES) : original).slice(
    0,
    MAX_CANDIDATES,
  );
  return keys.length > 1 && keys.every((key) => same(copy[key], original[key]));
}
