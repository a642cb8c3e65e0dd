// The warning of a payload that the SDK of 0.3.0 gave a handler in another spelling.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { warningsOf, z } from "./support.js";

test("a handler is warned once, unless its app is strict", async (t) => {
  const warnings = warningsOf(t);
  for (const [validator, payload, value, differs] of [
    [z.string(), "1\n", "1\n", true],
    [z.string(), "true\0", "true\0", true],
    [z.string(), '{"on": 1}', '{"on": 1}', true],
    [z.coerce.string(), "21.50", "21.50", true],
    [z.string().trim(), "1\n", "1", false],
    [z.string(), "1", "1", false],
    [z.string(), "on\n", "on\n", false],
    [z.string(), '"on"\n', "on", false],
    [z.number().transform((n) => `${n} V`), "1\n", "1 V", false],
    [undefined, "1\n", 1, false],
  ]) {
    for (const strict of [false, true]) {
      const [app, seen] = [new App({ strict }), []];
      app.agent("door").on("doors/+", validator, (state, ctx, data) => void seen.push(data));
      const sim = new Sim(app);
      for (const topic of ["doors/a", "doors/b"]) await sim.publish(topic, payload);

      assert.deepEqual(seen, [value, value]);
      assert.equal(warnings().split("0.3.0").length - 1, Number(differs && !strict), payload);
    }
  }
});
