// The same app as in ../python. Its journals are recorded, so it must never change.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { ToolLoopAgent, generateText, stepCountIs, tool } from "ai";
import { Buffer } from "node:buffer";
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

const app = new App({ strict: true });
const baseURL = String(process.env.MODEL_URL);
const model = createOpenAICompatible({ name: "local", baseURL, apiKey: "secret-key" })("test");
const pay = tool({ inputSchema, execute: ({ order }) => perform("pay", order) });

// The model gets "audit ok" only if the recorded result is a Buffer again.
const audit = tool({
  inputSchema,
  execute() {
    appendFileSync("log", `${currentCall().run} audit\n`);
    return { report: Buffer.from("audit ok") };
  },
  toModelOutput: ({ output }) => ({ type: "text", value: output.report.toString("utf8") }),
});
const tools = { look: sessionTool("look"), pay, refund: sessionTool("refund"), audit };

/** @param {{ run: string, index: number }} chunk */
function onStream({ run, index }) {
  if (index === 0) appendFileSync("log", `${run} stream\n`);
}

const options = { approve: ["refund"], readOnly: ["look"], approvalTimeout: "1000h", onStream };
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

app.workflow("streaming", { concurrent: true }, async (ctx, prompt) => {
  const session = { orders: [] };
  return [await (await agent.stream({ prompt, options: session })).text, session.orders];
});

const transfer = tool({ inputSchema, execute: ({ order }) => perform("transfer", order) });
const teller = new ToolLoopAgent({ model, tools: { transfer }, toolApproval: { transfer: "user-approval" } });
const confirming = durable(app, teller, { userApprovals: true, approvalTimeout: "500000h" });

app.workflow("chat", async (ctx, prompt) => {
  /** @type {import("ai").ModelMessage[]} */
  const messages = [{ role: "user", content: prompt }];
  for (;;) {
    const result = await confirming.generate({ messages });
    const requests = result.content.filter((part) => part.type === "tool-approval-request");
    if (requests.length === 0) return result.text;

    const approved = await ctx.receive("decision", z.boolean());
    messages.push(...result.responseMessages, {
      role: "tool",
      content: requests.map(({ approvalId }) => ({ type: "tool-approval-response", approvalId, approved })),
    });
  }
});

app.main(import.meta);
