// Reads a value with a validator, and names each place that does not arrive as it was sent.

import { isDeepStrictEqual } from "node:util";
import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { unstable } from "./conversions.js";
import { apply, choose, isDiscreet, isText } from "./notes.js";
import { repair } from "./payload.js";
import { compare, get, isPlainCopy, kindOf, same, touching } from "./places.js";
import { completeUnions, transformAt } from "./schemas.js";
import { Invalid, decode, probe } from "./validators.js";

/** @import { Note, Sent } from "./notes.js" */
/** @import { Validator } from "./validators.js" */

const MAX_SPARE_BYTES = 8192;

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
    if (notes.length > 0) ({ input: this.input, used: this.used } = choose(validator, data, notes, repaired));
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

  /**
   * Returns the value for code that may send it on.
   * @param {import("./conversions.js").Conversions} conversions
   */
  handTo(conversions) {
    const { validator, input } = this;
    const changes = validator && !this.verbatim ? compare(input, this.value).changes : [];

    // A validator may give the same default to every run. What a transform returns may have an identity that matters.
    for (const { at, from, to, holder } of changes) {
      if (!validator || from != null || typeof to !== "object" || transformAt(validator, at)) continue;
      if (holder) Reflect.set(holder, String(at.at(-1)), json.copy(to));
      else this.value = json.copy(to);
    }

    const used = new Set(this.used);
    conversions.inherit(
      this.notes.filter((note) => !used.has(note)),
      this.data,
      this.value,
    );
    if (validator && changes.length > 0) conversions.learn(validator, input, changes);
    return this.value;
  }

  /** Gives up the original inputs without which the validator has the same output. A sender need not store those. */
  prune() {
    const { validator, data, input } = this;
    const changes = this.used
      .filter((note) => note.from && !note.substitute)
      .map((note) => {
        const { at, from } = note;
        return { note, at, from: from?.value, siblings: from?.siblings, to: get(data, at) };
      });
    if (validator === undefined || changes.length === 0) return this;

    const needless = new Set(changes.map(({ note }) => note));
    for (const { note } of unstable(validator, input, changes)) needless.delete(note);
    if (needless.size === 0) return this;

    const rest = this.used.filter((note) => !needless.has(note));
    if (isDeepStrictEqual(probe(validator, apply(data, rest)).value, probe(validator, input).value)) this.used = rest;
    return this;
  }

  /**
   * Returns the notes that the validator has needed, and those that a later one may need if they are discreet and small.
   * @param {Note[]} spare
   */
  withSpare(spare) {
    const inputs = spare.filter((note) => note.from && isDiscreet(note, this.data));
    return json.stringify(inputs).length > MAX_SPARE_BYTES ? this.used : [...new Set([...this.used, ...inputs])];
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
   * Warns of each difference from what the code has sent.
   * @param {string} owner The tool or the agent that declares the validator.
   */
  audit(owner, sent = this.data) {
    const { validator, value } = this;
    const name = (/** @type {Note["at"]} */ at) => `${this.path}${json.pathText(at)} of ${owner}`;

    for (const { at, type } of this.#lostTypes()) {
      const remedy =
        type === "-0" ? "add 0 to it" : "convert it before it is sent, or declare a validator for its type";
      warn(`${name(at)} is sent as ${type}, but arrives as ${type === "-0" ? 0 : kindOf(get(value, at))}; ${remedy}`);
    }
    if (validator === undefined || this.verbatim) return this;

    for (const { at } of this.used.filter((note) => note.guess && isAmbiguous(note, this.data))) {
      warn(
        `${name(at)} equals a value that a validator has converted, so it is not converted again; ` +
          "a raw value could too, so remove the transform from this validator, and send only converted values",
      );
    }

    for (const { at } of this.used.filter((note) => isText(get(this.data, note.at)) && !isDiscreet(note, this.data))) {
      warn(`${name(at)} is stored with its original input; if that is secret, remove the transform from this validator`);
    }

    const { changes, drops } = compare(sent, value);
    for (const { at, fields } of drops) {
      warn(`the validator drops ${name([...at, fields[0]])}; declare the field there, or do not send it`);
    }

    for (const { at } of this.#doubtful(validator, changes)) {
      warn(
        `the validator changes ${name(at)}, which the code has made; if that is already converted, ` +
          "use a validator without the transform here",
      );
    }
    return this;
  }

  /**
   * Returns the changes that may be a second conversion. Normalizing a text twice does no harm.
   * @param {Validator} validator
   * @param {import("./places.js").Change[]} changes
   */
  #doubtful(validator, changes) {
    const converted = touching(
      this.notes.filter((note) => note.from && isAmbiguous(note, this.data)).map(({ at }) => at),
    );
    const doubtful = changes.filter(({ at, from, to }) => {
      const gotDefault = from === null && to !== undefined && at.length > 0;
      return kindOf(from) === kindOf(to) || converted(at) || gotDefault;
    });

    const texts = doubtful.filter(({ from }) => typeof from === "string");
    return [...doubtful.filter(({ from }) => typeof from !== "string"), ...unstable(validator, this.input, texts)];
  }
}

/**
 * Reports whether a converted value could also be a raw one.
 * @param {Note} note
 * @param {unknown} data
 */
function isAmbiguous({ at, from }, data) {
  return [kindOf(get(data, at)), "undefined"].includes(kindOf(from?.value));
}
