// An app for the SDK of 0.4.0. The file ledger has what the bank saw, and a charge of 3 cents hangs.

import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { App } from "../../../sdk/javascript/index.js";

const app = new App();

const charge = app.tool("charge", async (/** @type {number} */ cents) => {
  appendFileSync("ledger", `charge ${cents}\n`);
  if (cents === 3) await setTimeout(3_600_000);
  return cents;
});

const refund = app.tool("refund", (/** @type {number} */ cents) => appendFileSync("ledger", `refund ${cents}\n`));

app.workflow("order", async (ctx, cents) => {
  const receipt = await ctx.call(charge, cents);
  ctx.undo(refund, cents);
  await ctx.receive("delivered", { timeout: "1d" });
  await ctx.sleep("1s");
  return receipt;
});

app.main();
