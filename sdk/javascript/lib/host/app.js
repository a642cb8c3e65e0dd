// The declarations of a program.

import { statSync } from "node:fs";
import { createRequire } from "node:module";
import { resolve as absolute } from "node:path";
import { fileURLToPath } from "node:url";
import { Agent, HandlerAgent } from "../agents/handler.js";
import { Tool, checkName } from "../agents/tool.js";
import { DeviceAgent } from "../devices/agent.js";
import { Devices, readGroup } from "../devices/devices.js";
import { checkOptions, checkStrict, checkText, isValidator } from "../values/validators.js";
import { WorkflowAgent } from "../workflow/agent.js";
import { Program, inProcess, programs } from "./program.js";
import { serve } from "./server.js";

/** @import { WorkflowOptions } from "../agents/subscription.js" */
/** @import { AnyFunction, Arguments, Param, ToolOptions } from "../agents/tool.js" */
/** @import { DeviceOptions } from "../devices/devices.js" */
/** @import { Validator } from "../values/validators.js" */
/** @import { Workflow } from "../workflow/context.js" */

const NODE_VERSION = 26;

/**
 * A tool's function. If its options have a result validator, ctx.call returns that validator's type.
 * @template F, O
 * @typedef {O extends Validator<infer T> ? F & { readonly "~result": T } : F} Declared
 */

/** The agents, workflows and tools of a program. */
export class App {
  #program;

  /**
   * version names this release of the code, in at most 32 printable characters. postrider status and the fold show it, and
   * other nodes at the broker can read it.
   * @param {{ strict?: true, version?: string | undefined }} [options]
   */
  constructor(options) {
    if (parseInt(process.versions.node) < NODE_VERSION) {
      const running = `${process.execPath} is ${process.version}`;
      throw new Error(`the Postrider SDK needs Node.js ${NODE_VERSION} or later, but ${running}`);
    }

    const { strict, version } = options ?? {};
    checkStrict("app", strict);

    this.#program = new Program(readVersion(version ?? ""));
    programs.set(this, this.#program);
    inProcess.push(this.#program);
  }

  /**
   * Declares a function as a tool, and returns it. A call names its arguments like the function's parameters.
   * A handler or a workflow must perform the returned function with ctx.call, and cannot invoke it.
   *
   * Throw Failure if the action has not happened. After any other error its outcome is unknown: the node then retries an
   * idempotent tool, and otherwise waits for an operator, unless the agent is unattended.
   * @template {AnyFunction} F
   * @overload
   * @param {string} name
   * @param {F} fn
   * @returns {F}
   */
  /**
   * Declares a function as a tool whose arguments are validated, and returns it.
   * @template {readonly Param[] | []} P
   * @template {(...args: Arguments<P>) => unknown} G
   * @template {Validator | undefined} [V=undefined]
   * @overload
   * @param {string} name
   * @param {ToolOptions & { params: P, result?: V }} options
   * @param {G} fn
   * @returns {Declared<G, V>}
   */
  /**
   * Declares a function as a tool with options, and returns it.
   * @template {AnyFunction} H
   * @template {Validator | undefined} [W=undefined]
   * @overload
   * @param {string} name
   * @param {ToolOptions & { params?: undefined, result?: W }} options
   * @param {H} fn
   * @returns {Declared<H, W>}
   */
  /**
   * @param {string} name
   * @param {any[]} rest
   */
  tool(name, ...rest) {
    const [options, fn] = rest.length > 1 ? rest : [{}, rest[0]];
    checkName("tool", name);
    if (typeof fn !== "function") throw new TypeError(`the last argument for the tool ${name} must be its function`);

    const tool = new Tool(name, options, fn);
    this.#program.tools.add(tool);
    this.#program.ignored.declaration(`the tool ${name}`, fn, rest.length - 2);
    return tool.guarded;
  }

  /**
   * Declares an async function as a workflow. An input of the type start begins it, and its result ends the run.
   * @overload
   * @param {string} name
   * @param {(ctx: Workflow, data: any) => Promise<unknown>} fn
   * @returns {void}
   */
  /**
   * Declares an async function as a workflow whose start data is validated.
   * @template T
   * @overload
   * @param {string} name
   * @param {Validator<T>} validator
   * @param {(ctx: Workflow, data: T) => Promise<unknown>} fn
   * @returns {void}
   */
  /**
   * Declares a workflow with options.
   * @overload
   * @param {string} name
   * @param {WorkflowOptions} options
   * @param {(ctx: Workflow, data: any) => Promise<unknown>} fn
   * @returns {void}
   */
  /**
   * Declares a workflow with options, whose start data is validated.
   * @template U
   * @overload
   * @param {string} name
   * @param {WorkflowOptions} options
   * @param {Validator<U>} validator
   * @param {(ctx: Workflow, data: U) => Promise<unknown>} fn
   * @returns {void}
   */
  /**
   * Declares a workflow with options, whose start data is validated.
   * @template V
   * @overload
   * @param {string} name
   * @param {Validator<V>} validator
   * @param {WorkflowOptions} options
   * @param {(ctx: Workflow, data: V) => Promise<unknown>} fn
   * @returns {void}
   */
  /**
   * @param {string} name
   * @param {any[]} rest
   */
  workflow(name, ...rest) {
    checkName("workflow", name);
    if (rest.some((argument) => argument?.pure === true)) {
      throw new TypeError(`the workflow ${name} cannot be pure, because its steps execute the functions of ctx.run`);
    }

    const fn = rest.pop();
    const [validator, ...validators] = rest.filter(isValidator);
    const [options = {}, ...others] = rest.filter((argument) => argument !== undefined && !isValidator(argument));
    if (validators.length + others.length > 0 || typeof options !== "object") {
      throw new TypeError(`the workflow ${name} takes options and a Standard Schema validator, and then its function`);
    }
    const known = ["unattended", "concurrent", "schedule", "topic", "listen", "overlap", "maxAge", "example"];
    const { unattended = false, concurrent = false } = checkOptions(`the workflow ${name}`, options, known);
    if (typeof unattended !== "boolean") throw new TypeError("the option unattended must be true or false");
    if (typeof concurrent !== "boolean") throw new TypeError("the option concurrent must be true or false");

    this.#program.add(new WorkflowAgent(name, validator, fn, this.#program.tools, options));
    this.#program.ignored.declaration(`the workflow ${name}`, fn, 0);
  }

  /**
   * Declares an agent, whose method on adds handlers. The state is an object with the values for a new run, or a validator
   * with defaults. migrate can convert the stored state before each step.
   *
   * pure declares that the handlers act only through ctx and the state. The node then commits several steps of a run at
   * once, and may discard a step and compute it again.
   *
   * unattended declares that no failure may wait for a person. The input of a failed step becomes a dead letter, a call
   * whose outcome is unknown gets the result uncertain, and the run continues.
   * @template {object} [S={}]
   * @param {string} name
   * @param {{ state?: S, migrate?: (old: any) => unknown, pure?: boolean, unattended?: boolean }} [options]
   * @param {never[]} surplus
   * @returns {Agent<S extends Validator<infer T> ? T : S>}
   */
  agent(name, options = {}, ...surplus) {
    const { tools, ignored } = this.#program;
    const agent = new HandlerAgent(checkName("agent", name), options, tools, ignored);
    this.#program.add(agent);
    ignored.declaration(`the agent ${name}`, undefined, surplus.length);
    return new Agent(agent);
  }

  /**
   * Declares devices that are at rest unless they are held. A command is repeated until the device reports it.
   * @param {string} name
   * @param {Iterable<string> & object} devices Their names.
   * @param {DeviceOptions} options
   * @param {never[]} surplus
   * @returns {Devices}
   */
  devices(name, devices, options, ...surplus) {
    const { tools, ignored } = this.#program;
    const group = readGroup(name, devices, options);
    this.#program.add(new DeviceAgent(group, tools));
    ignored.declaration(`the device group ${name}`, undefined, surplus.length);
    return new Devices(group);
  }

  /**
   * Declares a settings file that the program reads at import, and returns path. The node treats it as code.
   * @template {string | { href: string }} P
   * @param {P} path A path, or a file URL.
   * @param {never[]} surplus
   * @returns {P}
   */
  watch(path, ...surplus) {
    // This keeps a symbolic link, which a deployment may point elsewhere.
    const file = path instanceof URL ? fileURLToPath(path) : absolute(checkText("path", path));
    if (statSync(file, { throwIfNoEntry: false })?.isDirectory()) {
      throw new TypeError(`cannot watch ${file}, because it is a directory; watch each file in it`);
    }
    this.#program.watched.add(file);
    this.#program.ignored.declaration(`the settings file ${file}`, undefined, surplus.length);
    return path;
  }

  /**
   * Serves the node on stdin and stdout, until the node closes stdin. Given import.meta, or module in CommonJS, it does
   * nothing unless that module is the program, so that a test can import it.
   * @param {{ url: string } | { filename: string }} [meta]
   */
  main(meta) {
    if (meta !== undefined && !isProgram(meta)) return;
    if (inProcess.some((program) => program.served)) return; // the warnings of that program name this one

    this.#program.check();
    this.#program.served = true;
    serve(this.#program);
  }
}

/** @param {{ url?: string, filename?: string }} meta */
function isProgram(meta) {
  const path = meta?.url ? fileURLToPath(meta.url) : meta?.filename;
  if (typeof path !== "string") throw new TypeError("app.main takes import.meta, or module in CommonJS");

  const { resolve } = createRequire(path); // follows links and adds the extension, as Node.js has done
  try {
    return resolve(process.argv[1]) === resolve(path);
  } catch {
    return false;
  }
}

/**
 * Returns the version without the white space and the byte order mark that a file adds.
 * @param {unknown} declared
 */
function readVersion(declared) {
  if (typeof declared !== "string") {
    throw new TypeError(`the option version must be a string such as "1.4.0", but has the type ${typeof declared}`);
  }

  const version = declared.trim();
  if (!/^[\p{L}\p{M}\p{N}\p{P}\p{S} ]{0,32}$/u.test(version)) {
    const shown = JSON.stringify(version.slice(0, 80));
    throw new RangeError(`the option version must have at most 32 printable characters, but is ${shown}`);
  }
  return version;
}
