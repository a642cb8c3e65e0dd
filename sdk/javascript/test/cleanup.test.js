// Cleanup with devices and races. testdata/sdk/scripted/cleanup.json has the shared rules.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { Shop, act } from "./support.js";

test("holds end before the cleanup, and locks after it", async () => {
  const [app, seen] = [new App(), []];
  const relays = app.devices("relay", ["contactor", "door"], { command: "{}/set", report: "{}/state", rest: "OFF" });
  const states = () => Object.fromEntries(sim.messages.map(({ topic, payload }) => [topic, payload]));
  const readMeter = app.tool("read_meter", () => void seen.push(states()));
  app.workflow("opener", async (ctx) => relays.hold(ctx, "door", "ON", "1h"));
  app.workflow("session", async (ctx) => {
    relays.hold(ctx, "contactor", "ON", "8h");
    relays.hold(ctx, "door", "OFF", "8h", { lock: true });
    try {
      await ctx.receive("unplugged");
    } finally {
      await ctx.cleanup(() => ctx.call(readMeter));
    }
  });

  const sim = new Sim(app);
  await sim.send("session", "r", "start");
  await sim.send("opener", "o", "start");
  await sim.cancel("r");
  assert.deepEqual(seen, [{ "contactor/set": "OFF", "door/set": "OFF" }]);
  assert.deepEqual([states()["door/set"], sim.status("r"), sim.deadLetters], ["ON", "failed", []]);
});

test("the loser of a race in a block does not delay the undo list", async () => {
  const shop = await Shop.start(async (ctx) => {
    ctx.undo("act", { what: "refund" });
    await ctx.sleep("1h").finally(() => {
      return ctx.cleanup(async () => {
        await act(ctx, await Promise.race([ctx.receive("reading"), ctx.sleep("1d")]));
      });
    });
  });
  await shop.sim.cancel("r");
  await shop.sim.send("flow", "r", "reading", "7 kWh");
  assert.deepEqual([shop.log, shop.sim.status("r")], [["7 kWh", "refund"], "failed"]);
});
