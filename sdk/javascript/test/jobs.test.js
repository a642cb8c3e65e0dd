// The resident process, driven request by request.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { App } from "../index.js";
import * as json from "../lib/base/json.js";
import { programs } from "../lib/host/program.js";
import { Cache } from "../lib/workflow/cache/cache.js";
import { Jobs } from "../lib/workflow/jobs.js";
import { Gates, request } from "./support.js";

class Process {
  gates = new Gates();
  wakes = [];
  full = [];
  states = {};
  executions = 0;
  ids = 0;

  constructor(flow, { cacheBytes = 2 ** 24, ...limits } = {}) {
    const app = new App();
    app.workflow("w", { concurrent: true }, (ctx, run) => {
      this.executions++;
      return flow(ctx, (name = run) => this.gates.wait(name, ctx.signal));
    });
    this.program = programs.get(app);
    this.cache = new Cache(cacheBytes);
    const host = { keyOf: ({ run }) => run, wake: (run) => this.wakes.push(run), full: (is) => this.full.push(is) };
    this.jobs = new Jobs(host, { backsOff: false, ...limits });
  }

  /** Returns a reply that has been neither written nor committed. */
  async compute(run, fields) {
    const own = { id: String(++this.ids), run, state: this.states[run] ?? null, ...fields };
    const line = Buffer.from(json.stringify({ resident: true, branch: "b", ...request("w", own) }));
    const reply = await this.program.step(this.cache.parse(line), undefined, this.cache, this.jobs);
    return json.parse(typeof reply === "string" ? reply : Buffer.concat(reply).toString());
  }

  async step(run = "r", fields = {}) {
    const reply = await this.compute(run, fields);
    this.states[run] = reply.state ?? this.states[run];
    this.jobs.replied();
    await turn();
    return reply;
  }

  send(type, run = "r") {
    return this.step(run, { input: { type, data: run } });
  }

  async start(...runs) {
    for (const run of runs) {
      await this.send("start", run);
      assert.equal((await this.step(run)).defer, true);
    }
  }

  async open(name) {
    this.gates.open(name);
    await turn();
  }

  async woken(run) {
    for (const end = Date.now() + 20_000; !this.wakes.includes(run); await turn()) assert.ok(Date.now() < end);
  }
}

const one = (ctx, f) => ctx.run(f);

test("a start and a wake follow the reply", async () => {
  const app = new Process(one);
  assert.equal((await app.send("start")).defer, undefined);
  const { state } = await app.compute("r");
  assert.deepEqual([Object.values(state.starts), app.gates.started], [[1], []]);
  app.jobs.replied();

  assert.equal((await app.compute("r", { state })).defer, true);
  await app.open("r");
  assert.deepEqual(app.wakes, []);
  app.jobs.replied();
  assert.deepEqual(app.wakes, ["r"]);
});

test("without resident, a function runs within its step", async () => {
  const app = new Process((ctx) => ctx.run(() => 1));
  await app.send("start");
  const { state, defer } = await app.step("r", { resident: undefined });
  assert.deepEqual([state.next.data, state.starts, defer], [1, undefined, undefined]);
});

test("only memory limits the short runs that take turns", async () => {
  const executionsPerRun = async (count) => {
    const app = new Process(async (ctx) => {
      for (;;) await ctx.call("tool");
    });
    app.cache.calibrate = () => {};

    const replies = [];
    for (let i = 0; i < count; i++) replies[i] = await app.send("start", `r${i}`);
    for (let call = 0; call < 6; call++) {
      for (let i = 0; i < count; i++) {
        const data = { id: replies[i].calls[0].id, status: "ok", result: null, error: "" };
        replies[i] = await app.step(`r${i}`, { input: { type: "postrider.call.result", data } });
      }
    }
    return app.executions / count;
  };
  assert.equal(await executionsPerRun(200), await executionsPerRun(1));
});

test("results are recorded in the order of their ends, and survive a lost step", async () => {
  const app = new Process((ctx, f) => ctx.gather(ctx.run(f, "a"), ctx.run(f, "b")));
  await app.start("r");
  await app.open("b");
  await app.open("a");
  await app.compute("r");
  for (const name of ["b", "a"]) assert.equal((await app.step()).state.next.data, name);
  assert.deepEqual([(await app.step()).next, app.gates.started, app.jobs.runs.size], ["done", ["a", "b"], 0]);
});

test("a result is recorded before an earlier error pauses the run", async () => {
  const app = new Process((ctx, f) => ctx.gather(ctx.run(Number, "x"), ctx.run(f)));
  await app.start("r");
  await app.open("r");
  assert.equal((await app.step()).state.next.data, "r");
  assert.equal((await app.step()).error.code, "pause");
});

test("a repeated request and another branch start the function again", async () => {
  for (const fields of [{ id: "2" }, { branch: "rewound" }]) {
    const app = new Process(one);
    await app.start("r");
    await app.step("r", fields);
    assert.deepEqual([app.gates.started, app.gates.aborted], [["r", "r"], ["r"]]);
  }
});

test("two loops of quick functions keep deferring, and each deferral is woken", async () => {
  const loop = async (ctx) => {
    for (;;) await ctx.run(() => 1);
  };
  const app = new Process((ctx) => ctx.gather(loop(ctx), loop(ctx)));
  await app.start("r");

  for (let i = 0, streak = 0; i < 20; i++) {
    app.wakes = [];
    streak = (await app.step()).defer ? 0 : streak + 1;
    assert.ok(streak === 0 ? app.wakes.includes("r") : streak <= 2);
  }
});

test("runs wait their turn without staying in memory", async () => {
  const app = new Process(one, { inFlight: 1 });
  await app.start("a", "b", "c");
  assert.equal(app.cache.size, 0);

  await app.open("a");
  assert.deepEqual(app.wakes, ["a", "b"]);
  await app.start("d");
  for (const run of ["c", "b"]) await app.step(run);
  await app.open("b");
  assert.deepEqual([app.gates.started, app.wakes.at(-1)], [["a", "b"], "c"]);

  assert.deepEqual(app.full, [true]);
  for (const run of ["c", "d"]) app.jobs.interrupt(run, "b");
  assert.deepEqual(app.full, [true, false]);
});

test("neither an interrupted function nor an absent run holds a place forever", async () => {
  const app = new Process(one, { inFlight: 1, graceMs: 1, reservationMs: 1 });
  await app.start("a", "b", "c");
  app.jobs.interrupt("a", "b");
  await app.woken("c");
  assert.deepEqual(app.wakes, ["a", "b", "c"]);
});

test("an attempt that reaches its time limit counts as an exception", async () => {
  const app = new Process(one, { attemptMs: 1 });
  await app.start("r");
  await app.woken("r");
  const { error } = await app.step();
  assert.deepEqual([error.code, error.message], ["pause", "ctx.run has failed 5 times: TimeoutError"]);
  assert.equal(app.gates.aborted.length, 5);
});

test("the cache keeps a workflow with a function in flight beyond its limit", async () => {
  const app = new Process(one, { cacheBytes: 1 });
  await app.start("r");
  await app.step(); // replays, to check the new call site
  const { executions } = app;
  await app.open("r");
  await app.step();
  assert.deepEqual([(await app.step()).next, app.executions], ["done", executions]);
});
