// A client's requests over HTTP. It follows no redirect. fetch would not do: it takes no CA certificate.

import { readFileSync } from "node:fs";
import * as json from "../base/json.js";

/**
 * @typedef {object} Request
 * @property {"inputs" | "result" | "cancel"} action
 * @property {string} agent
 * @property {string} run
 * @property {Record<string, string>} query
 * @property {string} [key] A request with a key is a POST.
 * @property {string} [body]
 * @property {AbortSignal} [signal]
 */
/** @typedef {[status: number, body: Record<string, any>]} Response */

export class Http {
  #url;
  #base;
  #token;
  #ca;

  /**
   * @param {string} url
   * @param {{ token?: string, tenant?: string, caFile?: string }} options
   */
  constructor(url, { token, tenant = "default", caFile }) {
    if (!/^https?:\/\/[^@?]+$/.test(url)) {
      throw new TypeError("the URL must be like http://127.0.0.1:8420, without credentials or a query");
    }
    if (caFile && !url.startsWith("https")) throw new TypeError("a CA certificate needs a URL with https");
    if (token !== undefined && !/^\s*[!-~]+\s*$/.test(token)) {
      throw new TypeError("the token must be one line of printable ASCII without spaces");
    }

    this.#url = new URL(url);
    this.#base = `${this.#url.pathname.replace(/\/+$/, "")}/v1/tenants/${segment(tenant)}`;
    this.#token = token?.trim();
    this.#ca = caFile && readFileSync(caFile);
  }

  now() {
    return performance.now();
  }

  /**
   * The status is 0 if there is no complete response. The body then has the error's detail and code.
   * @param {Request} request
   * @param {number} timeout
   * @returns {Promise<Response>}
   */
  async exchange({ action, agent, run, query, key, body, signal }, timeout) {
    const { request } = await (this.#url.protocol === "https:" ? import("node:https") : import("node:http"));
    const path = `${this.#base}/agents/${segment(agent)}/runs/${segment(run)}/${action}?${new URLSearchParams(query)}`;
    const headers = {
      ...(this.#token && { authorization: `Bearer ${this.#token}` }),
      ...(key && { "idempotency-key": Buffer.from(JSON.stringify(key)).toString("latin1") }),
      ...(key && { "content-type": "application/json" }),
    };

    const sent = request(this.#url, { method: key ? "POST" : "GET", path, headers, signal, ca: this.#ca });
    const timer = setTimeout(() => sent.destroy(new Error("timed out")), timeout);
    try {
      const response = await new Promise((resolve, reject) => {
        sent.on("response", resolve).on("error", reject);
        sent.end(body && Buffer.from(body)); // a string would change the encoding of the headers
      });

      let text = "";
      for await (const chunk of response.setEncoding("utf8")) text += chunk;
      const isJson = response.statusCode < 300 || /json/.test(response.headers["content-type"]);
      return [response.statusCode, isJson ? Object(json.parse(text)) : {}];
    } catch (error) {
      signal?.throwIfAborted();
      const { message, code } = Object(error);
      return [0, { detail: message || code, code }];
    } finally {
      clearTimeout(timer);
    }
  }
}

/** @param {string} name */
function segment(name) {
  return encodeURIComponent(name).replaceAll(".", "%2E");
}
