// Durable agents, tools and workflows for Postrider, as ordinary JavaScript.
//
// Declare them on an App, call app.main(import.meta), and run the program with: postrider dev --app 'node app.mjs'

export { App } from "./lib/host/app.js";
export { Client, ClientError, NeedsOperator, ResultTimeout, RunFailed, Unavailable } from "./lib/client/client.js";
export { Cancelled, Failure, Paused, Timeout, Uncertain } from "./lib/base/errors.js";
export { Files } from "./lib/base/files.js";
export { Agent, Context } from "./lib/agents/handler.js";
export { Devices } from "./lib/devices/devices.js";
export { Sim } from "./lib/sim/sim.js";
export { currentCall } from "./lib/agents/tool.js";
export { Workflow } from "./lib/workflow/context.js";

export const version = "0.7.0";

/** @typedef {import("./lib/base/scope.js").Call} Call */
/** @typedef {import("./lib/devices/devices.js").DeviceNotice} DeviceNotice */
/** @typedef {import("./lib/client/client.js").Status} Status */
/** @typedef {import("./lib/workflow/undo.js").UndoHandle} Undo */
/**
 * @template [T=any]
 * @typedef {import("./lib/agents/handler.js").Result<T>} Result
 */
/**
 * @template [T=any]
 * @typedef {import("./lib/values/validators.js").Validator<T>} Validator
 */
