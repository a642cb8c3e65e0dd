// Vercel's own providers, against a mock of their protocols.

import { createAnthropic } from "@ai-sdk/anthropic";
import { createGoogleGenerativeAI } from "@ai-sdk/google";
import { createOpenAI } from "@ai-sdk/openai";
import { ToolLoopAgent } from "ai";
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, Failure, Sim } from "./postrider/index.js";
import { ANSWER, cases, delays } from "./provider_cases.mjs";
import { USAGE } from "./provider_protocols.mjs";
import { serve } from "./provider_server.mjs";

globalThis.AI_SDK_LOG_WARNINGS = false;
const server = await serve();
after(server.close);

const connection = { baseURL: server.url, apiKey: "secret" };
const MODELS = {
  chat: createOpenAI(connection).chat("gpt-5"),
  responses: createOpenAI(connection).responses("gpt-5"),
  anthropic: createAnthropic(connection)("claude-sonnet-4-5"),
  google: createGoogleGenerativeAI(connection)("gemini-3-pro-preview"),
};
const pay = { inputSchema: z.object({ euros: z.number().default(0) }), execute: ({ euros }) => assert.equal(euros, 5) };

async function start(t, protocol, streamed, replies) {
  const app = new App();
  const agent = durable(app, new ToolLoopAgent({ model: MODELS[protocol], tools: { pay } }));
  app.workflow("support", async () => {
    try {
      const result = await (streamed ? agent.stream({ prompt: "hello" }) : agent.generate({ prompt: "hello" }));
      const { inputTokens, outputTokens } = await result.totalUsage;
      return { result: await result.text, tokens: [inputTokens ?? 0, outputTokens ?? 0] };
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      return { code: error.code, reserved: Object.keys(error.data ?? {}).filter((key) => key.includes("/")) };
    }
  });

  const stderr = t.mock.method(process.stderr, "write", () => true);
  server.script(replies);
  const sim = new Sim(app);
  await sim.send("support", "r", "start");
  return { sim, log: () => stderr.mock.calls.map((call) => call.arguments[0]).join("") };
}

for (const protocol of Object.keys(MODELS)) {
  for (const streamed of [false, true]) {
    const mode = `${protocol}${streamed ? ", streamed" : ""}`;

    for (const [name, want] of Object.entries(cases(protocol, streamed))) {
      test(`${mode}: ${name}`, async (t) => {
        const { sim, log } = await start(t, protocol, streamed, want.replies);
        await sim.advance("6h");

        const [got, calls] = [sim.result("r"), want.calls ?? []];
        assert.deepEqual([got.result, got.code, sim.calls], [want.result, want.code, calls]);
        assert.ok(log().includes(want.logged ?? ""), log());
        if (want.whole) return;

        assert.equal(server.requests(), want.replies.length);
        if (want.code) assert.deepEqual(got.reserved, []);
        else assert.deepEqual(got.tokens, [USAGE.input * (calls.length + 1), USAGE.output * (calls.length + 1)]);
      });
    }

    for (const [name, [reply, seconds]] of Object.entries(delays(protocol))) {
      test(`${mode}: Retry-After, ${name}`, async (t) => {
        const { sim } = await start(t, protocol, streamed, [reply, ANSWER]);
        await sim.advance(`${seconds - (reply.retryIn ? 60 : 0.1)}s`); // a date is on the real clock
        assert.equal(server.requests(), 1);

        await sim.advance(`${reply.retryIn ? 62 : 2}s`);
        assert.equal(sim.result("r").result, ANSWER.text);
      });
    }

    test(`${mode}: every retry waits for its own Retry-After`, async (t) => {
      const [reply, seconds] = delays(protocol).seconds;
      const { sim } = await start(t, protocol, streamed, [reply, reply, reply, ANSWER]);
      await sim.advance(`${3 * seconds - 0.1}s`);
      assert.equal(server.requests(), 3);

      await sim.advance("15s");
      assert.equal(sim.result("r").result, ANSWER.text);
    });
  }
}
