// The app of the kill test: orders that ask the node in the first argument for credit.
//
// The file "version" selects the code. Version 2 inserts a call without a guard, and version 3 with one.

import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Failure, currentCall } from "../../../sdk/javascript/index.js";

/**
 * @typedef {object} Order
 * @property {string} id
 * @property {string} customer
 * @property {string} refuser A tool, "credit", "decision" or "nobody".
 */

const app = new App();
const peer = process.argv[2];
const version = Number(readFileSync("version", "utf8"));

/**
 * Logs a phase of a call, and leaves time for a kill after it.
 * @param {string} phase
 * @param {string} tool
 * @param {Order} o
 */
async function log(phase, tool, o) {
  appendFileSync("log", `${phase} ${tool} ${o.id} ${currentCall().key}\n`);
  await sleep(10);
}

/** @param {string} name */
function declare(name, idempotent = false) {
  return app.tool(name, { idempotent }, async (/** @type {Order} */ o) => {
    await log("begin", name, o);
    if (o.refuser === name) throw new Failure(`${name} refused`);
    await log("act", name, o);
    return currentCall().key;
  });
}

const names = ["price", "reserve", "release", "notify", "charge", "refund", "ship"];
const [price, reserve, release, notify, charge, refund, ship] = names.map((name) => declare(name));
const stock = declare("stock", true);

app.workflow("order", async (ctx, /** @type {Order} */ o) => {
  const receipts = [...(await ctx.gather(ctx.call(price, o), ctx.call(stock, o)))];
  receipts.push(await ctx.call(reserve, o));
  ctx.undo(release, o);
  receipts.push(await ctx.ask(`credit@${peer}`, o.customer, "check", o));
  if (version === 2 || (version === 3 && ctx.changed("notify"))) receipts.push(await ctx.call(notify, o));
  receipts.push(await ctx.call(charge, o));
  ctx.undo(refund, o);
  if (!(await ctx.receive("decision"))) throw new Failure("decision refused");
  return [...receipts, await ctx.call(ship, o)];
});

app
  .agent("credit", { state: { granted: /** @type {Record<string, number>} */ ({}) }, pure: true })
  .on("check", (state, ctx, /** @type {Order} */ o) => {
    if (o.refuser === "credit") throw new Failure("credit refused");
    state.granted[o.id] = (state.granted[o.id] ?? 0) + 1;
    return `credit ${o.id} ${state.granted[o.id]}`;
  });

app.main(import.meta);
