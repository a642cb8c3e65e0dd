// Finds the postrider binary, and exchanges lines with a process of it.
//
// The exchange is synchronous: a worker thread owns the process, while this thread blocks. So no timer, function or
// other Sim runs in the middle of a step, fake timers cannot affect the deadline, and nothing needs to keep the event
// loop alive.

import { accessSync, constants, existsSync, statSync } from "node:fs";
import { delimiter, resolve } from "node:path";
import { fileURLToPath } from "node:url";

const TIMEOUT_MS = 30_000;

export const NEEDS = "a Sim with devices needs the postrider binary";
export const REMEDY =
  "install the npm package of this SDK's release, or put the directory of its binary first on the PATH";

// This is text, because a bundler or a coverage tool would lose a file, and change a function.
const WORKER = `
  const { path, args, env, port, sent } = process.getBuiltinModule("node:worker_threads").workerData;
  const { spawn } = process.getBuiltinModule("node:child_process");
  const { createInterface } = process.getBuiltinModule("node:readline");

  function post(message) {
    port.postMessage(message);
    Atomics.add(sent, 0, 1);
    Atomics.notify(sent, 0);
  }
  process.on("uncaughtException", (error) => post({ failure: error.code ?? error.message }));

  const child = spawn(path, args, { env, stdio: ["pipe", "pipe", "ignore"] });
  child.stdin.on("error", () => {}); // close follows
  child.on("close", (code, signal) => post({ ended: signal ?? "exit status " + code }));

  createInterface({ input: child.stdout }).on("line", (line) => post({ line }));
  port.on("message", (line) => child.stdin.write(line));
  port.on("close", () => child.kill("SIGKILL"));
`;

export class Ended extends Error {}

export class Binary {
  #port;
  #sent = new Int32Array(new SharedArrayBuffer(4));
  #received = 0;

  /**
   * The process ends with this one at the latest, because its stdin closes.
   * @param {string} path
   * @param {string[]} args
   */
  constructor(path, args) {
    const { MessageChannel, Worker } = process.getBuiltinModule("node:worker_threads"); // an app does not need it
    const { port1, port2: port } = new MessageChannel();
    this.path = path;
    this.#port = port1;

    // Without the options and the environment, the worker loads none of the test runner's hooks.
    const workerData = { path, args, env: { ...process.env }, port, sent: this.#sent };
    new Worker(WORKER, { eval: true, execArgv: [], env: {}, workerData, transferList: [port] }).unref();
  }

  /** @param {string} line */
  write(line) {
    this.#port.postMessage(`${line}\n`);
  }

  /** @returns {string} */
  read(timeoutMs = TIMEOUT_MS) {
    // The notification for the previous message may come late.
    while (Atomics.load(this.#sent, 0) === this.#received) {
      const outcome = Atomics.wait(this.#sent, 0, this.#received, timeoutMs);
      if (outcome === "timed-out") throw new Error(`${this.path} has not answered within ${timeoutMs / 1000}s`);
    }
    this.#received++;

    const { receiveMessageOnPort } = process.getBuiltinModule("node:worker_threads");
    const { line, ended, failure } = Object(receiveMessageOnPort(this.#port)).message;
    if (failure) throw new Error(`${NEEDS}, but cannot start ${this.path}: ${failure}; ${REMEDY}`);
    if (ended) throw new Ended(`${this.path} has ended unexpectedly with ${ended}`);
    return line;
  }

  kill() {
    this.#port.close();
  }
}

/** Returns the binary of the SDK's own npm package, or else the first one on the PATH. */
export function findBinary() {
  const own = import.meta.url ? [fileURLToPath(new URL("../../bin", import.meta.url))] : []; // CommonJS has no URL
  const directories = [...own, ...(process.env.PATH?.split(delimiter) ?? [])];
  const paths = directories.map((directory) => resolve(directory, "postrider"));

  const found = paths.find(isProgram);
  if (found) return found;

  const other = paths.find((path) => existsSync(path));
  const detail = other ? ` (${other} is not an executable file)` : "";
  throw new Error(`${NEEDS}, but cannot find it${detail}; ${REMEDY}`);
}

/** @param {string} path */
function isProgram(path) {
  try {
    accessSync(path, constants.X_OK);
    return statSync(path).isFile(); // a project has its copy of the SDK in a directory of that name
  } catch {
    return false;
  }
}
