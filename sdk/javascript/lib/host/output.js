// Collects what a function of ctx.run or a batched step prints, so that the node can log each line with its run.

import { StringDecoder } from "node:string_decoder";
import { replace } from "../base/guard.js";
import { currentScope } from "../base/scope.js";

const MAX_LINE = 4096; // the node logs no more

/**
 * Diverts the writes of each scope that has an output. takeOutput has already sent stdout to stderr.
 * @param {() => Lines | undefined} ofStep Returns the output for all other writes, if there is one.
 */
export function divertOutput(ofStep) {
  replace(process.stderr, "write", (write, self, args) => {
    const output = currentScope()?.output ?? ofStep();
    if (!output || output.ended) return write.apply(self, args);

    output.write(Buffer.from(args[0], typeof args[1] === "string" ? /** @type {BufferEncoding} */ (args[1]) : "utf8"));
    if (typeof args.at(-1) === "function") queueMicrotask(args.at(-1));
    return true;
  });
}

export class Lines {
  ended = false;
  #decoder = new StringDecoder();
  #partial = "";
  #send;

  /** @param {(line: string) => void} send */
  constructor(send) {
    this.#send = send;
  }

  /** @param {Uint8Array} bytes */
  write(bytes) {
    const lines = (this.#partial + this.#decoder.write(bytes)).split("\n");
    this.#partial = lines[lines.length - 1].length < MAX_LINE ? String(lines.pop()) : "";
    for (const line of lines) {
      for (let i = 0; i < line.length; i += MAX_LINE) this.#send(line.slice(i, i + MAX_LINE));
    }
  }

  end() {
    this.write(Buffer.from("\n"));
    this.ended = true;
  }
}
