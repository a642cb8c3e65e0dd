// Runs Vercel's AI SDK in a workflow: a model request is a ctx.run, and a tool is a call.

import "./version.js";
import * as ai from "ai";
import { Failure, Uncertain } from "../base/errors.js";
import { currentScope } from "../base/scope.js";
import { checkOptions } from "../values/validators.js";
import { Workflow, executionOf } from "../workflow/context.js";
import { Semaphore } from "../workflow/semaphore.js";
import { Ledger, withParsedInput, withParsedInputs } from "./approvals.js";
import { withReferences, withUrls } from "./attachments.js";
import { contextOf, exclusive } from "./deps.js";
import { ModelRequests } from "./model.js";
import { Playback } from "./playback.js";
import { asFailure, withFields } from "./requests.js";
import { modelOutputOf } from "./results.js";
import { ABORTED, NOT_CALLED, Stop, completed } from "./stop.js";
import { CONTEXT_LOST, Toolbox, refusal } from "./tools.js";
import { loadTracing, tracerFor } from "./tracing.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Scheduler } from "../workflow/scheduler.js" */

/**
 * What the runs of one durable agent share.
 * @typedef {import("../../ai.js").DurableOptions & { toolbox: Toolbox, ledger?: Ledger, limit?: Semaphore }} Declaration
 */

// Importing a name that an unsupported version lacks would fail before version.js can explain why.
const { ToolLoopAgent, asSchema, gateway, generateText, jsonSchema, streamText, wrapLanguageModel } = ai;

const RETRIES = 300; // about a day
const OPTIONS = [
  ...["approve", "idempotent", "readOnly", "replayed", "approvalTimeout", "userApprovals"],
  ...["modelRetries", "modelConcurrency", "onStream", "files", "tracing"],
];
const GUARDED = { generate: guarded("generate"), stream: guarded("stream") };

/**
 * See ai.d.ts.
 * @param {import("../host/app.js").App} app
 * @param {any} target
 * @param {import("../../ai.js").DurableOptions & { tools?: Fields, toolApproval?: any }} [options]
 */
export function durable(app, target, options = {}) {
  const isAgent = target instanceof ToolLoopAgent && !overrides(target, "generate");
  if (!isAgent && target !== generateText && target !== streamText) {
    throw new TypeError("durable takes a ToolLoopAgent, generateText or streamText");
  }
  checkOptions("durable", options, isAgent ? OPTIONS : [...OPTIONS, "tools", "toolApproval"]);

  /** @type {any} */
  const settings = isAgent ? target.settings : { tools: options.tools, toolApproval: options.toolApproval };
  const toolbox = new Toolbox(app, settings, options);

  const { userApprovals, approvalTimeout, modelConcurrency, tracing } = options;
  if (tracing) loadTracing();

  const ledger = userApprovals ? new Ledger(app, userApprovals, approvalTimeout) : undefined;
  const limit = modelConcurrency ? new Semaphore(modelConcurrency) : undefined;
  const declaration = { ...options, toolbox, ledger, limit };
  if (isAgent) return durableAgent(target, declaration);

  return (/** @type {Fields} */ given) => {
    const call = { ...given, toolApproval: given.toolApproval ?? settings.toolApproval };
    const run = new AgentRun(declaration, target === streamText, given.abortSignal);
    return target === streamText
      ? run.play(streamText(run.adapt(call)))
      : run.complete(() => generateText(run.adapt(call)));
  };
}

/**
 * @param {any} original
 * @param {Declaration} declaration
 */
function durableAgent(original, declaration) {
  const { settings } = original;
  const agentFor = (/** @type {AgentRun} */ run, /** @type {Fields} */ call) => {
    declaration.toolbox.checkSettings(call);
    const prepareCall = async (/** @type {any} */ merged) =>
      run.adapt((await settings.prepareCall?.(merged)) ?? merged);
    return new ToolLoopAgent({ ...settings, prepareCall });
  };

  Reflect.set(original, "generate", GUARDED.generate);
  if (!overrides(original, "stream")) Reflect.set(original, "stream", GUARDED.stream);

  return Object.assign(new ToolLoopAgent(settings), {
    generate(/** @type {any} */ call) {
      const run = new AgentRun(declaration, false, call.abortSignal);
      return run.complete(() => agentFor(run, call).generate({ ...call, abortSignal: run.signal }));
    },
    async stream(/** @type {any} */ call) {
      if (overrides(original, "stream")) throw refusal("an agent's own stream method", "use prepareCall");
      const run = new AgentRun(declaration, true, call.abortSignal);
      try {
        return run.play(await agentFor(run, call).stream({ ...call, abortSignal: run.signal }));
      } catch (error) {
        throw asFailure(error);
      }
    },
  });
}

/**
 * Returns a method for the original agent that refuses to run in a workflow.
 * @param {"generate" | "stream"} method
 * @returns {(this: ai.ToolLoopAgent, call: unknown) => unknown}
 */
function guarded(method) {
  return function (call) {
    if (currentScope()?.workflow) throw refusal("a run of the original agent", "run the agent that durable returned");
    return Reflect.apply(ToolLoopAgent.prototype[method], this, [call]);
  };
}

/**
 * @param {any} agent
 * @param {"generate" | "stream"} method
 */
function overrides(agent, method) {
  return agent[method] !== ToolLoopAgent.prototype[method] && agent[method] !== GUARDED[method];
}

/** One generation, with all its steps. */
class AgentRun {
  /** @type {unknown} An error that the model must not see, because it would call the tool again. */
  #fatal;
  /** @type {(error: unknown) => void} Ends the wait for the other tools, whose approval may never come. */
  #abandon = () => {};
  /** @type {Set<Promise<unknown>>} The requests and calls of a stream that are in flight. */
  #pending = new Set();
  /** @type {Fields[]} The messages of the finished steps. */
  #history = [];
  /** @type {Promise<void> | undefined} Resolves when the ledger has accepted the decisions in the prompt. */
  #decided;
  /** @type {ReturnType<typeof tracerFor>} */
  #tracer;
  #declaration;
  #toolbox;
  #ctx;
  #playback;
  #stop;
  /** The library would drop the results of started calls, so it learns of a stop only at its next request. */
  #controller;

  /**
   * @param {Declaration} declaration
   * @param {boolean} streamed
   * @param {AbortSignal} [abortSignal]
   */
  constructor(declaration, streamed, abortSignal) {
    const scheduler = /** @type {Scheduler} */ (currentScope()?.workflow);
    const ctx = scheduler?.context;
    if (!(ctx instanceof Workflow)) {
      throw new Error("a durable agent runs only in a workflow; if a tool runs it, name that tool in replayed");
    }
    if (declaration.limit && !executionOf(ctx).concurrent) {
      throw refusal("modelConcurrency in this workflow", "declare the workflow with { concurrent: true }");
    }

    this.#ctx = ctx;
    this.#declaration = declaration;
    this.#toolbox = declaration.toolbox;
    this.#playback = streamed ? new Playback(scheduler) : undefined;
    this.#stop = new Stop(executionOf(ctx), abortSignal);
    this.#controller = abortSignal ? new AbortController() : undefined;
  }

  /** The abortSignal for the library. */
  get signal() {
    return this.#controller?.signal;
  }

  /** @param {() => Promise<any>} generate */
  async complete(generate) {
    try {
      const result = await new Promise((resolve, reject) => {
        this.#abandon = reject;
        generate().then(resolve, reject);
      });
      if (this.#fatal) throw this.#fatal;
      if (this.#stop.outcome) throw this.#stop.error;
      if (this.#stop.error instanceof Failure) {
        const responseMessages = this.signal?.aborted ? this.#history : completed(await result.responseMessages);
        throw withFields(this.#stop.error, { responseMessages });
      }

      this.#declaration.ledger?.open(this.#ctx, result.content);
      return result;
    } catch (error) {
      this.#fatal ??= asFailure(error);
      if (this.#stop.outcome && !(this.#fatal instanceof Uncertain)) await this.#stop.outcome;
      throw this.#fatal;
    } finally {
      this.#stop.close();
    }
  }

  /**
   * Drives a streamed generation, and returns its result for the workflow.
   * @param {Fields} result
   */
  play(result) {
    const outcome = this.complete(async () => {
      const content = [];
      for await (const part of result.fullStream) {
        if (part.type === "error") throw part.error;
        if (part.type === "tool-approval-request") content.push(part);

        // The library times tools with the real clock. The workflow's readers get the same part after this one.
        const durations = part.performance?.toolExecutionMs ?? {};
        for (const id of Object.keys(durations)) durations[id] = 0;
      }
      return { content, responseMessages: this.#stop.error && !this.signal?.aborted && result.responseMessages };
    });
    return this.#playback?.expose(result, outcome, (options) => this.#toolbox.checkSettings(options), this.#stop);
  }

  /**
   * Performs a request or a call of a stream. After a fatal error, the library gets no answer, because it would end
   * the stream normally.
   * @param {() => Promise<any>} start
   */
  async #inTurn(start) {
    await this.#playback?.turn();
    if (!this.#fatal) {
      const operation = this.#playback ? this.#playback.inBranch(start) : start();
      this.#pending.add(operation);
      await Promise.allSettled([operation]);
      this.#pending.delete(operation);
      if (!this.#fatal) return operation;
    }

    if (this.#pending.size === 0) this.#abandon(this.#fatal);
    return new Promise(() => {});
  }

  /**
   * @param {Fields} settings
   * @returns {any}
   */
  adapt(settings) {
    this.#toolbox.checkSettings(settings);
    const prepareStep = settings.prepareStep ?? settings.experimental_prepareStep;
    const tools = Object.entries(settings.tools ?? {}).map(([name, tool]) => [name, this.#tool(name, tool, settings)]);

    const { modelRetries, tracing, ledger } = this.#declaration;
    this.#tracer = tracerFor(this.#ctx, tracing, settings.telemetry ?? settings.experimental_telemetry);
    const requests = new ModelRequests(this.#ctx, {
      ...this.#declaration,
      retries: modelRetries ?? settings.maxRetries ?? RETRIES,
      stop: this.#stop,
      tracer: this.#tracer,
      onFailure: (failure) => this.#onFailure(failure),
    });

    return {
      ...settings,
      ...this.#playback?.settings(),
      ...this.#approvalSettings(settings, requests),
      tools: settings.tools && Object.fromEntries(tools),
      prompt: withUrls(settings.prompt),
      messages: withUrls(settings.messages),
      abortSignal: this.signal,
      maxRetries: 0,
      telemetry: { isEnabled: false },
      experimental_telemetry: { isEnabled: false },
      prepareStep: async (/** @type {Fields} */ step) => {
        if (ledger) await this.#decide(step.initialMessages);
        if (this.#fatal) throw this.#fatal;

        this.#history = step.responseMessages;
        const prepared = await prepareStep?.(step);
        return { ...prepared, model: this.#model(prepared?.model ?? step.model, requests) };
      },
    };
  }

  /**
   * Returns the settings that leave the library's approvals on for a user, or leave them to an operator.
   * @param {Fields} settings
   * @param {ModelRequests} requests
   */
  #approvalSettings({ toolApproval, tools }, requests) {
    if (!this.#declaration.ledger) {
      const denied = Object.entries(toolApproval ?? {}).filter(([, rule]) => (rule?.type ?? rule) === "denied");
      return { toolApproval: Object.fromEntries(denied) };
    }

    // An approval's ID must be unique on the node, and the same in a replay.
    let count = 0;
    const generateId = () => `${requests.latestId}-${count++}`;

    const checkedOnly = (/** @type {string} */ name) =>
      tools?.[name]?.execute && !this.#declaration.replayed?.includes(name) ? tools[name] : undefined;
    return {
      toolApproval: withParsedInputs(toolApproval ?? {}, checkedOnly),
      experimental_toolApprovalSecret: undefined, // the ledger makes signatures needless, and they need I/O
      _internal: { ...this.#playback?.settings()._internal, generateId },
    };
  }

  /**
   * Lets the ledger take the decisions in the prompt, before the first call or request.
   * @param {Fields[]} messages
   */
  async #decide(messages) {
    this.#decided ??= this.#declaration.ledger?.decide(this.#ctx, messages);
    await this.#decided?.catch((error) => (this.#fatal ??= asFailure(error)));
  }

  /**
   * Gives the failure of a request the messages so far, so that the app can continue without repeating a call.
   * @param {Failure} failure
   */
  #onFailure(failure) {
    withFields(failure, { responseMessages: this.#history });
    if (failure === this.#stop.error) this.#controller?.abort(failure);
  }

  /**
   * @param {any} model
   * @param {ModelRequests} requests
   */
  #model(model, requests) {
    // Once its signal is aborted, the library ends the stream without an answer.
    const fail = (/** @type {unknown} */ error) =>
      this.signal?.aborted ? new Promise(() => {}) : (this.#fatal ??= error);

    return wrapLanguageModel({
      model: typeof model === "string" ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model) : model,
      middleware: {
        overrideSupportedUrls: ({ model: inner }) => withReferences(inner.supportedUrls),
        wrapGenerate: ({ model: inner, params }) => requests.generate(inner, params),
        wrapStream: ({ model: inner, params }) => this.#inTurn(() => requests.stream(inner, params).catch(fail)),
      },
    });
  }

  /**
   * @param {string} name
   * @param {Fields} tool
   * @param {Fields} settings
   */
  #tool(name, tool, settings) {
    const call = this.#toolbox.find(name, tool, settings);
    if (!tool.execute) return tool;

    const { ledger } = this.#declaration;
    const execute = async (/** @type {unknown} */ input, /** @type {Fields} */ options) => {
      if (ledger) await this.#decide(options.messages);
      if (this.#fatal) throw this.#fatal;
      if (this.#stop.error) throw new Failure(NOT_CALLED);
      try {
        if (!call) return await tool.execute(input, Object.assign(options, { abortSignal: this.#stop.signal }));

        const result = call(this.#ctx, input, options, this.#stop);
        this.#tracer?.call(name, options.toolCallId, input, result);
        return await result;
      } catch (error) {
        if (this.#stop.error && error instanceof Failure && error.code === ABORTED) throw interrupted(error);

        // A replayed tool may have made calls before it failed.
        if (!call || !(error instanceof Failure) || error.code === CONTEXT_LOST) this.#fatal ??= error;
        if (error instanceof Uncertain) this.#abandon((this.#fatal = error));
        throw error;
      }
    };
    return {
      ...tool,
      ...(call && this.#toolbox.keepsTypes(name, tool) && { toModelOutput: modelOutputOf(tool) }),
      execute: (/** @type {unknown} */ input, /** @type {Fields} */ options) => {
        const start = () => exclusive(this.#ctx, call && contextOf(options), () => execute(input, options));
        return this.#playback ? this.#inTurn(start) : start();
      },
      needsApproval: ledger ? withParsedInput(tool.needsApproval, call && tool) : false,
      inputSchema: call ? checkOnly(tool.inputSchema) : tool.inputSchema,
    };
  }
}

/**
 * Returns the error that the model gets for a stopped call. It must not repeat the finished calls of an inner agent.
 * @param {Fields} failure
 */
function interrupted({ responseMessages }) {
  if (!responseMessages?.length) return new Failure(NOT_CALLED);
  return new Failure(`the agent was stopped after these messages: ${JSON.stringify(responseMessages)}`);
}

/**
 * Returns a schema that leaves valid input as the model wrote it. A default or a transform may differ in a replay.
 * @param {any} original
 */
function checkOnly(original) {
  const schema = asSchema(original);
  return jsonSchema(() => schema.jsonSchema, {
    async validate(value) {
      const result = await schema.validate?.(value);
      return result?.success === false ? result : { success: true, value };
    },
  });
}
