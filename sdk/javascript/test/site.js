// One device of app.devices in a Sim, and the agents that hold it.

import assert from "node:assert/strict";
import { delimiter } from "node:path";
import { fileURLToPath } from "node:url";
import { App, Failure, Sim } from "../index.js";
import { DeviceRules } from "../lib/sim/devicerules.js";
import { SimNode } from "../lib/sim/node.js";

// Without a binary on the PATH, the tests use the one that make build has written.
process.env.PATH += delimiter + fileURLToPath(new URL("../../../", import.meta.url));

/** For each Sim, its node and the timers that have not fired. A Sim has no way to set its clock. */
const clocks = new WeakMap();

/** The node of each Sim, and of each DeviceRules. */
const nodes = new WeakMap();

const { deploy } = SimNode.prototype;
SimNode.prototype.deploy = function (program) {
  deploy.call(this, program);
  nodes.set(this.sim, this).set(this.devices, this);
};

const { step } = DeviceRules.prototype;
DeviceRules.prototype.step = function (request) {
  const node = nodes.get(this) ?? {};
  return (node.lastReply = step.call(this, { ...request, branch: String(node.branch ?? 0) }));
};

/** Returns the node of a Sim. A test can set its branch, and read its lastReply of a device. */
export const nodeOf = (sim) => nodes.get(sim);

const schedule = SimNode.prototype.at;
SimNode.prototype.at = function (at, action, input) {
  if (!clocks.has(this.sim)) clocks.set(this.sim, { node: this, timers: new Set() });

  const [{ timers }, timer] = [clocks.get(this.sim), { at, action, input }];
  timers.add(timer);
  schedule.call(this, at, () => timers.delete(timer) && action(), input);
};

function timed(value, seconds) {
  assert.notEqual(value, "BUG");
  return `${value}/${seconds}`;
}

export class Site {
  #called = [];
  #works = true;
  #text = "";

  constructor(options) {
    this.options = options;
  }

  build(edits = {}) {
    const { devices = ["Bed 2"], flow_duration = "10m", ...given } = { ...this.options, ...edits };
    const app = new App();

    const write = app.tool("write", { idempotent: given.command !== "unsafe" }, (device, value) => {
      assert.equal(device, "Bed 2");
      this.#called.push(value);
      if (!this.#works) throw new Failure("no answer", { retry: false });
    });

    const functions = { tool: write, unsafe: write, timed, nested: (report) => report.relay.state };
    const options = { command: "d/{}/set", report: "d/{}", rest: "OFF", notify: "alarms" };
    for (const [key, value] of Object.entries(given)) {
      const name = key.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
      options[name] = Object.hasOwn(functions, value) ? functions[value] : value;
    }
    const group = (this.group = app.devices("d", devices, options));

    app
      .agent("holder", { unattended: true })
      .on("hold", (state, ctx, args) => group.hold(ctx, "Bed 2", ...args))
      .on("lock", (state, ctx, args) => group.hold(ctx, "Bed 2", ...args, { lock: true }))
      .on("release", (state, ctx) => group.release(ctx, "Bed 2"));

    app.agent("alarms").on("device.unconfirmed", (state, ctx, notice) => {
      assert.equal(notice.text.split(";")[0], `d Bed 2 has not confirmed ${notice.value}`);
      this.#text = notice.text;
      ctx.emit("told");
    });

    app.workflow("flow", { unattended: true }, async (ctx, end) => {
      for (let i = 0; i < 2; i++) group.hold(ctx, "Bed 2", "ON", flow_duration);
      if (end === "wait") end = await ctx.receive("resume");
      if (end !== "return") throw end === "fail" ? new Failure("dry") : new RangeError();
    });

    return app;
  }

  async act(line) {
    const [action, ...words] = line.split(" ");
    const [text, { sim }] = [words.join(" "), this];
    const actions = {
      boot: () => this.boot(),
      report: () => sim.publish("d/Bed 2", text),
      retained: () => sim.publish("d/Bed 2", text, { retain: true, qos: 0 }),
      hold: () => sim.send("holder", words[0], "hold", words.slice(1)),
      lock: () => sim.send("holder", words[0], "lock", words.slice(1)),
      release: () => sim.send("holder", text, "release"),
      send: () => sim.send("d", "d-Bed 2", words[0], JSON.parse(words[1])),
      flow: () => sim.send("flow", "f", "start", text),
      resume: () => sim.send("flow", "f", "resume", text),
      cancel: () => sim.cancel(text || "f"),
      force: () => sim.cancel(text || "f", "", { force: true }),
      deploy: () => sim.deploy(this.build(JSON.parse(text)), { force: false }),
      tool: () => (this.#works = text === "works"),
      text: () => assert.equal(this.#text, `d Bed 2 has not confirmed ${text}`),
      releases: () => assert.equal(sim.commands.filter(({ type }) => type === "release").length, Number(text)),
      clock: () => this.#shiftClock(Number(text) * 1000),
      branch: () => (nodeOf(sim).branch = (nodeOf(sim).branch ?? 0) + 1),
    };
    await (action in actions ? actions[action]() : sim[action](...words));
  }

  async boot(now) {
    this.sim = new Sim(this.build(), {}, { now });
    await this.sim.settle();
  }

  commands() {
    const payloads = [...this.#called.splice(0), ...this.sim.messages.splice(0).map(({ payload }) => payload)];
    return payloads.map((payload) => (typeof payload === "string" ? payload : JSON.stringify(payload)));
  }

  notices() {
    const words = [];
    for (const { type, data } of this.sim.events.splice(0)) {
      if (type === "told") words[words.indexOf("reminder")] = "unconfirmed";
      else if (type === "device.unconfirmed") words.push("reminder");
      else if (type === "device.hold_missed") words.push(`missed:${data.reason}`);
      else if (type.startsWith("device.")) words.push(type.slice("device.".length));
    }
    return [...words, ...this.sim.deadLetters.splice(0).map(() => "dead")];
  }

  /** Sets the wall clock, which only the timers with a time follow. */
  #shiftClock(shift) {
    const { node, timers } = clocks.get(this.sim);
    const [now, pending] = [node.now + shift, [...timers]];
    timers.clear();
    while (node.fireTimer(Infinity)); // empties the node's queue, without any action

    node.now = now;
    for (const { at, action, input } of pending) {
      const follows = input?.fields.from.id.startsWith("end at");
      node.at(follows ? Math.max(at, now) : at + shift, action, input);
    }
  }
}
