// An in-memory node for tests.

import { messageOf } from "../agents/effects.js";
import { Paused, log } from "../base/errors.js";
import * as json from "../base/json.js";
import { runName } from "../base/names.js";
import { milliseconds } from "../base/time.js";
import { overlap } from "../base/topics.js";
import { TRANSPORT } from "../client/client.js";
import { runOf } from "../devices/agent.js";
import { App } from "../host/app.js";
import { Program, programs } from "../host/program.js";
import { checkOptions } from "../values/validators.js";
import { isLocal } from "./cron.js";
import { SimNode } from "./node.js";
import { Player } from "./played.js";
import { MAX_RECORD, MAX_RESULT, checkInput, checkTopic, payloadOf } from "./refusals.js";
import { SimRoutes } from "./routes.js";
import { NODE } from "./run.js";

/**
 * Runs apps in memory, with virtual time. The promise of each action resolves when nothing more is due. Name a run on
 * another node as RUN@NODE.
 */
export class Sim {
  /** @type {string[]} The names of the tools that were performed, once for each attempt. */
  calls = [];
  /** @type {{ run: string, type: string, data: any }[]} */
  events = [];
  /** @type {{ topic: string, payload: any }[]} */
  messages = [];
  /** @type {{ agent: string, run: string, type: string, data: any }[]} What ctx.send and ctx.ask have sent. */
  commands = [];
  /** @type {{ run: string, type: string, error: string }[]} */
  deadLetters = [];
  /** @type {{ agent: string, trigger: string }[]} The skipped starts, each with its schedule or topic. */
  skipped = [];

  #node;
  #routes = new SimRoutes(this);
  #busy = false;

  /**
   * Fakes replace tools, and take the same arguments. Other tools run for real. For a name that no app declares, a
   * tool's fake takes the call's JSON, and an agent's fake takes (type, data) and returns the answer.
   * @param {App | App[]} apps
   * @param {Record<string, import("../agents/tool.js").AnyFunction>} [fakes]
   * @param {{ now?: Date, maxRecord?: number, toolMaxResult?: number, functionWait?: string }} [options] The sizes are
   *   the node's flags. functionWait is how long, in real time, an action waits for a function of a concurrent workflow.
   */
  constructor(apps, fakes = {}, { now, maxRecord = MAX_RECORD, toolMaxResult = MAX_RESULT, functionWait = "10s" } = {}) {
    if (fakes instanceof App) throw new TypeError("give several apps as a list, as in new Sim([shop, bank])");
    const program = merge([apps].flat());
    const unfaked = [...program.tools.byName.keys()].filter((name) => !Object.hasOwn(fakes, name));
    for (const [name, fake] of Object.entries(fakes)) {
      if (typeof fake !== "function") throw new TypeError(`the fake ${name} must be a function; options come third`);
      if (program.tools.byName.has(name)) continue;

      if (program.agents.has(name)) {
        throw new TypeError(`${name} is an agent of the app; a fake can replace only a tool or another app's agent`);
      }
      const similar = unfaked.find((tool) => isSimilar(name, tool));
      if (similar) throw new TypeError(`the app has no tool ${name}; did you mean ${similar}?`);
    }

    // From local midnight, a schedule in the local zone ticks after the same durations on every machine.
    const local = program.rules("schedule").some(({ rule }) => isLocal(rule));
    const start = now ?? new Date(local ? "2030-01-01T00:00:00" : "2030-01-01T00:00:00Z");
    const options = { now: start.getTime(), maxRecord, maxResult: toolMaxResult, waitMs: milliseconds(functionWait) };
    this.#node = new SimNode(this, program, new Map(Object.entries(fakes)), options);
  }

  /** All clients share the routes, which remember the idempotency keys. */
  [TRANSPORT]() {
    return this.#routes;
  }

  get now() {
    return new Date(this.#node.now);
  }

  /**
   * Sends an input, as postrider send does. With form, data has the fields of an HTTP form.
   * @param {string} agent
   * @param {string} run
   * @param {string} [type]
   * @param {unknown} [data]
   * @param {{ form?: boolean }} [options]
   */
  send(agent, run, type = "message", data = null, options = {}) {
    return this.#act(() => {
      const { form } = checkOptions("sim.send", options, ["form"]);
      this.#node.checkAgent(agent);
      const source = form ? { source: "http", form: true } : { source: "cli" };
      const origin = this.#node.devices.has(agent.split("@")[0]) ? { origin: { admin: true } } : {};
      const fields = { type, data: json.encode(data), ...source, ...origin };
      checkInput({ agent, run, ...fields });
      this.#node.arrive({ agent, run, fields });
    });
  }

  /**
   * Publishes an MQTT message, as a device does. A string or a Uint8Array is sent as it is, and any other payload as JSON.
   *
   * With retain, the broker keeps it as the topic's value, which an empty payload clears. At qos 0, the broker does not
   * queue it for a stopped node.
   * @param {string} topic
   * @param {unknown} payload
   * @param {{ retain?: boolean, qos?: 0 | 1 | 2 }} [options]
   */
  publish(topic, payload, options = {}) {
    return this.#act(() => {
      const { retain = false, qos = 1 } = checkOptions("sim.publish", options, ["retain", "qos"]);
      checkTopic(topic);
      if (typeof retain !== "boolean") throw new TypeError("the option retain must be true or false");
      if (![0, 1, 2].includes(qos)) throw new TypeError("the option qos must be 0, 1 or 2");
      if (!retain && !this.#node.program.subscriptions().some(({ filter }) => overlap(filter, topic))) {
        throw new Error(`no handler of the app subscribes to ${topic}`);
      }

      this.#node.publish(topic, payloadOf(messageOf(topic, payload)), retain, qos);
    });
  }

  /**
   * Plays a device, as in play("valve", "2"). It reports its value now, and then answers each command at once. A device
   * whose command is a tool needs a fake of that tool instead.
   *
   * The result's value is the one that the device has now, whatever the node knows. set changes that without a command.
   * After offline, the device misses all commands and reports nothing. With online, it reports its value.
   * @param {string} devices
   * @param {string} name
   * @param {import("./played.js").PlayOptions} [options]
   * @returns {Promise<import("./played.js").PlayedDevice>}
   */
  async play(devices, name, options = {}) {
    const player = new Player(this.#node, devices, name, checkOptions("sim.play", options, ["value", "reports"]));
    const run = runOf(devices, name);
    await this.#act(() => {
      if (this.#node.played.has(run)) throw new Error(`the Sim already plays ${run}`);
      this.#node.played.set(run, player);
      player.setOnline(true);
    });

    return {
      get value() {
        return player.value;
      },
      set: (value) => this.#act(() => player.set(value)),
      offline: () => this.#act(() => player.setOnline(false)),
      online: () => this.#act(() => player.setOnline(true)),
    };
  }

  /**
   * Lets time pass. Timers fire and schedules tick in the order of their times.
   * @param {import("../base/time.js").Duration} duration
   */
  advance(duration) {
    return this.#act(async () => {
      const end = this.#node.now + milliseconds(duration);
      while (this.#node.fireTimer(end)) await this.#settle();
      this.#node.now = Math.max(end, this.#node.now);
    });
  }

  /**
   * Replaces the code. Runs keep their states, and paused runs stay paused unless they are now unattended.
   * @overload
   * @param {...App} apps
   * @returns {void}
   */
  /**
   * With force: false, it refuses code that would strand an unfinished run, as postrider reload does.
   * @overload
   * @param {App | App[]} apps
   * @param {{ force?: boolean }} options
   * @returns {Promise<void>}
   */
  /**
   * @param {any[]} args
   * @returns {void | Promise<void>}
   */
  deploy(...args) {
    this.#checkIdle();
    if (args.length < 2 || args.at(-1)?.constructor !== Object) return this.#node.deploy(merge(args));

    return this.#act(async () => {
      const { force = true } = checkOptions("sim.deploy", args.pop(), ["force"]);
      const program = merge(args.flat());
      const problems = force ? [] : await this.#node.stranded(program);
      if (problems.length > 0) throw new Error(`the code cannot continue these runs:\n${problems.join("\n")}`);
      this.#node.deploy(program);
    });
  }

  /** Stops the node. Until start, it takes no steps, timers become overdue, and messages wait at the broker. */
  stop() {
    return this.#act(() => {
      this.#checkRunning();
      this.#node.stopped = this.#node.now;
      this.#node.resident.restart();
    });
  }

  /** Starts the stopped node. A run gets the broker's messages just before its first overdue timer. */
  start() {
    return this.#act(() => {
      const { now, stopped } = this.#node;
      if (stopped === undefined) throw new Error("the node is already running; call stop first");
      this.#node.stopped = undefined;
      this.#node.starting = true;
      this.#node.catchUp(now - stopped);
    });
  }

  /** Simulates a new connection to the devices' broker, for the handlers with retained: true or connect: true. */
  reconnect() {
    return this.#act(() => {
      this.#checkRunning();
      this.#node.catchUp();
    });
  }

  /** Takes the steps that the constructor or deploy has made due. Every other action does that first. */
  settle() {
    return this.#act(() => {});
  }

  /**
   * Resumes a paused run. With skipUndo, a workflow gives up the failed undo at which it has paused.
   * @param {string} run
   * @param {{ skipUndo?: boolean }} [options]
   */
  resume(run, options = {}) {
    return this.#act(() => {
      const { skipUndo } = checkOptions("sim.resume", options, ["skipUndo"]);
      const found = this.#find(run);
      if (found.status !== "paused") throw new Error(`the run ${run} is ${found.status}, not paused`);
      if (skipUndo) this.#node.skipUndo(found);
      else this.#node.resume(found);
    });
  }

  /**
   * Cancels a workflow, as postrider runs cancel does. With force, it ends any run at once, without its undo.
   * The run of a declared device never ends: a cancellation ends its holds, but not its locks.
   * @param {string} run
   * @param {string} [reason]
   * @param {{ force?: boolean }} [options]
   */
  cancel(run, reason = "", options = {}) {
    return this.#act(() => {
      const { force } = checkOptions("sim.cancel", options, ["force"]);
      if (typeof reason !== "string") throw new TypeError("the reason must be a string; options come third");
      const found = this.#find(run);
      const isDevice = this.#node.isDeclaredDevice(found);
      const mayCancel = found.cancellable || force || isDevice;
      if (found.ended || !mayCancel) {
        throw new Error(`the run ${run} ${force ? "has ended" : "is not an unfinished workflow"}`);
      }

      if (force && !isDevice) this.#node.forceCancel(found, reason);
      else this.#node.cancel(found, reason);
    });
  }

  /**
   * Approves the oldest call of a tool that awaits approval.
   * @param {string} tool
   */
  approve(tool) {
    return this.#release(tool, "awaiting_approval");
  }

  /** @param {string} tool */
  reject(tool, reason = "") {
    const { calls } = this.#node;
    return this.#act(() => calls.finish(calls.oldest(tool, "awaiting_approval"), "rejected", { error: reason }));
  }

  /**
   * Gives the oldest uncertain call of a tool a result or an error.
   * @param {string} tool
   * @param {unknown} [result]
   * @param {{ error?: string }} [options]
   */
  resolve(tool, result, { error } = {}) {
    return this.#act(() => {
      const call = this.#node.calls.oldest(tool, "uncertain");
      this.#node.calls.finish(call, error === undefined ? "ok" : "error", { result: json.encode(result), error });
    });
  }

  /**
   * Performs the oldest uncertain call of a tool again.
   * @param {string} tool
   */
  retry(tool) {
    return this.#release(tool, "uncertain");
  }

  /** @returns {string[]} The tools of the calls that await approval. */
  get awaitingApproval() {
    return this.#node.calls.withStatus("awaiting_approval").map((call) => call.fields.tool);
  }

  /** @returns {string[]} The tools of the calls whose outcome is unknown, and which wait for a decision. */
  get uncertain() {
    return this.#node.calls.withStatus("uncertain").map((call) => call.fields.tool);
  }

  /**
   * Returns the names of an agent's runs, oldest first.
   * @param {string} agent
   */
  runs(agent) {
    return [...this.#node.runs.values()].filter((run) => run.agent === agent).map((run) => run.label);
  }

  /**
   * Returns the latest value of a workflow's ctx.status, or null.
   * @param {string} run
   */
  progress(run) {
    return this.state(run)?.progress ?? null;
  }

  /** @param {string} run */
  status(run) {
    return this.#find(run).status;
  }

  /**
   * Returns a run's state as JSON.
   * @param {string} run
   */
  state(run) {
    const state = json.copy(this.#find(run).state);
    delete state?.["postrider/types"];
    return state;
  }

  /**
   * Returns the result of a finished workflow as JSON.
   * @param {string} run
   */
  result(run) {
    const { status, error, state } = this.#find(run);
    if (status === "done") return json.copy(state?.outcome?.result);
    throw new Error(
      `the run ${run} is ${status}: ${error || `it waits for ${state?.waiting?.join(", ") ?? "an input"}`}`,
    );
  }

  /**
   * Returns why a run has failed or is paused.
   * @param {string} run
   */
  error(run) {
    return this.#find(run).error;
  }

  /** @param {() => unknown} action */
  async #act(action) {
    this.#checkIdle();
    const started = this.#node.hasWork ? this.#settle().then(action) : action();
    this.#busy = true;
    try {
      await started;
      await this.#settle();
    } finally {
      this.#busy = false;
    }
  }

  async #settle() {
    await this.#node.settle();
    const failures = this.#node.failures.splice(0);
    if (failures.length > 0) throw new Paused(failures.join("\n"));
  }

  #checkRunning() {
    if (this.#node.stopped !== undefined) throw new Error("the node is stopped; call start first");
  }

  #checkIdle() {
    if (this.#busy) throw new Error("the Sim has not finished its previous action; is an await missing?");
  }

  /** @param {string} run */
  #find(run) {
    const { runs } = this.#node;
    const [whole, remote] = [runName(run), run.replace(/^.*(?=@)/s, runName)];
    const found =
      runs.get(`${whole}@${NODE}`) ?? runs.get(remote) ?? [...runs.values()].find(({ name }) => name === whole);
    if (found) return found;
    throw new Error(
      `there is no run ${run}; the runs are ${[...runs.values()].map(({ label }) => label).join(", ") || "none"}`,
    );
  }

  /**
   * @param {string} tool
   * @param {string} status
   */
  #release(tool, status) {
    const { calls } = this.#node;
    return this.#act(() => calls.release(calls.oldest(tool, status)));
  }
}

/** @param {App[]} apps */
function merge(apps) {
  const merged = new Program();
  for (const app of apps) {
    const program = programs.get(app);
    if (program === undefined) throw new TypeError("a Sim needs an App from the same copy of the SDK");
    for (const warning of program.warnings()) log(`warning: ${warning}`);
    for (const agent of program.agents.values()) merged.add(agent);
    for (const tool of program.tools.byName.values()) merged.tools.add(tool);
  }
  return merged;
}

/**
 * Reports whether two names have four fifths of their characters in common, in the same order.
 * @param {string} a
 * @param {string} b
 */
function isSimilar(a, b) {
  let common = Array(b.length + 1).fill(0);
  for (const character of a) {
    const row = [0];
    for (let i = 0; i < b.length; i++) row.push(character === b[i] ? common[i] + 1 : Math.max(row[i], common[i + 1]));
    common = row;
  }
  return 2 * common[b.length] >= 0.8 * (a.length + b.length);
}
