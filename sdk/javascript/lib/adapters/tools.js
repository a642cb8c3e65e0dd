// Declares the tools of Vercel's AI SDK on an app, and refuses what cannot be durable.

import * as ai from "ai"; // see the note on imports in vercel.js
import { modelInputs } from "../agents/rules.js";
import { Tool, attempt } from "../agents/tool.js";
import { Failure, Stuck, lastLine } from "../base/errors.js";
import { Files } from "../base/files.js";
import * as json from "../base/json.js";
import { currentScope, misuse } from "../base/scope.js";
import * as time from "../base/time.js";
import { programs } from "../host/program.js";
import { describe, restore } from "../values/failure.js";
import { attach } from "../values/notes.js";
import { isPlain } from "../values/verbatim.js";
import { INTERNAL } from "../workflow/context.js";
import { saveFiles } from "./attachments.js";
import { applyChanges, contextOf, partsOf, watch } from "./deps.js";
import { packResult, unpackResult } from "./results.js";

/** @import { Fields } from "../base/json.js" */
/** @import { InternalOptions, Workflow } from "../workflow/context.js" */

// This key stands beside the model's arguments. In a result or a Failure's data, it has the changes to the context.
const CONTEXT = "postrider/context";

export const CONTEXT_LOST = "context_lost"; // the code of a Failure that stops the agent
const CALLBACK = /^(experimental_)?on[A-Z]/;

const REMEDIES = {
  timeout: "abort an abortSignal after ctx.sleep, or use --tool-timeout for tools",
  experimental_sandbox: "use the sandbox inside a tool",
  experimental_steering: "use ctx.receive between generations",
  experimental_toolCallers: "let the model call the tools",
};

/**
 * Returns the error to throw. In a workflow, the run pauses even if the framework catches it.
 * @param {string} what
 * @param {string} remedy
 */
export function refusal(what, remedy) {
  const text = `${what} cannot be durable; ${remedy}`;
  return currentScope()?.workflow ? misuse(new Stuck(text)) : new TypeError(text);
}

/** @type {WeakMap<Function, Function>} The function behind each guard. */
const originals = new WeakMap();

/** The parts of the contexts in the settings of agents. A change would reach other runs, and every replay. */
const sharedParts = new WeakSet();

/** @param {Fields} tool */
const functionOf = ({ execute }) => originals.get(execute) ?? execute;

/**
 * Keeps other code in a tool or a step, such as an agent that is not durable, from running a tool without its approval.
 * @param {string} name
 * @param {Fields} tool
 */
function guard(name, tool) {
  const guarded = new Proxy(functionOf(tool), {
    apply(target, self, args) {
      if (currentScope() === undefined) return Reflect.apply(target, self, args);
      const remedy = "call it through a durable agent, in the workflow or in a tool that is named in replayed";
      throw refusal(`the approval of ${name} inside other code`, remedy);
    },
  });
  originals.set(guarded, functionOf(tool));
  Reflect.set(tool, "execute", guarded); // which leaves a frozen tool as it is
}

/** The tools and the options of one durable agent. */
export class Toolbox {
  #tools;
  #options;

  /**
   * @param {import("../host/app.js").App} app
   * @param {Fields} settings
   * @param {import("../../ai.js").DurableOptions} options
   */
  constructor(app, settings, options) {
    const {
      approve = [],
      idempotent = [],
      readOnly = [],
      replayed = [],
      approvalTimeout,
      modelRetries,
      onStream,
      userApprovals,
      files,
      modelConcurrency,
    } = options;
    const program = programs.get(app);
    if (program === undefined) throw new TypeError("the first argument of durable must be the App");
    if (currentScope() || program.served)
      throw refusal("an agent declared after start-up", "call durable before app.main");
    if (![approve, idempotent, readOnly, replayed].every(Array.isArray)) {
      throw new TypeError("approve, idempotent, readOnly and replayed take lists of names");
    }
    if (onStream !== undefined && typeof onStream !== "function") throw new TypeError("onStream must be a function");
    if (approvalTimeout !== undefined) time.expiry(approvalTimeout);
    if (modelRetries !== undefined && !(Number.isInteger(modelRetries) && modelRetries >= 0)) {
      throw new TypeError(`modelRetries must be a number of retries, not ${modelRetries}`);
    }
    if (modelConcurrency !== undefined && !(Number.isInteger(modelConcurrency) && modelConcurrency >= 1)) {
      throw new TypeError(`modelConcurrency must be a number of requests, not ${modelConcurrency}`);
    }
    if (files !== undefined && !(files instanceof Files)) throw new TypeError("files takes new Files(folder)");

    const unknown = [...approve, ...idempotent, ...readOnly].find((name) => !settings.tools?.[name]);
    if (unknown !== undefined) throw new TypeError(`the agent has no tool named ${unknown}`);

    this.#tools = program.tools;
    this.#options = { approve, idempotent, readOnly, replayed, approvalTimeout, userApprovals };
    this.checkSettings(settings);
    for (const context of Object.values(settings.toolsContext ?? {})) {
      if (isPlain(context)) for (const part of partsOf(context)) sharedParts.add(part);
    }

    for (const [name, tool] of Object.entries(settings.tools ?? {})) {
      if (tool.execute && !replayed.includes(name) && !this.#declared(name, tool)) {
        this.#tools.add(new FrameworkTool(name, tool, this.#wanted(name, tool, settings), files));
      }
      if (this.find(name, tool, settings) && this.#declared(name, tool)?.options.approve) guard(name, tool);
    }
  }

  /** @param {Fields} settings */
  checkSettings(settings) {
    for (const [name, remedy] of Object.entries(REMEDIES)) {
      if (settings[name] != null) throw refusal(`the setting ${name}`, remedy);
    }
    this.#checkCallbacks(settings, "the agent");
  }

  /**
   * Returns a function that calls the tool, or undefined if the tool is workflow code or has no code.
   * @param {string} name
   * @param {Fields} tool
   * @param {Fields} settings
   * @returns {((ctx: Workflow, input: any, options: Fields, stop: InternalOptions["stop"]) => Promise<unknown>) | undefined}
   */
  find(name, tool, settings) {
    if (tool.type === "provider" && (tool.isProviderExecuted || !tool.execute)) {
      throw refusal(`the provider's tool ${name}`, "make that request inside a tool of your own");
    }
    if (tool.type === "dynamic") throw refusal(`the dynamic or MCP tool ${name}`, "use it inside a tool of your own");
    this.#checkCallbacks(tool, `the tool ${name}`);

    const wanted = this.#wanted(name, tool, settings);
    if (!tool.execute || this.#options.replayed.includes(name)) {
      if (wanted.approve && !wanted.userApproval)
        throw refusal(`the approval of ${name}`, "give it an execute function that is not replayed");
      if (wanted.readOnly)
        throw refusal(`the readOnly tool ${name}`, "give it an execute function that is not replayed");
      return undefined;
    }

    const declared = this.#declared(name, tool);
    if (declared === undefined) throw refusal(`the undeclared tool ${name}`, "give it to durable at start-up");
    if (wanted.readOnly && !(declared instanceof FrameworkTool)) {
      throw refusal(`readOnly for the app's tool ${declared.name}`, "declare it idempotent, and throw Failure in it");
    }
    if (wanted.readOnly && declared instanceof FrameworkTool && !declared.readOnly) {
      throw refusal(`the tool ${name}`, "set readOnly where it is first declared");
    }
    for (const option of /** @type {const} */ (["approve", "idempotent"])) {
      if (!wanted[option] || declared.options[option]) continue;

      // One function for all tools does not say which it guards, and a tool of the app has declared that itself.
      const isUsers = option === "approve" && wanted.userApproval;
      if (isUsers && typeof settings.toolApproval === "function" && !(declared instanceof FrameworkTool)) continue;
      const remedy = isUsers && declared instanceof FrameworkTool ? "give it a rule in toolApproval" : `set ${option}`;
      throw refusal(`the tool ${name}`, `${remedy} where it is first declared`);
    }

    if (declared instanceof FrameworkTool && currentScope() && !tool.contextSchema) {
      declared.checkContext(settings.toolsContext?.[name]); // a schema may strip a field
    }

    const timeout = declared.options.approve ? this.#options.approvalTimeout : undefined;
    return async (ctx, input, options, stop) => {
      const callOptions = { timeout, [INTERNAL]: { stop, confirmed: wanted.userApproval } };
      if (declared instanceof FrameworkTool) return declared.call(ctx.with(callOptions), input, contextOf(options));
      const args = declared.parameters.length > 0 ? [json.copy(await parse(tool, input))] : [];
      if (json.isObject(args[0])) modelInputs.set(args[0], input);
      return ctx.with(callOptions).call(declared.fn, ...args);
    };
  }

  /**
   * Reports whether a tool's result keeps its types. That of a tool of the app depends on its validator instead.
   * @param {string} name
   * @param {Fields} tool
   */
  keepsTypes(name, tool) {
    return this.#declared(name, tool) instanceof FrameworkTool;
  }

  /**
   * @param {Fields} settings
   * @param {string} owner
   */
  #checkCallbacks(settings, owner) {
    for (const [name, value] of Object.entries(settings)) {
      if (!value || !CALLBACK.test(name) || this.#options.replayed.includes(name)) continue;
      const remedy = `if it may run in every replay, give durable replayed: ["${name}"]`;
      throw refusal(`${name} of ${owner}`, `${remedy}; for a stream's live chunks, give durable onStream`);
    }
  }

  /**
   * @param {string} name
   * @param {Fields} tool
   */
  #declared(name, tool) {
    const execute = functionOf(tool);
    if (this.#tools.has(execute)) return this.#tools.find(execute);
    const declared = this.#tools.byName.get(name);
    return declared instanceof FrameworkTool && functionOf(declared.source) === execute ? declared : undefined;
  }

  /**
   * @param {string} name
   * @param {Fields} tool
   * @param {Fields} settings
   */
  #wanted(name, tool, { toolApproval }) {
    const rule = typeof toolApproval === "function" ? toolApproval : toolApproval?.[name];
    const { userApprovals, approve } = this.#options;
    if (typeof rule === "function" && !userApprovals) {
      throw refusal(`the toolApproval function for ${name}`, "give durable userApprovals, or name the tool in approve");
    }

    const flagged =
      Boolean(tool.needsApproval) || typeof rule === "function" || (rule?.type ?? rule) === "user-approval";
    const readOnly = this.#options.readOnly.includes(name);
    return {
      approve: flagged || approve.includes(name),
      // An agent without a rule for the tool has asked nobody, so it is like any other caller.
      userApproval: Boolean(userApprovals) && (flagged || rule != null) && !approve.includes(name),
      idempotent: readOnly || this.#options.idempotent.includes(name),
      readOnly,
    };
  }
}

/** A tool whose arguments are the model's JSON, which the framework's schema validates. */
class FrameworkTool extends Tool {
  /**
   * @param {string} name
   * @param {Fields} source
   * @param {{ approve: boolean, userApproval: boolean, idempotent: boolean, readOnly: boolean }} options
   * @param {Files} [files]
   */
  constructor(name, source, { readOnly, userApproval, ...options }, files) {
    const description = typeof source.description === "string" ? source.description : "";
    const inputSchema = { ...ai.asSchema(source.inputSchema).jsonSchema, type: "object" };
    super(name, { ...options, description, inputSchema, params: ["input", "options"] }, (input, more) =>
      functionOf(source).call(source, input, more),
    );
    this.options.userApproval = options.approve && userApproval;
    this.source = source;
    this.files = files;
    this.readOnly = readOnly;
  }

  /** @param {any} context */
  checkContext(context) {
    if (context === undefined || isPlain(context)) return;
    const field = Object.keys(context).find((key) => !isPlain(context[key], 1));
    const what = `${field === undefined ? "" : `the field ${field} in `}the context of ${this.name}`;
    throw refusal(what, "use plain JSON, and keep clients and secrets in the module");
  }

  /**
   * Calls the tool, and repeats its changes to the context.
   * @param {ReturnType<Workflow["with"]>} ctx
   * @param {unknown} input
   * @param {unknown} context
   */
  async call(ctx, input, context) {
    if (!json.isObject(input)) throw refusal(`the tool ${this.name}`, "its inputSchema must describe an object");
    this.checkContext(context);

    const parts = partsOf(context);
    const unpack = (/** @type {any} */ data) => {
      if (!data?.[CONTEXT]) return data;
      if (data[CONTEXT].some((/** @type {Fields} */ { part }) => sharedParts.has(parts[part]))) {
        throw refusal(`a change by ${this.name} to the context of all runs`, "create toolsContext in prepareCall");
      }
      applyChanges(parts, data[CONTEXT]);
      return unpackResult(data);
    };
    try {
      return unpack(await ctx.call(this.name, { ...input, [CONTEXT]: context }));
    } catch (error) {
      if (error instanceof Failure && error.data) error.data = unpack(error.data);
      throw error;
    }
  }

  /** @param {unknown} named */
  packArguments(named) {
    return json.encode(named);
  }

  decode() {
    return []; // the schema may be asynchronous, so only perform validates
  }

  /** @type {Tool["perform"]} */
  async perform(named, call, fn = this.fn, own = true) {
    const { [CONTEXT]: sent, ...raw } = Object(named);
    const context = own ? json.copy(sent) : undefined;
    const changes = watch(context);
    const options = { toolCallId: call.key, context, experimental_context: context };
    Object.defineProperty(options, "messages", {
      get() {
        throw new TypeError("a durable tool gets no messages; if it only reads them, name it in replayed");
      },
    });

    try {
      const input = await parse(this.source, raw);
      const invoke = async () => {
        let result;
        try {
          result = await lastValue(fn(input, options));
        } catch (thrown) {
          if (!this.readOnly && !(thrown instanceof Failure)) throw thrown;

          const error = thrown instanceof Failure ? thrown : new ToolError(thrown);
          const failure = own ? failureWithChanges(error, changes()) : error;
          if (this.readOnly) Reflect.set(failure, "retry", false); // only a final failure ends a call after a crash
          throw failure;
        }
        return this.files ? saveFiles(result, this.files) : result;
      };
      if (!own) return await attempt(call, invoke);
      return await attempt(call, invoke, (result) => attach(json.encode(withChanges(result, changes())), []));
    } catch (error) {
      return { status: "error", text: `invalid arguments: ${lastLine(error)}` };
    }
  }
}

/** The exception of a read-only tool. It prints as the library would print that exception for the model. */
class ToolError extends Failure {
  /** @param {unknown} thrown */
  constructor(thrown) {
    const message = thrown instanceof Error ? thrown.message : thrown;
    super(typeof message === "string" ? message : json.canonicalText(message));
    this.name = thrown instanceof Error ? thrown.name : "";
  }
}

/**
 * Wraps a result that needs notes or has changes. One that looks wrapped is wrapped too, and so stays data.
 * @param {unknown} value
 * @param {unknown[]} changes
 */
function withChanges(value, changes) {
  const { result, types } = packResult(value);
  return changes.length + types.length > 0 || result?.[CONTEXT] ? { result, types, [CONTEXT]: changes } : result;
}

/**
 * @param {Failure} failure
 * @param {unknown[]} changes
 */
function failureWithChanges(failure, changes) {
  if (changes.length === 0 && !json.storable(failure.data)?.[CONTEXT]) return failure;

  const description = describe(failure);
  const changed = restore(failure.message, { ...description, data: withChanges(description.data ?? null, changes) });
  if (describe(changed).data) return changed;
  return new Failure("a failure can carry only 32 KiB of changes to the context", { code: CONTEXT_LOST });
}

/**
 * @param {Fields} tool
 * @param {unknown} value
 */
export async function parse(tool, value) {
  const result = (await ai.asSchema(tool.inputSchema).validate?.(value)) ?? { success: true, value };
  if (!result.success) throw result.error;
  return result.value;
}

/** @param {any} result A tool may yield preliminary results. */
async function lastValue(result) {
  if (!result?.[Symbol.asyncIterator]) return result;

  let last;
  for await (const value of result) last = value;
  return last;
}
