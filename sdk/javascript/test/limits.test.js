// A run that passes a limit stops at once, and can still be cancelled. The failures are in scripted/limits.json.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";

const PAGE = "x".repeat(100 << 10);

/** Returns a Sim whose run r has an undo and executes body after a second. */
async function order(body, options = {}) {
  const app = new App();
  const refunds = [];
  const refund = app.tool("refund", (note = "") => void refunds.push(note));
  app.workflow("flow", options, async (ctx) => {
    ctx.undo(refund);
    await ctx.sleep("1s");
    await body(ctx, refund);
  });

  const sim = new Sim(app);
  await sim.send("flow", "r", "start");
  const assertRefunded = () => assert.deepEqual([sim.status("r"), refunds], ["failed", [""]]);
  return { sim, assertRefunded };
}

const LOOPS = {
  "more than 10000 effects": [(ctx) => ctx.emit("e"), 10_002],
  "more than 33554432 bytes": [(ctx) => ctx.publish("t", PAGE), 328],
  "more than 10000 undos": [(ctx, refund) => ctx.undo(refund), 10_001],
  "the undo list has": [(ctx, refund) => ctx.undo(refund, PAGE), 82],
  "open at once": [(ctx) => ctx.receive("x"), 20_001],
};

for (const [error, [turn, most]] of Object.entries(LOOPS)) {
  test(`an endless loop is stopped: ${error}`, async () => {
    let turns;
    const { sim, assertRefunded } = await order(async (ctx, refund) => {
      for (turns = 0; turns < 2 * most; turns++) turn(ctx, refund); // stands for an endless loop
    });

    await assert.rejects(sim.advance("1s"), RegExp(`limits.test.js:\\d+: .*${error}`));
    assert.ok(turns <= most, `${turns} turns`);
    await sim.cancel("r");
    assertRefunded();
  });
}

test("an unattended loop aborts without its effects", async () => {
  const loop = (ctx) => Promise.all(Array.from({ length: 11_000 }, async () => ctx.emit("e")));
  const { sim, assertRefunded } = await order(loop, { unattended: true });
  await sim.advance("1s");
  assertRefunded();
});

test("the loop of a handler is stopped", async () => {
  const app = new App();
  let turns = 0;
  app.agent("room", {}).on("go", (_state, ctx) => {
    for (; turns < 5000; turns++) ctx.emit("e");
  });

  await assert.rejects(new Sim(app).send("room", "r", "go"), /more than 1000 effects/);
  assert.equal(turns, 1001);
});

test("open timers are limited across steps", async () => {
  const { sim, assertRefunded } = await order(async (ctx) => {
    for (let step = 0; step < 2; step++) {
      for (let i = 0; i < 5001; i++) ctx.sleep("1h").catch(() => {});
      await ctx.sleep("1s");
    }
  });

  await assert.rejects(sim.advance("2s"), /open at once/);
  await sim.cancel("r");
  assertRefunded();
});

for (const concurrent of [false, true]) {
  test(`a huge result is refused before the reply is built, concurrent: ${concurrent}`, async () => {
    let calls = 0;
    const download = () => ({ calls: ++calls, pages: ["x".repeat(64 << 20)] });
    const { sim, assertRefunded } = await order((ctx) => ctx.run(download), { concurrent });

    await assert.rejects(sim.advance("1m"), /the result of ctx.run download has more than 16777216 bytes/);
    assert.equal(calls, 1);
    await sim.cancel("r");
    assertRefunded();
  });
}
