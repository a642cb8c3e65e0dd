// The options of a subscription, retained messages, and the order of inputs after downtime.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { App, Paused, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { FEATURES, programs } from "../lib/host/program.js";
import { appWith, step } from "./support.js";

const CASES = JSON.parse(readFileSync(new URL("../../../testdata/sdk/downtime.json", import.meta.url), "utf8"));

function home(seen, faults, added = "unused") {
  const see = (ctx, text) => seen.push(ctx.late ? `${text} late ${ctx.late / 1000}` : text);
  const filters = [
    "plain/+",
    { topic: "event/+", maxAge: "10s", retained: false },
    { topic: "state/+", maxAge: "10s", retained: true },
    { topic: "latest/+", maxAge: "10s", latest: true },
  ];

  const app = new App();
  app
    .agent("home")
    .on(filters, (state, ctx, text) => see(ctx, `${ctx.topic} ${text}`))
    .on({ topic: added }, (state, ctx) => see(ctx, `added ${ctx.topic}`))
    .on({ topic: "alarm" }, (state, ctx, delay) => {
      see(ctx, `alarm ${delay}`);
      if (delay === "cancel") ctx.cancel("siren");
      else ctx.timer("siren", delay);
    })
    .on("siren", (state, ctx) => see(ctx, "siren"))
    .on({ schedule: "0 6 * * *" }, (state, ctx, tick) => see(ctx, `tick ${tick.missed}`))
    .on("announce", (state, ctx) => ctx.publish("state/own", "x", { retain: true }))
    .on("check", () => assert.equal(faults.length, 0));
  return app;
}

for (const [name, actions] of Object.entries(CASES)) {
  test(name, async () => {
    const [seen, faults] = [[], []];
    const sim = new Sim(home(seen, faults));
    for (const [action, ...args] of actions) {
      if (action === "seen") {
        assert.deepEqual(seen.splice(0), args);
      } else if (action === "dead") {
        assert.ok(sim.deadLetters.pop().error.includes(args[0]));
      } else if (action === "deploy") {
        sim.deploy(home(seen, faults, ...args));
        await sim.settle();
      } else if (action === "pause") {
        faults.push(true);
        await assert.rejects(sim.send("home", "home", "check"), Paused);
        faults.pop();
      } else {
        await sim[action](...args);
      }
    }
    assert.deepEqual(sim.deadLetters, []);
  });
}

function door(options) {
  const app = new App();
  app.agent("door").on({ topic: "door/button", ...options }, (state, ctx) => ctx.emit("opened"));
  return app;
}

test("options are declared", () => {
  const declared = (options) => json.encode(programs.get(door(options)).subscriptions());
  const rule = { filter: "door/button", agent: "door", run: "door" };
  assert.deepEqual(declared({ latest: false }), [rule]);
  assert.deepEqual(declared({ maxAge: "1m30s", retained: false }), [{ ...rule, max_age_ms: 90000, retained: false }]);
  assert.deepEqual(declared({ latest: true, retained: true }), [{ ...rule, latest: true, retained: true }]);
});

test("mistakes are explained", async () => {
  assert.throws(() => door({ maxAge: "soon" }), /maxAge: 'soon' is not a duration/);
  assert.throws(() => door({ maxAge: 10 }), /maxAge: the duration 10 needs a unit/);
  assert.throws(() => door({ maxAge: "0s" }), /at least 1ms/);
  assert.throws(() => door({ max_age: "1s" }), /no option max_age; it has .*maxAge/);
  assert.throws(() => door({ latest: 1 }), /latest must be true or false/);
  assert.throws(() => door({ retained: "no" }), /true for a state or false for an event/);

  const agent = new App().agent("a");
  assert.throws(() => agent.on({ schedule: "@daily", maxAge: "1m" }, () => {}), /only to an MQTT filter/);
  assert.throws(() => agent.on("a/b", { latest: true }, () => {}), /belong in the trigger/);

  await assert.rejects(new Sim(door()).start(), /already running/);
  await assert.rejects(new Sim(door()).publish("door/button", "", { qos: 3 }), /qos must be/);
});

test("an older node is refused", async () => {
  const { error } = await step(door({ maxAge: "1s", latest: true, retained: false }), "door");
  assert.match(error.message, /0.4.0 or later, because it uses maxAge, latest, retained$/);
});

test("a retained message for another rule does nothing", async () => {
  for (const [options, filters] of [[{ retained: false }], [{}, ["door/+"]]]) {
    const input = { type: "mqtt.message", data: { topic: "door/button", text: "", retained: true, filters } };
    const reply = await step(door(options), "door", { input, features: [...FEATURES, "unattended"] });
    assert.deepEqual(Object.keys(reply), ["id"]);
  }
});

test("a workflow takes a message that precedes its overdue timeout", async () => {
  const app = appWith(async (ctx) => {
    ctx.emit(await ctx.receive("delivered", { timeout: "1h" }));
    await ctx.receive("rated", { timeout: "1h" });
  });

  const { state, commands } = await step(app, "w", { input: { type: "start", data: null } });
  const later = { id: "later", step: 2, now: "2030-01-02T00:00:00.000000Z" };
  const taken = await step(app, "w", { ...later, state, input: { type: "delivered", data: "taken" } });
  assert.deepEqual([taken.events[0].type, taken.cancel], ["taken", [commands[0].id]]);
  assert.deepEqual((await step(app, "w", { ...later, state: taken.state, input: commands[0] })).state, taken.state);
});
