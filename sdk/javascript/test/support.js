import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { basename } from "node:path";
import { App, Failure, Paused, Sim } from "../index.js";
import * as json from "../lib/base/json.js";
import { warned } from "../lib/base/warnings.js";
import { FEATURES, programs } from "../lib/host/program.js";

export { z } from "../../../.ci/js/node_modules/zod/index.js";

export const TESTDATA = new URL("../../../testdata/sdk/", import.meta.url);
export const read = (path) => json.parse(readFileSync(new URL(path, TESTDATA), "utf8"));

/** Loads a development dependency that only some tests need. */
export const load = createRequire(new URL("../../../.ci/js/", import.meta.url));

/** Captures stderr during a test. The result returns the warnings since its last call, and lets them appear again. */
export function warningsOf(t) {
  const [lines, { write }] = [[], process.stderr];
  process.stderr.write = (line) => lines.push(line);
  t.after(() => (process.stderr.write = write));
  warned.clear();

  return () => {
    warned.clear();
    return lines
      .splice(0)
      .filter((line) => line.startsWith("warning: "))
      .join("");
  };
}

export function request(agent, fields) {
  const now = "2030-01-01T00:00:00.000000Z";
  const identity = { id: "default/r/b/1/i", tenant: "default", run: "r", agent, step: 1 };
  return { ...identity, now, state: null, input: null, features: FEATURES, ...fields };
}

/** Returns the app's reply to one request. */
export async function step(app, agent, fields) {
  const program = programs.get(app);
  return json.parse(await program.step(json.copy(request(agent, fields))));
}

/** Returns an app with the workflow w, which gets these tools as its third argument. */
export function appWith(workflow, validator) {
  const app = new App();
  const tools = {
    act: app.tool("act", (value = null) => value),
    revert: app.tool("revert", (value = null) => value),
    gated: app.tool("gated", { approve: true }, () => "approved"),
  };
  app.workflow("w", validator, (ctx, data) => workflow(ctx, data, tools));
  return app;
}

/** Starts the run r of a workflow, and returns the Sim even if the run pauses. */
export async function start(workflow, { data, fakes, validator } = {}) {
  const sim = new Sim(appWith(workflow, validator), fakes);
  await sim.send("w", "r", "start", data).catch((error) => assert.ok(error instanceof Paused, error));
  return sim;
}

/** Returns an app whose tools act and held log their argument, which may tell them to refuse or lose the call. */
export function shopWith(log) {
  const app = new App();
  for (const name of ["act", "held"]) {
    app.tool(name, { approve: name === "held" }, (what) => {
      log(what);
      if (what.startsWith("refuse")) throw new Failure(what);
      if (what.startsWith("lose")) throw new Error("read timed out");
    });
  }
  return app;
}

/** Runs the workflow flow with the tools act and held. */
export class Shop {
  log = [];

  static async start(flow, { unattended } = {}) {
    const shop = Object.assign(new Shop(), { unattended });
    shop.sim = new Sim(shop.build(flow));
    await shop.sim.send("flow", "r", "start");
    return shop;
  }

  build(flow) {
    const app = shopWith((what) => this.log.push(what));
    app.workflow("flow", { unattended: this.unattended }, flow);
    return app;
  }

  get published() {
    return this.sim.messages.map(({ payload }) => payload);
  }

  events(name) {
    return this.sim.events
      .filter(({ run, type }) => run === "r" && type === `workflow.${name}`)
      .map(({ data }) => data);
  }
}

export const act = (ctx, what) => ctx.call("act", { what });
export const held = (ctx, what) => ctx.call("held", { what });

export function assertPaused(sim, text) {
  assert.equal(sim.status("r"), "paused");
  assert.ok(sim.error("r").includes(text), `"${sim.error("r")}" lacks "${text}"`);
}

/** Returns FILE:LINE for the only line of a module that ends with the comment marker. */
export function lineOf(meta, marker) {
  const lines = readFileSync(new URL(meta.url), "utf8").split("\n");
  return `${basename(meta.url)}:${lines.findIndex((line) => line.endsWith(`// ${marker}`)) + 1}`;
}

/** Returns a seeded source of integers below a bound. */
export function random(seed) {
  return (bound) => {
    seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0;
    return Math.floor((seed / 2 ** 32) * bound);
  };
}

/** Functions that ignore their signals, and return their names when the test says so. */
export class Gates {
  started = [];
  aborted = [];
  #waiting = [];

  wait(name, signal) {
    this.started.push(name);
    signal.addEventListener("abort", () => this.aborted.push(name));
    return new Promise((resolve) => this.#waiting.push({ name, resolve }));
  }

  open(name) {
    for (const gate of this.#waiting) if (gate.name === name) gate.resolve(name);
  }
}
