// The functions of concurrent workflows in a Sim.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn, setTimeout as delay } from "node:timers/promises";
import { App, Failure, Paused, Sim, Timeout } from "../index.js";
import { Gates, assertPaused, warningsOf } from "./support.js";

function build(flow, options) {
  const app = new App();
  app.tool("gated", { approve: true }, () => {});
  app.workflow("w", { concurrent: true, ...options }, flow);
  return app;
}

/** Starts the run r. Its second argument makes a function that ends when the test opens its gate. */
async function start(flow, { functionWait = "0", ...options } = {}) {
  const gates = new Gates();
  const code = (ctx) => flow(ctx, (name) => gates.wait(name, ctx.signal));
  const sim = new Sim(build(code, options), {}, { functionWait });
  await sim.send("w", "r", "start").catch((error) => assert.ok(error instanceof Paused, error));
  return { sim, gates, code, open: (name) => (gates.open(name), sim.settle()) };
}

const eventsOf = (sim) => sim.events.map(({ type }) => type);

test("functions overlap within a run and across runs", async (t) => {
  const warnings = warningsOf(t);
  const { sim, gates, open } = await start((ctx, f) => ctx.gather(ctx.run(f, "a"), ctx.run(f, "b")));
  await sim.send("w@other", "r", "start");
  assert.deepEqual(gates.started, ["a", "b", "a", "b"]);
  assert.equal(warnings().match(/functionWait/g).length, 1);

  await open("b");
  await open("a");
  for (const run of ["r", "r@other"]) assert.deepEqual(sim.result(run), ["a", "b"]);
  assert.deepEqual([gates.started.length, gates.aborted], [4, []]);
});

const LOSERS = {
  function: (ctx, f) => ctx.run(f, "slow"),
  "function with retries": (ctx, f) => ctx.with({ retry: 2 }).run(f, "slow"),
  then: (ctx, f) => ctx.run(f, "slow").then(String),
  branch: async (ctx, f) => [await ctx.run(() => 1), await ctx.run(f, "slow")],
  gather: (ctx, f) => ctx.gather(ctx.run(f, "slow")),
  "Promise.all": (ctx, f) => Promise.all([ctx.run(f, "slow")]),
};
for (const [name, loser] of Object.entries(LOSERS)) {
  test(`the end interrupts a ${name} that has lost a race`, async () => {
    for (const fastWins of [false, true]) {
      for (const kind of ["race", "any"]) {
        const flow = (ctx, f) => Promise[kind]([loser(ctx, f), ctx.run(f, "fast"), ctx.sleep("1h")]);
        const { sim, gates, open } = await start(flow);
        await (fastWins ? open("fast") : sim.advance("1h"));
        assert.equal(sim.result("r"), fastWins ? "fast" : null);
        assert.ok(gates.aborted.includes("slow"));
        assert.deepEqual(eventsOf(sim), ["workflow.done"]);
      }
    }
  });
}

test("the end does not wait for a loser's next retry", async () => {
  const { sim } = await start((ctx) =>
    Promise.race([ctx.with({ retry: 1, backoff: "1h" }).run(() => JSON.parse("")), ctx.sleep("1m")]),
  );
  await sim.advance("1m");
  assert.deepEqual(eventsOf(sim), ["workflow.done"]);
});

test("the end waits for a function that has lost no race", async () => {
  const { sim, open } = await start(async (ctx, f) => {
    ctx.run(f, "background").then(() => ctx.emit("seen"));
    await Promise.race([ctx.run(f, "slow"), ctx.sleep("1s")]);
  });
  await sim.advance("1s");
  await open("background");
  assert.deepEqual(eventsOf(sim), ["seen", "workflow.done"]);
});

test("a progress loop gets the result of one request", async () => {
  const { sim, gates, open } = await start(async (ctx, f) => {
    const work = ctx.run(f, "a");
    let ticks = 0;
    while (!(await Promise.race([work, ctx.sleep("1s")]))) ticks++;
    return [ticks, await work];
  });
  await sim.advance("3s");
  await open("a");
  assert.deepEqual([sim.result("r"), gates.started, gates.aborted], [[3, "a"], ["a"], []]);
});

test("a journal replays after concurrent is added or removed", async () => {
  for (const concurrent of [false, true]) {
    let hangs = concurrent;
    const flow = async (ctx) => {
      const loser = () => (hangs ? new Promise(() => {}) : 2);
      const winner = await Promise.race([ctx.with(concurrent ? { timeout: "1h" } : {}).run(() => 1), ctx.run(loser)]);
      ctx.call("gated", {});
      return winner;
    };
    const { sim, code } = await start(flow, { concurrent });
    assert.equal(JSON.stringify(sim.state("r")).includes('"leave 2"'), concurrent);

    hangs = false;
    await sim.deploy(build(code, { concurrent: !concurrent }), { force: false });
    await sim.approve("gated");
    assert.equal(sim.result("r"), 1);
  }
});

test("a timeout passes in real time, and interrupts the function", async () => {
  const flow = async (ctx, f) => {
    const work = ctx.with({ timeout: "20ms", retry: 3 }).run(f, "a");
    ctx.status(await work.catch((error) => error instanceof Timeout));
    await ctx.receive("end");
  };
  const { sim, gates } = await start(flow, { functionWait: "1m" });
  assert.deepEqual([sim.progress("r"), gates.aborted, sim.now.getMilliseconds()], [true, ["a"], 20]);
  assertPaused((await start(flow, { concurrent: false })).sim, "TypeError");
});

test("advance never moves the clock back", async () => {
  const flow = (ctx, f) => ctx.sleep("1ms").then(() => ctx.with({ timeout: "20ms" }).run(f, "a"));
  const { sim } = await start(flow, { functionWait: "1m" });
  await sim.advance("2ms");
  assert.equal(sim.now.getMilliseconds(), 21);
});

test("an earlier function does not use up a timeout", async () => {
  const flow = async (ctx) => {
    await ctx.run(() => delay(200));
    return ctx.with({ timeout: "150ms" }).run(() => delay(5, "in time"));
  };
  assert.equal((await start(flow, { functionWait: "1m" })).sim.result("r"), "in time");
});

test("a cancellation interrupts, also with force", async () => {
  for (const force of [false, true]) {
    const { sim, gates, open } = await start((ctx, f) => ctx.run(f, "a"));
    await sim.cancel("r", "", { force });
    await open("a");
    assert.deepEqual([sim.status("r"), gates.aborted], ["failed", ["a"]]);
  }
});

test("stop and deploy start only unfinished functions again, 20 times at most", async () => {
  for (const unattended of [false, true]) {
    const flow = (ctx, f) => ctx.gather(ctx.run(f, "a"), ctx.run(f, "b"));
    const { sim, gates, code, open } = await start(flow, { unattended });
    await open("a");
    await sim.stop();
    await sim.start();
    for (let i = 0; i < 19; i++) await sim.deploy(build(code, { unattended }), {});
    assert.deepEqual(gates.started, ["a", ...Array(20).fill("b")]);
    assert.equal(sim.error("r"), "ctx.run was started 20 times, and its process ended each time");
    assert.equal(sim.status("r"), unattended ? "failed" : "paused");
    if (unattended) continue;

    await sim.resume("r");
    await open("b");
    assert.deepEqual(sim.result("r"), ["a", "b"]);
  }
});

test("an exception is repeated five times, or as retry says", async () => {
  let count = 0;
  function lookup() {
    count++;
    throw new RangeError("secret");
  }

  const { sim } = await start((ctx) => ctx.run(lookup));
  assertPaused(sim, "ctx.run lookup has failed 5 times: RangeError at overlap.test.js");
  await assert.rejects(sim.resume("r"), /RangeError: secret/);
  assert.equal((await start((ctx) => ctx.run(lookup), { unattended: true })).sim.status("r"), "failed");
  assert.equal(count, 15);

  const { sim: retried } = await start((ctx) => ctx.with({ retry: 2 }).run(lookup));
  await retried.advance("1m");
  assert.deepEqual([count, retried.state("r").outcome.code], [18, "RangeError"]);
  const last = retried.state("r").journal.at(-1);
  assert.equal(last.exception, `${last.error}: secret`);
});

test("a misuse of ctx and an unstorable result pause without repeats", async () => {
  for (const mistake of [(ctx) => ctx.emit("x"), () => NaN]) {
    let count = 0;
    const { sim } = await start((ctx) => ctx.with({ retry: 2 }).run(() => (count++, mistake(ctx))));
    assert.deepEqual([sim.status("r"), count], ["paused", 1]);
  }
});

test("ctx.signal exists in every function, and nowhere else", async () => {
  const { sim } = await start((ctx) => ctx.run(() => ctx.signal.aborted), { concurrent: false });
  assert.equal(sim.result("r"), false);

  const outside = new Sim(build((ctx) => ctx.run(String, ctx.signal)));
  await assert.rejects(outside.send("w", "r", "start"), /only inside a function of ctx.run/);
});

test("a function's changes to the workflow's variables are discarded", async () => {
  class Counter {
    count = 0;
  }
  const increment = (counter) => void counter.count++;
  const flow = async (ctx) => {
    const [list, counter] = [[], new Counter()];
    for (let i = 0; i < 12; i++) await ctx.run(() => list.push(i)).then(() => ctx.emit("seen", list.length));
    for (let i = 0; i < 12; i++) await ctx.run(increment, counter).then(() => ctx.emit("seen", counter.count));
    return 0;
  };
  const sim = new Sim(build(flow));
  await sim.send("w", "r", "start");
  assert.deepEqual(new Set(sim.events.map(({ data }) => data)), new Set([0]));
});

test("a function that runs during a step escapes the step's patches", async () => {
  const { race } = Promise;
  let [patched, begin] = [0, undefined];
  const inStep = new Promise((resolve) => (begin = resolve));
  async function busy() {
    await inStep;
    for (let i = 0; i < 200; i++) {
      await Promise.race([null, new Promise((resolve) => setImmediate(resolve))]);
      if (Promise.race !== race) patched++;
    }
    await turn();
  }

  const flow = async (ctx) => {
    const work = ctx.run(busy);
    await ctx.run(() => 0);
    begin();
    await work;
  };
  const { sim } = await start(flow, { functionWait: "1m" });
  assert.ok(patched > 0);
  assert.deepEqual(eventsOf(sim), ["workflow.done"]);
});

test("Sim returns although timers keep starting functions", async () => {
  const app = new App();
  app.workflow("w", { concurrent: true }, async (ctx) => {
    const timed = ctx.with({ timeout: "20ms" });
    for (;;) await timed.run(() => new Promise(() => {})).catch(() => {});
  });
  const sim = new Sim(app, {}, { functionWait: "200ms" });
  await sim.send("w", "r", "start");
  assert.ok(sim.state("r").journal.length < 15);
});

test("functions start after a gather has failed without failFast", async () => {
  const app = new App();
  app.workflow("w", { concurrent: true }, async (ctx) => {
    const water = async () => {
      ctx.publish("valve", "open");
      await ctx.sleep("1h");
      ctx.publish("valve", await ctx.run(() => "closed"));
    };
    const refuse = () => Promise.reject(new Failure("no"));
    await ctx.gather(ctx.run(refuse), water(), { failFast: false });
  });
  const sim = new Sim(app);
  await sim.send("w", "r", "start");
  await sim.advance("1h");
  assert.deepEqual([sim.messages.at(-1).payload, sim.status("r")], ["closed", "failed"]);
});
