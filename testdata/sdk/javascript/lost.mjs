// The twin of ../python/lost.py.

import { appendFileSync } from "node:fs";
import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App } from "../../../sdk/javascript/index.js";

const app = new App();

const charge = app.tool("charge", { result: z.string() }, () => {
  appendFileSync("log", "charge\n");
  throw new Error("read timed out");
});

const refund = app.tool("refund", () => appendFileSync("log", "refund\n"));

app.workflow("order", async (ctx) => {
  const receipt = await ctx.call(charge);
  ctx.undo(refund);
  await ctx.receive("delivered");
  return receipt;
});

app.main(import.meta);
