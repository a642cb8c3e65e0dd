// Notices when a workflow's own code uses the network or starts a process. Every replay would repeat that.

import childProcess from "node:child_process";
import { createRequire, syncBuiltinESMExports } from "node:module";
import { Socket } from "node:net";
import { currentScope } from "./scope.js";
import { runningLine } from "./stack.js";

export const REMEDY = "every step repeats it, so move it into a tool, or into ctx.run if it only reads";

const [NETWORK, PROCESS] = ["uses the network", "starts a process"];

// A CommonJS module copies these functions when it is loaded, so they are wrapped as early as possible.
for (const name of ["execSync", "execFileSync", "spawnSync"]) watch(childProcess, name, PROCESS);
syncBuiltinESMExports();

let installed = false;

/** Wraps the methods that all asynchronous clients use. Only a process that takes a workflow's steps loads them. */
export function watchSideEffects() {
  if (installed) return;
  installed = true;

  const load = createRequire(process.execPath);
  watch(childProcess.ChildProcess.prototype, "spawn", PROCESS);
  watch(Socket.prototype, "connect", NETWORK);
  watch(Socket.prototype, "write", NETWORK, (socket) => socket.remotePort !== undefined);
  watch(load("node:http").Agent.prototype, "addRequest", NETWORK);
  watch(load("node:dgram").Socket.prototype, "send", NETWORK);
}

/**
 * @param {object} object
 * @param {string} name
 * @param {string} action
 * @param {(self: any) => boolean} [applies]
 */
function watch(object, name, action, applies = () => true) {
  replace(object, name, (original, self, args) => {
    const workflow = currentScope()?.workflow;
    if (workflow && applies(self)) workflow.sideEffect(action, runningLine());
    return original.apply(self, args);
  });
}

/**
 * Wraps a method, and returns a function that restores it.
 * @param {any} object
 * @param {string} name
 * @param {(original: Function, self: unknown, args: any[]) => unknown} wrapper
 */
export function replace(object, name, wrapper) {
  const original = object[name];
  Reflect.set(
    object,
    name,
    /** @this {unknown} */ function (/** @type {any[]} */ ...args) {
      return wrapper(original, this, args);
    },
  );
  return () => void Reflect.set(object, name, original);
}
