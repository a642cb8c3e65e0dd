// Plays the scenarios of app.devices that the Python SDK plays too, and those that only JavaScript needs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { Site, nodeOf } from "./site.js";
import { read, step as replyTo, warningsOf } from "./support.js";

const TOPICS = { command: "d/{}/set", report: "d/{}", rest: "OFF" };

const OWN_SCENARIOS = {
  "reads can be a Map": [
    { reads: new Map().set(0, "OFF").set("busy", undefined) },
    ...["boot => OFF", "report 0", "report busy", "advance 1h", "report 1 => OFF"],
  ],
  "reads has no inherited entries": [{ reads: {}, rest: "constructor" }, "boot => constructor", "report constructor"],
  "a report has no inherited field": [{ field: "constructor", rest: null }, "boot", "report {}"],
  "reads ignores a report with undefined, but not with zero": [
    { rest: 0, reads: (report) => report.level },
    ...["boot => 0", "report {}", "advance 5s => 0", 'report {"level":0}', "advance 1h"],
  ],
  "false can be held, and zero can be the previous value": [
    { rest: null },
    ...["boot", "report 0", 'send hold {"value":false,"duration":60} => false', "report false", "advance 1m => 0"],
  ],
  "a payload can be zero": [{ payload: () => 0 }, "boot => 0"],
  "a deadline needs a time zone": [
    {},
    ...["boot => OFF", 'send hold {"value":"ON","duration":"1h","until":"2031-01-01T00:00:00"} => dead'],
  ],
  "a number as a duration is refused": [{ retry: 5 }, "refused retry: .* needs a unit"],
  "an async payload is refused": [{ payload: async () => "OFF" }, "refused payload must not be async"],
  "a promise from payload is refused": [{ payload: () => Promise.resolve(1) }, "refused payload must not be async"],
  "an async reads is refused": [{ reads: async () => "OFF" }, "refused reads must not be async"],
  "a promise from reads is a dead letter": [{ reads: () => Promise.resolve(1) }, "boot => OFF", "report 1 => dead"],
  "a meaning that is no value is refused": [{ reads: { ON: [] } }, "refused a value of reads must be"],
  "a key that no report can have is ignored": [
    { reads: new Map([[NaN, "ON"]]).set(2n ** 60n, "ON").set(0n, "OFF") },
    ...["boot => OFF", "report 0", "advance 1h"],
  ],
  "a list as reads is refused": [{ reads: ["OFF"] }, "refused reads must be"],
  "a workflow to notify is refused": [{ notify: "flow" }, "refused notify must name"],
};

async function play(site, steps) {
  for (const [i, step] of steps.entries()) {
    const [line, expected = ""] = step.split(" => ");
    if (line.startsWith("refused ")) {
      await assert.rejects(site.boot(), new RegExp(line.slice("refused ".length)));
      continue;
    }

    await site.act(line);
    const actual = [...site.commands(), ...site.notices()].join(" ");
    assert.equal(actual, expected, `step ${i + 1}: ${step}, but got "${actual}"`);
  }
}

for (const [name, [options, ...steps]] of [read("devices.json"), OWN_SCENARIOS].flatMap(Object.entries)) {
  test(name, async (t) => {
    const warnings = warningsOf(t);
    await play(new Site(options), steps);
    assert.equal(warnings(), "");
  });
}

test("silence is not called a confirmation", async () => {
  const site = new Site({ report_on_change: true });
  for (const line of ["boot", "report OFF", "hold a ON 1m", "advance 1m"]) await site.act(line);
  assert.equal(site.sim.events.at(-1).data.text, "d Bed 2 is presumed to be OFF");
});

test("another tenant cannot hold", async () => {
  const input = { type: "hold", data: ["ON", "1m"] };
  const reply = await replyTo(new Site({}).build(), "holder", { input, tenant: "other" });
  assert.match(reply.error.detail, /belong to the tenant default/);
});

test("a hold takes a time, and its command expires", async () => {
  const site = new Site({});
  const app = site.build();
  app.workflow("evening", async (ctx) => site.group.hold(ctx, "Bed 2", "ON", new Date(ctx.now.getTime() + 3000)));

  const sim = new Sim(app);
  await sim.send("evening", "e", "start");
  assert.deepEqual(nodeOf(sim).lastReply.messages, [{ topic: "d/Bed 2/set", text: "ON", expires_in: "3000ms" }]);
});

test("a wrong hold is an error in its caller", async () => {
  for (const [args, message] of [
    [[2, "ON", "1m"], /d has no device 2; it has \["2"\]/],
    [["2", NaN, "1m"], /the value must be/],
    [["2", 2n ** 53n, "1m"], /the value must be a number below 2\^53/],
    [["2", 2 ** 53, "1m"], /the value must be a number below 2\^53/],
    [["2", "ON", 60], /needs a unit/],
    [["2", "ON", "1m", { lock: true }], /a lock on d must be at its rest 'OFF'/],
    [["2", "OFF", "1m", true], /options of hold must be an object/],
    [["2", "ON", new Date(NaN)], /Invalid Date is not a duration/],
  ]) {
    const app = new App();
    const group = app.devices("d", ["2"], TOPICS);
    app.workflow("w", async (ctx) => group.hold(ctx, ...args));

    await assert.rejects(new Sim(app).send("w", "r", "start"), message);
    assert.throws(() => group.hold(...args), /first argument/);
  }
});

test("an unknown option is refused", () => {
  assert.throws(() => new App().devices("d", ["2"], { ...TOPICS, by_hand: "2h" }), /by_hand.*byHand/);
});

test("a name goes into its topic literally", async () => {
  const app = new App();
  app.devices("d", new Set(["a$&"]), TOPICS);

  const sim = new Sim(app);
  await sim.settle();
  assert.deepEqual(sim.messages, [{ topic: "d/a$&/set", payload: "OFF" }]);
});
