// Reads a value with a validator, and names each place that does not arrive as it was sent.

import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { choose } from "./notes.js";
import { repair } from "./payload.js";
import { compare, get, isPlainCopy, kindOf, same, touching } from "./places.js";
import { completeUnions, transformAt } from "./schemas.js";
import { Changed, Invalid, decode } from "./validators.js";

/** @import { Note, Sent } from "./notes.js" */
/** @import { Change, Keys } from "./places.js" */
/** @import { Validator } from "./validators.js" */

const ABSOLUTE_TIME = /^\d{4}-\d\d-\d\d(T[\d:.]+(Z|[+-]\d\d:\d\d))?$/; // a date alone is in UTC

/** A validator's output for a value that was sent. */
export class Reading {
  /** @type {Note[]} The notes that the validator has needed. */
  used = [];
  /** @type {any} */
  value;
  /** The value is known to equal the data, as it usually does. */
  verbatim = false;

  /**
   * Throws Invalid if the validator refuses the value.
   * @param {Validator | undefined} validator
   * @param {Sent} sent
   * @param {string} path
   * @param {(input: unknown) => unknown} [run] Validates in place of decode.
   */
  constructor(validator, sent, path, run = (input) => decode(validator, input, path)) {
    const { data, notes = [], lenient, form, legacy } = sent;
    this.validator = validator;
    this.path = path;
    this.data = data;
    this.notes = notes;
    this.input = data;
    if (validator === undefined || legacy) {
      this.value = run(data);
      return;
    }

    const repaired = (/** @type {unknown} */ input) => (lenient ? repair(validator, input, form) : input);
    if (notes.some((note) => !note.own)) {
      ({ input: this.input, used: this.used } = choose(validator, data, notes, repaired));
    }
    try {
      this.value = run(this.input);
    } catch (error) {
      if (!(error instanceof Invalid) || !lenient) throw error;
      this.input = repaired(this.input);
      this.value = run(this.input);
    }

    this.verbatim = this.input === data && isPlainCopy(data, this.value);
    if (!this.verbatim) completeUnions(validator, this.input, this.value);
  }

  /** Returns the value for code that may change it. */
  take() {
    const { validator, input } = this;
    const changes = validator && !this.verbatim ? compare(input, this.value).changes : [];

    // A validator may give the same default to every run. What a transform returns may have an identity that matters.
    for (const { at, from, to, holder } of changes) {
      if (!validator || from != null || typeof to !== "object" || transformAt(validator, at)) continue;
      if (holder) Reflect.set(holder, String(at.at(-1)), json.copy(to));
      else this.value = json.copy(to);
    }
    return this.value;
  }

  /**
   * Returns where the validator has done more than rebuild a type or add a default.
   * @param {unknown} sent As JSON.
   * @returns {{ changes: Change[], dropped: Keys[] }}
   */
  differences(sent = this.data) {
    if (this.validator === undefined || this.verbatim) return { changes: [], dropped: [] };

    const { changes, drops } = compare(sent, json.storable(this.value, "typed") ?? this.value);
    const wasUndefined = touching(this.notes.filter(({ type }) => type === "undefined").map(({ at }) => at));
    const isDefault = (/** @type {Change} */ { at, from }) => from === undefined || (from === null && wasUndefined(at));
    return {
      changes: changes.filter((change) => !isDefault(change) && !isSameTime(change.from, get(this.value, change.at))),
      dropped: drops.flatMap(({ at, fields }) => fields.map((field) => [...at, field])),
    };
  }

  /**
   * Throws Changed for the first such difference.
   * @param {unknown} [sent]
   * @param {(at: Keys) => boolean} matters
   */
  checkUnchanged(sent, matters = () => true) {
    const { changes, dropped } = this.differences(sent);
    const place = [...changes.map(({ at }) => at), ...dropped].find(matters);
    if (place) throw new Changed(this.path + json.pathText(place), dropped.includes(place));
    return this;
  }

  /** Throws for a Map or a Set that would arrive as a list. */
  checkCollections() {
    const lost = this.#lostTypes().find(({ type }) => type === "Map" || type === "Set");
    if (lost === undefined) return this;

    const remedy = lost.type === "Set" ? "[...set]" : "Object.fromEntries(map)";
    const problem = `a value of type ${lost.type} cannot be stored as JSON without a validator that restores it`;
    throw new TypeError(`${this.path}${json.pathText(lost.at)}: ${problem}; convert it with ${remedy}`);
  }

  #lostTypes() {
    return this.notes.filter(({ at, type }) => {
      const got = type && get(this.value, at);
      return type && kindOf(got) !== type && same(got, get(this.data, at));
    });
  }

  /**
   * Warns of each value that arrives as another type.
   * @param {string} owner The tool or the agent that declares the validator.
   */
  audit(owner) {
    const { value } = this;
    const name = (/** @type {Note["at"]} */ at) => `${this.path}${json.pathText(at)} of ${owner}`;

    for (const { at, type } of this.#lostTypes()) {
      const remedy =
        type === "-0" ? "add 0 to it" : "convert it before it is sent, or declare a validator for its type";
      warn(`${name(at)} is sent as ${type}, but arrives as ${type === "-0" ? 0 : kindOf(get(value, at))}; ${remedy}`);
    }
    return this;
  }
}

/**
 * @param {unknown} text
 * @param {unknown} date
 */
function isSameTime(text, date) {
  return date instanceof Date && ABSOLUTE_TIME.test(String(text)) && Date.parse(String(text)) === date.getTime();
}
