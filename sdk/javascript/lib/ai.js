// Runs Vercel's AI SDK in a workflow: a model request is a ctx.run, and a tool is a call.

import {
  AISDKError,
  ToolLoopAgent,
  asSchema,
  gateway,
  generateId,
  generateText,
  jsonSchema,
  wrapLanguageModel,
} from "ai";
import { Toolbox, refusal } from "./aitools.js";
import { Failure, Uncertain, isTransient, log } from "./errors.js";
import * as json from "./json.js";
import { currentScope } from "./scope.js";
import { checkOptions } from "./validate.js";

/** @import { Fields } from "./json.js" */

const RETRIES = 300; // about a day
const JOURNAL_SHARE = 0.9; // beyond this, nothing is retried, because a full journal would pause the run for good
const REQUEST_MS = 14 * 60_000; // the node ends a step after 15 minutes

/**
 * See ai.d.ts.
 * @param {import("./app.js").App} app
 * @param {any} target
 * @param {import("../ai.js").DurableOptions & { tools?: Fields }} [options]
 */
export function durable(app, target, options = {}) {
  const isAgent = target instanceof ToolLoopAgent && target.generate === ToolLoopAgent.prototype.generate;
  if (!isAgent && target !== generateText) {
    throw new TypeError("durable takes a ToolLoopAgent or generateText; a workflow cannot stream");
  }
  checkOptions("durable", options, [
    "approve",
    "idempotent",
    "replayed",
    "approvalTimeout",
    ...(isAgent ? [] : ["tools"]),
  ]);

  /** @type {any} */
  const settings = isAgent ? target.settings : { tools: options.tools };
  const toolbox = new Toolbox(app, settings, options);
  if (!isAgent) {
    return (/** @type {Fields} */ call) => new AgentRun(toolbox).complete((adapt) => generateText(adapt(call)));
  }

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
    if (ctx === undefined) {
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
        return { ...prepared, model: this.#model(prepared?.model ?? step.model) };
      },
    };
  }

  /** @param {any} model */
  #model(model) {
    return wrapLanguageModel({
      model: typeof model === "string" ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model) : model,
      middleware: {
        wrapGenerate: async ({ model: inner, params }) => {
          const modelRequest = () => request((abortSignal) => inner.doGenerate({ ...params, abortSignal }));
          const reply = await this.#ctx.with({ retry: RETRIES }).run(modelRequest);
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
        if (!call || !(error instanceof Failure)) this.#stopped ??= error;
        if (error instanceof Uncertain) this.#abandon((this.#stopped = error));
        throw error;
      }
    };
    return {
      ...tool,
      execute,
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
  const signal = AbortSignal.timeout(REQUEST_MS);
  try {
    const reply = await send(signal);
    const { id = generateId(), timestamp = new Date(), modelId } = reply.response ?? {};
    return json.encode({ ...reply, request: undefined, response: { id, timestamp, modelId } });
  } catch (error) {
    const { statusCode: status, isRetryable, message } = Object(error);
    if (status === undefined && /invalid header value/.test(message)) throw invalidHeader();
    if (status === undefined && !signal.aborted && !isRetryable && !isTransient(error)) throw error;

    // The server's own words may quote the API key, so they are never stored.
    const retry = !(status >= 400 && status < 500) || [408, 409, 429].includes(status);
    const text = `the model request failed: ${status >= 400 ? `HTTP ${status}` : "no valid response"}`;
    const words = [401, 403].includes(status) ? "check the API key" : String(message).slice(0, 500);
    log(`${text}: ${words.replace(/(?=[\w-]*\d)[\w-]{20,}/g, "...")}`);

    const hasRoom = (currentScope()?.journalShare ?? 0) <= JOURNAL_SHARE;
    const code = retry ? "model_unavailable" : "model_refused";
    throw new Failure(text, { code, data: { status }, retry: retry && hasRoom });
  }
}

/** Replaces the error of fetch, which quotes the header. */
function invalidHeader() {
  return new TypeError("a header of the model request is invalid; check the API key");
}
