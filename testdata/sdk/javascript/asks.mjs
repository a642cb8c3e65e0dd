// A workflow and a handler that share a node with their twins in Python and Go, and pass an errand to each other.

import { appendFileSync } from "node:fs";
import { App, Failure, Uncertain } from "../../../sdk/javascript/index.js";

const app = new App();

const act = app.tool("javascript-act", (/** @type {string} */ name) => {
  appendFileSync("log", `javascript ${name}\n`);
  if (name === "lose") throw new Error("connection reset");
});

app.agent("javascript-desk", { state: {} }).on("start", (state, ctx, { end }) => {
  if (end === "fail") throw new Failure("declined", { code: "no_funds" });
  return ["javascript-desk"];
});

app.workflow("javascript", { unattended: true }, async (ctx, { via, end }) => {
  await ctx.call(act, "open");
  ctx.undo(act, "close");

  if (via.length > 0) {
    try {
      return ["javascript", ...(await ctx.ask(via[0], `${ctx.runName}-child`, "start", { via: via.slice(1), end }))];
    } catch (error) {
      if (error instanceof Uncertain) ctx.status("uncertain");
      if (error instanceof Failure) ctx.status(`${error.message} ${error.code}`);
      throw error;
    }
  }

  if (end === "fail") throw new Failure("declined", { code: "no_funds" });
  if (end === "lose") await ctx.call(act, "lose");
  if (end === "wait") await ctx.receive("never");
  return ["javascript"];
});

app.main(import.meta);
