// A node accepts JSON that is nested more deeply than the stack allows.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { Program } from "../lib/host/program.js";
import { Scenario, casesOf } from "./scenario.js";
import { Awaiting } from "./script.js";
import { read } from "./support.js";

const LIMIT = 900;
const TOO_DEEP = [LIMIT + 1, 3000, 6000, 9999];
const REASON = /nested more than 900 levels deep/;

const { step } = Program.prototype;

const nested = (depth) => `${"[".repeat(depth)}12345678901234567890${"]".repeat(depth)}`;

/** Makes the string "DEEP" in an input reach the program as nested arrays, as from a node. */
function deepen(t, depth) {
  t.after(() => (Program.prototype.step = step));
  Program.prototype.step = function (request) {
    const input = json.parse(json.stringify(request.input).replace('"DEEP"', nested(depth)));
    return step.call(this, { ...request, input });
  };
}

for (const [name, steps] of casesOf(read("nesting.json"))) {
  test(name, async (t) => {
    // The input and its data are levels.
    for (const depth of name.includes("deepest") ? [LIMIT - 2] : TOO_DEEP) {
      deepen(t, depth);
      await new Scenario({ Scope: Awaiting }).play(steps);
    }
  });
}

test("Sim makes a deep payload a dead letter", async () => {
  const app = new App();
  app.agent("meter", { state: { reports: 0 } }).on("meter/report", (state) => void state.reports++);

  const sim = new Sim(app);
  for (const depth of [LIMIT - 2, LIMIT - 1, 100_000]) await sim.publish("meter/report", nested(depth));
  assert.deepEqual([sim.state("meter"), sim.deadLetters.length], [{ reports: 1 }, 2]);
  assert.match(sim.deadLetters[0].error, REASON);
});
