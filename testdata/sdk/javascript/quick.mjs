// The app for the tests of quick functions and of batches.

import { appendFileSync } from "node:fs";
import { App, Timeout } from "../../../sdk/javascript/index.js";

const app = new App();
const options = { concurrent: true };

/** @type {(name: string, n: number) => number} */
function increment(name, n) {
  appendFileSync("log", `${name} ${n}\n`);
  return n + 1;
}

const block = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2);

const act = app.tool("act", (/** @type {string} */ name, /** @type {number} */ n) => increment(name, n));

app.workflow("counts", options, async (ctx, /** @type {number} */ limit) => {
  let n = 0;
  while (n !== limit) n = await ctx.run(increment, ctx.runName, n);
  return n;
});

// Returns how many of its quick functions have timed out. Each takes longer than its timeout.
app.workflow("overdue", options, async (ctx) => {
  let timeouts = 0;
  for (let i = 0; i < 20; i++) {
    try {
      await ctx.with({ timeout: "1ms" }).run(block);
    } catch (error) {
      if (!(error instanceof Timeout)) throw error;
      timeouts++;
    }
  }
  return timeouts;
});

app.workflow("acts", options, async (ctx, /** @type {boolean} */ crashes) => {
  let n = 0;
  while (n < 10) {
    n = await ctx.call(act, ctx.runName, n);
    console.log(`${ctx.runName} is at ${n}.`);
    if (crashes && n === 5) process.exit(3);
  }
  return n;
});

app.main(import.meta);
