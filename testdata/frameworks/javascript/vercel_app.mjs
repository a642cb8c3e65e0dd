// The same app as in ../python, and a lamp. The tools log their calls in the working directory.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { ToolLoopAgent, tool } from "ai";
import { appendFileSync } from "node:fs";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, currentCall } from "./postrider/index.js";

/** @type {((value: unknown) => void)[]} */
const pair = [];

/** @param {string} name */
function bankTool(name) {
  return tool({
    inputSchema: z.object({ order: z.string() }),
    async execute({ order }) {
      if (order.startsWith("pair")) await new Promise((go) => pair.push(go) === 2 && pair.forEach((go) => go(null)));
      appendFileSync("log", `${currentCall().run} ${name} ${order}\n`);
      if (order === "lost") throw new Error("the bank has not answered");
      if (order === "slow") await new Promise(() => {});
      return `${name} ${order} ok`;
    },
  });
}

const app = new App();
const provider = createOpenAICompatible({
  name: "local",
  baseURL: String(process.env.MODEL_URL),
  apiKey: "secret-key",
});
const tools = { look: bankTool("look"), pay: bankTool("pay"), refund: bankTool("refund") };
const agent = durable(app, new ToolLoopAgent({ model: provider("test"), tools }), { approve: ["refund"] });

app.workflow("support", async (ctx, prompt) => (await agent.generate({ prompt })).text);
app.workflow("unattended", { unattended: true }, async (ctx, prompt) => (await agent.generate({ prompt })).text);
app.workflow("concurrent", { concurrent: true }, async (ctx, prompt) => (await agent.generate({ prompt })).text);
app.agent("lamp", { state: { lit: false } }).on("press", (state) => void (state.lit = true));
app.main(import.meta);
