// Plays a scenario on a Sim. testdata/sdk/README.md describes the steps.

import assert from "node:assert/strict";
import { build as garden } from "../../../testdata/sdk/javascript/garden.mjs";
import { build as home } from "../../../testdata/sdk/javascript/home.mjs";
import { build } from "../../../testdata/sdk/javascript/shop.mjs";
import { Failure, Paused, Sim, currentCall } from "../index.js";
import * as json from "../lib/base/json.js";
import { programs } from "../lib/host/program.js";
import * as script from "./script.js";
import { step as replyTo } from "./support.js";

const APPS = { garden, home };
const METHODS = "advance approve cancel reconnect reject resolve resume retry send settle start stop".split(" ");
const REPORTS =
  "aborted cancel_unconfirmed failed interrupted not_called not_sent not_undone undo_failed undo_skipped unread".split(" ");

const mapValues = (object, fn) => Object.fromEntries(Object.entries(object).map(([key, value]) => [key, fn(value, key)]));
const eachKey = (check) => (want) => Object.entries(want).forEach(([key, value]) => check(key, value));
const assertItems = (got, want) => assert.deepEqual(typeof want === "number" ? got.length : got, want);
const pluck = (items, field) => items.map((item) => item[field]);

function assertPaths(value, want) {
  for (const [path, item] of Object.entries(want)) {
    const got = path ? script.at(value, path.split(".")) : value;
    if (item?.matches) assert.match(got, RegExp(item.matches, "s"));
    else assert.deepEqual(got, item);
  }
}

/** Yields the name and the steps of each combination of the alternatives in a file's scenarios. */
export function* casesOf(scenarios) {
  const variables = Object.fromEntries(Object.entries(scenarios).filter(([name]) => name.startsWith("$")));

  for (const [name, steps] of Object.entries(scenarios).filter(([name]) => !name.startsWith("$"))) {
    let cases = [[variables]];
    for (const step of steps) {
      const each = Object.keys(step).join() === "each" ? step.each : [step];
      const chosen = (typeof each === "string" ? variables[each] : each).filter(({ only }) => only !== "python");
      cases = cases.flatMap((earlier) => chosen.map((step) => [...earlier, step]));
    }
    assert.ok(cases.length > 0, name);
    yield* cases.map((steps, i) => [`${name} (${i + 1})`, steps]);
  }
}

export class Scenario {
  lines = [];
  checked = 0;
  keys = [];
  times = [];
  variables = { $bug_location: script.BUG_LOCATION };
  parts = { strict: true, child: null, parent: null, home: null, options: {}, handlers: {}, fields: {}, tools: {}, fakes: {} };
  build = build;
  log = (line) => {
    this.lines.push(line);
    return this.lines.filter((logged) => logged === line).length;
  };
  sim = new Sim(build(1, this.log));

  constructor({ mayPause, Scope }) {
    this.tolerate = (error) => (mayPause && error instanceof Paused) || Promise.reject(error);
    this.scripted = (flow) => (this.app = script.build({ ...this.parts, flow, fakes: this.fakes }, this.log, Scope));
  }

  async play(steps) {
    for (const [key, value] of steps.flatMap(Object.entries)) {
      if (key.startsWith("$")) this.variables[key] = value;
      else if (Object.hasOwn(this.parts, key)) this.parts[key] = this.expand(value);
      else if (Object.hasOwn(this.checks, key)) this.checks[key](this.expand(value));
      else await this.act(key, this.expand(value)).catch(this.tolerate);
      assert.deepEqual(script.unknown.splice(0), []);
    }
  }

  expand = (value) => {
    if (Array.isArray(value)) return value.map(this.expand);
    if (value?.python !== undefined) return this.expand(value.javascript);
    if (value?.characters) return "x".repeat(value.characters);
    if (value?.constructor === Object) return mapValues(value, this.expand);
    if (typeof value !== "string" || !/^\$[\w.]+$/.test(value)) return value;

    const [name, ...path] = value.split(".");
    assert.ok(name in this.variables, `unknown variable ${name}`);
    return script.at(this.expand(this.variables[name]), path);
  };

  fake = (outcomes, name) => (args) => {
    if (name === "charge") this.keys.push(currentCall().key);
    this.times.push((this.sim.now - script.START) / 1000);

    const outcome = outcomes.length > 1 ? outcomes.shift() : outcomes[0];
    const { failure, ...options } = outcome ?? {};
    if (outcome === "lost") throw new Error("no answer");
    if (failure) throw new Failure(failure, options);
    if (outcome === "Infinity") return Infinity;
    return outcome === "echo" ? args : outcome;
  };

  declare(flow) {
    this.fakes = mapValues(this.parts.fakes, this.fake);
    this.sim = new Sim(this.scripted(flow), this.fakes);
  }

  async start(flow) {
    this.declare(flow);
    if (this.parts.parent) await this.sim.send("parent", "p", "start");
    else if (flow) await this.sim.send("flow", "r", "start");
  }

  refuse(version, reason) {
    return assert.rejects(this.sim.deploy(this.build(version, this.log), { force: false }), new RegExp(reason));
  }

  async act(action, value) {
    if (action === "app" || action === "replace") this.build = APPS[value[0]];

    if (action === "flow") await this.start(value);
    else if (action === "declare") this.declare(value);
    else if (action === "request") this.variables.$reply = await replyTo(this.app, ...value);
    else if (action === "save") Object.assign(this.variables, value);
    else if (action === "publish_with") await this.sim.publish(...value);
    else if (action === "edit") this.sim.deploy(this.scripted(value));
    else if (action === "reload") await this.sim.deploy([this.scripted(value)], { force: false });
    else if (action === "raises") await assert.rejects(this.play([value[0]]), RegExp(value[1]));
    else if (action === "pauses") await assert.rejects(this.play([value[0]]), RegExp(`^Paused: .*${value[1]}`, "s"));
    else if (action === "force_cancel") await this.sim.cancel(...value, { force: true });
    else if (action === "approve_all") while (this.sim.awaitingApproval.length > 0) await this.sim.approve(value);
    else if (action === "deploy") this.sim.deploy(this.build(value, this.log));
    else if (action === "replace") await this.sim.deploy(this.build(value[1], this.log), {});
    else if (action === "refused") await this.refuse(...value);
    else if (action === "retain") await this.sim.publish(...value, { retain: true });
    else if (action === "fail") await this.sim.resolve(value[0], null, { error: value[1] });
    else if (action === "app") this.sim = new Sim(this.build(value[1], this.log));
    else if (action === "form") await this.sim.send(...value, { form: true });
    else if (action === "until_done") await this.sim.advance(value[1]);
    else if (action === "bytes") await this.sim.publish(value[0], Buffer.from(value[1], "hex"));
    else if (action === "publish") for (const payload of value.slice(1)) await this.sim.publish(value[0], payload);
    else if (action === "skip_undo") await this.sim.resume(value, { skipUndo: true });
    else if (METHODS.includes(action)) await this.sim[action](...(Array.isArray(value) ? value : [value]));
    else assert.fail(`unknown key ${action}`);
  }

  eventsOf(run) {
    return this.sim.events.filter((event) => event.run === run);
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
    events: eachKey((run, want) => {
      assert.deepEqual(
        this.eventsOf(run).map(({ type, data }) => [type, data]),
        want,
      );
    }),
    messages: (want) => assert.deepEqual(this.sim.messages.map(Object.values), want),
    status: eachKey((run, want) => assert.equal(this.sim.status(run), want)),
    statuses: (want) => assert.deepEqual(this.sim.runs("flow").map(this.sim.status, this.sim), want),
    state: eachKey((run, want) => assertPaths(this.sim.state(run), want)),
    reply: (want) => assertPaths(this.variables.$reply, want),
    equal: ([got, want]) => assert.deepEqual(got, want),
    differ: ([first, second]) => assert.notDeepEqual(first, second),
    invalid: (want) => assert.throws(() => this.scripted([]), RegExp(want)),
    subscriptions: (want) => assert.deepEqual(json.encode(programs.get(this.app).subscriptions()), want),
    all_events: (want) => assert.deepEqual(this.sim.events.map(Object.values), want),
    times: (want) => assert.deepEqual(this.times, want),
    error: eachKey((run, want) => assert.ok(this.sim.error(run).includes(want), this.sim.error(run))),
    dead: (want) => {
      assert.equal(this.sim.deadLetters.length, want.length);
      this.sim.deadLetters.forEach(({ error }, i) => assert.ok(error.includes(want[i]), error));
    },
    skipped: (want) => assert.deepEqual(this.sim.skipped.map(Object.values), want),
    approvals: (want) => assert.deepEqual(this.sim.awaitingApproval, want),
    uncertain: (want) => assert.deepEqual(this.sim.uncertain, want),
    only: (want) => assert.equal(want, "javascript"),
    published: (want) => assert.deepEqual(pluck(this.sim.messages, "payload"), want),
    commands: (want) => assertItems(this.sim.commands.map(Object.values), want),
    calls: (want) => assertItems(this.sim.calls, want),
    charges: (want) => assert.deepEqual(this.keys, Array(want).fill(this.keys[0])),
    last_call: (want) => assert.equal(this.sim.calls.at(-1), want),
    last_event: (want) => assert.equal(this.sim.events.at(-1).type, want),
    event_types: eachKey((run, want) => assert.deepEqual(pluck(this.eventsOf(run), "type"), want)),
    reports: eachKey((key, want) => {
      const [name, field] = key.split(".");
      assert.ok(REPORTS.includes(name), `unknown report ${name}`);
      const events = this.eventsOf("r").filter(({ type }) => type === `workflow.${name}`);
      const reports = pluck(events, "data");
      assertItems(field ? pluck(reports, field) : reports, want);
    }),
    failed: (want) => {
      this.checks.status({ r: "failed" });
      this.checks.reports({ "failed.cause": [want] });
    },
    result: eachKey((run, want) => assert.deepEqual(this.sim.result(run), want)),
    reason: eachKey((run, want) => assert.match(this.sim.error(run), RegExp(want, "s"))),
  };
}
