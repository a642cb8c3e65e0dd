// The counter of bench.mjs, without the SDK.

import { createInterface } from "node:readline";

createInterface({ input: process.stdin }).on("line", (line) => {
  const { id, state, input } = JSON.parse(line);
  const count = (state?.count ?? 0) + 1;
  const event = { type: "counted", data: { count, celsius: input.data.celsius } };
  process.stdout.write(`${JSON.stringify({ id, state: { count }, events: [event] })}\n`);
});
