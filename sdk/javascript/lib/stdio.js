// Keeps the protocol's lines apart from the application's own input and output.

import fs from "node:fs";
import { Socket } from "node:net";
import { isMainThread } from "node:worker_threads";

const { O_APPEND, O_NONBLOCK, O_RDONLY, O_WRONLY } = fs.constants;

/** @type {((text: string, done?: () => void) => void) | undefined} */
let writer;

// An app may print before it calls main. The node sets this variable for every app.
if (process.env.POSTRIDER_HOSTED && !process.env.NODE_TEST_CONTEXT && isMainThread && isPipe(0) && isPipe(1))
  takeOutput();

/** Sends all other output to stderr, and returns the function that writes to the node. */
export function takeOutput() {
  if (writer) return writer;

  const { stdout, stderr } = process;
  const write = stdout.write.bind(stdout);
  stdout.write = (/** @type {any[]} */ ...args) => {
    Reflect.apply(stderr.write, stderr, args);
    return true; // stdout would never report that it has drained
  };

  const fd = move(1, O_WRONLY, "/dev/fd/2", O_WRONLY | O_APPEND);
  const socket = fd === undefined ? undefined : new Socket({ fd, readable: false, writable: true });
  writer = socket ? (text, done) => socket.write(text, done) : write;
  return writer;
}

/**
 * Calls a function for each line from the node, and another at the end.
 * @param {(line: string) => void} onLine
 * @param {() => void} onEnd
 */
export function readLines(onLine, onEnd) {
  const fd = move(0, O_RDONLY | O_NONBLOCK, "/dev/null", O_RDONLY);
  const input = fd === undefined ? process.stdin : new Socket({ fd, readable: true, writable: false });

  // node:readline would also end a line at U+2028 in some versions.
  let rest = "";
  input.setEncoding("utf8");
  input.on("data", (/** @type {string} */ chunk) => {
    const lines = chunk.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) if (line.trim()) onLine(line);
  });
  input.on("end", () => {
    if (rest.trim()) onLine(rest);
    onEnd();
  });
}

/**
 * Moves a pipe to a new descriptor, and opens a file in its place, for child processes and for loggers that write to the
 * descriptor. Node.js has no dup2, but a new file gets the lowest free number. It returns undefined if that is not possible.
 * @param {number} fd
 * @param {number} flags
 * @param {string} replacement
 * @param {number} replacementFlags
 */
function move(fd, flags, replacement, replacementFlags) {
  if (!isPipe(fd)) return undefined;

  let moved;
  try {
    fs.closeSync(fs.openSync(replacement, replacementFlags));
    moved = fs.openSync(`/dev/fd/${fd}`, flags);
  } catch {
    return undefined;
  }

  fs.closeSync(fd);
  if (fs.openSync(replacement, replacementFlags) !== fd)
    throw new Error(`another thread has taken the descriptor ${fd}`);
  return moved;
}

/** @param {number} fd */
function isPipe(fd) {
  return fs.fstatSync(fd).isFIFO();
}
