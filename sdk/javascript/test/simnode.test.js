// Sim has a node's names, ticks and limits. The scenarios compare the rest with a real node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { programs } from "../lib/host/program.js";
import { Calls } from "../lib/sim/calls.js";
import { appWith, read } from "./support.js";

process.env.TZ = "America/St_Johns";

const ticksOf = (sim) => sim.events.map(({ data }) => data.time);

function agent(trigger, handle = (ctx, data) => ctx.emit("got", data), name = "a") {
  const app = new App();
  app.agent(name).on(trigger, (state, ctx, data) => handle(ctx, data));
  return app;
}

test("either name selects a run, and lists show the original", async () => {
  for (const [text, name] of read("names.json")) {
    const sim = new Sim(agent("message", (ctx) => ctx.emit("name", ctx.runName)));
    await sim.send("a", text);
    await sim.send("a", name);
    await sim.send("a@hq", text);
    assert.deepEqual(sim.events, Array(3).fill({ run: text, type: "name", data: name }));
    for (const run of [text, name, `${text}@hq`, `${name}@hq`]) assert.equal(sim.status(run), "idle");
  }
});

test("a derived name in a topic warns once", async (t) => {
  const { mock } = t.mock.method(process.stderr, "write", () => true);
  const sim = new Sim(agent("message", (ctx) => ctx.publish(`home/${ctx.runName}/lamp`, "ON")));
  for (const [room, warnings] of Object.entries({ hall: 0, "Living Room": 1, küche: 1 })) {
    await sim.send("a", room);
    assert.equal(mock.calls.filter((call) => call.arguments[0].includes("use ctx.originalName")).length, warnings);
  }
});

for (const [schedule, start, ...times] of read("ticks.json")) {
  test(`ticks of ${schedule}`, async () => {
    if (start === undefined) return assert.throws(() => new Sim(agent({ schedule })), /the schedule/);

    const sim = new Sim(agent({ schedule }), {}, { now: new Date(start) });
    await sim.advance(`${new Date(times.at(-1)) - sim.now}ms`);
    assert.deepEqual(ticksOf(sim), times);
  });
}

test("time starts at local midnight only for a local schedule", async () => {
  const [interval, nightly] = [agent({ schedule: "@every 12h" }), agent({ schedule: "0 22 * * *" }, undefined, "b")];
  assert.deepEqual(new Sim(interval).now, new Date("2030-01-01T00:00:00Z"));

  const sim = new Sim([interval, nightly]);
  await sim.advance("22h");
  assert.deepEqual(ticksOf(sim), ["2030-01-01T15:30:00Z", "2030-01-01T22:00:00-03:30"]);
});

test("a rule that stops a node is refused", () => {
  for (const [topic, run] of read("rules.json")) {
    assert.throws(() => new Sim(agent({ topic, run })), /the (filter|run) /);
  }
});

test("the sizes follow the flags of the node", async () => {
  const app = appWith((ctx) => ctx.call("read"));
  const sim = new Sim(app, { read: () => "x".repeat(1 << 20) }, { maxRecord: 2 << 20, toolMaxResult: 2 << 20 });
  await sim.send("w", "r", "start");
  assert.equal(sim.status("r"), "done");
});

test("a size error names its limit", async () => {
  for (const [size, limit] of [
    [300_000, "--max-record"],
    [17 << 20, "a fixed limit"],
  ]) {
    const sim = new Sim(appWith(async () => "x".repeat(size)));
    const message = new RegExp(`\\(${limit}\\); keep large data in a file, and pass a reference to it$`);
    await assert.rejects(sim.send("w", "r", "start"), { message });
  }
});

test("a confirmation counts only in the app of a tool that accepts it", () => {
  for (const [caller, confirmed, userApproval, status] of [
    ["own", true, true, "pending"],
    ["own", false, true, "awaiting_approval"],
    ["own", true, false, "awaiting_approval"],
    ["other", true, true, "awaiting_approval"],
  ]) {
    const app = agent("message", undefined, "own");
    app.tool("pay", { approve: true }, () => {});
    const program = programs.get(app);
    program.tools.byName.get("pay").options.userApproval = userApproval;

    const run = { agent: caller, calls: [] };
    new Calls({ program, ids: 0 }).apply(run, { calls: [{ tool: "pay", confirmed }] });
    assert.equal(run.calls[0].status, status);
  }
});

test("a run that never waits is paused", async () => {
  const sim = new Sim(appWith((ctx) => ctx.restart()));
  await assert.rejects(sim.send("w", "r", "start"), /10000 steps in a row without input/);
});
