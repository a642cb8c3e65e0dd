// How a Failure crosses a call, an ask or the journal. The Python SDK's journal.py has the shared format.

import { Failure, Timeout, Uncertain, failureText, log, restored, unknownOption } from "../base/errors.js";
import * as json from "../base/json.js";
import { warn } from "../base/warnings.js";
import { typeNotes } from "./notes.js";
import { Reading } from "./values.js";

/** The member of a tool's structured content that describes its Failure. */
export const KEY = "postrider/failure";

// This limits each member, because an answer that the node refused would fail its step.
const MAX_SIZE = 32 * 1024;

const RESERVED = ["code", "data", "retry", "message", "stack", "cause"];

/**
 * Returns what an error has besides its text. It leaves out the members that have their defaults.
 * @param {Error} error
 * @returns {json.Fields}
 */
export function describe(error) {
  if (error instanceof Uncertain) return { class: ["Uncertain"] };
  if (!(error instanceof Failure)) return {};

  const option = unknownOption.get(error);
  if (option) warn(`Failure ignores the option ${option}; it has code, data, retry and cause`);

  const names = restored.get(error)?.names ?? classNames(error);
  const fields = Object.entries(error)
    .filter(([key, value]) => value !== undefined && !RESERVED.includes(key) && !key.startsWith("_"))
    .filter(([key, value]) => key !== "name" || (value !== "Failure" && value !== "Timeout"))
    .filter(([key, value]) => {
      const arrives = names.length > 0 && isPortable(value, "exact");
      if (!arrives) warn(`${names[0] ?? "Failure"} loses its field ${key}; put it into data, as JSON`);
      return arrives;
    });

  const members = {
    class: names.length > 0 ? names : null,
    code: error.code ?? (error instanceof Timeout && names.length === 0 ? "timeout" : null),
    data: error.data,
    retry: error.retry === false ? false : null,
    fields: fields.length > 0 ? Object.fromEntries(fields) : null,
  };

  /** @type {json.Fields} */
  const description = {};
  for (const [name, value] of Object.entries(members)) {
    if (!isPortable(value)) log(`${names[0] ?? error.name} loses its ${name}, which must be JSON of up to 32 KiB`);
    else if (value != null) description[name] = json.encode(value);
  }

  const notes = description.data === undefined ? [] : typeNotes(error.data);
  new Reading(undefined, { data: description.data, notes }, "data").audit(names[0] ?? "Failure");
  return description;
}

/**
 * Returns the data of a failed answer.
 * @param {Error} error
 * @returns {{ error: string, failure?: json.Fields }}
 */
export function answer(error) {
  const failure = describe(error);
  return { error: failureText(error), ...(Object.keys(failure).length > 0 && { failure }) };
}

/**
 * Makes the error that a description stands for. It may come from any program, so its shape is not trusted.
 * @param {string} text
 * @param {unknown} description
 * @param {(name: string, listed: boolean) => boolean} [decide] Has the last word on instanceof for a class's name.
 */
export function restore(text, description, decide = (_, listed) => listed) {
  const { class: classes, code, data, retry, fields } = json.copy(json.isObject(description) ? description : {});
  const names = Array.isArray(classes) ? classes : [];
  if (names.length === 1 && names[0] === "Uncertain") return new Uncertain(text);

  const error = new Failure(text, { code, data, retry });
  for (const [key, value] of Object.entries(json.isObject(fields) ? fields : {})) {
    if (!RESERVED.includes(key) && !(key in Object.prototype)) json.set(error, key, value);
  }
  if (names.length > 0) restored.set(error, { names, is: (name) => decide(name, names.includes(name)) });
  return error;
}

/**
 * @param {unknown} value
 * @param {"exact"} [mode]
 */
function isPortable(value, mode) {
  const stored = json.storable(value, mode);
  return stored !== undefined && !json.isTooDeep(stored) && Buffer.byteLength(json.stringify(stored)) <= MAX_SIZE;
}

/** @param {Failure} error */
function classNames(error) {
  const names = [];
  let prototype = Object.getPrototypeOf(error);
  while (prototype !== Failure.prototype && prototype !== Timeout.prototype) {
    names.push(prototype.constructor.name);
    prototype = Object.getPrototypeOf(prototype);
  }
  return names.filter(Boolean);
}
