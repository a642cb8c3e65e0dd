// A scripted model and a chat with one workflow for each turn, for every way to run an agent.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { ToolLoopAgent, generateText, stepCountIs, streamText } from "ai";
import { test } from "node:test";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, Failure, Sim } from "./postrider/index.js";

export const user = (content) => ({ role: "user", content });
export const PAY = { pay: { euros: 5 } };
export const payment = (more) => ({
  inputSchema: z.object({ euros: z.number() }),
  execute: ({ euros }) => `paid ${euros}`,
  ...more,
});

/**
 * A reply is a text, arguments by tool, a Response, or a function that gets the request's signal and returns a reply.
 * After the last one, the model says "done". Like some local models, it numbers the calls of each reply from 0.
 */
export function scripted(replies, requests = []) {
  async function fetch(_, { body, signal }) {
    requests.push(JSON.parse(body));
    const { stream } = requests.at(-1);
    const next = replies.shift() ?? "done";
    const reply = typeof next === "function" ? await next(signal) : next;
    if (reply instanceof Response) return reply;

    const call = ([name, args], index) => ({
      index,
      id: `c${index}`,
      function: { name, arguments: JSON.stringify(args) },
    });
    const message = typeof reply === "string" ? { content: reply } : { tool_calls: Object.entries(reply).map(call) };
    const choice = { [stream ? "delta" : "message"]: message, finish_reason: message.content ? "stop" : "tool_calls" };
    const answer = { choices: [choice], usage: { prompt_tokens: 10, completion_tokens: 3 } };
    return stream ? new Response(`data: ${JSON.stringify(answer)}\n\n`) : Response.json(answer);
  }
  return createOpenAICompatible({ name: "local", baseURL: "http://127.0.0.1", fetch })("m");
}

export const outage = (headers) => Response.json({}, { status: 503, headers });

/** Returns a function that starts a generation, and resolves to its result. */
function declare(way, app, settings, options) {
  if (way.startsWith("agent.")) {
    const agent = durable(app, new ToolLoopAgent(settings), options);
    return (call) => agent[way.slice("agent.".length)](call);
  }

  const { toolApproval, ...rest } = settings;
  const generate = durable(app, { generateText, streamText }[way], { tools: settings.tools, toolApproval, ...options });
  return async (call) => generate({ stopWhen: stepCountIs(9), ...rest, ...call });
}

/** Answers, unless the input "stop" comes first. It returns the new history, and the text or the Failure's code. */
async function answer(ctx, messages, generate) {
  const controller = new AbortController();
  const generation = (async () => {
    try {
      const result = await generate({ messages, abortSignal: controller.signal });
      return { text: await result.text, messages: [...messages, ...(await result.responseMessages)] };
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      return { code: error.code, messages: [...messages, ...(error.responseMessages ?? [])] };
    }
  })();

  await Promise.race([generation, ctx.receive("stop")]);
  controller.abort();
  return generation;
}

export class Chat {
  requests = [];
  #turns = 0;

  constructor(way, settings, replies, more = {}) {
    const { workflow = answer, concurrent = true, unattended = true, app, fakes, simOptions, ...options } = more;
    this.app = app ?? new App();
    const generate = declare(way, this.app, { model: scripted(replies, this.requests), ...settings }, options);
    this.app.workflow("turn", { concurrent, unattended }, (ctx, messages) => workflow(ctx, messages, generate));
    this.sim = new Sim(this.app, fakes, simOptions);
  }

  /** The name of the latest turn's run. */
  get run() {
    return `turn-${this.#turns}`;
  }

  get result() {
    return this.sim.status(this.run) === "done" ? this.sim.result(this.run) : undefined;
  }

  /** The results of tools in the latest request. */
  get toolResults() {
    return this.requests.at(-1).messages.flatMap(({ role, content }) => (role === "tool" ? content : []));
  }

  async turn(messages = [user("hello")]) {
    this.#turns++;
    await this.sim.send("turn", this.run, "start", messages);
    return this.result;
  }

  async stop() {
    await this.sim.send("turn", this.run, "stop");
    return this.result;
  }
}

const WAYS = ["agent.generate", "agent.stream", "generateText", "streamText"];

/** Runs a test for each way. Its body gets a function that makes a Chat. */
export function testAll(name, body, ways = WAYS) {
  for (const way of ways) test(`${name} (${way})`, (t) => body((...args) => new Chat(way, ...args), t));
}

export const partsOf = (messages, type) => messages.flatMap(({ content }) => content).filter((p) => p.type === type);

/** Returns the history with a decision for each request of its last reply. */
export function decided({ messages }, approved = true) {
  const requests = partsOf([messages.findLast(({ role }) => role === "assistant")], "tool-approval-request");
  const content = requests
    .filter(({ isAutomatic }) => !isAutomatic)
    .map(({ approvalId }) => ({ type: "tool-approval-response", approvalId, approved }));
  return structuredClone([...messages, { role: "tool", content }]);
}
