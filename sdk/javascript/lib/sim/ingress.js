// The input that a node makes of an MQTT message: a plain message or a CloudEvent.

import * as json from "../base/json.js";
import { checkInput, refuse } from "./refusals.js";

const REQUIRED = ["specversion", "id", "source", "type"];
const OPTIONAL = "subject time datacontenttype data data_base64 toagent torun inputid expirytime".split(" ");

/**
 * Returns the input's fields, or throws a RangeError for a dead letter.
 * @param {Uint8Array} payload
 * @param {json.Fields} envelope The rest of a plain message's data.
 */
export function readPayload(payload, envelope) {
  const { exact, ...content } = classify(Buffer.from(payload));
  /** @type {json.Fields} */
  const fields = REQUIRED.every((name) => (content.json?.[name] ?? null) !== null)
    ? readEvent(Object.fromEntries(Object.entries(content.json).filter(([, value]) => value !== null)))
    : { type: "mqtt.message", data: { ...envelope, ...content }, payload: exact, source: `mqtt:${envelope.topic}` };

  checkInput(fields);
  return fields;
}

/**
 * @param {Buffer} payload
 * @returns {json.Fields}
 */
function classify(payload) {
  const text = payload.toString();
  if (!Buffer.from(text).equals(payload)) return { base64: payload.toString("base64") };

  const [unpadded, ...padding] = text.replace(/^\ufeff/, "").split("\0");
  if (/[^ \t\r\n]/.test(padding.join(""))) return { text };

  try {
    return { [unpadded === text ? "exact" : "text"]: text, json: json.parse(unpadded) };
  } catch {
    return { text };
  }
}

/** @param {json.Fields} event */
function readEvent(event) {
  for (const name of [...REQUIRED, "inputid"]) {
    if (name in event && !(typeof event[name] === "string" && event[name])) refuse(`${name}: not a string, or empty`);
  }
  if (event.specversion !== "1.0") refuse(`specversion "${event.specversion}" is not 1.0`);
  if (event.source.includes(" ") && !event.inputid) refuse(`source "${event.source}" contains a space`);

  /** @type {json.Fields} */
  const fields = { id: event.inputid ?? `${event.source} ${event.id}`, data: eventData(event) };
  for (const name of ["type", "source", "subject", "time"]) {
    const value = event[name] ?? "";
    if (value !== "") fields[name] = typeof value === "string" ? value : json.stringify(value);
  }

  const extensions = Object.entries(event).filter(([name]) => !REQUIRED.includes(name) && !OPTIONAL.includes(name));
  return extensions.length > 0 ? { ...fields, extensions: Object.fromEntries(extensions) } : fields;
}

/** @param {json.Fields} event */
function eventData({ data = null, data_base64: base64, datacontenttype }) {
  if (base64 === undefined) return data;

  const content = classify(Buffer.from(String(base64), "base64"));
  const declared = /[/+]json\s*(;|$)/i.test(datacontenttype);
  if ("json" in content && (declared || !datacontenttype)) return content.json;
  if (declared) refuse("data_base64 is not valid JSON, although datacontenttype declares JSON");
  return datacontenttype ? { datacontenttype, base64 } : { base64 };
}
