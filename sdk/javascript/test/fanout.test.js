// A fan-out whose results cannot fit the journal is refused before its first call.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { Execution } from "../lib/workflow/execution.js";
import { appWith, assertPaused, lineOf, step } from "./support.js";

const START = { type: "start", data: null };
const ADVICE = "split the work among child workflows, or into batches with ctx.restart between them";

const times = (length, start) => Array.from({ length }, (_, i) => start(i));
const call = (ctx, value) => ctx.call("act", { value });
const fanOut = (width, start = call) => async (ctx) => {
  await ctx.gather(...times(width, (i) => start(ctx, i))); // fan-out
};

const firstReply = (workflow) => step(appWith(workflow), "w", { input: START });

/** Returns a Sim whose run r has an undo and executes body after a second, and the tools that it has called. */
async function order(body, options = {}) {
  const [app, called] = [new App(), []];
  for (const name of ["act", "revert"]) app.tool(name, () => void called.push(name));
  app.workflow("w", options, async (ctx) => {
    ctx.undo("revert");
    await ctx.sleep("1s");
    await body(ctx);
  });

  const sim = new Sim(app);
  await sim.send("w", "r", "start");
  return { sim, called };
}

test("the run pauses without a call, and can be cancelled", async () => {
  const { sim, called } = await order(fanOut(5000, (ctx) => ctx.call("act")));
  await assert.rejects(sim.advance("1s"));
  assertPaused(sim, "room for 4999 more results, but 5000 operations would be open (2 of 5000 entries are used)");
  assert.deepEqual(called, []);

  await sim.cancel("r");
  assert.deepEqual([sim.status("r"), called], ["failed", ["revert"]]);
});

test("an unattended run aborts without a call", async () => {
  const { sim, called } = await order(fanOut(5000, (ctx) => ctx.call("act")), { unattended: true });
  await sim.advance("1s");
  assert.deepEqual([sim.status("r"), called], ["failed", ["revert"]]);
});

const REFUSED = {
  calls: fanOut(5001),
  runs: fanOut(5001, (ctx, i) => ctx.run(String, i)),
  sleeps: fanOut(5001, (ctx) => ctx.sleep("1s")),
  questions: fanOut(5001, (ctx, i) => ctx.ask("other", `r${i}`, "price")),
  "calls in branches": fanOut(5001, async (ctx, i) => await call(ctx, i)),
  "children in branches": fanOut(5001, async (ctx, i) => await ctx.ask("w", `r${i}`, "start")),
};

for (const [name, workflow] of Object.entries(REFUSED)) {
  test(`too many ${name} are refused`, async () => {
    const problem = "the journal has room for 5000 more results, but 5001 operations would be open";
    const message = `${lineOf(import.meta, "fan-out")}: ${problem} (1 of 5000 entries are used); ${ADVICE}`;
    const { error } = await firstReply(workflow);
    assert.equal(error.code, "pause");
    assert.ok(error.message.endsWith(message), error.message);
  });
}

const ACCEPTED = {
  "as many calls as fit": fanOut(5000),
  receives: fanOut(6000, (ctx) => ctx.receive("go")),
  "calls that race sleeps": fanOut(3000, (ctx, i) => Promise.race([call(ctx, i), ctx.sleep("1h")])),
  "questions with timeouts": fanOut(3000, (ctx, i) => ctx.ask("other", `r${i}`, "price", null, { timeout: "1h" })),
  "racing questions": (ctx) => Promise.race(times(5001, (i) => ctx.ask("other", `r${i}`, "price"))),
  "calls in a cleanup block": (ctx) => ctx.cleanup(() => fanOut(5001)(ctx)),
};

for (const [name, workflow] of Object.entries(ACCEPTED)) {
  test(`a fan-out is accepted: ${name}`, async () => {
    const { error, next } = await firstReply(workflow);
    assert.deepEqual([error, next], [undefined, "wait"]);
  });
}

test("earlier entries and open calls take room", async () => {
  const app = appWith(async (ctx) => {
    const earlier = times(1000, (i) => call(ctx, i));
    await ctx.receive("go");
    await fanOut(1500)(ctx);
    await ctx.gather(...earlier);
  });

  const { state } = await step(app, "w", { input: START });
  const [{ now }] = state.journal;
  state.journal.push(...times(2500, (i) => ({ step: i + 2, tag: `t${i}`, now, kind: "input", type: "other" })));

  const { error } = await step(app, "w", { id: "go", step: 2502, state, input: { type: "go", data: null } });
  assert.match(error.message, /room for 2499 more results, but 2500 operations would be open \(2502 of/);
});

test("a stored run that has too many open calls continues", async (t) => {
  const app = appWith(fanOut(5001, async (ctx, i) => call(ctx, await call(ctx, i))));
  const check = t.mock.method(Execution.prototype, "checkRoom", () => {});
  const { state, calls } = await step(app, "w", { input: START });
  check.mock.restore();

  const input = { type: "postrider.call.result", data: { id: calls[0].id, status: "ok", result: 1 } };
  const reply = await step(app, "w", { id: "result", step: 2, state, input });
  assert.deepEqual([reply.error, reply.calls.length], [undefined, 1]);
});
