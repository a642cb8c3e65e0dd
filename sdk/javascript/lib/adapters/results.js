// Carries the result of a tool of Vercel's AI SDK to the workflow with its types, and to the model as JSON.

import * as json from "../base/json.js";
import { apply } from "../values/notes.js";
import { get, put } from "../values/places.js";
import { contentOf, withUrls } from "./attachments.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Note } from "../values/notes.js" */

const BINARY = /^(ArrayBuffer|DataView|(Big)?(Int|Uint|Float)\d+(Clamped)?Array)$/;

/** @param {unknown} value */
const tagOf = (value) => Object.prototype.toString.call(value).slice("[object ".length, -1);

/**
 * Returns the type and the stored form of a value that JSON would change. It does not convert the value's members.
 * @param {any} value
 * @returns {[type: string, stored: unknown] | undefined}
 */
function convert(value) {
  if (typeof value === "bigint") return ["bigint", Number.isSafeInteger(Number(value)) ? Number(value) : String(value)];
  if (typeof value === "number" && !Number.isFinite(value)) return ["number", String(value)];

  const type = tagOf(value);
  if (type === "Date" || type === "URL") return [type, value.toJSON() ?? "Invalid Date"];
  if ((type === "Map" || type === "Set") && !value.toJSON) return [type, [...value]];
  if (!BINARY.test(type)) return undefined;

  const bytes = Buffer.from(value.buffer ?? value, value.byteOffset, value.byteLength);
  return [Buffer.isBuffer(value) ? "Buffer" : type, bytes.toString("base64")];
}

/**
 * Returns a result as JSON, with a note for each place that has had another type.
 * @param {unknown} result
 */
export function packResult(result) {
  /** @type {Note[]} */
  const types = [];

  /** @type {(value: unknown, at: Note["at"]) => unknown} */
  const pack = (value, at) => {
    const [type, stored] = convert(value) ?? [undefined, value];
    if (type) types.push({ at, type });

    if (Array.isArray(stored)) return stored.map((item, i) => pack(item, [...at, i]));
    if (!json.isObject(stored) || tagOf(stored) !== "Object" || typeof stored.toJSON === "function") return stored;
    return Object.fromEntries(Object.entries(stored).map(([key, item]) => [key, pack(item, [...at, key])]));
  };
  return { result: json.encode(pack(result, [])), types };
}

/**
 * Reverses packResult. The journals of 0.4.0 have their notes in dates.
 * @param {Fields} packed
 */
export function unpackResult({ result, dates, types = dates }) {
  let value = json.copy(result);
  const common = [];
  for (const { at, type } of types) {
    if (type === "number") value = put(value, at, Number(get(value, at)));
    else if (BINARY.test(type)) value = put(value, at, binary(type, String(get(value, at))));
    else common.push({ at, type });
  }
  return apply(value, common);
}

/**
 * @param {string} type
 * @param {string} base64
 */
function binary(type, base64) {
  const { buffer } = new Uint8Array(Buffer.from(base64, "base64")); // a copy, because small Buffers share their memory
  return type === "ArrayBuffer" ? buffer : new (Reflect.get(globalThis, type))(buffer);
}

/**
 * Returns a tool's toModelOutput. Without it, the library would send bytes as a list of numbers, and a Map as {}.
 * @param {Fields} tool
 * @returns {(options: Fields) => Promise<Fields>}
 */
export function modelOutputOf(tool) {
  return async (options) => {
    const output = tool.toModelOutput ? await tool.toModelOutput(options) : contentOf(options.output);
    if (!output && !tool.toModelOutput) {
      const value = forModel(options.output);
      return { type: typeof value === "string" && !(options.output instanceof Date) ? "text" : "json", value };
    }

    if (output.type !== "content") return { ...output, value: forModel(output.value) };

    // Only the part "file" takes bytes and URLs as they are.
    const value = output.value.map((/** @type {Fields} */ part) => (part.type === "file" ? part : forModel(part)));
    return { ...output, value: withUrls(value) };
  };
}

/** @param {unknown} value */
function forModel(value) {
  const text = JSON.stringify(value, function (key, item) {
    return typeof item === "number" ? item : (convert(this[key])?.[1] ?? item);
  });
  return text && JSON.parse(text);
}
