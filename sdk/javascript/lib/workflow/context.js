// The context of a workflow.

import { ASK_PREFIX, Effects, command } from "../agents/effects.js";
import { Restart, Stuck, log } from "../base/errors.js";
import * as json from "../base/json.js";
import { ADVICE } from "../base/limits.js";
import { currentScope, misuse } from "../base/scope.js";
import { location, withStack } from "../base/stack.js";
import * as time from "../base/time.js";
import { checkOptions, checkText, isValidator, optionalValidator } from "../values/validators.js";
import { Checksums } from "./checksums.js";
import { uncovered } from "./messages.js";
import { Extent } from "./runtime/extent.js";
import { watchMissingMembers } from "./runtime/patches.js";
import { Operation } from "./scheduler.js";
import { UndoHandle, checkRoom, withdrawUndo } from "./undo.js";

/** @import { AnyFunction, CallArguments } from "../agents/tool.js" */
/** @import { Validator } from "../values/validators.js" */

/** The stack of an operation in a gather must reach a finally block around it. */
const BRANCH_FRAMES = 40;

const MAX_CAUGHT_RESTARTS = 100;
const MAX_PROGRESS = 16 << 10;

/** The key of the InternalOptions among those of ctx.with. */
export const INTERNAL = Symbol("internal options");

/**
 * What only an adapter can ask of a call or a run.
 * @typedef {Pick<import("./execution.js").Wait, "stop" | "limit"> & {
 *   confirmed?: boolean, leastDelay?: (failure: import("../base/errors.js").Failure) => number }} InternalOptions
 */

/** @type {(ctx: Workflow) => import("./execution.js").Execution} Gives adapters access without a public member of ctx. */
export let executionOf;

/**
 * @typedef {object} CallOptions
 * @property {time.Duration} [timeout] A call throws Timeout if it has not started by then. A started call is waited for.
 *   In a concurrent workflow, a run throws Timeout if an attempt has not ended by then, and its function is interrupted.
 * @property {number} [retry] How often to repeat the operation after a Failure. Any error of a run's function then
 *   counts as a Failure.
 * @property {time.Duration} [backoff] The first delay, 1s by default. It doubles up to 5 minutes.
 */

/**
 * @template T
 * @typedef {T extends { readonly "~result": infer R } ? R
 *   : T extends (...args: any[]) => infer R ? json.Stored<Awaited<R>> : any} CallResult
 */

/**
 * @template T
 * @typedef {{ timeout?: time.Duration | Date, match?: (data: T) => boolean }} ReceiveOptions
 */

/**
 * @template T
 * @typedef {{ topic: string, payload: T }} Message
 */

/**
 * @template T
 * @typedef {T extends [...infer B, { failFast: boolean }]
 *   ? T extends PromiseLike<unknown>[] ? Results<T> : Results<B> : Results<T>} Gathered
 */

/**
 * @template T
 * @typedef {{ [I in keyof T]: Awaited<T[I]> }} Results
 */

/**
 * What a workflow can do. Any step may run the function again from its start, and replay the recorded results.
 *
 * So the function must do the same each time. Get times from now, and everything else that varies from call or run.
 */
export class Workflow extends Effects {
  /** The topic of the message that has started the run, and otherwise empty. */
  topic = "";
  /** Milliseconds from when the tick was due, or the message arrived, until it started the run. */
  late = 0;

  #execution;
  #tools;
  #listen;
  /** @type {Map<string, boolean>} */
  #changes = new Map();
  #restarts = 0;
  #checksums = new Checksums();

  static {
    executionOf = (ctx) => ctx.#execution;
  }

  /**
   * @param {json.Fields} request
   * @param {import("./execution.js").Execution} execution
   * @param {import("../agents/tool.js").Tools} tools
   * @param {string[]} [listen]
   */
  constructor(request, execution, tools, listen = []) {
    const { journal, reply } = execution;
    const identity = {
      tenant: request.tenant,
      agent: request.agent,
      run: request.run,
      original_name: journal.originalName,
    };
    super(identity, {
      reply,
      now: () => journal.entry.now,
      act: (build) => this.#act(build),
      noteHold: (build, lock) => this.#noteHold(build, lock),
      noteRelease: (run) => execution.follows.noteRelease(run),
      follow: (build) => this.#operation(() => execution.follows.start(...build())),
    });
    this.#execution = execution;
    this.#tools = tools;
    this.#listen = listen;
  }

  /**
   * Reports progress to clients and the console, as JSON of at most 16 KiB. null clears it. A replay ignores it.
   * @param {unknown} value
   */
  status(value) {
    this.#guard(() => {
      if (!this.#execution.reply.enabled) return;
      const text = json.stringify(json.encode(value));
      const size = Buffer.byteLength(text);
      if (size > MAX_PROGRESS) {
        throw new RangeError(`ctx.status takes at most ${MAX_PROGRESS} bytes, not ${size}; ${ADVICE}`);
      }
      this.#execution.journal.progress = json.parse(text);
    });
  }

  /**
   * Performs a tool at most once. The tool is a function of the app, or the name of any tool of the node.
   * @template {AnyFunction | string} T
   * @param {T} tool
   * @param {CallArguments<T>} args
   * @returns {Promise<CallResult<T>>}
   */
  call(tool, ...args) {
    return this.#call({}, tool, args);
  }

  /**
   * Registers a call that is performed if the workflow fails, times out or is cancelled, latest first.
   *
   * In place of a tool, it also takes ctx.send or ctx.publish, followed by their arguments.
   * @template {AnyFunction | string} T
   * @param {T} tool
   * @param {CallArguments<T>} args
   * @returns {UndoHandle}
   */
  undo(tool, ...args) {
    return this.#undo({}, tool, args);
  }

  /**
   * Executes a function that is harmless to repeat, such as a read or a model request, and records its result.
   *
   * It may run again after a crash, but never in a replay. The arguments are compared in a replay, but not stored.
   * @template {unknown[]} A
   * @template R
   * @param {(...args: A) => R} fn
   * @param {A} args
   * @returns {Promise<json.Stored<Awaited<R>>>}
   */
  run(fn, ...args) {
    return this.#run({}, fn, args);
  }

  /**
   * In a function of run, the signal that interrupts it, as in ctx.run(() => fetch(url, { signal: ctx.signal })).
   * It is aborted only in a concurrent workflow.
   * @returns {AbortSignal}
   */
  get signal() {
    const scope = currentScope();
    if (scope?.runOf) return (scope.signal ??= new AbortController().signal);
    throw misuse(new Error("ctx.signal exists only inside a function of ctx.run: write ctx.run(() => f(ctx.signal))"));
  }

  /**
   * Returns call, undo and run with options, as in ctx.with({ retry: 3 }).call(ship, order). An undo has no timeout.
   * @param {CallOptions} options
   * @returns {Pick<Workflow, "call" | "undo" | "run">}
   */
  with(options) {
    /** @type {Pick<Workflow, "call" | "undo" | "run">} */
    const methods = {
      call: (tool, ...args) => this.#call(options, tool, args),
      undo: (tool, ...args) => this.#undo(options, tool, args),
      run: (fn, ...args) => this.#run(options, fn, args),
    };
    return Object.assign(new WithOptions(), methods);
  }

  /**
   * Waits for a duration or until a time, across restarts.
   * @param {time.Duration | Date} until
   * @returns {Promise<void>}
   */
  sleep(until) {
    return this.#operation(() => this.#execution.sleep(time.due(until)));
  }

  /**
   * Returns the data of the oldest unread input of a type for which match is true, or waits for one.
   * @template T
   * @overload
   * @param {string} type
   * @param {Validator<T>} validator
   * @param {ReceiveOptions<T>} [options]
   * @returns {Promise<T>}
   */
  /**
   * Returns the data of the oldest unread input of a type for which match is true, or waits for one.
   * @overload
   * @param {string} type
   * @param {ReceiveOptions<any>} [options]
   * @returns {Promise<any>}
   */
  /**
   * @param {string} type
   * @param {any[]} rest
   */
  receive(type, ...rest) {
    return this.#operation(() => {
      const [validator, options = {}] = isValidator(rest[0]) || rest.length > 1 ? rest : [undefined, rest[0]];
      const { timeout, match } = checkOptions("ctx.receive", options, ["timeout", "match"]);
      optionalValidator("the second argument of ctx.receive", validator);
      return this.#take({ kind: "receive", name: checkText("type", type), validator, match }, [type], timeout);
    });
  }

  /**
   * Waits for the next MQTT message for which match is true, and returns its topic and payload.
   * @template U
   * @overload
   * @param {string} topic
   * @param {Validator<U>} validator
   * @param {ReceiveOptions<Message<U>> & { withTopic: true }} options
   * @returns {Promise<Message<U>>}
   */
  /**
   * Waits for the next MQTT message for which match is true, within a listen filter. It returns the payload.
   * @template V
   * @overload
   * @param {string} topic
   * @param {Validator<V>} validator
   * @param {ReceiveOptions<V>} [options]
   * @returns {Promise<V>}
   */
  /**
   * Waits for the next MQTT message for which match is true, within a listen filter. It returns the payload.
   * @overload
   * @param {string} topic
   * @param {ReceiveOptions<any> & { withTopic?: boolean }} [options]
   * @returns {Promise<any>}
   */
  /**
   * @param {string} topic
   * @param {any[]} rest
   */
  message(topic, ...rest) {
    return this.#operation(() => {
      const execution = this.#execution;
      const [validator, options = {}] = isValidator(rest[0]) || rest.length > 1 ? rest : [undefined, rest[0]];
      const { timeout, match, withTopic } = checkOptions("ctx.message", options, ["timeout", "match", "withTopic"]);
      optionalValidator("the second argument of ctx.message", validator);
      if (match !== undefined && match?.constructor.name !== "Function") {
        throw new TypeError("the match of ctx.message must be a function that is not async");
      }

      // A wait that has ended needs its filter no more, and an open one can still time out.
      const problem = uncovered(topic, this.#listen);
      const stranded = problem ? new Stuck(`${execution.scheduler.caller()}: ${problem}`) : undefined;
      if (stranded && execution.journal.live) throw stranded;

      const due = timeout == null ? undefined : time.due(timeout);
      const fields = { name: topic, validator, match, withTopic, stranded };
      const { id, operation } = execution.start({ kind: "message", ...fields }, timed(due));
      if (id !== undefined) execution.setTimer(id, { ...due, topic });
      return operation;
    });
  }

  /**
   * Returns the type and the data of the oldest unread input that has one of the types, or waits for one.
   * @template {(string | { timeout?: time.Duration | Date })[]} A
   * @param {A} args The options come last.
   * @returns {Promise<{ type: Extract<A[number], string>, data: any }>}
   */
  select(...args) {
    return this.#operation(() => {
      const options = Object(json.isObject(args.at(-1)) ? args.pop() : {});
      const { timeout } = checkOptions("ctx.select", options, ["timeout"]);
      if (args.length === 0) throw new TypeError("ctx.select needs at least one type");

      const types = [...new Set(args.map((type) => checkText("type", type)))].sort(json.byCodePoint);
      return this.#take({ kind: "select", name: json.stringify(types) }, types, timeout);
    });
  }

  /**
   * Sends an input as send does, and returns what its handler returns.
   *
   * With the type start, it runs a child workflow. That is cancelled if this one stops meanwhile, unless detach is set.
   * @template [T=any]
   * @param {string} agent
   * @param {string} run
   * @param {string} type
   * @param {unknown} [data]
   * @param {{ timeout?: time.Duration, answer?: Validator<T>, detach?: boolean }} [options]
   * @returns {Promise<T>}
   */
  ask(agent, run, type, data, options = {}) {
    return this.#operation(() => {
      const { timeout, answer, detach } = checkOptions("ctx.ask", options, ["timeout", "answer", "detach"]);
      const validator = optionalValidator("the answer of ctx.ask", answer);
      const question = command(agent, run, type, data, this.#execution.reply);
      if (timeout != null) question.expires_in = time.expiry(timeout); // nobody would wait for the answer

      const detail = `${json.checksum([run, data])} ${timed(timeout)}`;
      const child = type === "start" && !detach ? { agent, run } : undefined;
      const fields = { name: `${agent} ${type}`, validator, child, detach: Boolean(detach) };
      const { id, operation } = this.#execution.start({ kind: "ask", ...fields }, detail, question);
      if (id !== undefined) {
        this.#execution.reply.add("commands", { ...question, id: ASK_PREFIX + id });
        if (timeout != null) this.#execution.setTimer(id, time.due(timeout));
      }
      return operation;
    });
  }

  /**
   * Waits for all operations and async functions. It then returns their results, or throws the first one's error.
   *
   * A failure cancels the other branches: started calls finish, and each branch is thrown Cancelled once. With a last
   * argument { failFast: false }, they continue, except for calls that await approval. { failFast: true } declares that
   * a failure ends the workflow, even if it is caught.
   * @template {PromiseLike<unknown>[] | [...PromiseLike<unknown>[], { failFast: boolean }]} T
   * @param {T} branches
   * @returns {Promise<Gathered<T>>}
   */
  gather(...branches) {
    return this.#operation(() => {
      const promises = /** @type {any[]} */ (branches);
      const hasOptions = Object.keys(promises.at(-1) ?? {}).some((key) => /^fail_?fast$/i.test(key));
      const { failFast } = hasOptions ? checkOptions("ctx.gather", promises.pop(), ["failFast"]) : {};
      if (typeof (failFast ?? false) !== "boolean") throw new TypeError("the option failFast must be true or false");

      for (const branch of promises) {
        if (typeof branch?.then === "function") continue;
        const advice = Array.isArray(branch) ? "write ctx.gather(...branches)" : "pass promises, without await";
        throw new TypeError(
          `ctx.gather cannot wait for a value of type ${Object(branch).constructor?.name}: ${advice}`,
        );
      }
      return this.#execution.gathers.add(promises, failFast ?? undefined);
    });
  }

  /**
   * Calls an async function, in which all operations work even if the workflow stops or has stopped.
   *
   * After a failure or a cancellation, the run's holds end first, but not its locks. The undo list follows later.
   * @template T
   * @param {() => T} fn
   * @returns {Promise<Awaited<T>>}
   */
  cleanup(fn) {
    const { cleanup, scheduler } = this.#execution;
    const result = this.#guard(() => {
      if (typeof fn === "function") return cleanup.run(fn);
      throw new TypeError("ctx.cleanup needs a function: write ctx.cleanup(async () => { ... })");
    });
    return result ?? /** @type {Promise<any>} */ (new Operation(scheduler));
  }

  /**
   * Guards a change of the code. It is false in a run that had already passed this line, and otherwise true.
   * @param {string} name
   */
  changed(name) {
    this.#guard(() => {
      if (this.#changes.has(checkText("name", name))) return;
      const { journal } = this.#execution;
      if (journal.live && !journal.changes.includes(name)) journal.changes.push(name);
      this.#changes.set(name, journal.changes.includes(name));
    });
    return this.#changes.get(name) ?? false;
  }

  /**
   * Starts the function again with this data and an empty journal. It keeps unread inputs, but no undo.
   * @param {unknown} [data]
   * @returns {never}
   */
  restart(data) {
    const execution = this.#execution;
    const error = this.#guard(() => {
      if (execution.stopped !== undefined) return execution.refusal();
      const packed = execution.reply.pack(data, { agent: this.agent, type: "start" });
      execution.scheduler.restarting = new Restart(packed);
      if (++this.#restarts > MAX_CAUGHT_RESTARTS) execution.scheduler.haltCaughtRestart();
      return execution.scheduler.restarting;
    });

    // A loop that catches the error gets to its next operation this way, and stays there.
    if (execution.scheduler.halted) return /** @type {never} */ (new Operation(execution.scheduler));
    if (execution.stopped !== undefined) execution.scheduler.flow.markCancelled();
    throw error;
  }

  /**
   * Runs the body of a method, unless the workflow has halted or its step is over.
   * @template T
   * @param {() => T} body
   */
  #guard(body) {
    const { scheduler } = this.#execution;
    if (currentScope()?.runOf === this) {
      throw misuse(new Error("a function in ctx.run must not use ctx, because a replay does not execute it"));
    }
    if (!scheduler.halted) return scheduler.guard(body);

    scheduler.throwIfExceeded();
    if (scheduler.ended) {
      scheduler.flow.needsReplay = true;
      log(`${location(new Error()) ?? "the workflow"} uses ctx after its step has ended, which has no effect`);
    }
    return undefined;
  }

  /**
   * @param {() => Operation} start
   * @returns {Promise<any>}
   */
  #operation(start) {
    const { scheduler, gathers } = this.#execution;
    scheduler.latest = gathers.all.length > 0 ? withStack(() => new Error(), BRANCH_FRAMES) : new Error();
    return this.#guard(start) ?? new Operation(scheduler);
  }

  /** @param {() => import("../agents/effects.js").Effect} build */
  #act(build) {
    const execution = this.#execution;
    const cancelled = this.#guard(() => {
      const { field, item, action, args } = build();
      const refusal = action === undefined ? undefined : execution.act(action, json.checksum(args), item);
      if (execution.stopped === undefined) execution.races.act(execution.inputs.unread);
      if (!refusal) execution.reply.add(field, item);
      return refusal;
    });
    if (cancelled) throw cancelled;
  }

  /**
   * @param {CallOptions} options
   * @param {AnyFunction | string} tool
   * @param {unknown[]} args
   */
  #call(options, tool, args) {
    return this.#operation(() => {
      checkOptions("ctx.call", options, ["timeout", "retry", "backoff"]);
      const { call, checksum, declared } = this.#prepare(tool, args, options.timeout);
      const { stop, confirmed } = internal(options);
      if (confirmed) call.confirmed = true;

      const fields = { validator: declared?.result, whole: () => operation, stop };
      const attempt = () => this.#execution.call(call, checksum, fields);
      const start = (once = attempt) => this.#withRetries(`call ${call.tool}`, once, options);
      /** @type {Operation} */
      const operation = options.retry ? this.#execution.signatures.guardRetries(call, attempt, start) : start();
      this.#execution.branches.refuseBlindRetry(call.tool, checksum, operation);
      this.#execution.races.addCall(operation, `${call.tool} ${checksum}`, declared?.options.idempotent);
      return operation;
    });
  }

  /**
   * @param {CallOptions} options
   * @param {AnyFunction | string} tool
   * @param {unknown[]} args
   */
  #undo(options, tool, args) {
    const undo = this.#guard(() => {
      const { retry, backoff } = checkOptions("ctx.undo", options, ["retry", "backoff"]);
      if (tool === this.send || tool === this.publish) {
        if (retry || backoff !== undefined) throw new TypeError("retry and backoff apply only to a tool");
        return this.#undoEffect(/** @type {AnyFunction} */ (tool), args);
      }
      if (typeof tool !== "string" && !this.#tools.has(tool)) {
        throw new TypeError("ctx.undo takes a tool, ctx.send or ctx.publish, followed by its arguments");
      }

      const { call, checksum } = this.#prepare(tool, args, undefined);
      return this.#register({ field: "calls", effect: call, name: call.tool, checksum, ...retries(options) });
    });
    return new UndoHandle(() => this.#guard(() => undo && withdrawUndo(this.#execution, undo)));
  }

  /**
   * Checks and copies the arguments of send or publish now, and keeps the effect for later.
   * @param {AnyFunction} method
   * @param {unknown[]} positional
   */
  #undoEffect(method, positional) {
    const execution = this.#execution;
    /** @type {import("./journal.js").Undo | undefined} */
    let undo;
    const act = (/** @type {() => import("../agents/effects.js").Effect} */ build) => {
      const { field, item, action, args } = build();
      if (execution.journal.isInherited) delete item.types;
      undo = this.#register({ field, effect: item, name: String(action), checksum: json.checksum(args) });
    };
    method.apply(new Effects({}, { reply: execution.reply, now: () => execution.journal.entry.now, act }), positional);
    return undo;
  }

  /**
   * Registers the release of a hold, unless it is already on the undo list. It reverses no call.
   * @param {() => import("../agents/effects.js").Effect} build
   * @param {boolean} lock
   */
  #noteHold(build, lock) {
    this.#guard(() => {
      const { field, item, action, args } = build();
      this.#execution.cleanup.noteHold(item, lock);
      this.#execution.follows.noteHold(item.run);
      const undo = { field, effect: item, name: String(action), checksum: json.checksum(args) };
      if (this.#execution.undo.some(({ name, checksum }) => name === undo.name && checksum === undo.checksum)) return;
      this.#register(undo, { followsAction: false });
    });
  }

  /** @param {import("./journal.js").Undo} undo */
  #register(undo, { followsAction = true } = {}) {
    const execution = this.#execution;
    checkRoom(execution, undo);
    if (followsAction && execution.unattended && execution.acted.length > 0) undo.after = execution.acted.pop();
    execution.signatures.restoreNotes(undo, execution.undo.length);
    execution.undo.push(undo);
    execution.allUndos.push(undo);
    if (execution.reply.enabled) execution.registered.push(undo);
    execution.gathers.afterUndo();
    return undo;
  }

  /**
   * @param {CallOptions} options
   * @param {AnyFunction} fn
   * @param {unknown[]} args
   */
  #run(options, fn, args) {
    return this.#operation(() => {
      // An earlier step may have been taken while the workflow was concurrent.
      const execution = this.#execution;
      const mayTimeOut = execution.concurrent || !execution.journal.live;
      checkOptions("ctx.run", options, [...(mayTimeOut ? ["timeout"] : []), "retry", "backoff"]);
      const due = options.timeout == null ? undefined : time.due(options.timeout);
      if (typeof fn !== "function") {
        throw new TypeError("ctx.run needs a function, not its result: write ctx.run(f, x) or ctx.run(() => f(x))");
      }
      this.#tools.refuseTool(fn);

      const name = /^[\p{ID_Continue}$]+$/u.test(fn.name) ? fn.name : "";
      const detail = args.length > 0 ? this.#checksums.of(`run ${name}`, [args, {}]) : ""; // {} for Python's keywords

      // The function gets copies, because a replay would not repeat what it does to them.
      const { stop, limit } = internal(options);
      const fields = { fn, args: json.copy(args), brief: true, retried: Boolean(options.retry), stop, limit };
      const attempt = () => {
        const recorded = execution.stopped === undefined ? execution.fingerprints.identify(fn, name) : name;
        const { id, operation } = execution.start({ kind: "run", name: recorded, ...fields }, detail, { args });
        if (id !== undefined && due) execution.setTimer(id, due);
        return operation;
      };
      return this.#withRetries(`run ${name}`.trimEnd(), attempt, options);
    });
  }

  /**
   * Returns a call and its checksum. The arguments are copied now, because the workflow may change them.
   * @param {AnyFunction | string} target
   * @param {unknown[]} positional
   * @param {time.Duration | undefined} timeout
   */
  #prepare(target, positional, timeout) {
    const { name, args, tool } = this.#tools.request(target, positional);
    const { journal, reply } = this.#execution;

    // An undo gets its arguments as the action that it reverses did, even if an older SDK has converted them twice.
    const packed = journal.isInherited ? json.encode(args) : this.#tools.pack({ name, args, tool }, reply.enabled);
    /** @type {json.Fields} */
    const call = { tool: name, args: packed, parallel: true };
    if (timeout != null) call.expires_in = time.expiry(timeout);

    const checksum = this.#checksums.of(`call ${name}`, args);
    this.#execution.signatures.note(tool, args, checksum, call);
    return { call, checksum, declared: tool };
  }

  /**
   * @param {string} name
   * @param {() => Operation} attempt
   * @param {CallOptions} options
   */
  #withRetries(name, attempt, options) {
    const [execution, policy] = [this.#execution, retries(options)];
    if (!policy.retry) return execution.branches.track(name, attempt());

    const { flow } = execution.scheduler;
    const { stop, leastDelay } = internal(options);
    const attempts = execution.repeat(attempt, policy, { stop }, leastDelay);
    const operation = execution.scheduler.spawn(attempts);
    operation.trace.extent = new Extent(flow, [flow.trace(attempts)]);
    operation.isRetriedCall = name.startsWith("call");
    return execution.branches.track(name, operation);
  }

  /**
   * @param {import("./execution.js").Wait} wait
   * @param {string[]} types
   * @param {time.Duration | Date} [timeout]
   */
  #take(wait, types, timeout) {
    const due = timeout == null ? undefined : time.due(timeout);
    const { id, operation } = this.#execution.start(wait, timed(due));
    if (id !== undefined) {
      this.#execution.inputs.listen(id, types);
      if (due) this.#execution.setTimer(id, due);
    }
    return operation;
  }
}

class WithOptions {}

watchMissingMembers(Workflow);
watchMissingMembers(WithOptions);

/**
 * @param {CallOptions} options
 * @returns {InternalOptions}
 */
function internal(options) {
  return Object(options)[INTERNAL] ?? {};
}

/** @param {CallOptions} options */
function retries({ retry = 0, backoff }) {
  if (!Number.isInteger(retry) || retry < 0) throw new TypeError(`retry must be a number of retries, not ${retry}`);
  const seconds = backoff === undefined ? 1 : time.milliseconds(backoff) / 1000;
  return retry > 0 ? { retry, backoff: seconds } : {};
}

/**
 * Marks a wait that has a timer. Its duration is not compared, so a run that already waits keeps the old one.
 * @param {unknown} timeout
 */
function timed(timeout) {
  return timeout == null ? "" : "timeout";
}
