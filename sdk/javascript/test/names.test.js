import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../index.js";
import { appWith, step } from "./support.js";

const named = { original_name: "Living Room" };

test("a handler gets the name as the device wrote it, or else the run's", async () => {
  const app = new App();
  app.agent("room").on("go", (state, ctx) => ctx.publish(ctx.originalName, ""));

  const input = { type: "go", data: null };
  assert.equal((await step(app, "room", { input, ...named })).messages[0].topic, "Living Room");
  assert.equal((await step(app, "room", { input })).messages[0].topic, "r");
});

test("a workflow's original name is the same in every replay", async () => {
  const app = appWith(async (ctx) => {
    for (;;) ctx.publish(ctx.originalName, await ctx.receive("go"));
  });
  const [start, go] = ["start", "go"].map((type) => ({ type, data: null }));

  for (const [first, later, want] of [
    [named, {}, "Living Room"],
    [{}, named, "r"],
  ]) {
    const { state } = await step(app, "w", { input: start, ...first });
    assert.equal((await step(app, "w", { state, input: go, step: 2, ...later })).messages[0].topic, want);
  }

  const old = { ...(await step(app, "w", { input: start })).state, postrider_journal: 3 };
  const { state } = await step(app, "w", { state: old, input: go, step: 2, ...named });
  assert.deepEqual([state.postrider_journal, state.inherited, state.original_name], [4, 1, "Living Room"]);
});
