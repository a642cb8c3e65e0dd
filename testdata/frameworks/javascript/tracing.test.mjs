import { OpenTelemetry } from "@ai-sdk/otel";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { registerTelemetry } from "ai";
import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { Chat, PAY, outage, payment, testAll } from "./chat.mjs";
import { Failure } from "./postrider/index.js";
import { warned } from "./postrider/lib/base/warnings.js";

let spans, onEnd;
const processor = { onStart() {}, onEnd: (span) => onEnd(span), forceFlush: async () => {}, shutdown: async () => {} };
const provider = new NodeTracerProvider({ spanProcessors: [processor] });

beforeEach(() => {
  [spans, onEnd] = [[], (span) => spans.push(span)];
  warned.clear();
  trace.disable();
  trace.setGlobalTracerProvider(provider);
  delete globalThis.AI_SDK_TELEMETRY_INTEGRATIONS;
});

const names = () => spans.map(({ name }) => name);

testAll("each attempt and each call is one span in the run's trace", async (chatOf) => {
  registerTelemetry(new OpenTelemetry());
  for (const concurrent of [false, true]) {
    spans = [];
    const tools = { pay: payment(), fail: payment({ execute: () => Promise.reject(new Failure("no")) }) };
    const chat = chatOf({ tools }, [outage(), { ...PAY, fail: PAY.pay }], {
      tracing: true,
      concurrent,
      approve: ["pay"],
    });
    await chat.turn();
    await chat.sim.advance("61s");
    await chat.sim.deploy(chat.app, { force: false });
    await chat.sim.approve("pay");
    assert.deepEqual(names(), ["workflow turn", "chat m", "chat m", "execute_tool fail", "execute_tool pay", "chat m"]);

    const [root, failed, chatSpan, fail, pay] = spans;
    const { traceId, spanId } = root.spanContext();
    for (const { parentSpanContext: p } of spans.slice(1)) assert.deepEqual([p.traceId, p.spanId], [traceId, spanId]);
    assert.deepEqual([failed.attributes["error.type"], fail.status.code], ["model_unavailable", 2]);
    assert.deepEqual([pay.duration, pay.attributes["gen_ai.tool.call.result"]], [[60, 0], "paid 5"]);

    const { attributes } = chatSpan;
    assert.deepEqual([attributes["gen_ai.usage.input_tokens"], attributes["gen_ai.usage.output_tokens"]], [10, 3]);
    assert.match(attributes["gen_ai.input.messages"], /hello/);
    assert.match(attributes["gen_ai.output.messages"], /euros/);
    assert.match(spans.at(-1).attributes["gen_ai.output.messages"], /done/);
  }
});

test("a step that is taken twice before a long wait makes its spans once", async () => {
  const tools = { pay: payment(), a: payment(), b: payment() };
  const replies = [{ ...PAY, a: PAY.pay, b: PAY.pay }];
  await new Chat("agent.generate", { tools }, replies, { tracing: true, approve: ["pay"] }).turn();
  assert.deepEqual(names(), ["workflow turn", "chat m", "execute_tool a", "execute_tool b"]);
});

test("the library's settings choose the tracer, and keep content out", async () => {
  trace.disable();
  const integrations = new OpenTelemetry({ tracer: provider.getTracer("own") });
  const telemetry = { integrations, recordInputs: false, recordOutputs: false };
  await new Chat("agent.generate", { tools: { pay: payment() }, telemetry }, [PAY], { tracing: true }).turn();
  assert.equal(spans.length, 4);
  assert.doesNotMatch(JSON.stringify(spans.map(({ attributes }) => attributes)), /hello|euros|paid|done/);

  await new Chat("agent.generate", { telemetry: { integrations, isEnabled: false } }, [], { tracing: true }).turn();
  assert.equal(spans.length, 4);
});

test("half a setup makes no span, and warns once", async (t) => {
  const write = t.mock.method(process.stderr, "write", () => true);
  const warnings = async (options) => {
    write.mock.resetCalls();
    const chat = new Chat("agent.generate", { tools: { pay: payment() } }, [PAY], options);
    for (let i = 0; i < 2; i++) assert.equal((await chat.turn()).text, "done");
    return write.mock.calls.map((call) => call.arguments[0]).join("");
  };

  registerTelemetry(new OpenTelemetry());
  assert.match(await warnings({}), /^warning: .*only if durable gets tracing: true\n$/);

  delete globalThis.AI_SDK_TELEMETRY_INTEGRATIONS;
  trace.disable();
  assert.match(await warnings({ tracing: true }), /^warning: .*no tracer provider\n$/);
  assert.deepEqual(spans, []);
});

test("an exporter may start timers and fail", async () => {
  onEnd = () => {
    new Promise((resolve) => setTimeout(resolve));
    throw new Error("down");
  };
  const chat = new Chat("agent.generate", { tools: { pay: payment() } }, [PAY], { tracing: true });
  assert.deepEqual([(await chat.turn()).text, chat.sim.events.length], ["done", 1]);
});
