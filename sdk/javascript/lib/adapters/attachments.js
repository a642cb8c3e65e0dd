// Keeps the files of prompts and of tools' results out of the journal. A file part has a reference as its URL there.

import { Stuck } from "../base/errors.js";
import { SCHEME } from "../base/files.js";
import * as json from "../base/json.js";

/** @import { Files } from "../base/files.js" */
/** @import { Fields } from "../base/json.js" */

/** @param {any} part */
const isFile = (part) => part?.type === "file" && typeof part.mediaType === "string";

/** @param {any} part */
const isReference = (part) => isFile(part) && part.data?.type === "url" && String(part.data.url).startsWith(SCHEME);

/**
 * Keeps the library from downloading a reference.
 * @param {any} urls The URLs that a model supports, or a promise of them.
 * @returns {any}
 */
export function withReferences(urls) {
  if (typeof urls?.then === "function") return urls.then(withReferences);
  return { ...urls, "*": [...(urls?.["*"] ?? []), new RegExp(`^${SCHEME}`)] };
}

/**
 * Returns messages in which each reference is a URL again. JSON has made it text, which the library refuses.
 * @param {unknown} messages
 */
export function withUrls(messages) {
  return mapReferences(messages, (url) => ({ type: "url", url: new URL(url) }));
}

/**
 * Returns a model's prompt with the bytes of the files in place of their references.
 * @param {Fields[]} prompt
 * @param {Pick<Files, "read"> | undefined} files
 * @returns {Promise<any>}
 */
export async function withBytes(prompt, files) {
  /** @type {Fields[]} */
  const references = [];
  const expanded = mapReferences(prompt, (url) => references[references.push({ type: "data", data: url }) - 1]);

  for (const reference of references) {
    if (!files) throw new Stuck("a prompt has a reference to a file, so durable needs the option files");
    reference.data = await files.read(reference.data);
  }
  return expanded;
}

/**
 * Replaces the data of the file parts that have a reference. It leaves malformed messages for the library to refuse.
 * @param {unknown} items Messages or parts.
 * @param {(url: string) => Fields} convert
 * @returns {any}
 */
function mapReferences(items, convert) {
  if (!Array.isArray(items)) return items;

  return items.map((item) => {
    if (isReference(item)) return { ...item, data: convert(String(item.data.url)) };
    if (Array.isArray(item?.content)) return { ...item, content: mapReferences(item.content, convert) };
    if (item?.type !== "tool-result" || item.output?.type !== "content") return item;
    return { ...item, output: { ...item.output, value: mapReferences(item.output.value, convert) } };
  });
}

/**
 * Saves the file parts with bytes or base64 in a tool's result, and returns the result with references.
 * @param {any} value
 * @param {Files} files
 * @returns {Promise<unknown>}
 */
export async function saveFiles(value, files) {
  if (isFile(value)) {
    const data = value.data?.type === "data" ? value.data.data : value.data;
    const isBase64 = typeof data === "string" && !URL.canParse(data);
    if (!isBase64 && !(data instanceof Uint8Array || data instanceof ArrayBuffer)) return value;

    const bytes = typeof data === "string" ? Buffer.from(data, "base64") : new Uint8Array(data);
    const url = await files.save(bytes, value.filename ?? value.mediaType.replace("/", "."));
    return { ...value, data: { type: "url", url } };
  }

  if (Array.isArray(value)) return Promise.all(value.map((item) => saveFiles(item, files)));
  if (!json.isObject(value) || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const members = Object.entries(value).map(async ([key, item]) => [key, await saveFiles(item, files)]);
  return Object.fromEntries(await Promise.all(members));
}

/**
 * Returns the content for the model if a tool's result is a file part with a reference, or a list of file and text parts.
 * @param {unknown} result
 */
export function contentOf(result) {
  const value = [result].flat();
  const isContent = value.some(isReference) && value.every((part) => isFile(part) || Object(part).type === "text");
  return isContent ? { type: "content", value } : undefined;
}
