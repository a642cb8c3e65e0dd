// Starts, topic waits and progress. The shared scenarios of the app garden have the cases that both SDKs share.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { assertSameReplies } from "./pool.js";
import { warningsOf, z } from "./support.js";

async function listening(flow) {
  const app = new App();
  app.workflow("flow", { listen: "+" }, flow);
  const sim = new Sim(app);
  await sim.send("flow", "r", "start");
  return sim;
}

async function appOfGuide(name) {
  const [, code] = /```js\n(.*?)app\.main/s.exec(readFileSync(new URL(`../../../docs/${name}.md`, import.meta.url)));
  const source = code.replace("./postrider/", new URL("..", import.meta.url));
  return (await import(`data:text/javascript,${encodeURIComponent(source)}`)).app;
}

test("the self-test of the guide", async () => {
  const app = await appOfGuide("messages");
  for (const [result, last] of Object.entries({ PASSED: "pumps/7/request", STUCK: "alarms/pump" })) {
    const sim = new Sim(app);
    await sim.advance("6h");
    await sim.publish("pumps/7/result", result);
    await sim.advance("10s");
    assert.deepEqual([sim.messages.at(-1).topic, sim.status(...sim.runs("check"))], [last, "done"]);
  }
});

test("the valve of the guide", async () => {
  const sim = new Sim(await appOfGuide("devices"));
  await sim.publish("valves/3/state", "CLOSE");
  await sim.publish("beds/2/water", 20);
  await sim.publish("valves/2/state", "OPEN");
  await sim.advance("20m30s");
  assert.equal(sim.messages.at(-1).payload, "valve 2 has not confirmed CLOSE");
});

test("odd payloads are reported, and leave the state and the timeout alone", async (t) => {
  const warnings = warningsOf(t);
  const sim = await listening(async (ctx) => {
    await ctx.message("a", z.looseObject({}), { timeout: "10s", match: (report) => report.valve.open });
  });
  const before = sim.state("r");
  for (const payload of [{ valve: {} }, {}, {}, "secret"]) await sim.publish("a", payload);
  assert.deepEqual(sim.state("r"), before);
  assert.deepEqual([sim.events.length, warnings().match(/ignores/g).length, sim.deadLetters], [3, 2, []]);
  assert.match(sim.events[0].data.error, /^TypeError at messages.test.js:\d+$/);
  assert.doesNotMatch(JSON.stringify(sim.events), /secret/);

  await sim.advance("10s");
  assert.equal(sim.error("r"), "message a timed out");
});

test("the loser of a race keeps its message, and takes none from a later wait", () =>
  assertSameReplies(1, async () => {
    const sim = await listening(async (ctx) => {
      const [kept, seen] = [ctx.message("a"), []];
      await Promise.race([kept, ctx.sleep("1s")]);
      while (seen.length < 4) seen.push(await Promise.race([ctx.message("a"), ctx.message("b", { timeout: "3s" })]));
      return [await kept, ...seen];
    });
    for (const [i, topic] of ["b", "a", "a", "b"].entries()) {
      await sim.advance("2s");
      await sim.publish(topic, i);
    }
    assert.deepEqual(sim.events, [{ run: "r", type: "workflow.done", data: [1, 0, 1, 2, 3] }]);
  }));

test("a replay gets the same generated defaults", async () => {
  const Report = z.object({ flow: z.number(), id: z.string().default(randomUUID) });
  for (const payload of [{ flow: 1 }, "flow=1"]) {
    const sim = await listening(async (ctx) => {
      const [plain, report] = await Promise.all([ctx.message("a"), ctx.message("a", Report)]);
      ctx.publish("seen/id", report.id);
      await ctx.sleep("1s");
      return plain;
    });
    await sim.publish("a", payload);
    await sim.advance("1s");
    assert.deepEqual(sim.result("r"), payload);
  }
});

test("a missing await is reported", async () => {
  assert.equal((await listening(async (ctx) => void ctx.message("a"))).events[0].type, "workflow.unawaited");
});

test("progress survives restarts, replays and the cache", () =>
  assertSameReplies(1, async () => {
    const sim = await listening(async (ctx) => {
      for (let value; (value = await ctx.receive("set")) !== "restart"; ) if (value !== "keep") ctx.status(value);
      ctx.restart();
    });
    for (const value of [{ a: 1, journal: [1] }, 0, false, "", [], null]) {
      await sim.send("flow", "r", "set", Array(9).fill(1));
      for (const input of [value, "keep", "restart"]) {
        await sim.send("flow", "r", "set", input);
        assert.deepEqual(sim.progress("r"), value);
      }
    }
  }));
