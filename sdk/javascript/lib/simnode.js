// The node behind a Sim: runs, inboxes, timers and calls in memory.

import { nextTick } from "./cron.js";
import { ANSWER, FAILED_ANSWER, Reply, askerOf } from "./effects.js";
import { Failure, log } from "./errors.js";
import { CONNECTED, EVERY_RUN } from "./handler.js";
import * as json from "./json.js";
import { FEATURES } from "./program.js";
import { Broker } from "./simbroker.js";
import * as time from "./time.js";
import { attempt } from "./tool.js";

/** @import { Program } from "./program.js" */

export const NODE = "sim";

const MAX_ATTEMPTS = 5;
const MAX_STEPS_AT_ONCE = 100_000;

/**
 * Only a message has a topic. A timer or a tick arrives when it is due, even at a stopped node. followsForwarded says
 * that its agent, or the one whose command caused it, has a subscription.
 * @typedef {{ agent: string, run: string, fields: json.Fields, topic?: string, arrived?: number, expires?: number,
 *   gone?: boolean, followsForwarded?: boolean }} Input
 */
/** @typedef {{ run: Run, fields: json.Fields, key: string, status: string }} SimCall */

export class Run {
  /** @type {any} */
  state = null;
  step = 0;
  /** @type {"idle" | "paused" | "done" | "failed"} */
  status = "idle";
  error = "";
  /** The deployed code cannot load the state. */
  broken = false;
  continues = false;
  cancellable = false;
  /** @type {json.Fields | undefined} */
  cancellation;
  /** @type {Input[]} */
  inbox = [];
  /** @type {Map<string, Input[]>} By their IDs. */
  commands = new Map();
  /** @type {SimCall[]} Unfinished. */
  calls = [];
  /** @type {import("./tool.js").AnyFunction | undefined} Stands in for an agent that no app declares. */
  fake;

  /**
   * @param {string} node
   * @param {string} name
   * @param {string} agent
   */
  constructor(node, name, agent) {
    this.node = node;
    this.name = name;
    this.agent = agent;
  }

  /**
   * Returns the place of the first overdue timer that a message or a command passes. Neither passes its own kind.
   * @param {Input} input
   */
  catchUpPosition({ topic }) {
    let position = this.inbox.length;
    for (let i = position - 1; i >= 0; i--) {
      const old = this.inbox[i];
      if (old.fields.source === "timer") {
        if (!old.gone && (topic || this.awaitsForwarded(old))) position = i;
      } else if (topic ? old.topic : old.fields.from) {
        break;
      }
    }
    return position;
  }

  /**
   * Reports whether an input is a timer that waits, after a start, for handlers to pass queued messages on.
   * @param {Input} input
   */
  awaitsForwarded({ fields, gone, followsForwarded }) {
    /** @type {string[]} */
    const waits = (this.cancellable && this.state.waiting) || [];
    return !gone && fields.source === "timer" && (followsForwarded || waits.some((wait) => wait.startsWith("receive ")));
  }
}

export class SimNode {
  /** @type {Map<string, Run>} By RUN@NODE. */
  runs = new Map();
  /** @type {string[]} Why runs have paused. */
  failures = [];
  /** @type {number | undefined} When the node stopped. */
  stopped;
  /** Some overdue timers still wait. */
  starting = false;

  #sim;
  #fakes;
  #ids = 0;
  /** @type {Set<Run>} The runs that may have something to do. */
  #active = new Set();
  /** @type {{ at: number, action: () => void }[]} The latest first. */
  #timers = [];
  /** @type {Set<string>} */
  #schedules = new Set();
  #layout = "";
  #broker = new Broker();

  /**
   * @param {import("./sim.js").Sim} sim Gets the calls, events, messages and dead letters.
   * @param {Program} program
   * @param {Map<string, import("./tool.js").AnyFunction>} fakes
   * @param {number} now
   */
  constructor(sim, program, fakes, now) {
    this.#sim = sim;
    this.#fakes = fakes;
    this.now = now;
    this.program = program;
    this.deploy(program);
  }

  /** @param {Program} program */
  deploy(program) {
    program.check();
    this.program = program;

    const old = this.#schedules;
    const rules = program.rules("schedule");
    this.#schedules = new Set(rules.map((rule) => JSON.stringify(rule)));
    for (const rule of rules) if (!old.has(JSON.stringify(rule))) this.#planTick(rule);

    for (const run of this.runs.values()) this.#unblock(run);

    // A node restarts to apply these declarations.
    const declarations = [...program.agents.keys(), ...program.subscriptions(), ...rules, ...program.rules("connect")];
    const layout = String(declarations.map((declaration) => JSON.stringify(declaration)).sort());
    if (layout !== this.#layout && this.stopped === undefined) this.catchUp(0);
    this.#layout = layout;
  }

  /**
   * Lets new code retry a broken run, and applies the declaration unattended to earlier failures.
   * @param {Run} run
   */
  #unblock(run) {
    const unattended = this.#isUnattended(run);
    if (run.broken || (unattended && run.status === "paused")) {
      [run.broken, run.status, run.error] = [false, "idle", ""];
      this.wake(run);
    }
    for (const call of [...run.calls]) {
      if (unattended && call.status === "uncertain") this.finish(call, "uncertain", null, "the outcome is unknown");
    }
  }

  get hasWork() {
    return this.#active.size > 0;
  }

  /**
   * Connects to the broker.
   * @param {number} [downtime] Given if the node has just started.
   */
  catchUp(downtime) {
    for (const delivery of this.#broker.connect(this.program.subscriptions())) this.#receive(delivery, downtime);
    this.#connect();
  }

  /** Gives a connect input to the runs of each trigger, unless they have ended or have one pending. */
  #connect() {
    for (const { agent, run: name } of this.program.rules("connect")) {
      const runs =
        name === EVERY_RUN
          ? [...this.runs.values()].filter((run) => run.agent === agent)
          : [this.runs.get(`${name}@${NODE}`) ?? new Run(NODE, name, agent)];

      for (const run of runs) {
        if (run.status === "done" || run.status === "failed") continue;
        if (run.inbox.some(({ fields }) => fields.source === "connect")) continue;
        const fields = { type: CONNECTED, data: {}, source: "connect" };
        this.arrive({ agent: `${agent}@${run.node}`, run: run.name, fields });
      }
    }
  }

  /** @param {string} agent */
  checkAgent(agent) {
    if (!this.program.agents.has(agent.split("@")[0])) {
      const known = [...this.program.agents.keys()].join(", ") || "none";
      throw new Error(`the app has no agent ${agent}; it has ${known}; give Sim any other app too, or a fake`);
    }
  }

  /**
   * Fires the next timer that is due by a time, and reports whether there was one.
   * @param {number} end
   */
  fireTimer(end) {
    const timer = this.#timers.at(-1);
    if (timer === undefined || timer.at > end) return false;

    this.#timers.pop();
    this.now = timer.at;
    timer.action();
    return true;
  }

  /**
   * @param {string} topic
   * @param {unknown} payload
   */
  publish(topic, payload, retain = false, qos = 1) {
    const message = this.#broker.publish(topic, payload, retain);
    if (this.stopped === undefined) {
      for (const delivery of this.#broker.route(message)) this.#receive(delivery);
    } else if (qos > 0) {
      this.#broker.enqueue(message);
    }
  }

  /**
   * @param {import("./simbroker.js").Delivery} delivery
   * @param {number} [downtime]
   */
  #receive({ agent, run, data, state }, downtime) {
    if (downtime && !data.retained && !state) {
      const { maxAge, latest } = this.#broker.skipRules(agent, data.topic);
      if (downtime > maxAge && !latest) {
        const error = "the message may have waited at the broker for longer than its maximum age";
        this.#sim.deadLetters.push({ run, type: "mqtt.message", error });
        return;
      }
    }

    const fields = { type: "mqtt.message", data, source: `mqtt:${data.topic}` };
    this.arrive({ agent, run, fields, topic: data.topic }, downtime !== undefined);
  }

  /** @param {Input} input */
  arrive(input, beforeTimers = false) {
    if (input.gone) return;

    const [agent, node = NODE] = input.agent.split("@");
    const known = this.program.agents.has(agent);
    if (!known && !this.#fakes.has(agent)) return; // the other node never answers

    const run = (known && this.runs.get(`${input.run}@${node}`)) || new Run(node, input.run, agent);
    if (known) this.runs.set(`${input.run}@${node}`, run);
    else run.fake = this.#fakes.get(agent);
    input.arrived = this.now;
    run.inbox.splice(beforeTimers ? run.catchUpPosition(input) : run.inbox.length, 0, input);
    this.wake(run);
  }

  /** @param {Run} run */
  wake(run) {
    this.#active.add(run);
  }

  /** Takes steps and performs calls until nothing more is due. */
  async settle() {
    if (this.stopped !== undefined) return;

    let steps = 0;
    for (const run of this.#active) {
      if (++steps > MAX_STEPS_AT_ONCE) {
        throw new Error(`the app has taken ${MAX_STEPS_AT_ONCE} steps without waiting; is there a loop?`);
      }
      this.#active.delete(run);
      if ((await this.#takeStep(run)) || (await this.#performCall(run))) this.wake(run);
    }

    if (this.starting) {
      this.starting = false;
      for (const run of this.runs.values()) this.wake(run);
      await this.settle();
    }
  }

  /**
   * @param {SimCall} call
   * @param {string} status
   * @param {unknown} result
   * @param {string} error
   */
  finish(call, status, result, error) {
    const { run } = call;
    call.status = "done";
    run.calls.splice(run.calls.indexOf(call), 1);

    const data = { id: call.fields.id, tool: call.fields.tool, status, result, error };
    const fields = { type: "postrider.call.result", data, source: "call" };
    this.arrive({ agent: `${run.agent}@${run.node}`, run: run.name, fields });
  }

  /**
   * @param {number} at
   * @param {() => void} action
   */
  #at(at, action) {
    this.#timers.splice(this.#timers.findLastIndex((timer) => timer.at > at) + 1, 0, { at, action });
  }

  /** @param {string} duration */
  #after(duration) {
    return this.now + time.milliseconds(duration);
  }

  /**
   * A node holds a tick back while it is stopped or an earlier one is pending. The next tick replaces that one.
   * @param {{ rule: string, agent: string, run: string }} schedule
   * @param {Input} [previous]
   */
  #planTick(schedule, previous, held = false) {
    const { rule, agent, run } = schedule;
    this.#at(nextTick(rule, this.now), () => {
      if (!this.#schedules.has(JSON.stringify(schedule))) return;

      const data = { schedule: rule, time: time.timestamp(new Date(this.now)), missed: 0 };
      const inbox = this.runs.get(`${run}@${NODE}`)?.inbox ?? [];
      const waiting = previous !== undefined && inbox.includes(previous);
      if (waiting && held) {
        data.missed = previous.fields.data.missed + 1;
        inbox.splice(inbox.indexOf(previous), 1);
      }

      const input = { agent, run, fields: { type: "schedule.tick", data, source: "schedule" } };
      this.arrive(input);
      this.#planTick(schedule, input, waiting || this.stopped !== undefined);
    });
  }

  /** @param {Run} run */
  async #takeStep(run) {
    if (run.fake) {
      await this.#answer(run, run.fake, run.inbox[0].fields);
      return false;
    }
    if (run.status === "paused" || run.broken) return false;
    if (run.cancellation) {
      if (await this.#step(run, run.cancellation, true)) run.cancellation = undefined;
      return true;
    }
    if (run.continues) {
      await this.#step(run, null, false);
      return true;
    }

    const [input] = run.inbox;
    if (input === undefined || (this.starting && run.awaitsForwarded(input))) return false;
    const skipped = input.gone || this.#isStale(run, input) || !this.#admit(run, input);
    if (skipped || (await this.#step(run, input.fields, false, input.arrived))) run.inbox.shift();
    return true;
  }

  /**
   * @param {Run} run
   * @param {Input} input The first of its inbox.
   */
  #isStale(run, { agent, topic, arrived = this.now }) {
    if (topic === undefined) return false;
    const { maxAge, latest } = this.#broker.skipRules(agent, topic);
    if (this.now - arrived > maxAge) return true;
    return latest && run.inbox.some((other, i) => i > 0 && other.agent === agent && other.topic === topic);
  }

  /**
   * @param {Run} run
   * @param {import("./tool.js").AnyFunction} fake
   * @param {json.Fields} input
   */
  async #answer(run, fake, input) {
    const reply = new Reply();
    try {
      reply.answer(askerOf(input), ANSWER, json.encode(await fake(input.type, input.data)));
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      reply.answer(askerOf(input), FAILED_ANSWER, { error: error.message });
    }
    for (const command of reply.fields.commands ?? []) this.#sendCommand(run, command, input);
  }

  /**
   * @param {Run} run
   * @param {Input} input
   */
  #admit(run, input) {
    let error;
    if (input.agent.split("@")[0] !== run.agent) error = `the run belongs to the agent ${run.agent}`;
    else if (run.status === "done" || run.status === "failed") error = "the run has ended";
    else if (input.expires !== undefined && input.expires <= this.now) error = "the input has expired";
    else return true;

    this.#sim.deadLetters.push({ run: run.name, type: input.fields.type, error });
    return false;
  }

  /**
   * Takes one step through JSON, as a node does. It reports whether the input was consumed.
   * @param {Run} run
   * @param {json.Fields | null} input
   * @param {boolean} cancelled
   */
  async #step(run, input, cancelled, arrived = this.now) {
    const [id, now] = [++this.#ids, time.timestamp(new Date(this.now))];
    const request = {
      id: `default/${run.name}/${run.node}/${run.step + 1}/${id}`,
      tenant: "default",
      run: run.name,
      agent: run.agent,
      step: run.step + 1,
      now,
      state: run.state,
      input: input && { id: String(id), at: time.timestamp(new Date(arrived)), ...input },
      late_ms: Math.floor(this.now - arrived),
      cancelled,
      features: [...FEATURES, "unattended"],
      unattended: this.#isUnattended(run),
    };

    for (let attempt = 1; ; attempt++) {
      const reply = json.parse(await this.program.step(json.parse(json.stringify({ ...request, attempt }))));
      const error = reply.error ?? refusal(run, reply);
      if (error === undefined) {
        this.#commit(run, reply, input ?? {});
        return true;
      }
      if (error.code !== "retryable" || attempt === MAX_ATTEMPTS) {
        return this.#fail(run, cancelled ? null : input, error);
      }
    }
  }

  /**
   * Handles a step's last error, and reports whether the input has become a dead letter.
   * @param {Run} run
   * @param {json.Fields | null} input
   * @param {json.Fields} error
   */
  #fail(run, input, { code, message, detail }) {
    const text = detail ? `${message}\n${detail}`.trimEnd() : message;
    if (code === "broken") {
      [run.broken, run.error] = [true, message];
      this.failures.push(`the run ${run.name} waits for other code: ${text}`);
      return false;
    }
    if (input !== null && (code === "terminal" || this.#isUnattended(run))) {
      this.#sim.deadLetters.push({ run: run.name, type: input.type, error: text });
      return true;
    }

    [run.status, run.error] = ["paused", message];
    this.failures.push(`the run ${run.name} is paused: ${text}`);
    return false;
  }

  /** @param {Run} run */
  #isUnattended(run) {
    return Boolean(this.program.agents.get(run.agent)?.unattended);
  }

  /**
   * @param {Run} run
   * @param {json.Fields} reply
   * @param {json.Fields} cause The step's input.
   */
  #commit(run, reply, cause) {
    const { state = run.state, events = [], cancel = [], commands = [], messages = [], calls = [] } = reply;
    run.state = state;
    run.step++;
    run.continues = reply.next === "continue";
    run.cancellable ||= Boolean(reply.cancellable);
    for (const { type, data } of events) this.#sim.events.push({ run: run.name, type, data });

    for (const id of cancel) {
      for (const input of run.commands.get(id) ?? []) input.gone = true;
      run.commands.delete(id);
    }
    for (const command of commands) this.#sendCommand(run, command, cause);

    for (const { topic, base64, text, data, retain } of messages) {
      const payload = base64 === undefined ? (text ?? data) : Buffer.from(base64, "base64");
      this.#sim.messages.push({ topic, payload });
      this.publish(topic, payload, retain);
    }

    for (const call of [...run.calls])
      if (reply.cancel_calls?.includes(call.fields.id)) this.#withdraw(call, "cancelled");
    for (const [i, fields] of calls.entries()) this.#addCall(run, { id: `${run.step}.${i}`, ...fields });

    if (reply.pause) [run.status, run.error] = ["paused", reply.pause];
    else if (reply.next === "fail") [run.status, run.error] = ["failed", state.outcome.error];
    else if (reply.next === "done") run.status = "done";
  }

  /**
   * @param {Run} sender
   * @param {json.Fields} command
   * @param {json.Fields} cause
   */
  #sendCommand(sender, command, cause) {
    const { agent = sender.agent, run = sender.name, id = String(++this.#ids), type, data, reply_to } = command;
    if (command.agent && !reply_to) this.#sim.commands.push({ agent, run, type, data });
    if (!agent.includes("@") && !this.#fakes.has(agent)) this.checkAgent(agent);
    const from = { node: sender.node, agent: sender.agent, run: sender.name, id };

    /** @type {Input} */
    const input = {
      agent: agent.includes("@") ? agent : `${agent}@${sender.node}`,
      run,
      fields: { type, data, source: `/${sender.node}`, from, reply_to },
      expires: command.expires_in && this.#after(command.expires_in),
    };
    if (command.id) sender.commands.set(id, [...(sender.commands.get(id) ?? []), input]);

    const due = command.at ? Date.parse(command.at) : this.#after(command.in ?? "0");
    const forwards = this.starting && cause.source !== "timer" && cause.source !== "schedule";
    if (due <= this.now) return this.arrive(input, forwards && this.#broker.feeds(sender.agent));

    input.followsForwarded = this.#broker.feeds(cause.from?.agent) || this.#broker.feeds(input.agent);
    input.fields.source = "timer";
    this.#at(due, () => this.arrive(input));
  }

  /**
   * @param {Run} run
   * @param {json.Fields} fields
   */
  #addCall(run, fields) {
    const status = this.program.tools.byName.get(fields.tool)?.options.approve ? "awaiting_approval" : "pending";
    const call = { run, fields, key: `key-${String(++this.#ids).padStart(8, "0")}`, status };
    run.calls.push(call);
    if (fields.expires_in === time.expiry("0s")) this.#withdraw(call, "expired");
    else if (fields.expires_in) this.#at(this.#after(fields.expires_in), () => this.#withdraw(call, "expired"));
  }

  /**
   * @param {SimCall} call
   * @param {string} status
   */
  #withdraw(call, status) {
    if (["pending", "awaiting_approval"].includes(call.status))
      this.finish(call, status, null, `the call was ${status}`);
  }

  /** @param {Run} run */
  async #performCall(run) {
    const first = run.calls.find((call) => !call.fields.parallel);
    const call = run.calls.find((call) => call.status === "pending" && (call === first || call.fields.parallel));
    if (call === undefined) return false;

    const { tool: name, args } = call.fields;
    const [tool, fake] = [this.program.tools.byName.get(name), this.#fakes.get(name)];
    if (tool === undefined && fake === undefined) {
      this.finish(call, "error", null, `this node has no tool ${name}`);
      return true;
    }

    const identity = { key: call.key, tenant: "default", agent: run.agent, run: run.name };
    for (let attempts = tool?.options.idempotent ? MAX_ATTEMPTS : 1; call.status === "pending"; attempts--) {
      this.#sim.calls.push(name);
      const { status, text, error } = await (tool?.perform(args, identity, fake) ??
        attempt(identity, () => fake?.(args)));
      if (status === "ok") this.finish(call, "ok", json.parse(text), "");
      else if (status === "error") this.finish(call, "error", null, text);
      else if (Object(error).name === "AssertionError")
        throw error; // a failed check in a fake
      else if (attempts === 1) {
        log(`the call of ${name} is uncertain: ${text}`);
        if (this.#isUnattended(run)) this.finish(call, "uncertain", null, text.split("\n", 1)[0]);
        else call.status = "uncertain";
      }
    }
    return true;
  }
}

/**
 * Returns the error for a reply that a node would refuse.
 * @param {Run} run
 * @param {json.Fields} reply
 */
function refusal(run, { next, messages = [] }) {
  if (next === "done" && run.calls.length > 0) {
    return { code: "pause", message: "ctx.done is not allowed while the run has unfinished calls" };
  }
  for (const { topic } of messages) {
    if (/^postrider(\/|$)/.test(topic)) return { code: "pause", message: `the topic ${topic} is reserved` };
  }
  return undefined;
}
