// A node accepts JSON that is nested more deeply than the stack allows.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { Program } from "../lib/host/program.js";

const LIMIT = 900;
const TOO_DEEP = [LIMIT + 1, 3000, 6000, 9999];
const REASON = /nested more than 900 levels deep/;

const { step } = Program.prototype;

const nested = (depth) => `${"[".repeat(depth)}12345678901234567890${"]".repeat(depth)}`;
const published = (sim) => sim.messages.map(({ payload }) => payload);
const refusals = (sim) => sim.deadLetters.map(({ error }) => REASON.test(error));

/** Makes the string "DEEP" in an input reach the program as nested arrays, as from a node. */
function deepen(t, depth) {
  t.after(() => (Program.prototype.step = step));
  Program.prototype.step = function (request) {
    const input = json.parse(json.stringify(request.input).replace('"DEEP"', nested(depth)));
    return step.call(this, { ...request, input });
  };
}

function valve(unattended) {
  const app = new App();
  app.workflow("valve", { topic: "go", listen: "state", unattended }, async (ctx) => {
    ctx.undo(ctx.publish, "valve", "CLOSE");
    ctx.publish("valve", "OPEN");
    await ctx.message("state", { timeout: "10s" });
    await ctx.sleep("1s");
  });
  return new Sim(app);
}

test("a deep message blocks neither later starts nor a timeout", async (t) => {
  for (const depth of TOO_DEEP) {
    deepen(t, depth);
    for (const sim of [valve(true), valve(false)]) {
      await sim.publish("go", '"DEEP"');
      await sim.publish("go", 1);
      await sim.publish("state", '"DEEP"');
      assert.deepEqual(published(sim), ["OPEN"]);

      await sim.advance("10s");
      assert.deepEqual(published(sim), ["OPEN", "CLOSE"]);
      assert.deepEqual(refusals(sim), [true, true]);
    }
  }
});

test("a deep result is never a dead letter for which the workflow waits", async (t) => {
  const flow = async (ctx) => {
    ctx.undo(ctx.publish, "valve", "CLOSE");
    await ctx.call("read", {});
  };
  const app = new App();
  app.workflow("attended", flow);
  app.workflow("unattended", { unattended: true }, flow);

  for (const depth of TOO_DEEP) {
    deepen(t, depth);
    const sim = new Sim(app, { read: () => "DEEP" });
    await sim.send("unattended", "u", "start");
    await assert.rejects(sim.send("attended", "a", "start"), REASON);
    await sim.cancel("a");
    assert.deepEqual([published(sim), sim.deadLetters], [["CLOSE", "CLOSE"], []]);
  }
});

test("Sim makes a deep payload a dead letter", async () => {
  const app = new App();
  app.agent("meter", { state: { reports: 0 } }).on("meter/report", (state) => void state.reports++);

  const sim = new Sim(app);
  for (const depth of [LIMIT - 2, LIMIT - 1, 100_000]) await sim.publish("meter/report", nested(depth));
  assert.deepEqual([sim.state("meter"), sim.deadLetters.length], [{ reports: 1 }, 2]);
  assert.match(sim.deadLetters[0].error, REASON);
});

test("a journal can hold the deepest message", async (t) => {
  deepen(t, LIMIT - 2); // the input and its data are levels
  const sim = valve(false);
  await sim.publish("go", '"DEEP"');
  await sim.publish("state", '"DEEP"');
  await sim.advance("1s");
  assert.equal(sim.status(...sim.runs("valve")), "done");
});
