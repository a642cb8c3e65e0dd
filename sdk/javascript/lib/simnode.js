// The node behind a Sim: it queues inputs, takes steps and commits their effects.

import { nextTick } from "./cron.js";
import { CANCEL_ASK } from "./effects.js";
import { CONNECTED, EVERY_RUN } from "./handler.js";
import * as json from "./json.js";
import { FEATURES } from "./program.js";
import { Broker } from "./simbroker.js";
import { Calls } from "./simcalls.js";
import { Questions } from "./simquestions.js";
import { MAX_ATTEMPTS, NODE, Run, keyOf } from "./simrun.js";
import * as time from "./time.js";

/** @import { Program } from "./program.js" */
/** @import { Input } from "./simrun.js" */

const MAX_STEPS_AT_ONCE = 100_000;

// A node retries an unattended workflow's step without limit. The SDK gives the code up in fewer attempts than these.
const MAX_UNATTENDED_ATTEMPTS = 10;

export class SimNode {
  /** @type {Map<string, Run>} By RUN@NODE. */
  runs = new Map();
  /** @type {string[]} Why runs have paused. */
  failures = [];
  /** @type {number | undefined} When the node stopped. */
  stopped;
  /** Some overdue timers still wait. */
  starting = false;
  ids = 0;
  /** @type {Calls} */
  calls = new Calls(this);

  #questions = new Questions(this);
  /** @type {Set<Input>} The commands that are not due yet. */
  #delayed = new Set();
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
    this.sim = sim;
    this.fakes = fakes;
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

    for (const run of this.runs.values()) {
      if (run.broken || (run.status === "paused" && this.isUnattended(run))) this.resume(run);
    }
    this.calls.reportUncertain();

    // A node restarts to apply these declarations.
    const declarations = [...program.agents.keys(), ...program.subscriptions(), ...rules, ...program.rules("connect")];
    const layout = String(declarations.map((declaration) => JSON.stringify(declaration)).sort());
    if (layout !== this.#layout && this.stopped === undefined) this.catchUp(0);
    this.#layout = layout;
  }

  /**
   * Describes the unfinished runs that the deployed code can continue, but another program cannot.
   * @param {Program} program
   */
  async stranded(program) {
    const problems = [];
    const inputs = this.#pending();
    for (const [key, run] of this.runs) {
      if (run.ended || run.step === 0) continue;

      // One at a time, or an input that both programs refuse would hide the others.
      for (const pending of [[], ...inputs.filter((input) => keyOf(input) === key).map((input) => [input.fields])]) {
        const request = { ...this.#request(run, null), attempt: 1, replay: "check", pending };
        const { error } = await exchange(program, request);
        if (error && !(await exchange(this.program, request)).error) {
          problems.push(`${run.name}: ${error.message}`);
          break;
        }
      }
    }
    return problems;
  }

  /** @param {Run} run */
  resume(run) {
    [run.broken, run.status, run.error] = [false, "idle", ""];
    this.wake(run);
  }

  /**
   * @param {Run} run
   * @param {string} reason
   */
  cancel(run, reason) {
    run.cancellation = { type: "postrider.run.cancel", data: { reason }, source: "cancel" };
    this.resume(run);
  }

  /**
   * @param {Run} run
   * @param {string} reason
   */
  forceCancel(run, reason) {
    [run.status, run.error] = ["failed", `cancelled by an operator${reason && `: ${reason}`}`];
    [run.broken, run.continues, run.cancellation] = [false, false, undefined];
    for (const input of this.#pending()) {
      if (input.sender === run && ["timer", "call"].includes(input.fields.source)) input.gone = true;
    }

    this.calls.cancel(run.calls);
    this.#questions.abort(run);
    this.wake(run);
  }

  /** Returns the inputs that wait, whether or not they are due. */
  #pending() {
    const queued = [...this.runs.values()].flatMap((run) => run.inbox);
    return [...queued, ...this.#delayed].filter((input) => !input.gone);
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
        if (run.ended) continue;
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
  #receive({ agent, run, data: { payload, ...data }, state }, downtime) {
    if (downtime && !data.retained && !state) {
      const { maxAge, latest } = this.#broker.skipRules(agent, data.topic);
      if (downtime > maxAge && !latest) {
        const error = "the message may have waited at the broker for longer than its maximum age";
        this.sim.deadLetters.push({ run, type: "mqtt.message", error });
        return;
      }
    }

    const fields = { type: "mqtt.message", data, payload, source: `mqtt:${data.topic}` };
    this.arrive({ agent, run, fields, topic: data.topic }, downtime !== undefined);
  }

  /** @param {Input} input */
  arrive(input, beforeTimers = false) {
    this.#delayed.delete(input);
    if (input.gone) return;

    const [agent, node = NODE] = input.agent.split("@");
    const known = this.program.agents.has(agent) || this.runs.get(keyOf(input))?.agent === agent;
    if (!known && !this.fakes.has(agent)) return; // the other node never answers

    const run = (known && this.runs.get(keyOf(input))) || new Run(node, input.run, agent);
    if (known) this.runs.set(keyOf(input), run);
    else run.fake = this.fakes.get(agent);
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
      if ((await this.#takeStep(run)) || (await this.calls.performNext(run))) this.wake(run);
    }

    if (this.starting) {
      this.starting = false;
      for (const run of this.runs.values()) this.wake(run);
      await this.settle();
    }
  }

  /**
   * @param {number} at
   * @param {() => void} action
   */
  at(at, action) {
    this.#timers.splice(this.#timers.findLastIndex((timer) => timer.at > at) + 1, 0, { at, action });
  }

  /** @param {string} duration */
  after(duration) {
    return this.now + time.milliseconds(duration);
  }

  /**
   * A node holds a tick back while it is stopped or an earlier one is pending. The next tick replaces that one.
   * @param {{ rule: string, agent: string, run: string }} schedule
   * @param {Input} [previous]
   */
  #planTick(schedule, previous, held = false) {
    const { rule, agent, run } = schedule;
    this.at(nextTick(rule, this.now), () => {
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
      await this.#questions.askFake(run, run.fake, run.inbox[0].fields);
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
   * @param {Input} input
   */
  #admit(run, input) {
    if (run.ended && input.fields.reply_to) return false; // nobody waits for this answer

    const expired = input.expires !== undefined && input.expires <= this.now;
    let error;
    if (input.agent.split("@")[0] !== run.agent) error = `the run belongs to the agent ${run.agent}`;
    else if (run.ended) error = "the run has ended";
    else if (expired) error = "the input has expired";
    else return true;

    this.sim.deadLetters.push({ run: run.name, type: input.fields.type, error });
    if (!expired) this.#questions.refuse(run, input.fields, error);
    return false;
  }

  /**
   * @param {Run} run
   * @param {json.Fields | null} input
   */
  #request(run, input, arrived = this.now) {
    const [id, now] = [++this.ids, time.timestamp(new Date(this.now))];
    return {
      id: `default/${run.name}/${run.node}/${run.step + 1}/${id}`,
      tenant: "default",
      run: run.name,
      agent: run.agent,
      step: run.step + 1,
      now,
      state: run.state,
      input: input && { id: String(id), at: time.timestamp(new Date(arrived)), ...input },
      late_ms: Math.floor(this.now - arrived),
      features: [...FEATURES, "types", "unattended", "withdraw"],
    };
  }

  /**
   * Takes one step through JSON, as a node does. It reports whether the input was consumed.
   * @param {Run} run
   * @param {json.Fields | null} input
   * @param {boolean} cancelled
   */
  async #step(run, input, cancelled, arrived = this.now) {
    /** @type {json.Fields} */
    const request = { ...this.#request(run, input, arrived), cancelled, unattended: this.isUnattended(run) };
    const persists = this.isWorkflow(run) && this.isUnattended(run);
    const attempts = persists ? MAX_UNATTENDED_ATTEMPTS : MAX_ATTEMPTS;

    let error;
    for (let attempt = 1; attempt <= attempts; attempt++) {
      const reply = await exchange(this.program, { ...request, attempt });
      error = reply.error ?? refusal(run, reply);
      if (error === undefined) {
        this.#commit(run, reply, input ?? {});
        return true;
      }

      if (!reply.error && this.isWorkflow(run)) request.last_error = `invalid effects: ${error.message}`;
      else if (error.code === "retryable") request.last_error = error.message;
      else break;
    }

    const disposable = cancelled ? null : input;
    if (persists && (error.code !== "terminal" || disposable === null)) error.code = "broken";
    return this.#fail(run, disposable, error);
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
    if (input !== null && (code === "terminal" || this.isUnattended(run))) {
      this.sim.deadLetters.push({ run: run.name, type: input.type, error: text });
      this.#questions.refuse(run, input, message);
      return true;
    }

    [run.status, run.error] = ["paused", message];
    this.failures.push(`the run ${run.name} is paused: ${text}`);
    return false;
  }

  /** @param {Run} run */
  isWorkflow(run) {
    return this.program.agents.get(run.agent)?.kind === "workflow";
  }

  /** @param {Run} run */
  isUnattended(run) {
    return Boolean(this.program.agents.get(run.agent)?.unattended);
  }

  /**
   * @param {Run} run
   * @param {json.Fields} reply
   * @param {json.Fields} cause The step's input.
   */
  #commit(run, reply, cause) {
    const { state = run.state, events = [], cancel = [], commands = [], messages = [] } = reply;
    run.state = state;
    run.step++;
    run.continues = reply.next === "continue";
    run.cancellable ||= Boolean(reply.cancellable);
    for (const { type, data } of events) this.sim.events.push({ run: run.name, type, data });

    for (const id of cancel) {
      for (const input of run.commands.get(id) ?? []) input.gone = true;
      run.commands.delete(id);
    }
    for (const command of commands) this.sendCommand(run, command, cause);

    for (const { topic, base64, text, data, retain } of messages) {
      const payload = base64 === undefined ? (text ?? data) : Buffer.from(base64, "base64");
      this.sim.messages.push({ topic, payload });
      this.publish(topic, payload, retain);
    }

    this.calls.apply(run, reply);

    if (reply.pause) [run.status, run.error] = ["paused", reply.pause];
    else if (reply.next === "fail") [run.status, run.error] = ["failed", state.outcome.error];
    else if (reply.next === "done") run.status = "done";
  }

  /**
   * @param {Run} sender
   * @param {json.Fields} command
   * @param {json.Fields} cause
   */
  sendCommand(sender, command, cause) {
    const { agent = sender.agent, run = sender.name, id = String(++this.ids), type, data, reply_to } = command;
    const from = { node: sender.node, agent: sender.agent, run: sender.name, id };

    /** @type {Input} */
    const input = {
      agent: agent.includes("@") ? agent : `${agent}@${sender.node}`,
      run,
      fields: { type, data, source: `/${sender.node}`, from, reply_to, types: command.types },
      expires: command.expires_in && this.after(command.expires_in),
      sender,
    };
    if (type === CANCEL_ASK) return this.#questions.cancel(input);

    if (command.agent && !reply_to) this.sim.commands.push({ agent, run, type, data });
    if (!agent.includes("@") && !this.fakes.has(agent)) this.checkAgent(agent);
    if (command.id) sender.commands.set(id, [...(sender.commands.get(id) ?? []), input]);

    const due = command.at ? Date.parse(command.at) : this.after(command.in ?? "0");
    const forwards = this.starting && cause.source !== "timer" && cause.source !== "schedule";
    if (due <= this.now) return this.arrive(input, forwards && this.#broker.feeds(sender.agent));

    input.followsForwarded = this.#broker.feeds(cause.from?.agent) || this.#broker.feeds(input.agent);
    input.fields.source = "timer";
    this.#delayed.add(input);
    this.at(due, () => this.arrive(input));
  }
}

/**
 * @param {Program} program
 * @param {json.Fields} request
 */
async function exchange(program, request) {
  return json.parse(await program.step(json.parse(json.stringify(request))));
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
