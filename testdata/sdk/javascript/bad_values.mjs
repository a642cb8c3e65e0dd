// The app for the tests of bad values. The run "witness" has a function and a call in flight meanwhile.

import { appendFileSync, existsSync } from "node:fs";
import { Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Failure } from "../../../sdk/javascript/index.js";

const app = new App();
const options = { concurrent: true };

/** @type {Record<string, Record<string, number>>} */
const PRICES = {};

/** @param {unknown} error */
function raise(error) {
  throw error;
}

/** @type {(error: Error, member: string) => Error} */
const withBadGetter = (error, member) =>
  Object.defineProperty(error, member, { enumerable: true, get: () => raise(new Error("no such member")) });

/** @type {Record<string, () => unknown>} */
const FAULTS = {
  oversized: () => "x".repeat(33 << 20),
  allocation: () => new ArrayBuffer(2 ** 50),
  "no-text": () => raise(withBadGetter(new Error(), "message")),
  "no-members": () => raise(withBadGetter(new Error(), "cause")),
  "failure-data": () => raise(new Failure("refused", { data: JSON.parse("[".repeat(1500) + "]".repeat(1500)) })),
  "failure-getter": () => raise(withBadGetter(new Failure("refused"), "field")),
  lookup: () => PRICES.none["secret-key"],
  callback: () => new Promise((resolve) => setTimeout(() => resolve(JSON.parse("{")))),
  "callback-failure": () => new Promise(() => setTimeout(() => raise(new Failure("refused")))),
  stream: () => new Promise((resolve) => Readable.from([null]).on("end", resolve).resume()),
};

/** @param {string} name */
async function hold(name) {
  appendFileSync("log", `start ${name}\n`);
  while (!existsSync("open-all")) await sleep(10);
  return name;
}

const slow = app.tool("slow", () => hold("call"));
const faulty = app.tool("faulty", { concurrency: 1 }, (/** @type {string} */ name) => FAULTS[name]());

app.workflow("witness", options, async (ctx) => await ctx.gather(ctx.call(slow), ctx.run(hold, "function")));

app.workflow("in_workflow", options, async (_ctx, /** @type {string} */ name) => FAULTS[name]());

app.workflow("in_function", options, async (ctx, /** @type {string} */ name) => {
  return await ctx.with({ retry: 1, backoff: "1ms" }).run(FAULTS[name]);
});

app.workflow("in_tool", options, async (ctx, /** @type {string} */ name) => await ctx.call(faulty, name));

app.main(import.meta);
