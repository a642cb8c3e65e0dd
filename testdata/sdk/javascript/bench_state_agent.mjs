// The baseline for bench_state.mjs, which only parses and prints the state.

import { createInterface } from "node:readline";

createInterface({ input: process.stdin }).on("line", (line) => {
  const { id, state, input } = JSON.parse(line);
  process.stdout.write(`${JSON.stringify({ id, state: state ?? input.data })}\n`);
});
