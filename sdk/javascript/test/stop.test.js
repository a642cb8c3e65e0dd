// A workflow that has failed or was cancelled takes no further forward action.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Timeout } from "../index.js";
import { Shop, act, held, z } from "./support.js";

const STOPS = [(sim) => sim.cancel("r"), (sim) => sim.advance("1m")];
const refund = (ctx) => ctx.undo("act", { what: "refund" });

test("nothing is sent after a call that outlasts the cancellation", async () => {
  const dispense = async (ctx) => ctx.publish("goods", "out");
  const forwards = [
    [(ctx) => ctx.publish("goods", "out"), ["publish goods"]],
    [(ctx) => ctx.send("depot@hq", "d", "pack"), ["send depot@hq pack"]],
    [(ctx) => ctx.gather(dispense(ctx), dispense(ctx)), ["publish goods", "publish goods"]],
    [(ctx) => (act(ctx, "unawaited"), dispense(ctx)), ["publish goods"]],
  ];
  for (const [forward, operations] of forwards) {
    const shop = await Shop.start(async (ctx) => {
      try {
        await act(ctx, "lose charge");
        refund(ctx);
        await forward(ctx);
      } finally {
        ctx.publish("door", "closed");
      }
    });
    await shop.sim.cancel("r");
    await shop.sim.resolve("act");
    assert.deepEqual([shop.log, shop.published, shop.sim.commands], [["lose charge", "refund"], ["closed"], []]);
    assert.deepEqual([shop.events("not_sent").map((e) => e.operation), shop.events("aborted")], [operations, []]);
  }
});

test("finally publishes if the undo list is empty", async () => {
  const shop = await Shop.start((ctx) => act(ctx, "lose").finally(() => ctx.publish("valve", "CLOSE")));
  await shop.sim.cancel("r");
  await shop.sim.resolve("act");
  assert.deepEqual(shop.published, ["CLOSE"]);
});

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

test("a failure withdraws all but its own step's calls", async () => {
  const shop = await Shop.start(async (ctx) => {
    refund(ctx);
    await Promise.all([held(ctx, "ship"), act(ctx, "refuse")]).finally(() => void held(ctx, "notify"));
  });
  await shop.sim.approve("held");
  assert.deepEqual([shop.log, shop.sim.status("r")], [["refuse", "notify", "refund"], "failed"]);
});

async function child(ctx) {
  ctx.undo("held", { what: "unpack" });
  await ctx.receive("go");
  await act(ctx, "lose ship");
}

const parent = (agent, options) => async (ctx) => {
  refund(ctx);
  await ctx.ask(agent, "c", "start", null, options);
};

test("the undo waits for a cancelled child", async () => {
  for (const stop of STOPS) {
    const { sim, log } = await Shop.start(parent("child", { timeout: "1m" }), { child });
    await stop(sim);
    await sim.advance("1d");
    await sim.approve("held");
    assert.deepEqual([log, sim.status("c"), sim.status("r")], [["unpack", "refund"], "failed", "failed"]);
  }
});

test("a child that finishes despite the cancellation is not refunded", async () => {
  const { sim, log } = await Shop.start(parent("child"), { child });
  await sim.send("child", "c", "go");
  await sim.cancel("r");
  await sim.resolve("act");
  assert.deepEqual([log, sim.status("r")], [["lose ship"], "done"]);
});

test("a later stop cancels a child that has timed out", async () => {
  for (const stop of ["failure", "cancellation", "abort"]) {
    const flow = async (ctx) => {
      await parent("child", { timeout: "1m" })(ctx).catch((error) => assert.ok(error instanceof Timeout));
      await ctx.receive("never", { timeout: "59m" });
    };
    const shop = await Shop.start(flow, { child, unattended: true });
    await shop.sim.advance("1m");
    if (stop === "abort") shop.deploy(parent("child"));
    await (stop === "cancellation" ? shop.sim.cancel("r") : shop.sim.advance("59m"));
    await shop.sim.approve("held");
    assert.deepEqual([shop.log, shop.events("aborted").length], [["unpack", "refund"], Number(stop === "abort")]);
  }
});

test("a detached child continues", async () => {
  const { sim, log } = await Shop.start(parent("child", { detach: true }), { child });
  await sim.cancel("r");
  await sim.send("child", "c", "go");
  assert.deepEqual(log, ["refund", "lose ship"]);
});

test("an unconfirmed cancellation is reported", async () => {
  for (const agent of ["child@hq", "child"]) {
    const shop = await Shop.start(parent(agent), { child, unattended: agent === "child" });
    await shop.sim.cancel("r");
    assert.deepEqual(shop.log, agent === "child" ? [] : ["refund"]);
    await shop.sim.advance("5m");
    assert.deepEqual([shop.log, shop.events("cancel_unconfirmed")], [["refund"], [{ agent, run: "c" }]]);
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

test("an invalid answer of a child pauses its parent", async () => {
  const child = (ctx) => ctx.sleep("1s").then(() => "shipped");
  const shop = await Shop.start(parent("child", { answer: z.int(), timeout: "1m" }), { child });
  await assert.rejects(shop.sim.advance("1s"), /does not have its declared type/);
  shop.deploy(parent("child", { timeout: "1m" }));
  await shop.sim.resume("r");
  assert.deepEqual([shop.log, shop.sim.status("r")], [[], "done"]);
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
