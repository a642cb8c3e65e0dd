// Plays the histories of real devices that the Python SDK's tests record. testdata/sdk/README.md describes them.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { nodeOf } from "./site.js";
import { TESTDATA, read } from "./support.js";

const DEVICE = "Shed";

const FUNCTIONS = {
  brightness: (state) => (state.state === "ON" ? state.brightness : 0),
  switch_set: (on, seconds) => ({
    id: 1,
    src: "postrider",
    method: "Switch.Set",
    params: { id: 0, on, ...(on && { toggle_after: seconds }) },
  }),
};

const textOf = (payload) => (typeof payload === "string" ? payload : JSON.stringify(payload));

function valueOf(word) {
  try {
    return JSON.parse(word);
  } catch {
    return word;
  }
}

function optionsOf(declaration) {
  const options = {};
  for (const [name, value] of Object.entries(declaration)) {
    const isFunction = ["reads", "payload"].includes(name) && typeof value === "string";
    options[name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())] = isFunction ? FUNCTIONS[value] : value;
  }
  return options;
}

/** A node that has never run, with one device. Times are in milliseconds. */
class Player {
  #steps = [];
  #backup = [];
  #branch = 0;
  #running = false;
  #retained;

  constructor(recording) {
    this.recording = recording;
  }

  async install() {
    const app = new App({ strict: true });
    const devices = app.devices("d", [DEVICE], optionsOf(this.recording.declaration));
    app
      .agent("holder", { unattended: true })
      .on("hold", (state, ctx, args) => devices.hold(ctx, DEVICE, ...args))
      .on("release", (state, ctx) => devices.release(ctx, DEVICE));

    this.sim = new Sim(new App());
    this.epoch = this.sim.now.getTime();
    await this.sim.stop();
    await this.sim.deploy(app);
    nodeOf(this.sim).branch = this.#branch;
  }

  get now() {
    return this.sim.now.getTime() - this.epoch;
  }

  async advance(time) {
    await this.sim.advance(`${time - this.now}ms`);
  }

  async act([verb, ...words]) {
    this.#steps.push([this.now, [verb, ...words]]);
    const actions = {
      start: () => this.sim.start(),
      stop: () => this.sim.stop(),
      report: () => this.#publish(textOf(this.recording.reports[words[0]] ?? words[0])),
      hold: () => this.sim.send("holder", "holder", "hold", [valueOf(words[0]), words[1]]),
      release: () => this.sim.send("holder", "holder", "release"),
      backup: () => (this.#backup = [...this.#steps]),
      restore: () => this.#restore(),
    };
    await actions[verb]();
    this.#running = verb === "start" || (this.#running && !["stop", "restore"].includes(verb));
  }

  /** Returns the payloads of the commands since the last call, followed by the names of the notices. */
  outputs() {
    assert.deepEqual(this.sim.deadLetters, []);
    const commands = this.sim.messages.splice(0).map(({ topic, payload }) => {
      assert.equal(topic, this.#topic("command"));
      return textOf(payload);
    });
    const notices = this.sim.events
      .splice(0)
      .map(({ type, data }) => (type === "device.hold_missed" ? `missed:${data.reason}` : type.replace("device.", "")));
    return [...commands, ...notices];
  }

  #topic(option) {
    return this.recording.declaration[option].replace("{}", DEVICE);
  }

  async #publish(payload) {
    const { qos, retain } = this.recording;
    if (retain) this.#retained = payload;
    await this.sim.publish(this.#topic("report"), payload, { qos, retain });
  }

  /** Rebuilds the backup's state and timers from the steps before it. The broker keeps its retained message. */
  async #restore() {
    const [now, retained, backup] = [this.now, this.#retained, this.#backup];
    this.#steps = [];
    await this.install();
    for (const [time, action] of backup) {
      await this.advance(time);
      await this.act(action);
    }
    this.outputs();

    if (this.#running) await this.sim.stop();
    await this.advance(now);
    const node = nodeOf(this.sim);
    node.branch = ++this.#branch;
    for (const run of node.runs.values()) {
      if (run.agent !== "d") continue;
      run.cancellation = { type: "postrider.run.cancel", data: { keep_holds: true, restored: true }, source: "cancel" };
      node.wake(run);
    }
    if (retained) await this.#publish(retained);
  }
}

async function play(recording, steps) {
  const player = new Player(recording);
  await player.install();

  for (const step of steps) {
    const [line, expected] = step.split(" => ");
    const [seconds, ...action] = line.split(" ");
    const time = Math.round(Number(seconds) * 1000);
    if (time > player.now) {
      await player.advance(time - 1);
      assert.deepEqual(player.outputs(), [], `there is an output before the step ${step}`);
      await player.advance(time);
    }
    if (action.length > 0) await player.act(action);

    const outputs = player.outputs();
    const wanted = (expected?.split(" ") ?? []).map((word) => textOf(recording.commands[word] ?? word));
    assert.deepEqual(outputs, wanted, `${step}, but got ${outputs.join(" ")}`);
  }
}

for (const file of readdirSync(new URL("catalog/", TESTDATA))) {
  const recording = read(`catalog/${file}`);
  for (const [name, steps] of Object.entries(recording.histories)) {
    test(`${file}: ${name}`, () => play(recording, steps));
  }
}
