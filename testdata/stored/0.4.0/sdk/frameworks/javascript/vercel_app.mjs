// The same app as in ../python. Its journals are recorded, so it must never change.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { ToolLoopAgent, generateText, stepCountIs, tool } from "ai";
import { appendFileSync } from "node:fs";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, currentCall } from "./postrider/index.js";

const inputSchema = z.object({ order: z.string() });

/** @type {z.ZodType<{ orders: string[] }>} With z.object, the library would give each call a copy. */
const Session = z.any();

/**
 * @param {string} name
 * @param {string} order
 */
function perform(name, order) {
  appendFileSync("log", `${currentCall().run} ${name} ${order}\n`);
  if (order === "lost") throw new Error("the bank has not answered");
  return `${name} ${order} ok`;
}

/** @param {string} name */
function sessionTool(name) {
  return tool({
    inputSchema,
    contextSchema: Session,
    execute({ order }, { context }) {
      context.orders.push(order);
      return perform(name, order);
    },
  });
}

const app = new App();
const baseURL = String(process.env.MODEL_URL);
const model = createOpenAICompatible({ name: "local", baseURL, apiKey: "secret-key" })("test");
const pay = tool({ inputSchema, execute: ({ order }) => perform("pay", order) });
const tools = { look: sessionTool("look"), pay, refund: sessionTool("refund") };

const options = { approve: ["refund"], approvalTimeout: "1000h" };
const original = new ToolLoopAgent({
  model,
  tools,
  toolsContext: { look: { orders: [] }, refund: { orders: [] } },
  callOptionsSchema: Session,
  prepareCall: (call) => ({ ...call, toolsContext: { look: call.options, refund: call.options } }),
});
const agent = durable(app, original, options);
const generate = durable(app, generateText, { ...options, tools });

app.workflow("support", async (ctx, prompt) => {
  const session = { orders: [] };
  return [(await agent.generate({ prompt, options: session })).text, session.orders];
});

app.workflow("unattended", { unattended: true }, async (ctx, prompt) => {
  const session = { orders: [] };
  const toolsContext = { look: session, refund: session };
  return [(await generate({ model, prompt, tools, toolsContext, stopWhen: stepCountIs(20) })).text, session.orders];
});

app.main(import.meta);
