import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import { Output, ToolLoopAgent, smoothStream, stepCountIs, streamText } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, Failure, Sim } from "./postrider/index.js";

const delta = (fields) => ({ choices: [{ delta: fields }] });
const text = (content) => delta({ content });
const finish = (reason) => ({ choices: [{ finish_reason: reason }] });
const call = (name, index = 0) => delta({ tool_calls: [{ index, id: name, function: { name, arguments: "{}" } }] });
const tool = (execute) => ({ inputSchema: z.object({}), execute });

const ANSWER = [delta({ reasoning: "hm" }), text("all "), text("done"), finish("stop")];
const calling = (...names) => [text("wait "), ...names.map(call), finish("tool_calls")];
const REFUSAL = [text("so"), { error: { message: "private", code: "context_length_exceeded" } }];

/** A reply is a list of events. A function among them is awaited, and can break the connection. */
function scripted(replies) {
  async function* body(events) {
    for (const event of events) {
      if (typeof event === "function") await event();
      else yield Buffer.from(`data: ${JSON.stringify(event)}\n\n`);
    }
  }
  const fetch = async () => new Response(ReadableStream.from(body(replies.shift())), { headers: { via: "private" } });
  return createOpenAICompatible({ name: "local", baseURL: "http://127.0.0.1", fetch, supportsStructuredOutputs: true })(
    "m",
  );
}

/** A model that gives the library these parts. */
function modelOf(parts, unified = "stop") {
  const end = { type: "finish", finishReason: { unified }, usage: { inputTokens: {}, outputTokens: {} } };
  return new MockLanguageModelV4({ doStream: async () => ({ stream: ReadableStream.from([...parts, end]) }) });
}

async function collect(stream, each = () => {}) {
  const items = [];
  for await (const item of stream) {
    items.push(item);
    await each(item);
  }
  return items;
}

const refuseEnd = ({ type }) => assert.doesNotMatch(type, /error|^finish$/);
const READERS = {
  text: (result) => result.text,
  output: (result) => result.output,
  responseMessages: (result) => result.responseMessages,
  consumeStream: (result) => result.consumeStream(),
  textStream: (result) => collect(result.textStream),
  fullStream: (result) => collect(result.fullStream, refuseEnd),
  partialOutputStream: (result) => collect(result.partialOutputStream),
  toUIMessageStream: (result) => collect(result.toUIMessageStream(), refuseEnd),
  toTextStreamResponse: (result) => result.toTextStreamResponse().text(),
};

const eventsOf = (sim) => sim.events.map(({ type }) => type.replace("workflow.", ""));
const caught = (read) => (result) => read(result).catch((error) => [error instanceof Failure, error.code, error.data]);

/** Runs a test in both kinds of workflow. Sim uses the workflow cache for the concurrent one. */
function testBoth(name, body) {
  for (const concurrent of [false, true]) {
    async function run(replies, read = READERS.text, { settings, args, ...options } = {}) {
      const app = new App();
      const tools = {
        pay: tool(() => "paid"),
        refund: tool(() => "ok"),
        lose: tool(() => Promise.reject(new Error())),
      };
      const original = new ToolLoopAgent({ model: scripted(replies), tools, ...settings });
      const agent = durable(app, original, { approve: ["refund"], ...options });
      app.workflow("support", { concurrent, unattended: true }, async (ctx, data) =>
        read(await agent.stream({ prompt: "private", ...args }), ctx, { data, agent, original }),
      );

      const sim = new Sim(app);
      await sim.send("support", "r", "start");
      return sim;
    }
    test(concurrent ? `${name} (concurrent)` : name, (t) => body(run, t));
  }
}

testBoth("a replay reads the same parts from a compact record", async (run) => {
  const read = async (result, ctx) => {
    const publish = (part) => ctx.publish("parts", JSON.stringify(part));
    await Promise.all([collect(result.fullStream, publish), collect(result.toUIMessageStream(), publish)]);
    await ctx.receive("go");
    return [await collect(result.textStream), await result.text, await result.reasoningText];
  };
  const sim = await run([calling("pay", "refund"), ANSWER], read, { settings: { include: { rawChunks: true } } });
  await sim.approve("refund");
  assert.match(JSON.stringify(sim.state("r")), /"all done"/);
  assert.doesNotMatch(JSON.stringify(sim.state("r")), /private|choices/);

  await sim.send("support", "r", "go");
  assert.deepEqual(sim.result("r"), [["wait ", "all done"], "all done", "hm"]);
  assert.deepEqual([sim.calls, eventsOf(sim)], [["pay", "refund"], ["done"]]);
});

test("streamText returns at once, and streams overlap after an input", async () => {
  const [app, tools] = [new App(), { pay: tool(() => "paid") }];
  const stream = durable(app, streamText, { tools });
  const models = [1, 2].map(() => scripted([calling("pay"), ANSWER]));
  app.workflow("support", { concurrent: true }, async (ctx) => {
    const prompt = await ctx.receive("say");
    const results = models.map((model) => stream({ model, tools, prompt, stopWhen: stepCountIs(2) }));
    return ctx.gather(
      results[0].text,
      collect(results[1].textStream, () => ctx.receive("say")),
    );
  });

  const sim = new Sim(app);
  for (const type of ["start", "say", "say", "say"]) await sim.send("support", "r", type, "hi");
  assert.deepEqual(sim.result("r"), ["all done", ["wait ", "all done"]]);
});

testBoth("structured output is streamed, and invalid output is a Failure", async (run) => {
  const settings = { output: Output.array({ element: z.object({ type: z.string() }) }) };
  const elements = [{ type: "error" }, { type: "b" }];
  const read = async (result) => [await collect(result.elementStream), await collect(result.partialOutputStream)];
  const sim = await run([[...[...JSON.stringify({ elements })].map(text), finish("stop")]], read, { settings });
  assert.deepEqual(sim.result("r"), [elements, [elements]]);

  const invalid = await run([ANSWER], caught(READERS.output), { settings });
  assert.deepEqual(invalid.result("r"), [true, "AI_NoObjectGeneratedError", null]);
});

for (const [name, reader] of Object.entries(READERS)) {
  testBoth(`${name} throws Failure, Uncertain and Cancelled`, async (run) => {
    const read = async (result, ctx) => {
      ctx.undo(ctx.publish, "undone", "");
      try {
        await reader(result);
        ctx.publish("ended", "");
      } finally {
        ctx.publish("closed", "");
      }
    };
    for (const [cause, replies, settings] of [
      ["failure", [calling("pay"), REFUSAL]],
      ["failure", [ANSWER], { prepareStep: () => Promise.reject(new Failure("no budget")) }],
      ["uncertain", [calling("refund", "lose")]],
      ["uncertain", [calling("lose")], { stopWhen: stepCountIs(1) }],
      ["cancelled", [calling("refund")]],
    ]) {
      const sim = await run(replies, read, { settings });
      if (cause === "cancelled") await sim.cancel("r");
      const topics = sim.messages.map(({ topic }) => topic);
      assert.deepEqual(
        [sim.state("r").outcome.cause, topics, eventsOf(sim)],
        [cause, ["closed", "undone"], ["failed"]],
      );
    }
  });
}

testBoth("a stream that is left starts nothing until it is read again", async (run) => {
  const leave = async (result) => {
    for await (const first of result.textStream) return first;
  };
  const left = await run([calling("pay", "refund")], leave);
  assert.deepEqual([left.result("r"), left.calls, eventsOf(left)], ["wait ", [], ["done"]]);

  const resumed = await run([calling("pay"), ANSWER], async (result) => (await leave(result)) + (await result.text));
  assert.equal(resumed.result("r"), "wait all done");
});

testBoth("an uncertain call is reported unless a reader gets it", async (run) => {
  const leave = async (result) => {
    for await (const { type } of result.fullStream) if (type === "tool-result") break;
  };
  for (const read of [() => {}, (result) => void result.textStream, leave]) {
    const sim = await run([calling("pay", "lose")], async (result, ctx) => {
      await read(result);
      await ctx.sleep("1h");
    });
    await sim.advance("1h");
    assert.deepEqual(eventsOf(sim), ["unawaited_failure", "done"]);
    assert.match(sim.events[0].data.error, /call lose is unknown/);
  }

  const late = await run([calling("lose")], (result, ctx) => ctx.sleep("1h").then(() => collect(result.textStream)));
  await late.advance("1h");
  assert.deepEqual([late.state("r").outcome.cause, eventsOf(late)], ["uncertain", ["failed"]]);
});

testBoth("an incomplete stream is retried, and its tools are not called", async (run) => {
  const limited = { error: { message: "", code: 429, type: "invalid_request_error" } };
  for (const end of [
    [],
    [() => Promise.reject(new Error("reset"))],
    [limited],
    [{ error: { message: "" } }, finish("stop")],
  ]) {
    const sim = await run([[text("so"), call("pay"), ...end], ANSWER], READERS.textStream);
    await sim.advance("1s");
    assert.deepEqual([sim.result("r"), sim.calls, eventsOf(sim)], [["all done"], [], ["model_unavailable", "done"]]);
  }

  const sim = await run([], caught(READERS.text), { settings: { model: modelOf([], "other") }, modelRetries: 0 });
  assert.equal(sim.result("r")[1], "model_unavailable");
});

testBoth("a refusal and a reply with cut tool calls are final", async (run) => {
  for (const [reply, result] of [
    [REFUSAL, [true, "model_refused", { code: "context_length_exceeded" }]],
    [
      [{ error: { message: "", type: "invalid_request_error" } }],
      [true, "model_refused", { code: "invalid_request_error" }],
    ],
    [[{ error: { message: "", code: 402 } }], [true, "model_refused", { status: 402 }]],
    [
      [call("pay"), finish("length")],
      [true, "model_incomplete", null],
    ],
    [
      [call("pay"), finish("content_filter")],
      [true, "model_incomplete", null],
    ],
    [[text("cut"), finish("length")], "cut"],
  ]) {
    const sim = await run([reply], caught(READERS.text));
    assert.deepEqual([sim.result("r"), sim.calls], [result, []]);
    assert.doesNotMatch(JSON.stringify(sim.state("r")), /private/);
  }
});

testBoth("onStream gets each attempt live and once", async (run) => {
  const attempts = [];
  const { promise: arrived, resolve: arrive } = Promise.withResolvers();
  const onStream = async ({ index, text, event, ...source }) => {
    if (index === 0) attempts.push({ ...source, text: "" });
    attempts.at(-1).text += text;
    event.delta = "changed";
    if (text) arrive();
  };
  const read = (result, ctx, { data }) => result.text.then((answer) => (data ? answer : ctx.restart(true)));

  const sim = await run([[text("so"), () => arrived], calling("pay"), ANSWER, ANSWER], read, { onStream });
  await sim.advance("1s");
  const ids = attempts.map(({ request }) => request);
  assert.deepEqual(
    attempts.map(({ tenant, run, request, text }) => `${tenant} ${run} ${ids.indexOf(request)} ${text}`),
    ["default r 0 so", "default r 0 wait ", "default r 2 all done", "default r 3 all done"],
  );
  assert.equal(sim.result("r"), "all done");
});

testBoth("a handler that throws or hangs loses the rest of its attempt", async (run, t) => {
  const { setTimeout } = globalThis;
  t.mock.method(globalThis, "setTimeout", (fn, ms, ...args) =>
    setTimeout(fn, args[0] && ms === 10_000 ? 0 : ms, ...args),
  );

  for (const handler of [
    () => assert.fail("down"),
    () => Promise.reject(new Error("down")),
    () => new Promise(() => {}),
  ]) {
    const onStream = t.mock.fn(handler);
    const sim = await run([calling("pay"), ANSWER], READERS.text, { onStream });
    assert.deepEqual([sim.result("r"), onStream.mock.callCount()], ["all done", 2]);
  }
});

testBoth("callbacks and transforms are workflow code", async (run, t) => {
  const smooth = (delayInMs) =>
    run([ANSWER], READERS.textStream, { args: { experimental_transform: smoothStream({ delayInMs }) } });
  assert.deepEqual((await smooth(null)).result("r"), ["all ", "done"]);
  assert.match((await smooth(1)).error("r"), /delayInMs: null/);

  const args = { onChunk: t.mock.fn(), onFinish: t.mock.fn() };
  assert.match((await run([], READERS.text, { args })).error("r"), /onChunk.*onStream/);
  assert.match((await run([], (result) => result.toUIMessageStream({ onFinish() {} }))).error("r"), /onFinish/);
  assert.match((await run([], (_, ctx, { original }) => original.stream({}))).error("r"), /that durable returned/);

  await run([calling("pay"), REFUSAL], READERS.text, { args, replayed: Object.keys(args) });
  assert.deepEqual([args.onChunk.mock.callCount() > 0, args.onFinish.mock.callCount()], [true, 0]);
});

testBoth("the files of a reply keep their bytes and URLs", async (run) => {
  const files = [
    { type: "data", data: Uint8Array.of(0, 255) },
    { type: "url", url: new URL("https://example.com/") },
  ];
  const settings = {
    model: modelOf(files.map((data) => ({ type: "file", mediaType: "image/png", data }))),
    experimental_download: async (wanted) => wanted.map(({ url }) => ({ data: Buffer.from(url.pathname) })),
  };
  const sim = await run([], async (result) => (await result.files).map((file) => [...file.uint8Array]), { settings });
  assert.deepEqual(sim.result("r"), [[0, 255], [47]]);
});

test("the end of a workflow aborts a stream that has lost a race", async () => {
  for (const read of [READERS.text, READERS.textStream]) {
    const { promise: hanging, resolve: hang } = Promise.withResolvers();
    const model = scripted([calling("pay"), [text("so"), hang, () => new Promise(() => {})]]);
    const app = new App();
    const agent = durable(app, new ToolLoopAgent({ model, tools: { pay: tool(() => "paid") } }));
    const ask = async () => read(await agent.stream({ prompt: "hi" }));
    app.workflow("support", { concurrent: true }, (ctx) => Promise.race([ask(), ctx.run(() => hanging)]));

    const sim = new Sim(app);
    await sim.send("support", "r", "start");
    assert.deepEqual([sim.calls, eventsOf(sim)], [["pay"], ["done"]]);
  }
});
