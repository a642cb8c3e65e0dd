// A workflow whose arguments depend on the version of its code. It makes each kind of operation twice.

import { readFileSync } from "node:fs";
import { App } from "../../../sdk/javascript/index.js";

const app = new App();
const SECRET = `secret-${readFileSync("version", "utf8").trim()}`;

const charge = app.tool("charge", (/** @type {object} */ order) => void order);
const quote = (/** @type {object} */ order) => void order;

app.workflow("peer", async () => {});

app.workflow("flow", async (ctx, kind) => {
  for (const [index, card] of ["same", SECRET].entries()) {
    const order = { cents: 1200, card };
    if (kind === "call") await ctx.call(charge, order);
    if (kind === "run") await ctx.run(quote, order);
    if (kind === "ask") await ctx.ask("peer", `asked ${index}`, "start", order, { timeout: "1h" });
    if (kind === "send") ctx.send("peer", `sent-${index}`, "start", order);
    if (kind === "publish") ctx.publish("orders", order);
    if (kind === "text") ctx.publish("orders", "x".repeat(5000) + card);
  }
  await ctx.receive("go");
});

app.main(import.meta);
