// Each input is read once, or else reported as unread, however the waits race or are cancelled.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure } from "../index.js";
import { Shop, act } from "./support.js";

const direct = (ctx, type) => ctx.receive(type);
const wrapped = async (ctx, type) => await ctx.receive(type);
const failLater = (ctx) => ctx.sleep("1s").then(() => act(ctx, "refuse"));
const ignoreFailure = (error) => (error instanceof Failure ? [] : Promise.reject(error));

const WAITS = {
  gather: (ctx, a, b) => ctx.gather(a, b, failLater(ctx)),
  "inner gather": (ctx, a, b) => ctx.gather(ctx.gather(a), b, failLater(ctx)),
  all: (ctx, a, b) => Promise.all([a, b, failLater(ctx)]),
  race: async (ctx, a, b) => [await Promise.race([a, b, ctx.sleep("2s")])],
  any: async (ctx, a, b) => [await Promise.any([a, b])],
  "only one": async (ctx, a) => [await a],
};

for (const [name, receive] of [["gather", direct], ["gather", wrapped], ["inner gather", direct], ["all", direct]]) {
  test(`an input of a failed ${name} is received again in order: ${receive.name}`, async () => {
    const shop = await Shop.start(async (ctx) => {
      await WAITS[name](ctx, receive(ctx, "a"), ctx.sleep("1ms")).catch(ignoreFailure);
      return [await ctx.receive("a"), await ctx.receive("a")];
    });
    await shop.sim.send("flow", "r", "a", 1);
    await shop.sim.send("flow", "r", "a", 2);
    await shop.sim.advance("1m");
    assert.deepEqual(shop.sim.result("r"), [1, 2]);
  });
}

test("an input that the code awaits after its gather has failed is read once", async () => {
  for (const receive of [direct, wrapped]) {
    const shop = await Shop.start(async (ctx) => {
      const address = receive(ctx, "a");
      await ctx.gather(address, failLater(ctx)).catch(ignoreFailure);
      return [await address, await ctx.receive("a")];
    });
    await shop.sim.send("flow", "r", "a", 1);
    await shop.sim.send("flow", "r", "a", 2);
    await shop.sim.advance("1m");
    assert.deepEqual([shop.sim.result("r"), shop.events("unread")], [[1, 2], []]);
  }
});

test("an input in a branch that has lost a race is reported", async () => {
  for (const loser of [(ctx) => wrapped(ctx, "a"), (ctx) => Promise.all([ctx.receive("a"), ctx.receive("b")])]) {
    const shop = await Shop.start(async (ctx) => {
      await Promise.race([loser(ctx), ctx.sleep("1s")]);
      await ctx.sleep("1m");
    });
    await shop.sim.advance("1s");
    await shop.sim.send("flow", "r", "a", 1);
    await shop.sim.send("flow", "r", "b", 2);
    await shop.sim.advance("1m");
    assert.deepEqual(shop.events("unread"), [{ a: 1, b: 1 }]);
  }
});

test("no input vanishes or is read twice", async () => {
  for (let seed = 1; seed <= 60; seed++) {
    let state = seed * 7919;
    const dice = (sides) => (state = (state * 48271) % 2147483647) % sides;
    const plan = Array.from({ length: 5 }, () => {
      const name = Object.keys(WAITS)[dice(6)];
      const receive = name.endsWith("gather") && dice(2) ? wrapped : direct; // other losers that are functions pause the run
      return { wait: WAITS[name], receive, types: ["ab"[dice(2)], "ab"[dice(2)]], restarts: dice(5) === 0 };
    });

    const shop = await Shop.start(async (ctx, first) => {
      for (let i = first ?? 0; i < plan.length; i++) {
        const { wait, receive, types, restarts } = plan[i];
        ctx.emit("workflow.read", await wait(ctx, ...types.map((type) => receive(ctx, type))).catch(ignoreFailure));
        if (restarts) ctx.restart(i + 1);
      }
      await ctx.receive("end");
    });

    let sent = 0;
    for (let i = 0; i < 12; i++) {
      await (dice(5) < 2 ? shop.sim.advance("1s") : shop.sim.send("flow", "r", "ab"[dice(2)], ++sent));
      while (shop.sim.status("r") === "paused") await shop.sim.resume("r"); // before a restart after a cancelled branch
    }
    await shop.sim.cancel("r");

    const read = shop.events("read").flat().filter(Boolean);
    const unread = shop.events("unread").flatMap(Object.values).reduce((sum, count) => sum + count, 0);
    assert.deepEqual([new Set(read).size, read.length], [sent - unread, sent - unread], `seed ${seed}`);
  }
});
