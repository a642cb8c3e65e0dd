// The twin of ../python/approval_app.py.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { ToolLoopAgent, tool } from "ai";
import { appendFileSync } from "node:fs";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, currentCall } from "./postrider/index.js";

const refund = tool({
  inputSchema: z.object({ order: z.string() }),
  needsApproval: true,
  execute({ order }) {
    appendFileSync("log", `${currentCall().run} refund ${order}\n`);
    return `refund ${order} ok`;
  },
});

const app = new App();
const model = createOpenAICompatible({ name: "local", baseURL: String(process.env.MODEL_URL) })("test");
const agent = durable(app, new ToolLoopAgent({ model, tools: { refund } }), { userApprovals: true });

app.workflow("ask", async (ctx, prompt) => {
  const { responseMessages } = await agent.generate({ prompt });
  return JSON.parse(JSON.stringify([{ role: "user", content: prompt }, ...responseMessages]));
});

app.workflow("approve", async (ctx, /** @type {any[]} */ messages) => {
  const { approvalId } = messages.at(-1).content.at(-1);
  const content = [{ type: "tool-approval-response", approvalId, approved: true }];
  return (await agent.generate({ messages: [...messages, { role: "tool", content }] })).text;
});

app.main(import.meta);
