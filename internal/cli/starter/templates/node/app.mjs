// A small shop. The directory postrider is a copy of the SDK; update it with: postrider sdk DIR

import { App, Failure } from "./postrider/index.js";

export const app = new App();

// A tool acts on the world, at most once for each call.
const charge = app.tool("charge", (/** @type {number} */ cents) => {
  if (cents > 10_000) throw new Failure("card declined");
  return `charged ${cents}`;
});

const refund = app.tool("refund", (/** @type {number} */ cents) => `refunded ${cents}`);

// A workflow continues where it was after a crash.
app.workflow("order", { example: 1250 }, async (ctx, cents) => {
  if (!Number.isInteger(cents)) throw new Failure("an order needs a number of cents");
  const receipt = await ctx.call(charge, cents);
  ctx.undo(refund, cents); // performed if the workflow fails from here on
  await ctx.receive("delivered", { timeout: "3d" });
  ctx.send("sales", "total", "sold", cents);
  return receipt;
});

// An agent lives forever. Its state is stored after each input.
app.agent("sales", { state: { cents: 0 } }).on("sold", (state, ctx, cents) => {
  state.cents += cents;
});

app.main(import.meta);
