// The app of BenchmarkFrameworkHeap. On SIGUSR2, a process reports its heap in the file heap-PID.

import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import { ToolLoopAgent } from "ai";
import { randomBytes } from "node:crypto";
import { renameSync, writeFileSync } from "node:fs";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, Files } from "./postrider/index.js";

// The compilers fill the heap for thousands of runs, up to a limit, which would hide a small leak.
setFlagsFromString("--no-opt --no-maglev --no-sparkplug --no-flush-bytecode --no-lazy-feedback-allocation");
setFlagsFromString("--expose-gc");
const gc = runInNewContext("gc");

process.on("SIGUSR2", async () => {
  performance.clearResourceTimings(); // Node.js keeps those of the first 250 requests
  for (let i = 0; i < 4; i++) await gc({ type: "major", execution: "async" }); // finalizers run in between
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  writeFileSync(`heap-${process.pid}.tmp`, String(heapUsed + arrayBuffers));
  renameSync(`heap-${process.pid}.tmp`, `heap-${process.pid}`);
});

const discard = { export: (_, done) => done({ code: 0 }), shutdown: async () => {} };
new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(discard)] }).register();

const [concurrent, streamed] = [process.env.CONCURRENT === "true", process.env.STREAMED === "true"];
const tool = (execute) => ({ inputSchema: z.object({}), execute });
const original = new ToolLoopAgent({
  model: createOpenAICompatible({ name: "local", baseURL: process.env.MODEL_URL })("test"),
  tools: {
    pay: tool(() => "paid"),
    refund: tool(() => "refunded"),
    order: tool(() => "ordered"),
    scan: tool(() => ({ type: "file", mediaType: "image/png", data: randomBytes(20_000) })),
  },
  toolApproval: { order: "user-approval" },
});

const app = new App();
const agent = durable(app, original, {
  approve: ["refund"],
  userApprovals: true,
  files: new Files("files"),
  tracing: true,
  onStream: () => {},
  modelConcurrency: concurrent ? 4 : undefined,
});

async function ask(messages, abortSignal) {
  const result = await agent[streamed ? "stream" : "generate"]({ messages, abortSignal });
  const request = (await result.content).find(({ type }) => type === "tool-approval-request");
  if (!request) return result.text;

  const content = [{ type: "tool-approval-response", approvalId: request.approvalId, approved: true }];
  return ask([...messages, ...(await result.responseMessages), { role: "tool", content }], abortSignal);
}

app.workflow("chat", { concurrent }, async (ctx, content) => {
  const controller = new AbortController();
  const answer = ask([{ role: "user", content }], controller.signal);
  await Promise.race([answer, ctx.receive("stop")]);
  controller.abort();
  return answer.catch((error) => (error.code === "AbortError" ? "stopped" : Promise.reject(error)));
});
app.main(import.meta);
