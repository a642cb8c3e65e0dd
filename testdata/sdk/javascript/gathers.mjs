// Gathers whose other branches continue after a failure, without their approvals.

import { appendFileSync } from "node:fs";
import { App, Failure } from "../../../sdk/javascript/index.js";

const app = new App();

const ship = app.tool("ship", (/** @type {string} */ order) => appendFileSync("log", `ship ${order}\n`));

/** @param {unknown} value */
const validate = (value) => (Number.isInteger(value) ? { value } : { issues: [{ message: "is not an integer" }] });
app.agent("stock").on("reserve", { "~standard": { validate } }, (state, ctx, count) => count);

app.workflow("orders", async (ctx) => {
  const reserve = async () => ctx.ask("stock", "stock", "reserve", await ctx.receive("count"));

  async function shipTheRest() {
    await ctx.receive("packed");
    await ctx.call(ship, "the rest");
  }

  async function first() {
    try {
      await ctx.gather(ctx.call(ship, "first"), shipTheRest(), reserve(), { failFast: false });
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
    }
  }

  await ctx.gather(first(), ctx.call(ship, "second"));
  return "recovered";
});

app.workflow("delivery", async (ctx) => {
  try {
    await ctx.call(ship, "parcel");
  } finally {
    await ctx.receive("packed");
    await ctx.call(ship, "the rest");
  }
});

app.workflow("receipt", async () => {});

app.workflow("purchase", async (ctx) => {
  async function pay() {
    throw new Failure(String(await ctx.receive("declined")));
  }

  async function confirm() {
    await ctx.receive("confirm");
    await ctx.ask("receipt", "receipt", "start");
  }

  try {
    await ctx.gather(ctx.ask("delivery", "child", "start"), pay(), confirm(), { failFast: false });
  } catch (error) {
    if (error instanceof Failure) return error.message;
    throw error;
  }
  return "shipped";
});

app.main(import.meta);
