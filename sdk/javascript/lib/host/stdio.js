// Keeps the protocol's lines apart from the application's own input and output.

import fs from "node:fs";
import { Socket } from "node:net";
import { isMainThread } from "node:worker_threads";

const { O_APPEND, O_NONBLOCK, O_RDONLY, O_WRONLY } = fs.constants;

const NEWLINE = 10;
const SPACE = 32;
const CHUNK_BYTES = 64 << 10;

/** The buffer for incomplete lines is reused up to this size. */
const MAX_SPARE_BYTES = 4 << 20;

/** @type {((text: string | Buffer[], done?: () => void) => void) | undefined} */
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

  // A process can outlive a node that was killed. Its writes then fail, but its tools must finish.
  for (const stream of [socket ?? stdout, stderr]) stream.on("error", () => {});

  writer = (text, done) => {
    if (!socket) return void write(typeof text === "string" ? text : Buffer.concat(text), done);
    if (typeof text === "string") return void socket.write(text, done);

    socket.cork();
    text.forEach((part, i) => socket.write(part, i === text.length - 1 ? done : undefined));
    socket.uncork();
  };
  return writer;
}

/**
 * Calls a function for each line from the node, and another at the end.
 * @param {(line: Buffer) => void} onLine The bytes are valid only until it returns.
 * @param {() => void} onEnd
 */
export function readLines(onLine, onEnd) {
  const fd = move(0, O_RDONLY | O_NONBLOCK, "/dev/null", O_RDONLY);
  const onData = splitLines(onLine);

  const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES);
  const onread = { buffer, callback: (/** @type {number} */ length) => (onData(buffer.subarray(0, length)), true) };
  const options = { fd, readable: true, writable: false, onread };
  const input = fd === undefined ? process.stdin.on("data", onData) : new Socket(options).resume();
  input.on("end", () => {
    onData(Buffer.of(NEWLINE));
    onEnd();
  });
}

/**
 * Returns a function that takes the chunks of a stream. It skips blank lines.
 * @param {(line: Buffer) => void} onLine
 * @returns {(chunk: Buffer) => void}
 */
export function splitLines(onLine) {
  let pending = Buffer.alloc(0);
  let used = 0;

  /** @param {Buffer} bytes */
  function append(bytes) {
    if (used + bytes.length > pending.length) pending = Buffer.concat([pending], 2 * used + bytes.length);
    used += bytes.copy(pending, used);
    return pending.subarray(0, used);
  }

  return (chunk) => {
    let start = 0;
    for (let end; (end = chunk.indexOf(NEWLINE, start)) >= 0; start = end + 1) {
      const line = used > 0 ? append(chunk.subarray(start, end)) : chunk.subarray(start, end);
      used = 0;
      if (pending.length > MAX_SPARE_BYTES) pending = Buffer.alloc(0);
      if (line.some((byte) => byte > SPACE)) onLine(line);
    }
    if (start < chunk.length) append(chunk.subarray(start));
  };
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
