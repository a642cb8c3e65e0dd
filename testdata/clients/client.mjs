// Usage: client.mjs LIBRARY URL
//
// Posts to the URL as a tool would, and ends with the uncaught error. Stdout gets a JSON object of the other ways in which
// a tool prints it. The URL's path asks for a timeout, an abort or a retry.

import { once } from "node:events";
import { writeSync } from "node:fs";
import { json } from "node:stream/consumers";

const order = { amount: 5 };
const request = { method: "POST", body: JSON.stringify(order) };
const SHORT_TIMEOUT = 4000;

/** @param {string} url */
const timeout = (url) => (url.includes("timeout") ? SHORT_TIMEOUT : 60_000);

/** @param {string} url */
function abort(url) {
  const controller = new AbortController();
  if (url.includes("abort")) setTimeout(() => controller.abort(), SHORT_TIMEOUT);
  return controller.signal;
}

/** @param {string} url */
const deadline = (url) => (url.includes("abort") ? abort(url) : AbortSignal.timeout(timeout(url)));

/** @param {string} name */
const load = async (name) => (await import(name)).default;

/** @param {number} status */
function check(status) {
  if (status >= 400) throw new Error(`HTTP error! status: ${status}`);
}

/** @type {Record<string, (url: string) => Promise<unknown>>} */
export const clients = {
  async fetch(url) {
    const response = await fetch(url, { ...request, signal: deadline(url) });
    check(response.status);
    return response.json();
  },

  async http(url) {
    const http = await load(url.split(":")[0]);
    const sent = http.request(url, { method: "POST", signal: deadline(url) }).end(request.body);
    const [response] = await once(sent, "response");
    check(response.statusCode);
    return json(response);
  },

  async http2(url) {
    const session = (await load("http2")).connect(url);
    const stream = session.request({ ":method": "POST" }).end(request.body);
    return json(stream).finally(() => session.close());
  },

  async undici(url) {
    const undici = await load("undici");
    const dispatcher = new undici.Agent({ allowH2: true, headersTimeout: timeout(url), bodyTimeout: timeout(url) });
    const response = await undici.request(url, { ...request, dispatcher, signal: abort(url) });
    check(response.statusCode);
    return response.body.json();
  },

  async axios(url) {
    const axios = await load("axios");
    return (await axios.post(url, order, { timeout: timeout(url), signal: abort(url) })).data;
  },

  async got(url) {
    const got = await load("got");
    const retry = { limit: url.includes("retry") ? 1 : 0, methods: ["POST"] };
    const options = { json: order, retry, http2: url.includes("h2"), timeout: { request: timeout(url) } };
    const signal = abort(url);
    const sent = got.post(url, { ...options, signal });
    signal.addEventListener("abort", () => sent.cancel?.()); // version 11 takes no signal
    return sent.json();
  },

  async "node-fetch"(url) {
    const fetch = await load("node-fetch");
    const response = await fetch(url, { ...request, timeout: timeout(url) - 500, signal: deadline(url) });
    check(response.status);
    return response.json();
  },

  async ky(url) {
    const ky = await load("ky");
    const retry = { limit: url.includes("retry") ? 2 : 0, methods: ["post"] };
    const signal = url.includes("body") ? deadline(url) : abort(url); // its own timeout ends with the headers
    return ky.post(url, { json: order, retry, timeout: timeout(url), signal }).json();
  },
};

if (process.argv[1].endsWith("client.mjs")) {
  process.on("uncaughtExceptionMonitor", (error) => {
    writeSync(1, JSON.stringify({ message: error.message, named: String(error) }));
  });
  await clients[process.argv[2]](process.argv[3]);
  process.exit(0);
}
