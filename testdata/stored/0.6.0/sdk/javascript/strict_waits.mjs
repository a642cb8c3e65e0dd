// The strict app of ../waits.json. Its journals and states are recorded, so it must never change.

import { once } from "node:events";
import { appendFileSync, existsSync, readFileSync } from "node:fs";
// The tests copy this file to testdata/sdk/javascript.
import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App, Cancelled, Failure, Timeout, currentCall } from "../../../sdk/javascript/index.js";

/** @import { Devices, Workflow } from "../../../sdk/javascript/index.js" */

const app = new App({ strict: true });
const recording = () => existsSync("recording");

/**
 * Logs an action. Its name says whether its first attempt fails or loses its answer.
 * @param {string} run
 * @param {string} action
 */
function perform(run, action) {
  appendFileSync("log", `${run} ${action}\n`);
  const lines = readFileSync("log", "utf8").split("\n");
  const first = lines.filter((line) => line === `${run} ${action}`).length === 1;

  if (first && action === "refuse") throw new Failure("refused");
  if (first && action === "lose") throw new Error("no answer");
  return `${action} done`;
}

const work = app.tool("work", (action) => perform(currentCall().run, action));
const checked = app.tool("checked", { approve: true }, (action) => perform(currentCall().run, action));

/**
 * Declares a workflow that has a call and an undo before its body, and a call after it.
 * @param {string} name
 * @param {(ctx: Workflow, data: any) => Promise<unknown>} body
 * @param {{ concurrent?: boolean }} options
 */
function betweenActions(name, body, options = {}) {
  app.workflow(name, options, async (ctx, data) => {
    await ctx.call(work, "before");
    ctx.undo(work, "undo");

    const result = await body(ctx, data);
    await ctx.call(work, "after");
    return result;
  });
}

// Failed gathers. The input "fail" decides when a branch fails, so that no call races with the failure.

/** @param {Workflow} ctx */
async function failingBranch(ctx) {
  await ctx.receive("fail");
  return await ctx.call(work, "refuse");
}

/** @param {Workflow} ctx */
async function actingBranch(ctx) {
  await ctx.call(work, "lose");
  return await ctx.call(work, "branch");
}

/** @param {Workflow} ctx */
async function approvingBranch(ctx) {
  await ctx.receive("go");
  return await ctx.call(checked, "late");
}

/** @param {unknown} error */
function recover(error) {
  if (!(error instanceof Failure)) throw error;
  return "recovered";
}

betweenActions("branches", async (ctx, kind) => {
  ctx.undo(checked, "refund");
  const payment = ctx.call(checked, "pay");
  const options = { failFast: kind === "fast" };
  return await ctx.gather(payment, actingBranch(ctx), failingBranch(ctx), approvingBranch(ctx), options).catch(recover);
});

betweenActions("purchase", (ctx) =>
  ctx.gather(ctx.ask("delivery", `${ctx.runName}-child`, "start"), failingBranch(ctx)).catch(recover),
);

betweenActions("delivery", async (ctx) => {
  try {
    await ctx.call(checked, "ship");
  } catch (error) {
    if (!(error instanceof Cancelled)) throw error;
  }
  return await approvingBranch(ctx);
});

// Values and questions

const Price = z.object({ amount: z.int() });
const PriceInEuros = z.object({ amount: z.int().transform((euros) => euros * 100) });

const bill = app.tool("bill", { approve: true, params: [Price], result: Price }, (price) => {
  perform(currentCall().run, `bill ${price.amount}`);
  return price;
});

// Its value is converted once, although it passes through a call, a result and an undo.
app.workflow("converted", PriceInEuros, async (ctx, price) => {
  price.amount += 1;
  const billed = await ctx.call(bill, price);
  ctx.undo(bill, billed);
  throw new Failure(`billed ${billed.amount}`);
});

app.agent("stock").on("reserve", z.int(), (state, ctx, count) => count);

betweenActions("question", async (ctx) => {
  const child = `${ctx.runName}-child`;
  await ctx.ask("stock", child, "reserve", 1);
  try {
    return await ctx.ask("stock", child, "reserve", await ctx.receive("count"));
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return await ctx.receive("go");
  }
});

// Concurrent workflows

/** @type {typeof betweenActions} */
const concurrent = (name, body) => betweenActions(name, body, { concurrent: true });

// The second function ends first, and the run takes an input while the first is in flight.
concurrent("overlapping", async (ctx) => {
  // Outlasts the recording.
  async function hang() {
    const result = perform(ctx.runName, "hang");
    if (recording()) await once(ctx.signal, "abort");
    return result;
  }

  const branch = async () => [await ctx.run(perform, ctx.runName, "read"), await ctx.receive("n")];
  return await ctx.gather(ctx.run(hang), branch());
});

concurrent("retrying", (ctx, action) => ctx.with({ retry: 1, backoff: "1h" }).run(perform, ctx.runName, action));

concurrent("giving_up", async (ctx) => {
  function fetch() {
    perform(ctx.runName, "fetch");
    throw new RangeError("no price");
  }

  try {
    return await ctx.with({ retry: 1, backoff: "1ms" }).run(fetch);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return [error.code, await ctx.receive("go")];
  }
});

concurrent("limited", async (ctx, seconds) => {
  // Logs only the recorded start, because a further one would race with the timeout or the cancellation.
  async function stall() {
    if (recording()) perform(ctx.runName, "hang");
    await once(ctx.signal, "abort");
  }

  ctx.undo(checked, "refund");
  try {
    return await ctx.with({ timeout: `${seconds}s` }).run(stall);
  } catch (error) {
    if (!(error instanceof Timeout)) throw error;
    return ["timed out", await ctx.receive("go")];
  }
});

// Devices. The delay of a repeat is beyond the time for which a test waits.

const retry = "5m";
const valves = ["held", "expired", "unconfirmed", "missed", "overridden", "cut-off"];
valves.push("locked", "unlocked", "locked-by-operator");

const setPin = app.tool("set_pin", { idempotent: true }, (pin, level) => perform(currentCall().run, `set ${level}`));

/** @param {string} group */
const topics = (group) => ({ command: `${group}/{}/set`, report: `${group}/{}`, retry });

/** @type {Record<string, Devices>} */
const groups = {
  valve: app.devices("valve", valves, { ...topics("valve"), rest: "CLOSE" }),
  lamp: app.devices("lamp", ["by-hand"], { ...topics("lamp"), rest: "OFF", field: "state", byHand: "500000h" }),
  radiator: app.devices("radiator", ["without-rest"], topics("radiator")),
  pump: app.devices("pump", ["auto-off"], {
    ...topics("pump"),
    rest: "off",
    payload: (value, seconds) => [value, seconds > 0],
  }),
  blind: app.devices("blind", ["travelling"], { ...topics("blind"), rest: 0, reportOnChange: true, travel: "500000h" }),
  relay: app.devices("relay", ["by-tool"], { command: setPin, rest: 0, retry }),
};

// Holds the device of its own name, and renews the hold until it is told to release it.
app.workflow("holder", async (ctx, [group, value, duration]) => {
  do groups[group].hold(ctx, ctx.runName, value, duration);
  while ((await ctx.select("renew", "release")).type === "renew");
  groups[group].release(ctx, ctx.runName);
});

app.workflow("locker", async (ctx, valve) => {
  groups.valve.hold(ctx, valve, "CLOSE", "500000h", { lock: true });
  await ctx.receive("release");
  groups.valve.release(ctx, valve);
});

app.main(import.meta);
