// Runs Vercel's AI SDK in a workflow: a model request is a ctx.run, and a tool is a call.

import "./version.js";
import * as ai from "ai";
import { Failure, Uncertain, log } from "../base/errors.js";
import { currentScope } from "../base/scope.js";
import { checkOptions } from "../values/validators.js";
import { Workflow } from "../workflow/context.js";
import { contextOf, exclusive } from "./deps.js";
import { Playback } from "./playback.js";
import { notifier, recordStream } from "./recording.js";
import { asFailure, attemptRequest, request, restored, restoredPart, withFields } from "./requests.js";
import { modelOutputOf } from "./results.js";
import { CONTEXT_LOST, Toolbox, refusal } from "./tools.js";

/** @import { Fields } from "../base/json.js" */
/** @import { Scheduler } from "../workflow/scheduler.js" */

// Importing a name that an unsupported version lacks would fail before version.js can explain why.
const { RetryError, ToolLoopAgent, asSchema, gateway, generateText, jsonSchema, streamText, wrapLanguageModel } = ai;

const RETRIES = 300; // about a day
const OPTIONS = ["approve", "idempotent", "readOnly", "replayed", "approvalTimeout", "modelRetries", "onStream"];
const GUARDED = { generate: guarded("generate"), stream: guarded("stream") };

/**
 * See ai.d.ts.
 * @param {import("../host/app.js").App} app
 * @param {any} target
 * @param {import("../../ai.js").DurableOptions & { tools?: Fields }} [options]
 */
export function durable(app, target, options = {}) {
  const isAgent = target instanceof ToolLoopAgent && !overrides(target, "generate");
  if (!isAgent && target !== generateText && target !== streamText) {
    throw new TypeError("durable takes a ToolLoopAgent, generateText or streamText");
  }
  checkOptions("durable", options, isAgent ? OPTIONS : [...OPTIONS, "tools"]);

  /** @type {any} */
  const settings = isAgent ? target.settings : { tools: options.tools };
  const toolbox = new Toolbox(app, settings, options);
  if (isAgent) return durableAgent(target, toolbox);

  return (/** @type {Fields} */ call) => {
    const run = new AgentRun(toolbox, target === streamText);
    return target === streamText
      ? run.play(streamText(run.adapt(call)))
      : run.complete(() => generateText(run.adapt(call)));
  };
}

/**
 * @param {any} original
 * @param {Toolbox} toolbox
 */
function durableAgent(original, toolbox) {
  const { settings } = original;
  const agentFor = (/** @type {AgentRun} */ run, /** @type {Fields} */ call) => {
    toolbox.checkSettings(call);
    const prepareCall = async (/** @type {any} */ merged) =>
      run.adapt((await settings.prepareCall?.(merged)) ?? merged);
    return new ToolLoopAgent({ ...settings, prepareCall });
  };

  Reflect.set(original, "generate", GUARDED.generate);
  if (!overrides(original, "stream")) Reflect.set(original, "stream", GUARDED.stream);

  return Object.assign(new ToolLoopAgent(settings), {
    generate(/** @type {any} */ call) {
      const run = new AgentRun(toolbox, false);
      return run.complete(() => agentFor(run, call).generate(call));
    },
    async stream(/** @type {any} */ call) {
      if (overrides(original, "stream")) throw refusal("an agent's own stream method", "use prepareCall");
      const run = new AgentRun(toolbox, true);
      try {
        return run.play(await agentFor(run, call).stream(call));
      } catch (error) {
        throw asFailure(error);
      }
    },
  });
}

/**
 * Returns a method for the original agent that refuses to run in a workflow.
 * @param {"generate" | "stream"} method
 * @returns {(this: ToolLoopAgent, call: unknown) => unknown}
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
  #stopped;
  /** @type {(error: unknown) => void} Ends the wait for the other tools, whose approval may never come. */
  #abandon = () => {};
  /** @type {Set<Promise<unknown>>} The requests and calls of a stream that are in flight. */
  #pending = new Set();
  #toolbox;
  #ctx;
  #scheduler;
  #playback;

  /**
   * @param {Toolbox} toolbox
   * @param {boolean} streamed
   */
  constructor(toolbox, streamed) {
    this.#scheduler = /** @type {Scheduler} */ (currentScope()?.workflow);
    const ctx = this.#scheduler?.context;
    if (!(ctx instanceof Workflow)) {
      throw new Error("a durable agent runs only in a workflow; if a tool runs it, name that tool in replayed");
    }
    this.#ctx = ctx;
    this.#toolbox = toolbox;
    this.#playback = streamed ? new Playback(this.#scheduler) : undefined;
  }

  /** @param {() => Promise<unknown>} generate */
  async complete(generate) {
    try {
      const result = await new Promise((resolve, reject) => {
        this.#abandon = reject;
        generate().then(resolve, reject);
      });
      if (this.#stopped) throw this.#stopped;
      return result;
    } catch (error) {
      throw (this.#stopped ??= asFailure(error));
    }
  }

  /**
   * Drives a streamed generation, and returns its result for the workflow.
   * @param {Fields} result
   */
  play(result) {
    const outcome = this.complete(async () => {
      for await (const part of result.fullStream) {
        if (part.type === "error") throw part.error;

        // The library times tools with the real clock. The workflow's readers get the same part after this one.
        const durations = part.performance?.toolExecutionMs ?? {};
        for (const id of Object.keys(durations)) durations[id] = 0;
      }
    });
    return this.#playback?.expose(result, outcome, (options) => this.#toolbox.checkSettings(options));
  }

  /**
   * Performs a request or a call of a stream. Once the agent has stopped, the library gets no answer, because it would
   * end the stream normally.
   * @param {() => Promise<any>} start
   */
  async #inTurn(start) {
    await this.#playback?.turn();
    if (!this.#stopped) {
      const operation = start();
      this.#pending.add(operation);
      await Promise.allSettled([operation]);
      this.#pending.delete(operation);
      if (!this.#stopped) return operation;
    }

    if (this.#pending.size === 0) this.#abandon(this.#stopped);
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
    const denied = Object.entries(settings.toolApproval ?? {}).filter(([, rule]) => (rule?.type ?? rule) === "denied");
    const retries = this.#toolbox.modelRetries ?? settings.maxRetries ?? RETRIES;

    return {
      ...settings,
      ...this.#playback?.settings(),
      tools: settings.tools && Object.fromEntries(tools),
      toolApproval: Object.fromEntries(denied),
      maxRetries: 0,
      telemetry: { isEnabled: false },
      experimental_telemetry: { isEnabled: false },
      prepareStep: async (/** @type {Fields} */ step) => {
        if (this.#stopped) throw this.#stopped;
        const prepared = await prepareStep?.(step);
        return { ...prepared, model: this.#model(prepared?.model ?? step.model, retries) };
      },
    };
  }

  /**
   * @param {() => Promise<any>} modelRequest
   * @param {number} retries
   */
  async #record(modelRequest, retries) {
    try {
      return await this.#ctx.run(modelRequest);
    } catch (error) {
      if (!(error instanceof Failure) || !error.retry || retries === 0) throw restored(error);
      const status = error.data?.status ?? null;
      log(`workflow.model_unavailable: status ${status}`);
      this.#ctx.emit("workflow.model_unavailable", { status });
    }

    await this.#ctx.sleep("1s");
    try {
      return await this.#ctx.with({ retry: retries - 1, backoff: "2s" }).run(modelRequest);
    } catch (error) {
      if (!(error instanceof Failure) || error.code !== "model_unavailable") throw restored(error);
      const { message, code, data } = error;
      const exhausted = new RetryError({ message, reason: "maxRetriesExceeded", errors: [restored(error)] });
      throw withFields(new Failure(message, { code, data }), exhausted);
    }
  }

  /**
   * @param {any} model
   * @param {number} retries
   */
  #model(model, retries) {
    return wrapLanguageModel({
      model: typeof model === "string" ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model) : model,
      middleware: {
        wrapGenerate: async ({ model: inner, params }) => {
          const modelRequest = () => request((abortSignal) => inner.doGenerate({ ...params, abortSignal }));
          const reply = await this.#record(modelRequest, retries);
          const response = { ...reply.response, timestamp: new Date(reply.response.timestamp) };
          return { ...reply, content: reply.content.map(restoredPart), response };
        },
        wrapStream: ({ model: inner, params }) =>
          this.#inTurn(() => this.#stream(inner, params, retries).catch((error) => (this.#stopped ??= error))),
      },
    });
  }

  /**
   * Records a streamed reply, and returns a stream of the record.
   * @param {Fields} model
   * @param {Fields} params
   * @param {number} retries
   */
  async #stream(model, params, retries) {
    const source = { tenant: this.#ctx.tenant, run: this.#ctx.runName, request: this.#scheduler.nextId() };
    const modelStream = () =>
      attemptRequest(async (abortSignal) => {
        const { stream } = await model.doStream({ ...params, abortSignal });
        return recordStream(stream, abortSignal, notifier(this.#toolbox.onStream, source));
      });

    const parts = await this.#record(modelStream, retries);
    const stream = new ReadableStream({
      start(controller) {
        for (const part of parts) controller.enqueue(restoredPart(part));
        controller.close();
      },
    });
    return { stream };
  }

  /**
   * @param {string} name
   * @param {Fields} tool
   * @param {Fields} settings
   */
  #tool(name, tool, settings) {
    const call = this.#toolbox.find(name, tool, settings);
    if (!tool.execute) return tool;

    const execute = async (/** @type {unknown} */ input, /** @type {Fields} */ options) => {
      if (this.#stopped) throw this.#stopped;
      try {
        return await (call ? call(this.#ctx, input, options) : tool.execute(input, options));
      } catch (error) {
        // A replayed tool may have made calls before it failed.
        if (!call || !(error instanceof Failure) || error.code === CONTEXT_LOST) this.#stopped ??= error;
        if (error instanceof Uncertain) this.#abandon((this.#stopped = error));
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
      needsApproval: false,
      inputSchema: call ? checkOnly(tool.inputSchema) : tool.inputSchema,
    };
  }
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
