import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim, currentCall } from "../index.js";
import { programs } from "../lib/host/program.js";
import { appWith, assertPaused, lineOf, random, request, start, step, z } from "./support.js";

const START = { type: "start", data: null };
const refuse = () => {
  throw new Failure("refused");
};

test("a mismatch names the line", async () => {
  const changes = {
    call: async (ctx, _, { act }) => {
      await ctx.call(act, 2); // call
    },
    retry: async (ctx, _, { act }) => {
      await ctx.with({ retry: 1 }).call(act, 2); // retry
    },
    end: async (ctx, _, { act }) => {
      await ctx.call(act, 1); // end
    },
    waits: async (ctx, _, { act }) => {
      await ctx.call(act, 1); // waits
      await new Promise(() => {});
    },
    fail: async () => {
      throw new Failure("no"); // fail
    },
  };
  for (const [marker, changed] of Object.entries(changes)) {
    const sim = await start((ctx, _, { act }) => ctx.call(act, 1).then(() => ctx.receive("go")));
    sim.deploy(appWith(changed));
    await assert.rejects(sim.send("w", "r", "go"), RegExp(`journal: .*${lineOf(import.meta, marker)} now`));
  }
});

test("an old node is refused", async () => {
  const { error } = await step(appWith(refuse), "w", { input: START, features: undefined });
  assert.match(error.message, /needs Postrider 0.7.0/);
});

test("a bug's text stays out of the published message", async () => {
  const app = appWith(() => JSON.parse("secret"));
  const { error } = await step(app, "w", { input: START });
  assert.match(error.message, /^SyntaxError at workflow.test.js:\d+$/);
  assert.match(error.detail, /Unexpected token[^]*workflow.test.js/);
});

test("a misuse of ctx is a bug with a clear message", async () => {
  const mistakes = [
    [(ctx) => ctx.sleep(5), /the duration 5 needs a unit/],
    [(ctx) => ctx.receive("go", { timeout: 5 }), /needs a unit/],
    [(ctx) => ctx.receive("go", { timeut: "1s" }), /no option timeut/],
    [(ctx) => ctx.receive("go", "1s"), /options of ctx.receive must be an object/],
    [(ctx, { act }) => ctx.with({ retries: 1 }).call(act), /no option retries/],
    [(ctx, { act }) => ctx.with({ timeout: "1s" }).undo(act), /ctx.undo has no option timeout/],
    [(ctx, { act }) => ctx.call(act, 1, { retry: 1 }), /takes 1 argument, but got 2; options go into ctx.with/],
    [(ctx) => ctx.undo(() => {}), /undo takes a tool, ctx.send or ctx.publish/],
    [(ctx) => ctx.undo(ctx.publish, "a/#", 1), /cannot publish to a\/#/],
    [(ctx) => ctx.with({ retry: 1 }).undo(ctx.publish, "a/b", 1), /retry and backoff apply only to a tool/],
    [(ctx) => ctx.call(() => {}), /is not a tool/],
    [(ctx, { act }) => ctx.call(act, ctx.call(act)), /is an await missing/],
    [(ctx) => ctx.run(1), /needs a function/],
    [(ctx) => ctx.gather([ctx.sleep("1s")]), /write ctx.gather\(...branches\)/],
    [(ctx) => ctx.publish("a/+", 1), /has a wildcard/],
    [(ctx) => ctx.emit("postrider.x"), /reserved/],
  ];
  for (const [mistake, problem] of mistakes) {
    const app = appWith(async (ctx, _, tools) => await mistake(ctx, tools)?.catch(() => {}));
    const { error } = await step(app, "w", { input: START });
    assert.equal(error.code, "pause");
    assert.match(error.detail ?? error.message, problem);
  }
});

test("arguments and results are validated", async () => {
  const app = new App();
  const options = { params: [z.number()], result: z.coerce.date() };
  const when = app.tool("when", options, (ms) => (ms < 0 ? "never" : new Date(ms)));
  app.workflow("w", async (ctx, ms) => (await ctx.call(when, ms)).getTime());

  const sim = new Sim(app);
  await sim.send("w", "r", "start", 5);
  assert.equal(sim.result("r"), 5);
  await assert.rejects(sim.send("w", "a", "start", "5"), /invalid arguments for when: ms: /);
  await assert.rejects(sim.send("w", "b", "start", -1), /the result of when does not have its declared type: result: /);
});

test("a tool knows its call, and a tool of the node takes JSON", async () => {
  const fakes = { act: async () => (await null, currentCall()), remote: (args) => args };
  const sim = await start((ctx) => ctx.gather(ctx.call("act"), ctx.call("remote", [1])), { fakes });
  const [{ key, ...call }, echoed] = sim.result("r");
  assert.deepEqual([typeof key, call, echoed], ["string", { tenant: "default", agent: "w", run: "r" }, [1]]);
  assert.throws(currentCall, /only inside a tool/);
});

test("run sends heartbeats", async () => {
  let beat;
  const beaten = new Promise((resolve) => (beat = resolve));
  const app = appWith((ctx) => ctx.run(() => beaten));
  const { state } = await step(app, "w", { input: START });
  assert.match(await programs.get(app).step(request("w", { state }), () => beat("alive")), /"data":"alive"/);
});

test("only a slow replay sends heartbeats", async (t) => {
  let [now, msPerEntry] = [0, 0];
  t.mock.method(performance, "now", () => now);
  const app = appWith(async (ctx) => {
    for (;;) {
      now += msPerEntry;
      await ctx.receive("go");
    }
  });

  let { state } = await step(app, "w", { input: START });
  for (let i = 0; i < 3; i++) ({ state } = await step(app, "w", { state, input: { ...START, type: "go" } }));

  for (const replay of [undefined, "check"]) {
    const beats = [];
    for (msPerEntry of [0, 125, 1000]) {
      const heartbeat = t.mock.fn();
      await programs.get(app).step(request("w", { state, replay }), heartbeat);
      beats.push(heartbeat.mock.callCount());
    }
    assert.deepEqual(beats, [0, 2, 4]);
  }
});

test("Promise.all and Promise.race replay in the order of the journal", async () => {
  const workflow = async (ctx, _, { act }) => {
    const order = [];
    const branch = async (type, hops) => {
      await ctx.receive(type);
      while (hops-- > 0) await null;
      order.push(type);
      return await ctx.call(act, order);
    };
    const branches = [branch("a", 30), branch("b", 0), branch("c", 7)];
    return [await Promise.race(branches), (await Promise.all(branches)).length, order];
  };

  const next = random(1);
  for (let i = 0; i < 10; i++) {
    const types = ["a", "b", "c"].sort(() => next(3) - 1);
    const sim = await start(workflow);
    for (const type of types) await sim.send("w", "r", type);
    assert.deepEqual(sim.result("r"), [[types[0]], 3, types]);
  }
});

test("a receive that has lost a race takes no input", async () => {
  for (const options of [{}, { timeout: "1d" }]) {
    const sim = await start(async (ctx) => {
      for (;;) {
        const input = await Promise.race([ctx.receive("go", options), ctx.sleep("1m")]);
        if (input) return input;
      }
    });
    await sim.advance("150s");
    assert.deepEqual(sim.state("r").waiting, ["receive go", "sleep"]);
    await sim.send("w", "r", "go", "seen");
    assert.equal(sim.result("r"), "seen");
  }
});

test("a receive that has lost a race can be awaited again", async () => {
  const sim = await start(async (ctx) => {
    const go = ctx.receive("go");
    await Promise.race([go, ctx.sleep("1m")]);
    await ctx.sleep("1m");
    return await go;
  });
  await sim.advance("90s");
  await sim.send("w", "r", "go", "seen");
  await sim.advance("1m");
  assert.deepEqual(sim.events, [{ run: "r", type: "workflow.done", data: "seen" }]);
});

test("a race between unread inputs loses none", async () => {
  const sim = await start(async (ctx) => {
    await ctx.sleep("1m");
    const seen = [];
    while (seen.length < 4) seen.push(await Promise.race([ctx.receive("a"), ctx.receive("b")]));
    return seen;
  });
  for (const input of ["b1", "a1", "b2", "a2"]) await sim.send("w", "r", input[0], input);
  await sim.advance("1m");
  assert.deepEqual(sim.result("r"), ["b1", "a1", "b2", "a2"]);
});

test("a call that has lost a race is still performed and waited for", async () => {
  const sim = await start((ctx, _, { gated }) => Promise.race([ctx.call(gated), ctx.sleep("1m")]));
  await sim.advance("1h");
  assert.deepEqual(sim.state("r").waiting, ["call gated"]);
  await sim.approve("gated");
  assert.deepEqual([sim.result("r"), sim.calls], [null, ["gated"]]);
});

test("a step leaves the process as it was, and steps of several Sims may overlap", async () => {
  const before = [Promise.race, Promise.all, process.stdout.write];
  const broken = (ctx) => (Promise.reject(new RangeError()), ctx.receive("go"));
  const sims = await Promise.all([start(broken), start((ctx, _, { act }) => ctx.call(act, 1))]);
  assertPaused(sims[0], "RangeError");
  assert.equal(sims[1].result("r"), 1);
  assert.deepEqual([Promise.race, Promise.all, process.stdout.write], before);
});

test("Sim runs several apps, and fakes other agents", async () => {
  const bank = new App();
  bank.agent("bank").on("check", () => "real");
  const ask = (ctx, agent) => ctx.ask(agent, "x", "check", 1, { timeout: "1m" }).catch((error) => error.message);
  const shop = appWith((ctx) =>
    ctx.gather(...["bank", "kind@hq", "strict", "silent@hq"].map((agent) => ask(ctx, agent))),
  );

  const sim = new Sim([shop, bank], { kind: (type, data) => [type, data], strict: refuse });
  await sim.send("w", "r", "start");
  await sim.advance("1m");
  assert.deepEqual(sim.result("r"), ["real", ["check", 1], "refused", "ask silent@hq check timed out"]);
  assert.deepEqual(sim.commands[1], { agent: "kind@hq", run: "x", type: "check", data: 1 });
});

test("Sim refuses mistakes in a test, and passes on a failed assertion", async () => {
  const app = appWith((ctx, _, { act }) => ctx.call(act));
  assert.throws(() => new Sim(app, { revrt() {} }), /did you mean revert/);
  assert.throws(() => new Sim(app, { w() {} }), /w is an agent of the app/);

  const sim = new Sim(app, { act: () => assert.fail("checked") });
  const first = assert.rejects(sim.send("w", "r", "start"), /checked/);
  await assert.rejects(sim.advance("1s"), /is an await missing/);
  await first;
});
