// Each run is one order. It asks the agent billing on the node hq for a charge, and ends with the receipt.

import { App, Failure } from "./postrider/index.js";

export const app = new App();

app.workflow("order", async (ctx, order) => {
  const { customer, cents } = order ?? {};
  if (typeof customer !== "string" || customer === "" || !Number.isSafeInteger(cents) || cents <= 0) {
    throw new Failure("an order needs a customer and a positive number of cents");
  }

  // The question is committed with the journal. The node repeats it until hq confirms it, and hq counts it once.
  const receipt = await ctx.ask("billing@hq", customer, "charge", { order: ctx.runName, cents });
  ctx.emit("order.paid", { receipt });
  return { receipt };
});

app.main(import.meta);
