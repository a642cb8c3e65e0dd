// Runs Vercel's AI SDK in a workflow: a model request is a ctx.run, and a tool is a call.

import {
  AISDKError,
  RetryError,
  ToolLoopAgent,
  asSchema,
  gateway,
  generateId,
  generateText,
  jsonSchema,
  wrapLanguageModel,
} from "ai";
import { Failure, Uncertain, isTransient, log } from "../base/errors.js";
import * as json from "../base/json.js";
import { currentScope } from "../base/scope.js";
import { checkOptions } from "../values/validators.js";
import { Workflow } from "../workflow/context.js";
import { contextOf, exclusive } from "./deps.js";
import { CONTEXT_LOST, Toolbox, refusal } from "./tools.js";

/** @import { Fields } from "../base/json.js" */

const RETRIES = 300; // about a day
const JOURNAL_SHARE = 0.9; // beyond this, nothing is retried, because a full journal would pause the run for good
const REQUEST_MS = 14 * 60_000; // a function of ctx.run has 15 minutes
const ORIGIN = "postrider/origin"; // in a Failure's data, the library's error that it replaces

/**
 * See ai.d.ts.
 * @param {import("../host/app.js").App} app
 * @param {any} target
 * @param {import("../../ai.js").DurableOptions & { tools?: Fields }} [options]
 */
export function durable(app, target, options = {}) {
  const isAgent =
    target instanceof ToolLoopAgent && [ToolLoopAgent.prototype.generate, guardedGenerate].includes(target.generate);
  if (!isAgent && target !== generateText) {
    throw new TypeError("durable takes a ToolLoopAgent or generateText; a workflow cannot stream");
  }
  checkOptions("durable", options, [
    "approve",
    "idempotent",
    "replayed",
    "approvalTimeout",
    "modelRetries",
    ...(isAgent ? [] : ["tools"]),
  ]);

  /** @type {any} */
  const settings = isAgent ? target.settings : { tools: options.tools };
  const toolbox = new Toolbox(app, settings, options);
  if (!isAgent) {
    return (/** @type {Fields} */ call) => new AgentRun(toolbox).complete((adapt) => generateText(adapt(call)));
  }

  Reflect.set(target, "generate", guardedGenerate);
  return Object.assign(new ToolLoopAgent(settings), {
    generate: (/** @type {any} */ call) =>
      new AgentRun(toolbox).complete((adapt) => {
        toolbox.checkSettings(call);
        const prepareCall = async (/** @type {any} */ merged) =>
          adapt((await settings.prepareCall?.(merged)) ?? merged);
        return new ToolLoopAgent({ ...settings, prepareCall }).generate(call);
      }),
    stream() {
      throw refusal("streaming", "use generate");
    },
  });
}

/**
 * @this {ToolLoopAgent}
 * @param {any} call
 */
function guardedGenerate(call) {
  if (currentScope()?.workflow) throw refusal("a run of the original agent", "run the agent that durable returned");
  return ToolLoopAgent.prototype.generate.call(this, call);
}

/** One generation, with all its steps. */
class AgentRun {
  /** @type {unknown} An error that the model must not see, because it would call the tool again. */
  #stopped;
  /** @type {(error: unknown) => void} Ends the wait for the other tools, whose approval may never come. */
  #abandon = () => {};
  #toolbox;
  #ctx;

  /** @param {Toolbox} toolbox */
  constructor(toolbox) {
    const ctx = currentScope()?.workflow?.context;
    if (!(ctx instanceof Workflow)) {
      throw new Error("a durable agent runs only in a workflow; if a tool runs it, name that tool in replayed");
    }
    this.#ctx = ctx;
    this.#toolbox = toolbox;
  }

  /** @param {(adapt: (settings: Fields) => any) => Promise<unknown>} generate */
  async complete(generate) {
    try {
      const result = await new Promise((resolve, reject) => {
        this.#abandon = reject;
        generate((settings) => this.#adapt(settings)).then(resolve, reject);
      });
      if (this.#stopped) throw this.#stopped;
      return result;
    } catch (error) {
      if (this.#stopped) throw this.#stopped;
      if (error instanceof Failure) throw error;
      if (!AISDKError.isInstance(error) || /InvalidArgument|InvalidPrompt/.test(error.name)) throw error;

      // A recorded reply has caused it, so a pause would not help. The copied symbols keep isInstance working.
      throw Object.assign(new Failure(error.message, { code: error.name }), error);
    }
  }

  /** @param {Fields} settings */
  #adapt(settings) {
    this.#toolbox.checkSettings(settings);
    const prepareStep = settings.prepareStep ?? settings.experimental_prepareStep;
    const tools = Object.entries(settings.tools ?? {}).map(([name, tool]) => [name, this.#tool(name, tool, settings)]);
    const denied = Object.entries(settings.toolApproval ?? {}).filter(([, rule]) => (rule?.type ?? rule) === "denied");
    const retries = this.#toolbox.modelRetries ?? settings.maxRetries ?? RETRIES;

    return {
      ...settings,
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
          return { ...reply, response: { ...reply.response, timestamp: new Date(reply.response.timestamp) } };
        },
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
      execute: (/** @type {unknown} */ input, /** @type {Fields} */ options) =>
        exclusive(this.#ctx, call && contextOf(options), () => execute(input, options)),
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

/**
 * Returns a model's reply as JSON, without the prompt and the HTTP headers.
 * @param {(signal: AbortSignal) => PromiseLike<Fields>} send
 * @returns {Promise<any>}
 */
async function request(send) {
  const [timeout, interruption] = [AbortSignal.timeout(REQUEST_MS), currentScope()?.signal];
  const controller = new AbortController();
  const abort = () => controller.abort(interruption?.reason ?? timeout.reason);
  for (const signal of [timeout, interruption]) signal?.addEventListener("abort", abort);

  try {
    const reply = await send(controller.signal);
    const { id = generateId(), timestamp = new Date(), modelId } = reply.response ?? {};
    return json.encode({ ...reply, request: undefined, response: { id, timestamp, modelId } });
  } catch (error) {
    if (interruption?.aborted) throw error;

    const { statusCode: status, isRetryable, message, name } = Object(error);
    if (status === undefined && /invalid header value/.test(message)) throw invalidHeader();
    if (status === undefined && !timeout.aborted && !isRetryable && !isTransient(error)) throw error;

    // The server's own words may quote the API key, so they are never stored.
    const retry = !(status >= 400 && status < 500) || [408, 409, 429].includes(status);
    const text = `the model request failed: ${status >= 400 ? `HTTP ${status}` : "no valid response"}`;
    const words = [401, 403].includes(status) ? "check the API key" : String(message).slice(0, 500);
    log(`${text}: ${words.replace(/(?=[\w-]*\d)[\w-]{20,}/g, "...")}`);

    const hasRoom = (currentScope()?.journalShare ?? 0) <= JOURNAL_SHARE;
    const code = retry ? "model_unavailable" : "model_refused";
    const markers = Object.getOwnPropertySymbols(error).flatMap((symbol) => Symbol.keyFor(symbol) ?? []);
    const origin = { markers, fields: { name, statusCode: status, isRetryable } };
    throw new Failure(text, { code, data: { status, [ORIGIN]: origin }, retry: retry && hasRoom });
  } finally {
    timeout.removeEventListener("abort", abort);
  }
}

/**
 * Makes the failure of a request pass the isInstance of the error that it replaces.
 * @param {any} error
 */
function restored(error) {
  const origin = error?.data?.[ORIGIN];
  if (origin === undefined) return error;

  delete error.data[ORIGIN];
  for (const marker of origin.markers) error[Symbol.for(marker)] = true;
  return withFields(error, origin.fields);
}

/**
 * Adds fields that are not enumerable, or the SDK would warn that they do not leave the workflow.
 * @param {Failure} failure
 * @param {any} fields
 */
function withFields(failure, fields) {
  for (const key of Reflect.ownKeys(fields)) {
    Object.defineProperty(failure, key, { value: fields[key], enumerable: false, writable: true });
  }
  return failure;
}

/** Replaces the error of fetch, which quotes the header. */
function invalidHeader() {
  return new TypeError("a header of the model request is invalid; check the API key");
}
