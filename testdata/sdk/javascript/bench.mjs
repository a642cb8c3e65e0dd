// The app of the benchmarks.

import { App } from "../../../sdk/javascript/index.js";

const app = new App();
const options = process.env.CONCURRENT ? { concurrent: true } : {}; // 0.4.0 lacks the option

app.agent("counter", { state: { count: 0 } }).on("reading", (state, ctx, /** @type {{ celsius: number }} */ reading) => {
  state.count++;
  ctx.emit("counted", { count: state.count, celsius: reading.celsius });
});

const increment = app.tool("increment", (/** @type {number} */ n) => n + 1);

// Calls a tool until the total is reached, and restarts after every 50 calls.
app.workflow("loop", async (ctx, /** @type {{ tool: string, calls: number, total: number }} */ state) => {
  while (state.total < state.calls) {
    state.total = await ctx.call(state.tool, { n: state.total });
    if (state.total % 50 === 0) return ctx.restart(state);
  }
  return state.total;
});

app.workflow("calls", options, async (ctx, /** @type {number} */ count) => {
  let n = 0;
  for (let i = 0; i < count; i++) n = await ctx.call(increment, n);
  return n;
});

const add = async (/** @type {number} */ n) => n + 1;

app.workflow("runs", options, async (ctx, /** @type {number} */ count) => {
  let n = 0;
  for (let i = 0; i < count; i++) n = await ctx.run(add, n);
  return n;
});

/** @param {object[]} messages */
const ask = (messages) => ({ role: "assistant", content: `turn ${String(messages.length).padStart(4)} `.repeat(200) });

/** @type {(ctx: import("../../../sdk/javascript/index.js").Workflow, turns: number) => Promise<number>} */
async function chat(ctx, turns) {
  /** @type {object[]} */
  const messages = [];
  for (let i = 0; i < turns; i++) messages.push(await ctx.run(ask, messages));
  return messages.length;
}

app.workflow("chat", chat);

const page = (/** @type {number} */ size) => "x".repeat(size);

app.workflow("pages", options, async (ctx, /** @type {number} */ count) => {
  for (let i = 0; i < count; i++) await ctx.run(page, 2000);
  return count;
});

app.workflow("gather", options, async (ctx, /** @type {number} */ count) => {
  const results = await ctx.gather(...Array.from({ length: count }, (_, n) => ctx.call(increment, n)));
  return results.length;
});

// Keeps 1.2 MB of results, and then takes inputs.
app.workflow("large", options, async (ctx) => {
  const kept = [];
  for (let i = 0; i < 24; i++) kept.push(await ctx.run(page, 50_000));
  for (;;) kept.push(await ctx.receive("go"));
});

const sign = app.tool("sign", { approve: true }, () => {});

// Waits for an approval or an input, with a variable that is larger than its journal.
app.workflow("waiting", options, async (ctx, /** @type {string} */ text) => {
  const words = text.split(" ");
  if (words[0] === "chat") await chat(ctx, 18);
  await (words[0] === "approval" ? ctx.call(sign) : ctx.receive("go"));
  return words.length;
});

app.main(import.meta);
