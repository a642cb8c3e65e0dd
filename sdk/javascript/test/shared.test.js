// Runs the scenarios and the fixtures that the Python SDK runs too.

import assert from "node:assert/strict";
import { appendFileSync, readFileSync, readdirSync } from "node:fs";
import { test } from "node:test";
import { build as garden } from "../../../testdata/sdk/javascript/garden.mjs";
import { build as home } from "../../../testdata/sdk/javascript/home.mjs";
import { build } from "../../../testdata/sdk/javascript/shop.mjs";
import { App, Paused, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { programs } from "../lib/host/program.js";
import { SimNode } from "../lib/sim/node.js";
import { assertSameReplies } from "./pool.js";
import { step } from "./support.js";

const APPS = { garden, home };
const TESTDATA = new URL("../../../testdata/sdk/", import.meta.url);

const read = (path) => json.parse(readFileSync(new URL(path, TESTDATA), "utf8"));

class Scenario {
  lines = [];
  checked = 0;
  build = build;
  log = (line) => {
    this.lines.push(line);
    return this.lines.filter((logged) => logged === line).length;
  };
  sim = new Sim(build(1, this.log));

  refuse(version, reason) {
    return assert.rejects(this.sim.deploy(this.build(version, this.log), { force: false }), new RegExp(reason));
  }

  async act(action, value) {
    if (action === "app" || action === "replace") this.build = APPS[value[0]];
    try {
      if (action === "deploy") this.sim.deploy(this.build(value, this.log));
      else if (action === "replace") await this.sim.deploy(this.build(value[1], this.log), {});
      else if (action === "refused") await this.refuse(...value);
      else if (action === "retain") await this.sim.publish(...value, { retain: true });
      else if (action === "fail") await this.sim.resolve(value[0], null, { error: value[1] });
      else if (action === "app") this.sim = new Sim(this.build(value[1], this.log));
      else if (action === "form") await this.sim.send(...value, { form: true });
      else if (action === "until_done") await this.sim.advance(value[1]);
      else if (action === "bytes") await this.sim.publish(value[0], Buffer.from(value[1], "hex"));
      else if (action === "publish") for (const payload of value.slice(1)) await this.sim.publish(value[0], payload);
      else await this.sim[action](...(Array.isArray(value) ? value : [value]));
    } catch (error) {
      if (!(error instanceof Paused)) throw error;
    }
  }

  async play(steps) {
    for (const [key, value] of steps.flatMap(Object.entries)) {
      if (key in this.checks) this.checks[key](value);
      else await this.act(key, value);
    }
  }

  outcome(node) {
    const { sim } = this;
    const names = [...node.runs.values()].filter((run) => run.step > 0).map((run) => run.name);
    return {
      runs: Object.fromEntries(names.map((name) => [name, { status: sim.status(name), state: sim.state(name) }])),
      events: sim.events.map(Object.values),
      messages: sim.messages.map(Object.values),
      dead: sim.deadLetters.map(({ run, type }) => [run, type]),
      log: this.lines,
    };
  }

  checks = {
    log: (want) => {
      for (const group of want.map((item) => [item].flat())) {
        assert.deepEqual(this.lines.slice(this.checked, (this.checked += group.length)).sort(), group.sort());
      }
      assert.deepEqual(this.lines.slice(this.checked), []);
    },
    events: eachRun((run, want) => {
      assert.deepEqual(
        this.sim.events.filter((event) => event.run === run).map(({ type, data }) => [type, data]),
        want,
      );
    }),
    messages: (want) =>
      assert.deepEqual(
        this.sim.messages.map(({ topic, payload }) => [topic, payload]),
        want,
      ),
    status: eachRun((run, want) => assert.equal(this.sim.status(run), want)),
    state: eachRun((run, want) => {
      for (const key of Object.keys(want)) assert.deepEqual(this.sim.state(run)[key] ?? null, want[key]);
    }),
    error: eachRun((run, want) => assert.ok(this.sim.error(run).includes(want), this.sim.error(run))),
    dead: (want) => {
      assert.equal(this.sim.deadLetters.length, want.length);
      this.sim.deadLetters.forEach(({ error }, i) => assert.ok(error.includes(want[i]), error));
    },
    skipped: (want) => assert.deepEqual(this.sim.skipped.map(Object.values), want),
    approvals: (want) => assert.deepEqual(this.sim.awaitingApproval, want),
    uncertain: (want) => assert.deepEqual(this.sim.uncertain, want),
  };
}

function eachRun(check) {
  return (want) => Object.entries(want).forEach(([run, value]) => check(run, value));
}

for (const [name, steps] of Object.entries({ ...read("scenarios.json"), ...read("simulations.json") })) {
  test(`scenario: ${name}`, async (t) => {
    const { mock } = t.mock.method(SimNode.prototype, "deploy"); // reveals the Sim's private node
    const scenario = new Scenario();
    await scenario.play(steps);

    const path = process.env.SCENARIO_OUTCOMES; // for the comparison with a node
    if (path) appendFileSync(path, `${json.stringify({ [name]: scenario.outcome(mock.calls.at(-1).this) })}\n`);
  });

  test(`scenario with the cache: ${name}`, () => assertSameReplies(1, () => new Scenario().play(steps)));
}

/** Leaves out what only JavaScript records, and what is newer than a version of the journal. */
function asVersion(version, reply) {
  const { state } = reply;
  for (const entry of state?.journal ?? []) delete entry.js;
  if (state) {
    assert.equal(state.postrider_journal, 4);
    if (version < 4) delete state.inherited;
    if (version < 4 && state.outcome?.cause) state.outcome = { error: state.outcome.error };
    state.postrider_journal = version;
  }
  if (state && version === 1) {
    delete state.undo;
    delete state.open;
  }
  return reply;
}

for (const file of readdirSync(new URL("journals", TESTDATA))) {
  for (const [name, { app, request, reply }] of Object.entries(read(`journals/${file}`))) {
    test(`journal ${file}: ${name}`, async () => {
      const got = json.parse(await programs.get(build(app, () => 1)).step(request));
      assert.deepEqual(asVersion(parseInt(file), got), reply);
    });
  }
}

for (const [name, { data, result }] of Object.entries(read("results.json"))) {
  test(`a result is the structured content: ${name}`, async () => {
    const app = new App();
    app.workflow("flow", async (ctx) => ctx.emit("got", [await ctx.call("plant.alarms").catch(() => null)]));
    app.agent("handler", {}).on({ result: "plant.alarms" }, (state, ctx, outcome) => ctx.emit("got", [outcome.result]));

    const { state, calls } = await step(app, "flow", { input: { type: "start", data: null } });
    const input = { type: "postrider.call.result", data: { id: calls[0].id, tool: "plant.alarms", ...data } };
    for (const reply of [await step(app, "flow", { state, input, step: 2 }), await step(app, "handler", { input })]) {
      assert.deepEqual(reply.events[0].data, [result]);
    }
  });
}

test("checksums are those of every SDK", () => {
  for (const [value, checksum] of read("checksums.json"))
    assert.equal(json.checksum(value), checksum, json.stringify(value));
});
