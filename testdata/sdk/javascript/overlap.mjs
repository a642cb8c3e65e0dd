// The app for the tests of overlapping functions. They log to the file "log", and their processes to "pids".

import { appendFileSync, existsSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { App, Failure, Timeout } from "../../../sdk/javascript/index.js";

/** @typedef {import("../../../sdk/javascript/index.js").Workflow} Workflow */

const app = new App();
const version = Number(readFileSync(app.watch("version"), "utf8"));
const options = { concurrent: true };

/** @param {unknown} line */
const log = (line, name = "log") => appendFileSync(name, `${line}\n`);

/** @param {string} name */
function begin(name) {
  log(process.pid, "pids");
  log(`start ${name}`);
}

/** @param {string} name */
const isOpen = (name) => existsSync(`open-${name}`) || existsSync("open-all");

/**
 * Returns a function that waits until the test opens its gate.
 * @type {(ctx: Workflow) => (name: string, pollMs?: number) => Promise<string>}
 */
const hold = (ctx) => async (name, pollMs) => {
  begin(name);
  try {
    while (!isOpen(name)) await sleep(pollMs ?? 10, null, { signal: ctx.signal });
  } catch (error) {
    log(`interrupt ${name}`);
    throw error;
  }

  log(`end ${name}`);
  return name;
};

/** @param {string} name */
async function lookUp(name) {
  begin(name);
  if (!isOpen(name)) throw new TypeError("planned bug");
  return name;
}

const act = app.tool("act", (/** @type {string} */ name) => log(`act ${name}`));

app.agent("lamp", { state: { pid: 0, version: 0 } }).on("press", (state) => {
  Object.assign(state, { pid: process.pid, version });
});

app.workflow("pair", options, async (ctx) => {
  /** @type {(name: string, password: string) => Promise<string>} */
  const talk = async (name) => {
    await hold(ctx)(name);
    console.log(`stdout of ${name}`);
    console.error(`stderr of ${name}`);
    return name;
  };
  return await ctx.gather(...["a", "b"].map((x) => ctx.run(talk, `${ctx.runName}.${x}`, "unstored-argument")));
});

// Version 3 strands the run.
app.workflow("chain", options, async (ctx) => {
  const first = await ctx.run(hold(ctx), `${ctx.runName}.a`, version === 3 ? 20 : 10);
  await ctx.receive("do");
  return [first, ...(await ctx.gather(...["b", "c"].map((x) => ctx.run(hold(ctx), `${ctx.runName}.${x}`))))];
});

app.workflow("timed", options, async (ctx) => {
  // The timer can fire before the function starts.
  while (!(await ctx.run(() => existsSync("pids")))) {
    try {
      await ctx.with({ timeout: "200ms" }).run(hold(ctx), ctx.runName);
    } catch (error) {
      if (!(error instanceof Timeout)) throw error;
    }
  }
  await ctx.receive("do");
});

app.workflow("race", options, async (ctx) => {
  return await Promise.race(["a", "b"].map((x) => ctx.run(hold(ctx), `${ctx.runName}.${x}`)));
});

app.workflow("flaky", options, async (ctx, /** @type {number} */ retry) => {
  try {
    return await ctx.with({ retry, backoff: "10ms" }).run(lookUp, ctx.runName);
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return error.code;
  }
});

app.workflow("order", options, async (ctx, /** @type {boolean} */ listens) => {
  if (listens) await ctx.gather(ctx.run(hold(ctx), ctx.runName), ctx.receive("do"));
  else await ctx.run(hold(ctx), ctx.runName);
  await ctx.call(act, ctx.runName);
});

app.workflow("crowd", options, async (ctx, /** @type {number} */ length) => {
  return (await ctx.gather(...Array.from({ length }, (_, i) => ctx.run(hold(ctx), `${ctx.runName}.${i}`, 250)))).length;
});

app.workflow("sleeper", options, async (ctx) => await ctx.run(hold(ctx), ctx.runName, 3_600_000));

app.main(import.meta);
