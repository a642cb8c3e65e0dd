// The app for what only the binary can show. Its functions log to the file "log", and some wait for the file "gate".

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App } from "../../../sdk/javascript/index.js";
import { DISCOUNT } from "./lib/rules.mjs";

const app = new App();

/**
 * Returns how often the line has been logged by now.
 * @param {string} line
 */
function log(line) {
  appendFileSync("log", `${line}\n`);
  return readFileSync("log", "utf8").split(`${line}\n`).length - 1;
}

async function awaitGate() {
  while (!existsSync("gate")) await sleep(10);
}

// Returns only when three calls are in flight.
let guests = 0;
const meet = app.tool("meet", async (/** @type {string} */ name) => {
  guests++;
  while (guests < 3) await sleep(10);
  return name;
});

const pay = app.tool("pay", { approve: false }, () => {
  log("pay");
  return 100 - DISCOUNT;
});

// The first attempt ends without an outcome, after the gate has opened.
app.tool("export", { idempotent: true }, async () => {
  const attempt = log("begin");
  await awaitGate();
  log("end");
  if (attempt === 1) throw new Error("read timed out");
  return attempt;
});

app.tool("transfer", async () => {
  log("begin");
  await awaitGate();
  log("end");
  return "transferred";
});

/** @param {number} seconds */
async function think(seconds) {
  const attempt = log("think");
  await sleep(1000 * seconds);
  log("thought");
  await awaitGate();
  return attempt;
}

app.workflow("party", async (ctx) => await ctx.gather(ctx.call(meet, "a"), ctx.call(meet, "b"), ctx.call(meet, "c")));

app.workflow("once", async (ctx, /** @type {string} */ tool) => await ctx.call(tool));

app.workflow("offer", async (ctx) => [DISCOUNT, await ctx.call(pay)]);

app.workflow("ponder", async (ctx, /** @type {number} */ seconds) => {
  const attempt = await ctx.run(think, seconds);
  await ctx.receive("go");
  return attempt;
});

app.main(import.meta);
