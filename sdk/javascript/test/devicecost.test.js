// The work of an app grows no faster than its devices.

import assert from "node:assert/strict";
import { Session } from "node:inspector";
import { test } from "node:test";
import { promisify } from "node:util";
import { App, Sim } from "../index.js";
import "./site.js"; // finds the binary

/** Returns how many functions work calls in the SDK's folders for agents and devices. */
async function callsOf(work) {
  const session = new Session();
  const post = promisify(session.post.bind(session));
  session.connect();
  await post("Profiler.enable");
  await post("Profiler.startPreciseCoverage", { callCount: true });

  await work();
  const { result } = await post("Profiler.takePreciseCoverage");
  session.disconnect();

  const scripts = result.filter(({ url }) => /\/lib\/(agents|devices)\//.test(url));
  return scripts.flatMap(({ functions }) => functions).reduce((sum, { ranges }) => sum + ranges[0].count, 0);
}

test("the start grows no faster than the devices", async () => {
  const start = (count) =>
    callsOf(async () => {
      const app = new App({ strict: true });
      const names = Array.from({ length: count }, (_, i) => String(i));
      app.devices("lamp", names, { command: "lamps/{}/set", report: "lamps/{}/state", rest: "OFF" });

      const sim = new Sim(app);
      await sim.advance("1s");
      assert.equal(sim.messages.length, count);
    });

  const [few, many] = [await start(50), await start(500)];
  assert.ok(few > 0 && many < 12 * few, `${many} calls for 500 devices, and ${few} for 50`);
});
