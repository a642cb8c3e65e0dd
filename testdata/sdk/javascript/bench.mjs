// The app of the benchmarks.

import { App } from "../../../sdk/javascript/index.js";

const app = new App();

app.agent("counter", { state: { count: 0 } }).on("reading", (state, ctx, /** @type {{ celsius: number }} */ reading) => {
  state.count++;
  ctx.emit("counted", { count: state.count, celsius: reading.celsius });
});

app.tool("increment", (/** @type {number} */ n) => n + 1);

// Calls a tool until the total is reached, and restarts after every 50 calls.
app.workflow("loop", async (ctx, /** @type {{ tool: string, calls: number, total: number }} */ state) => {
  while (state.total < state.calls) {
    state.total = await ctx.call(state.tool, { n: state.total });
    if (state.total % 50 === 0) return ctx.restart(state);
  }
  return state.total;
});

app.main(import.meta);
