// A workflow waits for its hold. internal/device/follow_test.go also has the node's part, such as rewinds.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim, Timeout } from "../index.js";

const declare = (app) => app.devices("valve", ["2"], { command: "{}/set", report: "{}/state", rest: "CLOSE" });

/** The run r has held a closed valve open for ten minutes, and then awaits flow. */
async function start(flow, options = {}) {
  const app = new App();
  const valves = declare(app);
  app.workflow("soak", options, async (ctx, isRestarted) => {
    if (isRestarted) return await valves.ended(ctx, "2");
    valves.hold(ctx, "2", "OPEN", "10m");
    return await flow(ctx, valves);
  });

  const sim = new Sim(app);
  const report = (value) => sim.publish("2/state", value);
  await report("CLOSE");
  await sim.send("soak", "r", "start", false);
  return { sim, report, next: () => sim.send("soak", "r", "next") };
}

/** Returns undefined while the run waits. Nothing may have told an operator of a mistake. */
function outcome(sim) {
  const warnings = sim.events.filter(({ type }) => /^workflow\.(?!done|failed|aborted)/.test(type));
  assert.deepEqual([warnings, sim.deadLetters], [[], []]);
  if (sim.status("r") === "failed") return sim.error("r");
  return sim.status("r") === "done" ? sim.result("r") : undefined;
}

const ENDS = {
  expired: ({ sim }) => sim.advance("10m"),
  cancelled: ({ sim }) => sim.cancel("valve-2"),
  cut_off: ({ sim, report }) => sim.advance("1m").then(() => report("CLOSE")),
};

for (const [reason, end] of Object.entries(ENDS)) {
  for (const waitsFirst of [true, false]) {
    test(`ended returns ${reason} ${waitsFirst ? "at" : "after"} the end`, async () => {
      const garden = await start(async (ctx, valves) => {
        await ctx.receive("next");
        return await valves.ended(ctx, "2");
      });
      await garden.report("OPEN");
      if (waitsFirst) await garden.next();
      assert.equal(outcome(garden.sim), undefined);

      await end(garden);
      if (!waitsFirst) await garden.next();
      assert.equal(outcome(garden.sim), reason);
    });
  }
}

for (const expected of ["confirmed", "unconfirmed"]) {
  test(`confirmed waits for a hold that is ${expected}`, async () => {
    const { sim, report } = await start(async (ctx, valves) => {
      try {
        await valves.confirmed(ctx, "2");
        return (await valves.confirmed(ctx, "2")) ?? "confirmed"; // the valve already has the value
      } catch (error) {
        if (error instanceof Failure) return error.code;
        throw error;
      }
    });
    assert.equal(outcome(sim), undefined);
    if (expected === "confirmed") await report("OPEN");
    await sim.advance("10m");
    assert.equal(outcome(sim), expected);
  });
}

test("each wait gets the end of its own hold", async () => {
  const { sim, report } = await start(async (ctx, valves) => {
    const first = valves.ended(ctx, "2");
    valves.hold(ctx, "2", "HALF", "1m");
    const second = await valves.ended(ctx, "2");
    valves.hold(ctx, "2", "OPEN", "1m");
    valves.release(ctx, "2");
    return [await first, second, await valves.ended(ctx, "2")];
  });
  await report("HALF");
  await sim.advance("1m");
  assert.deepEqual(outcome(sim), ["released", "expired", "released"]);
});

test("abandoned waits leave no trace", async () => {
  const { sim, report, next } = await start(async (ctx, valves) => {
    const error = await valves.confirmed(ctx, "2", { timeout: "1s" }).catch((error) => error);
    await Promise.race([valves.ended(ctx, "2"), ctx.sleep("1s")]);
    await ctx.receive("next");
    await Promise.race([valves.ended(ctx, "2"), ctx.receive("next")]);
    return error instanceof Timeout;
  });
  await sim.advance("2s");
  await report("OPEN");
  await sim.cancel("valve-2");
  await next();
  assert.equal(outcome(sim), true);
});

test("cleanup can follow a hold", async () => {
  const { sim, report } = await start(async (ctx, valves) => {
    try {
      await valves.ended(ctx, "2");
    } finally {
      await ctx.cleanup(async () => {
        const reason = await valves.ended(ctx, "2");
        valves.hold(ctx, "2", "CLOSE", "1m");
        await valves.confirmed(ctx, "2");
        throw new Failure(reason);
      });
    }
  });
  await report("OPEN");
  await sim.cancel("r");
  assert.equal(outcome(sim), undefined);
  await report("CLOSE");
  assert.equal(outcome(sim), "released");
});

test("a restarted workflow follows its hold", async () => {
  const { sim, next } = await start(async (ctx, valves) => {
    await Promise.race([valves.ended(ctx, "2"), ctx.receive("next")]);
    ctx.restart(true);
  });
  await next();
  assert.equal(outcome(sim), undefined);
  await sim.cancel("valve-2");
  assert.equal(outcome(sim), "cancelled");
});

for (const wait of ["is new", "is new and has a then", "is the oldest", "follows a renewal"]) {
  test(`a loop of races never misses the end if the wait ${wait}`, async () => {
    const garden = await start(async (ctx, valves) => {
      const oldest = valves.ended(ctx, "2");
      for (;;) {
        let end = wait === "is the oldest" ? oldest : valves.ended(ctx, "2");
        if (wait === "is new and has a then") end = end.then(String);

        const reason = await Promise.race([end, ctx.receive("next")]);
        if (reason) return [await oldest, reason];
        if (wait === "follows a renewal") valves.hold(ctx, "2", "OPEN", "1h");
      }
    });
    await garden.report("OPEN");
    for (let i = 0; i < 20; i++) await garden.next();

    const { waiting, open = [] } = garden.sim.state("r");
    assert.deepEqual([waiting, open], [["device valve-2 to end the hold", "receive next"], []]);
    assert.equal(garden.sim.commands.filter(({ type }) => type === "ended").length, wait === "follows a renewal" ? 21 : 1);
    await ENDS.cut_off(garden);
    assert.deepEqual(outcome(garden.sim), ["cut_off", "cut_off"]);
  });
}

test("a wait for an unknown device pauses the run at its line", async () => {
  const flow = (ctx, valves) => valves.ended(ctx, "9");
  await assert.rejects(start(flow), /valve has no device '9'[^]*follow\.test\.js|follow\.test\.js[^]*valve has no device '9'/);
});

test("a handler cannot wait", async () => {
  const app = new App();
  const valves = declare(app);
  app.agent("rain").on("stop", (state, ctx) => void valves.ended(ctx, "2"));
  await assert.rejects(new Sim(app).send("rain", "r", "stop"), /a handler cannot wait/);
});
