// Durable agents, tools and workflows for Postrider, as ordinary JavaScript.
//
// Declare them on an App, call app.main(import.meta), and run the program with: postrider dev --app 'node app.mjs'

export { App } from "./lib/app.js";
export { Client, ClientError, NeedsOperator, ResultTimeout, RunFailed, Unavailable } from "./lib/client.js";
export { Cancelled, Failure, Timeout, Uncertain } from "./lib/errors.js";
export { Agent, Context } from "./lib/handler.js";
export { Paused, Sim } from "./lib/sim.js";
export { currentCall } from "./lib/tool.js";
export { Workflow } from "./lib/workflow.js";

export const version = "0.5.0";

/** @typedef {import("./lib/tool.js").Call} Call */
/** @typedef {import("./lib/client.js").Status} Status */
/**
 * @template [T=any]
 * @typedef {import("./lib/handler.js").Result<T>} Result
 */
/**
 * @template [T=any]
 * @typedef {import("./lib/validate.js").Validator<T>} Validator
 */
