import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mock, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { App, Failure, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { programs } from "../lib/host/program.js";
import { Cache } from "../lib/workflow/cache/cache.js";
import { changesCaller } from "../lib/workflow/cache/isolation.js";
import { Step } from "../lib/workflow/step.js";
import { MIB, answer, assertSameReplies, withPool } from "./pool.js";
import { appWith, assertPaused, request, start, z } from "./support.js";

const CONCURRENT = { concurrent: true };

/** A run whose steps a test takes one by one. starts counts the executions of the workflow's function. */
class Run {
  starts = 0;
  step = 0;
  state = null;
  input = { type: "start", data: null };

  constructor(workflow, cache = new Cache(16 * MIB), name = "r", options = {}) {
    const app = appWith((...args) => (this.starts++, workflow(...args)), options);
    Object.assign(this, { app, program: programs.get(app), cache, name });
  }

  /** Takes a step without committing it. */
  async attempt(fields) {
    const { name: run, step, state, input } = this;
    const message = request("w", { id: `${run}/${step}`, run, step, state, input, ...fields });
    return json.parse(await answer(this.program, this.cache, { branch: "b", ...message }));
  }

  async advance(steps, fields) {
    for (; steps > 0; steps--, this.step++) {
      const { error, state, next, calls, commands } = await this.attempt(fields);
      assert.equal(error, undefined);

      const result = calls && { type: "postrider.call.result", data: { id: calls[0].id, status: "ok", result: 1 } };
      this.state = state;
      this.input = next === "continue" ? null : (result ?? commands?.[0] ?? { type: "go", data: 1 });
    }
    return this;
  }

  /** Reports whether the next step begins with a full replay. One that is only repeated with a replay does not. */
  async replays(fields) {
    const [before, take] = [this.starts, mock.method(Step.prototype, "take")];
    await this.attempt(fields);
    const repetitions = take.mock.calls.filter((call) => call.this.repeated).length;
    take.mock.restore();
    return this.starts > before + repetitions;
  }
}

async function calls(ctx) {
  for (let i = 0; ; i++) await ctx.call("act", { value: i });
}

function usedMemory() {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc(), gc()");
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

const LOOPS = {
  call: [8, (ctx, i) => ctx.call("act", { value: i })],
  run: [9, (ctx, i) => ctx.run(String, i)],
  sleep: [8, (ctx, i) => (ctx.publish(`lamp/${i}`, i), ctx.sleep("1s"))],
  undo: [8, (ctx, i) => (ctx.undo("revert", { value: i }), ctx.call("act"))],
  receive: [21, (ctx) => ctx.receive("go")],
};

for (const [name, [most, body]] of Object.entries(LOOPS)) {
  test(`a loop is replayed only when its journal has grown by a factor: ${name}`, async () => {
    const run = new Run(async (ctx) => {
      for (let i = 0; ; i++) await body(ctx, i);
    });
    await run.advance(100);
    assert.ok(run.starts >= 7 && run.starts <= most, `${run.starts} executions`);
  });
}

test("a workflow catches up with the steps of another process", async () => {
  const run = await new Run(calls).advance(20);
  const { cache } = run;
  await Object.assign(run, { cache: undefined }).advance(3);
  assert.equal(await Object.assign(run, { cache }).replays(), false);
});

test("a workflow is resumed only for its own run, entries and rules", async () => {
  const changes = [
    () => ({ tenant: "other" }),
    () => ({ branch: "other" }),
    () => ({ unattended: true }),
    () => ({ attempt: 2 }),
    (state) => ({ state: { changed: ["x"], ...state } }),
    (state) => ({ state: { inherited: 1, ...state } }),
    (state) => ({ state: { original_name: "R", ...state } }),
    (state) => ({ state: { ...state, postrider_journal: 3 } }),
    (state) => void (state.journal[2].data = 2),
    (state) => void state.journal.pop(),
  ];
  for (const change of changes) {
    const run = await new Run(calls).advance(6);
    assert.ok(await run.replays(change(run.state)), String(change));
  }
});

test("a check leaves a concurrent workflow alone, and a failed step drops it", async () => {
  const run = await new Run(calls, undefined, "r", CONCURRENT).advance(6);
  assert.deepEqual([await run.replays({ replay: "check", input: null }), await run.replays()], [true, false]);

  await run.advance(1);
  assert.equal((await run.attempt({ input: { type: "start" } })).error.code, "terminal");
  assert.equal(run.cache.size, 0);
});

test("a workflow that is unused for minutes is replayed", async () => {
  let now = 0;
  const run = await new Run(calls, new Cache(MIB, () => now)).advance(6);
  now += 5 * 60_000;
  assert.ok(await run.replays());
});

test("a varying argument pauses the run after that one call, also through a helper", async () => {
  let counter = 0;
  await withPool({}, async () => {
    const sim = await start(async (ctx, _, { act }) => {
      const perform = (value) => ctx.call(act, value);
      for (let i = 0; i < 20; i++) await perform(i);
      for (let i = 0; i < 3; i++) await perform(counter++);
    });
    assertPaused(sim, "does not match the run's journal");
    assert.equal(sim.calls.length, 21);
  });
});

test("an argument that varies late in a loop pauses the run before a long wait, or when the journal doubles", async () => {
  const waits = [(ctx) => ctx.receive("go"), (ctx) => ctx.sleep("1m"), (ctx) => ctx.call("gated")];
  for (const [count, wait] of [...waits.map((wait) => [12, wait]), [100]]) {
    let counter = 0;
    await withPool({}, async () => {
      const sim = await start(async (ctx, _, { act }) => {
        for (let i = 0; i < count; i++) await ctx.call(act, i === 9 ? counter++ : i);
        await wait(ctx);
      });
      assertPaused(sim, "does not match the run's journal");
      assert.equal(sim.calls.length, Math.min(count, 16));
    });
  }
});

test("neither a check nor an eviction repeats output or runs a finally block", async (t) => {
  const lines = [];
  t.mock.method(process.stderr, "write", (line) => lines.push(line));
  await withPool({ evicts: true }, () =>
    start(async (ctx) => {
      try {
        for (let i = 0; i < 6; i++) process.stderr.write(await ctx.run(String, i));
        await ctx.receive("go");
      } finally {
        lines.push("finally");
      }
    }),
  );
  assert.deepEqual(lines, ["0", "1", "2", "3", "4", "5"]);
});

test("code that runs between steps ends a kept workflow", async (t) => {
  t.mock.method(process.stderr, "write", () => true);
  const disturbances = [
    (ctx, later) => new Promise(later).then(() => {}),
    (ctx, later) => later(() => ctx.emit("late")),
    () => clearTimeout(setTimeout(() => {}, 1000)),
    () => execFileSync("true"),
  ];
  for (const disturb of disturbances) {
    let callback;
    const run = new Run((ctx) => (disturb(ctx, (fn) => (callback = fn)), calls(ctx)));
    await run.advance(6);
    await callback?.();
    assert.ok(await run.replays(), String(disturb));
  }
});

test("a kept workflow has the values of a replay", () =>
  assertSameReplies(1, async () => {
    const sim = await start(async (ctx) => {
      await ctx.sleep("1s");
      const items = [await ctx.receive("go", z.object({ n: z.number().default(1) })), await ctx.run(() => -0)];
      for (let i = 0; i < 3; i++) ctx.emit("length", await ctx.run(() => items.push(i)));

      const counter = Object.assign(new (class {})(), { n: 0 });
      for (let i = 0; i < 3; i++) await ctx.run((instance) => instance.n++, counter);

      const refuse = (list) => Promise.reject(new Failure(`${list.push(0)} items`));
      await ctx.with({ retry: 2 }).run(refuse, items).catch(String);
      return [items, Object.is(items[1], -0)];
    });
    await sim.send("w", "r", "go", {});
    await sim.advance("1m");
    assert.deepEqual(sim.result("r"), [[{ n: 1 }, 0], false]);
  }));

test("a failure that a later step awaits is not reported", () =>
  assertSameReplies(1, async () => {
    const sim = await start(async (ctx) => {
      const failed = (async () => await ctx.run(() => Promise.reject(new Failure("early"))))();
      await ctx.sleep("1s");
      await failed.catch(() => {});
    });
    await sim.advance("1s");
  }));

test("a module variable that a workflow sets does not leak between runs", async () => {
  let current;
  const app = appWith(() => {});
  app.workflow("shared", async (ctx) => {
    current = ctx.runName;
    for (;;) await ctx.call("act", { value: current });
  });

  const cache = new Cache(MIB);
  const runs = ["a", "b"].map((name) => Object.assign(new Run(calls, cache, name), { program: programs.get(app) }));
  for (const run of runs) run.attempt = run.attempt.bind(run, { agent: "shared" });
  for (let i = 0; i < 10; i++) for (const run of runs) await run.advance(1);
});

for (const inLoop of [false, true]) {
  for (const lead of [0, 9, 37]) {
    test(`the state of a library reaches no other run: ${inLoop}, ${lead}`, async () => {
      const library = new Map();
      const a = new Run(async (ctx) => {
        library.set("customer", ctx.runName);
        for (;;) {
          if (inLoop) library.set("customer", ctx.runName);
          await ctx.call("act");
          await ctx.call("act", { value: library.get("customer") });
        }
      });
      const b = Object.assign(new Run(calls, a.cache, "b"), { program: a.program });

      await a.advance(lead);
      for (let i = 0; i < 40; i++) for (const run of [a, b]) await run.advance(1);
      a.cache.clear(); // a replay compares the arguments of all calls
      for (const run of [a, b]) await run.advance(1);
    });
  }
}

test("a function runs once after another branch has failed", async () => {
  const executed = mock.fn();
  const workflow = async (ctx) => {
    async function fail() {
      await ctx.call("act");
      throw new Failure("refused");
    }
    async function read() {
      await ctx.receive("go");
      for (let i = 0; i < 40; i++) await ctx.run(executed, i);
    }
    await ctx.call("act");
    await ctx.gather(fail(), read(), { failFast: false });
  };

  const a = new Run(workflow, undefined, "a", CONCURRENT);
  const b = new Run(calls, a.cache, "b");
  for (let i = 0; i < 45; i++) for (const run of [a, b]) await run.advance(1);
  assert.equal(executed.mock.callCount(), 40);
});

test("concurrent runs are seldom replayed", async () => {
  const a = new Run(calls, undefined, "a", CONCURRENT);
  const b = Object.assign(new Run(calls, a.cache, "b"), { program: a.program });
  for (let i = 0; i < 400; i++) for (const run of [a, b]) await run.advance(1);
  assert.ok(a.starts < 60, `${a.starts} replays`);
});

test("a workflow is dropped before other code executes", async () => {
  const begin = { state: null, input: { type: "start", data: null } };
  const others = [
    { ...begin, agent: "handler", run: "h" },
    { ...begin, run: "short" },
    { replay: "check", input: null },
    { tenant: "other" },
    { branch: "other" },
  ];
  for (const other of others) {
    const run = new Run(calls);
    run.app.agent("handler").on("start", () => {});
    await run.advance(20);
    await run.attempt(other);
    assert.ok(await run.replays(), JSON.stringify(other));
  }

  const concurrent = await new Run(calls, undefined, "c", CONCURRENT).advance(20);
  const run = await new Run(calls, concurrent.cache).advance(20);
  assert.deepEqual([await concurrent.replays(), await run.replays()], [false, true]);
});

test("a function of run does not advance the generator that a workflow has seeded", async () => {
  let n;
  const generator = { seed: () => (n = 0), draw: () => n++ };
  const run = new Run(calls);
  run.app.workflow("seeded", async (ctx) => {
    generator.seed();
    for (;;) await ctx.call("act", { value: [await ctx.run(generator.draw), generator.draw()] });
  });
  await run.advance(90, { agent: "seeded" });
});

test("a second execution of the run does not reach a kept workflow", () =>
  withPool({ eager: true }, async () => {
    let current;
    const seen = new Set();
    await start(async (ctx, _, { act, revert }) => {
      async function fail() {
        await ctx.call(act);
        throw new Failure("refused");
      }
      async function repeat() {
        for (let i = 0; i < 10; i++) seen.add(await ctx.call(act, current));
      }

      current = "set";
      ctx.undo(revert);
      await ctx.gather(fail(), repeat(), { failFast: false }).catch(() => (current = "handled"));
    });
    assert.deepEqual([...seen], ["set"]);
  }));

test("costly replays suggest the declaration once", async (t) => {
  async function hints(names, options, steps) {
    const write = t.mock.method(process.stderr, "write", () => true);
    const cache = new Cache(16 * MIB);
    const runs = names.map((name) => new Run(calls, cache, name, options));
    for (let i = 0; i < steps; i++) for (const run of runs) await run.advance(1);
    write.mock.restore();
    return write.mock.calls.filter((call) => /concurrent: true.*shared state/.test(call.arguments[0])).length;
  }

  assert.equal(await hints(["a", "b"], {}, 95), 0);
  assert.equal(await hints(["a", "b"], {}, 160), 1);
  assert.equal(await hints(["a", "b"], CONCURRENT, 160), 0);
  assert.equal(await hints(["a"], {}, 160), 0);
});

test("Sim shows the state that concurrent runs share", async () => {
  for (const concurrent of [false, true]) {
    const [app, seen] = [new App(), new Set()];
    let current;
    app.workflow("w", { concurrent }, async (ctx) => {
      current = ctx.runName;
      for (;;) {
        await ctx.sleep("1s");
        await ctx.run((name) => void seen.add(current === name), ctx.runName);
      }
    });

    const sim = new Sim(app);
    for (const name of ["a", "b"]) await sim.send("w", name, "start");
    await sim.advance("30s");
    assert.equal(seen.has(false), concurrent);
  }
  assert.throws(() => appWith(calls, { concurrent: 4 }), /concurrent must be true or false/);
});

test("changes of a workflow's variables are found in the source", () => {
  const compile = (body) => (0, eval)(`async (ctx, { id }) => { ${body} }`);
  const bodies = { "a.push(1)": true, "a[0].n += 1": true, "++id": true, "db.set(id, a)": false, "f(a === id)": false };
  for (const [body, want] of Object.entries(bodies)) {
    const workflow = compile(`const a = []; await ctx.run(() => ${body});`);
    assert.equal(changesCaller((0, eval)(`() => ${body}`), workflow), want, body);
  }
});

test("a short workflow is not kept during a long wait", async () => {
  assert.equal((await new Run((ctx) => ctx.receive("go")).advance(1)).cache.size, 0);
});

test("the least recently used workflows make room", async () => {
  const cache = new Cache(100_000);
  cache.calibrate = () => {};

  const runs = [];
  for (let i = 0; i < 6; i++) runs.push(await new Run(calls, cache, `r${i}`, CONCURRENT).advance(6));
  assert.ok(cache.size <= 100_000);
  assert.deepEqual([await runs[4].replays(), await runs[0].replays()], [false, true]);
});

test("one working run is kept beyond the limit, and displaces only another such run", async () => {
  const cache = new Cache(100_000);
  cache.calibrate = () => {};
  const wide = (ctx) => ctx.gather(calls(ctx), ...Array.from({ length: 50 }, () => ctx.call("act")));

  const small = await new Run(calls, cache, "small", CONCURRENT).advance(10);
  const first = await new Run(wide, cache, "first", CONCURRENT).advance(10);
  const starts = [small.starts, first.starts];
  for (const run of [small, first, small, first]) await run.advance(1);
  assert.deepEqual([small.starts, first.starts], starts);

  const second = await new Run(wide, cache, "second", CONCURRENT).advance(10);
  assert.deepEqual([await second.replays(), await small.replays(), await first.replays()], [false, false, true]);
});

test("a run beyond the limit is not kept during a long wait", async () => {
  const cache = new Cache(100_000);
  const run = new Run(async (ctx) => {
    for (let i = 0; i < 50; i++) await ctx.call("act");
    await ctx.receive("go");
  }, cache);

  await run.advance(50);
  assert.ok(cache.size > 100_000);
  await run.advance(1);
  assert.equal(cache.size, 0);
});

test("a wide gather is not replayed for each result", async () => {
  const run = new Run((ctx) => ctx.gather(...Array.from({ length: 4000 }, (_, value) => ctx.call("act", { value }))));
  await run.advance(1);
  for (const { id } of run.state.open.slice(0, 10)) {
    run.input = { type: "postrider.call.result", data: { id, status: "ok", result: 1 } };
    await run.advance(1);
  }
  assert.equal(run.starts, 2);
});

test("the estimate is within a factor of two of the memory that the workflows hold", async () => {
  const cache = new Cache(1000 * MIB);
  for (let i = 0; i < 30; i++) await new Run(calls, cache, `r${i}`, CONCURRENT).advance(30);

  const [estimate, before] = [cache.size, usedMemory()];
  cache.clear();
  const ratio = (before - usedMemory()) / estimate;
  assert.ok(ratio > 0.5 && ratio < 2, `the workflows held ${ratio} times the estimate`);
});

test("large local variables count towards the bound", async () => {
  const cache = new Cache(8 * MIB);
  const large = async (ctx) => {
    const table = new Array(MIB / 8).fill(0.5);
    await calls(ctx);
    return table;
  };

  cache.calibrate(usedMemory());
  for (let i = 0; i < 40; i++) await new Run(large, cache, `r${i}`, CONCURRENT).advance(1);
  cache.calibrate(usedMemory());

  const before = usedMemory();
  cache.clear();
  assert.ok(before - usedMemory() <= 8 * MIB);
});

test("the setting is a whole number of MiB", () => {
  const from = (value) => Cache.from({ POSTRIDER_SDK_CACHE_MIB: value });
  for (const value of [undefined, "", "1"]) assert.ok(from(value));
  assert.equal(from("0"), undefined);
  for (const value of ["-1", "1.5", "16M"]) assert.throws(() => from(value), /must be a whole number of MiB/);
});
