// The node behind a Sim: it queues inputs, takes steps and commits their effects.

import { CANCEL_ASK } from "../agents/effects.js";
import { CONNECTED, EVERY_RUN } from "../agents/handler.js";
import { REFUSED_REPLY } from "../base/codes.js";
import { log } from "../base/errors.js";
import * as json from "../base/json.js";
import { HASH_LENGTH, MAX_ORIGINAL_NAME, runName } from "../base/names.js";
import * as time from "../base/time.js";
import { DeviceAgent } from "../devices/agent.js";
import { FEATURES, Program } from "../host/program.js";
import { Cache } from "../workflow/cache/cache.js";
import { MESSAGE } from "../workflow/messages.js";
import { SKIP_UNDO, failedUndo } from "../workflow/undo.js";
import { Broker } from "./broker.js";
import { Calls } from "./calls.js";
import { nextTick, tickTime } from "./cron.js";
import { DeviceRules } from "./devicerules.js";
import { readPayload } from "./ingress.js";
import { Questions } from "./questions.js";
import { MAX_CONTINUE, checkReply, checkRule, payloadOf, refuse, typesFit } from "./refusals.js";
import { Resident } from "./resident.js";
import { MAX_ATTEMPTS, NODE, Run, keyOf } from "./run.js";
import { Triggers } from "./triggers.js";

/** @import { Input } from "./run.js" */

const MAX_STEPS_AT_ONCE = 100_000;
const DEDUP_WINDOW = "7d";

// A node retries an unattended workflow's step without limit. The SDK gives the code up in fewer attempts than these.
const MAX_UNATTENDED_ATTEMPTS = 10;

export class SimNode {
  /** @type {Map<string, Run>} Keyed by RUN@NODE. */
  runs = new Map();
  /** @type {string[]} Why runs have paused. */
  failures = [];
  /** @type {number | undefined} When the node stopped. */
  stopped;
  /** Some overdue timers still wait. */
  starting = false;
  ids = 0;
  /** @type {DeviceRules} Those of the deployed program. */
  devices = new DeviceRules(new Program());
  /** @type {Map<string, import("./played.js").Player>} Keyed by the label of its run. */
  played = new Map();
  /** @type {Calls} */
  calls = new Calls(this);

  #questions = new Questions(this);
  #triggers = new Triggers(this);
  /** @type {Set<Input>} The commands that are not due yet. */
  #delayed = new Set();
  /** @type {Set<Run>} The runs that may have something to do. */
  #active = new Set();
  /** @type {{ at: number, action: () => void, waited: number, input?: Input }[]} The latest first. */
  #timers = [];
  /** @type {Set<string>} */
  #schedules = new Set();
  #layout = "";
  /** The steps since the node began to settle. */
  #steps = 0;
  #broker = new Broker();
  #cache = Cache.forConcurrent({ ownsProcess: false });
  /** @type {Set<string>} */
  #warned = new Set();
  /** @type {Map<string, { expires: number, content: string }>} Keyed by run and ID. */
  #eventIds = new Map();

  /**
   * @param {import("./sim.js").Sim} sim Gets the calls, events, messages and dead letters.
   * @param {Program} program
   * @param {Map<string, import("../agents/tool.js").AnyFunction>} fakes
   * @param {{ now: number, maxRecord: number, maxResult: number, waitMs: number }} options
   */
  constructor(sim, program, fakes, { now, maxRecord, maxResult, waitMs }) {
    this.sim = sim;
    this.fakes = fakes;
    this.now = now;
    this.maxRecord = maxRecord;
    this.maxResult = maxResult;
    this.program = program;
    /** @type {Resident} */
    this.resident = new Resident(this, waitMs);
    this.deploy(program);
  }

  /** @param {Program} program */
  deploy(program) {
    program.check();
    program.subscriptions().forEach(checkRule);
    this.devices = new DeviceRules(program);
    this.program = program;
    this.#cache.clear();
    this.resident.restart();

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
    const devices = new DeviceRules(program);
    for (const [key, run] of this.runs) {
      if (run.ended || run.step === 0) continue;

      // One at a time, or an input that both programs refuse would hide the others.
      for (const pending of [[], ...inputs.filter((input) => keyOf(input) === key).map((input) => [input.fields])]) {
        const request = { ...this.#request(run, null), attempt: 1, replay: "check", pending };
        const { error } = await exchange({ program, devices }, request);
        if (error && !(await exchange(this, request)).error) {
          problems.push(`${run.label}: ${error.message}`);
          break;
        }
      }
    }
    return problems;
  }

  /** @param {Run} run */
  resume(run) {
    [run.broken, run.status, run.error] = [false, "idle", ""];
    run.woken = true;
    this.wake(run);
  }

  /**
   * The input goes first, as a cancellation does.
   * @param {Run} run
   */
  skipUndo(run) {
    const op = failedUndo(run.state);
    if (op === undefined) throw new Error(`the run ${run.name} is not paused at a failed undo`);
    run.cancellation = { type: SKIP_UNDO, data: { op, reason: "" }, source: "cancel" };
    this.resume(run);
  }

  /**
   * @param {Run} run
   * @param {string} reason
   */
  cancel(run, reason) {
    run.cancellation = { type: "postrider.run.cancel", data: { reason }, source: "cancel" };
    for (const input of this.devices.has(run.agent) ? this.#pending() : []) {
      if (this.runs.get(keyOf(input)) === run) input.fields.origin = { ...input.fields.origin, void: "cancelled" };
    }
    this.resume(run);
  }

  /**
   * @param {Run} run
   * @param {string} reason
   */
  forceCancel(run, reason) {
    [run.status, run.error] = ["failed", `cancelled by an operator${reason && `: ${reason}`}`];
    [run.broken, run.continues, run.cancellation] = [false, 0, undefined];
    for (const input of this.#pending()) {
      if (input.sender === run && ["timer", "call"].includes(input.fields.source)) input.gone = true;
    }

    run.deferred = false;
    this.resident.jobs.interrupt(`${run.name}@${run.node}`);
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
    for (const { agent, run: name = agent } of this.program.rules("connect")) {
      const runs =
        name === EVERY_RUN
          ? [...this.runs.values()].filter((run) => run.agent === agent)
          : [this.#open({ agent, run: name, fields: {} })];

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

  /** The earliest timer that has not been cancelled. */
  get nextTimer() {
    return this.#timers.findLast(({ input }) => !input?.gone);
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
   * @param {Uint8Array} payload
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
   * @param {import("./broker.js").Delivery} delivery
   * @param {number} [downtime]
   */
  #receive(delivery, downtime) {
    const { agent, run, state, mode } = delivery;
    const { payload, ...envelope } = delivery.message;
    const { maxAge, latest } = this.#broker.skipRules(agent, envelope.topic);
    let fields;
    try {
      fields = readPayload(payload, envelope);
      if (downtime && downtime > maxAge && !(envelope.retained || state || latest || mode === "listen")) {
        refuse("the message may have waited at the broker for longer than its maximum age");
      }

      const beforeTimers = downtime !== undefined;
      if (mode) this.#triggers.receive(delivery, fields, beforeTimers);
      else if (!this.isDuplicate(run, fields)) this.arrive({ agent, run, fields, topic: envelope.topic }, beforeTimers);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      this.sim.deadLetters.push({ run, type: fields?.type ?? "mqtt.message", error: error.message });
    }
  }

  /**
   * @param {string} run
   * @param {json.Fields} event
   */
  isDuplicate(run, { id, type, data }) {
    if (!id) return false;

    const [key, content] = [`${runName(run)} ${id}`, json.stringify([type, data])];
    const earlier = this.#eventIds.get(key);
    if (earlier && earlier.expires > this.now) {
      return earlier.content === content || refuse(`the input ID ${id} was used for other content`);
    }

    this.#eventIds.set(key, { expires: this.after(DEDUP_WINDOW), content });
    return false;
  }

  /**
   * Returns the receiver of an input, which may be a new run.
   * @param {Input} input
   */
  #open(input) {
    const [agent, node = NODE] = input.agent.split("@");
    const run = this.runs.get(keyOf(input)) ?? new Run(node, runName(input.run), agent);
    this.runs.set(keyOf(input), run);
    if (input.run !== run.name) run.original = input.run;
    return run;
  }

  /** @param {Input} input */
  arrive(input, beforeTimers = false) {
    this.#delayed.delete(input);
    if (input.gone) return;

    const [agent, node = NODE] = input.agent.split("@");
    const known = this.program.agents.has(agent) || this.runs.get(keyOf(input))?.agent === agent;
    if (!known && !this.fakes.has(agent)) return; // the other node never answers

    const run = known ? this.#open(input) : new Run(node, runName(input.run), agent);
    if (!known) run.fake = this.fakes.get(agent);
    input.arrived = this.now;
    run.inbox.splice(beforeTimers ? run.catchUpPosition(input) : run.inbox.length, 0, input);
    this.wake(run);
  }

  /** @param {Run} run */
  wake(run) {
    this.#active.add(run);
  }

  /** Works until nothing more is due, and no function is worth waiting for. */
  async settle() {
    if (this.stopped !== undefined) return;

    const begin = this.now;
    let [now, since] = [this.now, this.resident.waited];
    this.#steps = 0;
    do {
      await this.#work();
      if (this.now !== now) [now, since] = [this.now, this.resident.waited];
    } while (await this.resident.wait(since, begin));
  }

  /** Takes steps and performs calls until nothing more is due. */
  async #work() {
    for (const run of this.#active) {
      if (++this.#steps > MAX_STEPS_AT_ONCE) {
        throw new Error(`the app has taken ${MAX_STEPS_AT_ONCE} steps without waiting; is there a loop?`);
      }
      this.#active.delete(run);
      const stepped = await this.#takeStep(run).finally(() => this.resident.jobs.replied());
      if (stepped || (await this.calls.performNext(run))) this.wake(run);
    }

    if (this.starting) {
      this.starting = false;
      for (const run of this.runs.values()) this.wake(run);
      await this.#work();
      this.#triggers.releaseTicks(); // the interrupted runs have had their turn
      await this.#work();
    }
  }

  /**
   * @param {number} at
   * @param {() => void} action
   * @param {Input} [input] The input that the action delivers.
   */
  at(at, action, input) {
    const { waited } = this.resident;
    this.#timers.splice(this.#timers.findLastIndex((timer) => timer.at > at) + 1, 0, { at, action, waited, input });
  }

  /** @param {string} duration */
  after(duration) {
    return this.now + time.milliseconds(duration);
  }

  /**
   * A node holds a tick back while it is stopped or an earlier one is pending. The next tick replaces that one.
   * @param {import("../agents/subscription.js").Rule & { agent: string }} schedule
   * @param {Input} [previous]
   */
  #planTick(schedule, previous, postponed = false) {
    const { rule, agent, run = "", mode } = schedule;
    this.at(nextTick(rule, this.now), () => {
      const receiver = this.runs.get(`${runName(run)}@${NODE}`);
      if (!this.#schedules.has(JSON.stringify(schedule)) || receiver?.ended) return;

      const data = { schedule: rule, time: tickTime(rule, this.now), missed: 0 };
      if (mode) {
        this.#triggers.tick(agent, data);
        this.#planTick(schedule);
        return;
      }

      const inbox = receiver?.inbox ?? [];
      const waiting = previous !== undefined && inbox.includes(previous);
      if (waiting && postponed) {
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
    if (run.deferred ? run.woken && run.inbox.length === 0 : run.continues) {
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
  #isStale(run, { agent, topic, fields, arrived = this.now }) {
    if (topic === undefined || fields.type === MESSAGE) return false;
    const { maxAge, latest } = this.#broker.skipRules(agent, topic);
    if (this.now - arrived > maxAge) return true;
    return latest && run.inbox.some((other, i) => i > 0 && other.agent === agent && other.topic === topic);
  }

  /**
   * @param {Run} run
   * @param {Input} input
   */
  #admit(run, input) {
    if (run.ended && (input.fields.reply_to || input.fields.type === MESSAGE)) return false; // nobody waits for it

    const expired = input.expires !== undefined && input.expires <= this.now;
    let error;
    if (input.agent.split("@")[0] !== run.agent) error = `the run belongs to the agent ${run.agent}`;
    else if (run.ended) error = "the run has ended";
    else if (expired) error = "the input has expired";
    else return true;

    this.sim.deadLetters.push({ run: run.label, type: input.fields.type, error });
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
      original_name: run.original && Buffer.byteLength(run.original) <= MAX_ORIGINAL_NAME ? run.original : undefined,
      agent: run.agent,
      step: run.step + 1,
      now,
      state: run.state,
      input: input && { id: String(id), at: time.timestamp(new Date(arrived)), ...input },
      late_ms: Math.floor(this.now - arrived),
      features: FEATURES,
    };
  }

  /**
   * Takes one step through JSON, as a node does. It reports whether the input was consumed.
   * @param {Run} run
   * @param {json.Fields | null} input
   * @param {boolean} cancelled
   */
  async #step(run, input, cancelled, arrived = this.now) {
    const cancels = cancelled && input?.type !== SKIP_UNDO;
    /** @type {json.Fields} */
    const request = { ...this.#request(run, input, arrived), cancelled: cancels, unattended: this.isUnattended(run) };
    if (Object(this.program.agents.get(run.agent)).concurrent) request.resident = true;
    const persists = this.isWorkflow(run) && this.isUnattended(run);
    const attempts = persists ? MAX_UNATTENDED_ATTEMPTS : MAX_ATTEMPTS;

    let error;
    for (let attempt = 1; attempt <= attempts; attempt++) {
      const reply = await exchange(this, { ...request, attempt }, this.#cache, this.resident.jobs);
      const early = awaitsResults(run, reply, input);
      const mayWait = input && input.source !== "call" && !cancelled;
      if (early && mayWait && (run.calls.length === 0 || (await this.calls.performNext(run)))) {
        run.inbox.sort((a, b) => Number(b.fields.source === "call") - Number(a.fields.source === "call"));
        return false; // the queued results go first
      }

      error = reply.error ?? refusal(reply, early, this.maxRecord);
      if (error === undefined) {
        this.#commit(run, reply, input ?? {});
        return true;
      }

      if (error.code !== "retryable" && (reply.error || !this.isWorkflow(run))) break;
      request.last_error = error.message;
      request.last_error_code = reply.error ? "other" : REFUSED_REPLY;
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
      this.failures.push(`the run ${run.label} waits for other code: ${text}`);
      return false;
    }
    if (input !== null && (code === "terminal" || this.isUnattended(run))) {
      this.sim.deadLetters.push({ run: run.label, type: input.type, error: this.isUnattended(run) ? text : message });
      this.#questions.refuse(run, input, message);
      return true;
    }

    [run.status, run.error] = ["paused", message];
    this.failures.push(`the run ${run.label} is paused: ${text}`);
    return false;
  }

  /** @param {Run} run */
  isWorkflow(run) {
    return this.program.agents.get(run.agent)?.kind === "workflow";
  }

  /** @param {Run} run */
  isDeclaredDevice(run) {
    const agent = this.program.agents.get(run.agent);
    return agent instanceof DeviceAgent && agent.declares(run.label);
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
    run.continues = reply.next === "continue" && !reply.defer ? run.continues + 1 : 0;
    [run.deferred, run.woken] = [Boolean(reply.defer), false];
    run.cancellable ||= Boolean(reply.cancellable);
    for (const { type, data } of events) this.sim.events.push({ run: run.label, type, data });

    for (const id of cancel) {
      for (const input of run.commands.get(id) ?? []) input.gone = true;
      run.commands.delete(id);
    }
    for (const command of commands) this.sendCommand(run, command, cause);
    for (const message of messages) this.#sendMessage(run, message);

    this.calls.apply(run, reply);

    if (reply.pause) [run.status, run.error] = ["paused", reply.pause];
    else if (reply.next === "fail") [run.status, run.error] = ["failed", state.outcome.error];
    else if (reply.next === "done") run.status = "done";
    else if (run.continues >= MAX_CONTINUE) {
      this.#fail(run, null, { code: "pause", message: `${run.continues} steps in a row without input` });
      run.continues = 1;
    }
  }

  /**
   * @param {Run} run
   * @param {json.Fields} message
   */
  #sendMessage(run, { topic, retain, ...content }) {
    if (run.original && topic.includes(run.name.slice(-HASH_LENGTH))) {
      this.warn(`${run.agent} publishes to a topic that contains a derived run name; use ctx.originalName`);
    }

    const bytes = payloadOf(content);
    this.sim.messages.push({ topic, payload: "base64" in content ? bytes : (content.text ?? content.data) });
    this.publish(topic, bytes, retain);
    if (this.devices.has(run.agent)) this.played.get(run.label)?.receive(topic, run.state.wanted);
  }

  /** @param {string} text */
  warn(text) {
    if (!this.#warned.has(text)) log(`warning: ${text}`);
    this.#warned.add(text);
  }

  /**
   * @param {Run} sender
   * @param {json.Fields} command
   * @param {json.Fields} cause
   */
  sendCommand(sender, command, cause) {
    if (command.topic && !command.in && !command.at) return; // never due

    const { agent = sender.agent, id = String(++this.ids), type, data, reply_to } = command;
    const run = (command.run ?? sender.name) === sender.name ? sender.label : command.run;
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
    if (command.types && !typesFit(command, !input.agent.endsWith(`@${sender.node}`), this.maxRecord)) {
      this.warn(`the command ${type} is too large with its types; send the data in smaller parts`);
      delete input.fields.types;
    }

    if (command.agent && !reply_to) this.sim.commands.push({ agent, run, type, data });
    if (!agent.includes("@") && !this.fakes.has(agent)) this.checkAgent(agent);
    if (command.id) sender.commands.set(id, [...(sender.commands.get(id) ?? []), input]);

    const due = command.at ? Date.parse(command.at) : this.after(command.in ?? "0");
    if (command.at || due > this.now) input.fields.source = "timer";
    const forwards = this.starting && cause.source !== "timer" && cause.source !== "schedule";
    if (due <= this.now) return this.arrive(input, forwards && this.#broker.feeds(sender.agent));

    input.followsForwarded = this.#broker.feeds(cause.from?.agent) || this.#broker.feeds(input.agent);
    this.#delayed.add(input);
    this.at(due, () => this.arrive(input), input);
  }
}

/**
 * @param {{ program: Program, devices: DeviceRules }} code
 * @param {json.Fields} request
 * @param {Cache} [cache]
 * @param {import("../workflow/jobs.js").Jobs} [jobs]
 */
async function exchange({ program, devices }, request, cache, jobs) {
  if (devices.has(request.agent)) return devices.step(request);

  const line = json.stringify(request);
  const reply = await program.step(cache ? cache.parse(Buffer.from(line)) : json.parse(line), undefined, cache, jobs);
  return json.parse(typeof reply === "string" ? reply : Buffer.concat(reply).toString());
}

/**
 * Reports whether a reply ends a run that has not consumed the results of all its calls.
 * @param {Run} run
 * @param {json.Fields} reply
 * @param {json.Fields | null} input The step's input.
 */
function awaitsResults({ calls, inbox }, { next }, input) {
  if (next !== "done") return false;
  return calls.length > 0 || inbox.some(({ fields, gone }) => fields.source === "call" && fields !== input && !gone);
}

/**
 * Returns the error for a reply that a node would refuse.
 * @param {json.Fields} reply
 * @param {boolean} early See awaitsResults.
 * @param {number} maxRecord
 */
function refusal(reply, early, maxRecord) {
  try {
    checkReply(reply, maxRecord);
    return early ? refuse("ctx.done is not allowed while the run has unfinished calls") : undefined;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return { code: "pause", message: `invalid effects: ${error.message}` };
  }
}
