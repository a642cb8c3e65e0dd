// How a workflow stops, where that depends on promises. testdata/sdk/scripted has the other cases.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Shop, act, held } from "./support.js";

const STOPS = [(sim) => sim.cancel("r"), (sim) => sim.advance("1m")];
const refund = (ctx) => ctx.undo("act", { what: "refund" });

test("only a branch that has seen Cancelled publishes", async () => {
  const waits = [
    (ctx) => ctx.sleep("1h"),
    async (ctx) => ctx.sleep("1h").then(() => {}),
    (ctx) => ctx.with({ retry: 1 }).call("held", { what: "ship" }),
    (ctx) => ctx.gather(ctx.sleep("1h")),
    (ctx) => ctx.sleep("1h").finally(async () => {}),
    ...["all", "any", "race"].map((kind) => (ctx) => Promise[kind]([ctx.sleep("1h"), ctx.receive("a")])),
  ];
  for (const [stop, wait] of STOPS.flatMap((stop) => waits.map((wait) => [stop, wait]))) {
    const shop = await Shop.start(async (ctx) => {
      const water = async () => {
        try {
          await wait(ctx);
        } finally {
          await null;
          ctx.publish("valve", "CLOSE");
        }
      };
      refund(ctx);
      ctx.gather(
        water(),
        act(ctx, "lose charge").then(() => ctx.publish("goods", "out")),
      );
      await ctx.receive("go", { timeout: "1m" });
    });
    await stop(shop.sim);
    await shop.sim.resolve("act");
    assert.deepEqual(
      [shop.published, shop.sim.status("r"), shop.events("aborted")],
      [["CLOSE"], "failed", []],
      `${wait}`,
    );
  }
});

test("a cancelled race waits for its started call, so that the undo after it is reached", async () => {
  const limits = [(ctx) => ctx.sleep("1h"), async (ctx) => await ctx.receive("veto")];
  for (const [limit, error] of limits.flatMap((limit) => [[limit], [limit, "declined"]])) {
    const shop = await Shop.start(async (ctx) => {
      await Promise.race([act(ctx, "lose charge"), limit(ctx), held(ctx, "ship")]);
      refund(ctx);
      await ctx.receive("never");
    });
    await shop.sim.cancel("r");
    await shop.sim.resolve("act", null, { error });
    assert.deepEqual(shop.log, error ? ["lose charge"] : ["lose charge", "refund"]);
    assert.deepEqual([shop.sim.status("r"), shop.events("aborted")], ["failed", []]);
  }
});

test("finally publishes even if the caller of its branch ignores Cancelled", async () => {
  const branches = [
    async (ctx, zone) => {
      try {
        await ctx.sleep("1h");
      } finally {
        ctx.publish("valve", `CLOSE ${zone}`);
      }
    },
    (ctx, zone) => ctx.sleep("1h").finally(() => ctx.publish("valve", `CLOSE ${zone}`)),
  ];
  for (const water of branches) {
    const shop = await Shop.start(async (ctx) => (await Promise.allSettled([water(ctx, 1), water(ctx, 2)])).length);
    await shop.sim.cancel("r");
    assert.deepEqual([shop.published, shop.sim.status("r")], [["CLOSE 1", "CLOSE 2"], "failed"]);
  }
});
