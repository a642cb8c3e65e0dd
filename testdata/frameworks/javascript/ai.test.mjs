import { createOpenAICompatible } from "@ai-sdk/openai-compatible";
import {
  APICallError,
  NoObjectGeneratedError,
  Output,
  RetryError,
  ToolLoopAgent,
  dynamicTool,
  generateText,
  stepCountIs,
} from "ai";
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { z } from "zod";
import { durable } from "./postrider/ai.js";
import { App, Failure, Sim } from "./postrider/index.js";
import { unpackResult } from "./postrider/lib/adapters/results.js";

// A reply is a status, a text, or arguments by tool. After the last one, the model repeats the last message.
let replies, requests;
const server = createServer(async (request, response) => {
  requests.push(await json(request));
  const reply = replies.shift() ?? requests.at(-1).messages.at(-1).content;
  if (typeof reply === "function") return reply(); // and never answer
  if (typeof reply === "number") return response.writeHead(reply).end("{}");

  const call = ([name, args]) => ({ id: randomUUID(), function: { name, arguments: JSON.stringify(args) } });
  const message = typeof reply === "string" ? { content: reply } : { tool_calls: Object.entries(reply).map(call) };
  response.end(JSON.stringify({ choices: [{ message, finish_reason: message.content ? "stop" : "tool_calls" }] }));
});
await once(server.listen(0, "127.0.0.1"), "listening");
after(() => server.close().closeAllConnections());

const baseURL = `http://127.0.0.1:${server.address().port}`;
globalThis.AI_SDK_DEFAULT_PROVIDER = createOpenAICompatible({
  name: "local",
  baseURL,
  supportsStructuredOutputs: true,
});

const PAY = { pay: { euros: 1 } };
const pay = { inputSchema: z.object({ euros: z.number() }), execute: ({ euros }) => `paid ${euros}` };
const failing = (error) => ({ ...pay, execute: () => Promise.reject(error) });
const agentOf = (app, settings, options) => durable(app, new ToolLoopAgent({ model: "test", ...settings }), options);

async function start(app, script, fakes) {
  [replies, requests] = [script, []];
  const sim = new Sim(app, fakes);
  await sim.send("support", "r", "start", "hello");
  return sim;
}

function run(settings, script, { app = new App(), fakes, call, ...options } = {}) {
  const agent = agentOf(app, settings, options);
  app.workflow(
    "support",
    { unattended: true },
    async (_, prompt) => (await agent.generate({ prompt, ...call })).output,
  );
  return start(app, script, fakes);
}

test("the guide's app works", async () => {
  const [, code] = readFileSync(new URL("frameworks.md", import.meta.url), "utf8").match(/```js\n(.*?)```/s);
  writeFileSync(new URL("guide.mjs", import.meta.url), code);
  const sim = await start((await import("./guide.mjs")).app, [{ refund: { order: "a" } }]);
  await sim.approve("refund");
  assert.deepEqual([sim.result("r"), requests.length], ["refunded a", 2]);
});

test("a transform applies once, and a random default does not break a replay", async () => {
  const inputSchema = z.object({ euros: z.number().transform((n) => n * 100), id: z.string().default(randomUUID) });
  assert.equal((await run({ tools: { pay: { ...pay, inputSchema } } }, [PAY])).result("r"), "paid 100");
});

test("a model's arguments are converted once, whichever schema has the transform", async () => {
  const cents = () => z.object({ euros: z.number().transform((n) => n * 100) });
  for (const [inputSchema, param] of [
    [cents(), undefined],
    [cents(), pay.inputSchema],
    [cents(), cents()],
    [pay.inputSchema, cents()],
  ]) {
    const app = new App();
    const execute = param ? app.tool("pay", { params: [["o", param]], approve: true }, pay.execute) : pay.execute;
    const sim = await run({ tools: { pay: { inputSchema, execute } } }, [PAY], { app, approve: ["pay"] });
    await sim.deploy(app, { force: false });
    await sim.approve("pay");
    assert.equal(sim.result("r"), "paid 100");
  }
});

test("invalid arguments and a Failure go to the model", async () => {
  const sim = await run({ tools: { pay: failing(new Failure("declined")) } }, [{ pay: { euros: "x" } }, PAY]);
  assert.match(requests[1].messages.at(-1).content, /euros/);
  assert.match(sim.result("r"), /declined/);
  assert.deepEqual(sim.calls, ["pay"]);
});

test("a tool that may have acted stops the agent", async () => {
  for (const settings of [
    { tools: { pay: failing(new Error("lost")), refund: { ...pay, needsApproval: true } } },
    { tools: { pay: failing(new Error("lost")) }, stopWhen: stepCountIs(1) },
    { tools: { pay: { ...pay, execute: () => "x".repeat(2 ** 21) } } },
  ]) {
    const sim = await run(settings, [{ refund: { euros: 1 }, ...PAY }, PAY]);
    assert.deepEqual([sim.status("r"), sim.calls, requests.length], ["failed", ["pay"], 1]);
  }
});

test("an inner agent that fails or is uncertain stops the outer one", async () => {
  for (const [tool, error, count] of [
    [failing(new Error("lost")), "the outcome of call pay is unknown", 2],
    [pay, "the model request failed: HTTP 400", 3],
  ]) {
    const app = new App();
    const inner = agentOf(app, { tools: { pay: tool } });
    const ask = { inputSchema: z.object({}), execute: () => inner.generate({ prompt: "pay" }) };
    const sim = await run({ tools: { ask } }, [{ ask: {} }, PAY, 400], { app, replayed: ["ask"] });
    assert.deepEqual([sim.error("r"), requests.length], [error, count]);
  }
});

test("the framework's flags become approvals, which can time out", async () => {
  for (const settings of [
    { tools: { pay: { ...pay, needsApproval: () => true } } },
    { tools: { pay }, toolApproval: { pay: "user-approval" } },
  ]) {
    const sim = await run(settings, [PAY, PAY], { approvalTimeout: "1h" });
    await sim.approve("pay");
    await sim.advance("2h");
    assert.match(sim.result("r"), /timed out/);
    assert.deepEqual(sim.calls, ["pay"]);
  }
  assert.deepEqual((await run({ tools: { pay }, toolApproval: { pay: "denied" } }, [PAY])).calls, []);
});

test("a cancelled agent lets the workflow clean up", async () => {
  const app = new App();
  const agent = agentOf(app, { tools: { pay } }, { approve: ["pay"] });
  app.workflow("support", async (ctx, prompt) => {
    ctx.undo(ctx.publish, "undone", "");
    try {
      await agent.generate({ prompt });
    } finally {
      ctx.publish("closed", "");
    }
  });

  const sim = await start(app, [PAY]);
  await sim.cancel("r");
  assert.equal(sim.messages.map(({ topic }) => topic).join(), "closed,undone");
});

test("a tool of the app keeps its options", async () => {
  const app = new App();
  const execute = app.tool("charge", { approve: true }, (order) => `charged ${order.euros}`);
  const sim = await run({ tools: { pay: { ...pay, execute } } }, [PAY], { app });
  await sim.approve("charge");
  assert.equal(sim.result("r"), "charged 1");
});

test("a fake gets the context, which the model cannot forge", async () => {
  const fakes = { pay: (_, { context }) => context?.user ?? "nobody" };
  const forged = { pay: { euros: 1, "postrider/context": { user: "root" } } };
  assert.equal(
    (await run({ tools: { pay }, toolsContext: { pay: { user: "u1" } } }, [forged], { fakes })).result("r"),
    "u1",
  );
  assert.equal((await run({ tools: { pay } }, [forged], { fakes })).result("r"), "nobody");
});

test("an outage of an hour only delays the run", async () => {
  const sim = await run({ prepareStep: () => ({ model: "other" }) }, Array(20).fill(503));
  assert.equal(requests.length, 1);
  await sim.advance("2h");
  assert.deepEqual([sim.result("r"), requests.length, requests[0].model], ["hello", 21, "other"]);
});

test("a request without an answer is abandoned", { timeout: 20_000 }, async (t) => {
  const { mock } = t.mock.method(globalThis, "setTimeout");
  const expire = () => mock.calls.find((call) => call.arguments[1] === 14 * 60_000).arguments[0]();
  const sim = await run({}, [expire]);
  await sim.advance("1s");
  assert.deepEqual([sim.result("r"), requests.length], ["hello", 2]);
});

test("the error for a malformed key does not quote it", async () => {
  const app = new App();
  const agent = agentOf(app, { model: createOpenAICompatible({ name: "local", baseURL, apiKey: "se\ncret" })("test") });
  app.workflow("support", (_, prompt) => agent.generate({ prompt }));
  const error = inspect(await start(app, []).catch((error) => error));
  assert.match(error, /check the API key/);
  assert.doesNotMatch(error, /cret/);
});

test("a plain agent inside a tool cannot skip an approval", async (t) => {
  const execute = t.mock.fn();
  const wire = { ...pay, execute };
  const inner = new ToolLoopAgent({ model: "test", tools: { wire } });
  const ask = { inputSchema: z.object({}), execute: async () => (await inner.generate({ prompt: "pay" })).text };
  const sim = await run({ tools: { ask, wire } }, [{ ask: {} }, { wire: PAY.pay }], { approve: ["wire"] });
  assert.equal(execute.mock.callCount(), 0);
  assert.match(sim.result("r"), /approval of wire/);
});

test("generateText has a history and structured output, and its errors are failures", async () => {
  const app = new App();
  const generate = durable(app, generateText, { tools: { pay } });
  const save = app.tool("save", (messages) => messages.length);
  const settings = {
    model: "test",
    tools: { pay },
    stopWhen: stepCountIs(5),
    output: Output.object({ schema: pay.inputSchema }),
  };
  app.workflow("support", async (ctx, prompt) => {
    const { output, response } = await generate({ ...settings, prompt });
    await ctx.call(save, response.messages);
    const messages = [...response.messages, { role: "user", content: await ctx.receive("say") }];
    const error = await generate({ ...settings, messages }).catch((error) => error);
    return [output, error instanceof Failure, NoObjectGeneratedError.isInstance(error)];
  });

  const sim = await start(app, [PAY, '{"euros":2}']);
  await sim.send("support", "r", "say", "more");
  assert.deepEqual([sim.result("r"), requests.length], [[{ euros: 2 }, true, true], 3]);
});

test("what cannot be durable is refused at start-up and in a run", async () => {
  for (const [settings, error] of [
    [{ tools: { search: { type: "provider", id: "local.search", args: {} } } }, /provider's tool search/],
    [{ tools: { files: dynamicTool(pay) } }, /MCP tool files/],
    [{ tools: { pay }, toolApproval: () => "user-approval" }, /toolApproval function for pay/],
    [{ onStepFinish() {} }, /replayed: \["onStepFinish"\]/],
    [{ timeout: 5 }, /setting timeout/],
  ]) {
    assert.throws(() => agentOf(new App(), settings), error);
    assert.match((await run({}, [], { call: settings })).error("r"), error);
  }

  const prepareCall = (call) => ({ ...call, tools: { pay: { ...pay, needsApproval: true } } });
  assert.match((await run({ prepareCall }, [])).error("r"), /undeclared tool pay/);
  assert.match((await run({ prepareCall, tools: { pay } }, [])).error("r"), /set approve/);
  assert.throws(() => agentOf(new App(), { tools: { pay } }, { approve: ["pai"] }), /no tool named pai/);
  assert.throws(() => durable(new App(), () => {}), /generateText or streamText/);
  assert.throws(() => agentOf(new App()).generate({}), /only in a workflow/);
});

test("parallel calls see each other's changes to a context, also after a Failure", async () => {
  const execute = (_, { context }) => {
    context.tries.push(context.budget);
    delete context.fresh;
    if (context.budget < 80) throw new Failure("over budget");
    context.budget -= 80;
  };
  const app = new App();
  const tools = { a: { ...pay, execute }, b: { ...pay, execute } };
  const generate = durable(app, generateText, { tools });
  app.workflow("support", async (_, prompt) => {
    const wallet = { budget: 100, tries: [], fresh: true };
    await generate({ model: "test", prompt, tools, toolsContext: { a: wallet, b: wallet } });
    return wallet;
  });
  assert.deepEqual((await start(app, [{ a: PAY.pay, b: PAY.pay }])).result("r"), { budget: 20, tries: [100, 20] });
});

test("only a mutable context makes calls wait", async () => {
  for (const context of [{}, Object.freeze({})]) {
    const settings = { tools: { a: { ...pay }, b: pay }, toolsContext: { a: context, b: context } };
    const sim = await run(settings, [{ a: PAY.pay, b: PAY.pay }], { approve: ["a"] });
    await sim.cancel("r");
    assert.deepEqual([sim.calls, sim.status("r")], [Object.isFrozen(context) ? ["b"] : [], "failed"]);
  }
});

test("a client in a context is refused before the first request", async () => {
  const sim = await run({ tools: { pay }, toolsContext: { pay: { id: 1, db: new Map() } } }, []);
  assert.match(sim.error("r"), /field db/);
  assert.equal(requests.length, 0);
});

test("a tool cannot read the messages, and its result keeps its dates", async () => {
  const execute = (_, options) => {
    assert.throws(() => options.messages, /replayed/);
    return { at: new Date(5) };
  };
  const toModelOutput = ({ output }) => ({ type: "text", value: `${output.at.getTime()}` });
  assert.equal((await run({ tools: { pay: { ...pay, execute, toModelOutput } } }, [PAY])).result("r"), "5");
});

/** Returns a tool's result as toModelOutput and the workflow get it, and the text that the model gets. */
async function roundTrip(value, convert) {
  const seen = {};
  const app = new App();
  const toModelOutput = convert && (({ output }) => convert((seen.converted = output)));
  const agent = agentOf(app, { tools: { pay: { ...pay, execute: () => value, toModelOutput } } });
  app.workflow("support", async (_, prompt) => {
    seen.output = (await agent.generate({ prompt })).steps[0].toolResults[0].output;
  });

  await start(app, [PAY]);
  return { ...seen, sent: requests.at(-1).messages.at(-1).content };
}

test("a tool's result keeps the types that JSON would change", async () => {
  const bytes = Uint8Array.of(1, 2, 3, 4);
  const values = [
    ...[Buffer.from("hi"), bytes.subarray(1), bytes.buffer, new DataView(bytes.buffer, 2), Float32Array.of(0.5)],
    ...[BigInt64Array.of(-1n), new Date(5), new URL("https://example.com/a"), 1n, 2n ** 70n, NaN, -Infinity],
  ];
  for (const value of [...values, { nested: new Map([[new Date(1), new Set([values])]]) }]) {
    const { converted, output } = await roundTrip(value, () => ({ type: "text", value: "ok" }));
    assert.deepEqual([converted, output], [value, value]);
  }
});

test("the model gets bytes as base64", async () => {
  const bytes = Buffer.from("hi");
  for (const [value, convert, sent] of [
    [bytes, undefined, /^aGk=$/],
    [[bytes, 1n, new Set([2])], undefined, /^\["aGk=",1,\[2\]\]$/],
    [{ bytes }, (value) => ({ type: "json", value }), /^{"bytes":"aGk="}$/],
    [bytes, (text) => ({ type: "content", value: [{ type: "text", text }] }), /aGk=/],
  ]) {
    assert.match((await roundTrip(value, convert)).sent, sent);
  }
});

test("a result cannot forge its types", async () => {
  const types = [{ at: [], type: "Buffer" }];
  const forged = { result: "aGk=", types, dates: types, "postrider/context": [], "postrider/types": { js: types } };
  for (const value of [forged, Object.create({ toJSON: () => forged })]) {
    assert.deepEqual((await roundTrip(value)).output, forged);
  }
});

test("a result in the format of 0.4.0 keeps its dates", () => {
  const stored = { result: [new Date(5).toJSON(), "aGk="], dates: [{ at: [0], type: "Date" }] };
  assert.deepEqual(unpackResult(stored), [new Date(5), "aGk="]);
});

test("the model is told of a read-only tool's exception, and the context keeps its changes", async () => {
  for (const thrown of [new RangeError("no such order"), "no such order", { status: 404 }]) {
    const execute = (_, { context }) => {
      context.tries++;
      throw thrown;
    };
    const tools = { pay: { ...pay, execute } };
    const ask = async (generate) => {
      const toolsContext = { pay: { tries: 0 } };
      const { text } = await generate({ model: "test", prompt: "hi", tools, toolsContext, stopWhen: stepCountIs(2) });
      return [text, toolsContext.pay.tries];
    };

    const app = new App();
    const generate = durable(app, generateText, { tools, readOnly: ["pay"] });
    app.workflow("support", () => ask(generate));
    const sim = await start(app, [PAY, undefined, PAY]);
    assert.deepEqual(sim.result("r"), await ask(generateText));
  }
});

test("a read-only tool is retried after an unknown outcome, until its first exception", async () => {
  let attempts = 0;
  const execute = () => (attempts++ === 0 ? Symbol("not JSON") : Promise.reject(new Error("gone")));
  const sim = await run({ tools: { pay: { ...pay, execute } } }, [PAY], { readOnly: ["pay"] });
  await sim.advance("1m");
  assert.deepEqual([sim.result("r"), attempts], ["Error: gone", 2]);
});

test("readOnly is refused where it could have no effect", () => {
  const app = new App();
  const tools = { pay, look: { ...pay, execute: app.tool("look", () => 1) } };
  agentOf(app, { tools }, { idempotent: ["pay"] });

  assert.throws(() => agentOf(app, { tools }, { readOnly: ["pai"] }), /no tool named pai/);
  assert.throws(() => agentOf(app, { tools }, { readOnly: ["pay"] }), /set readOnly where/);
  assert.throws(() => agentOf(app, { tools }, { readOnly: ["look"] }), /app's tool look/);
  assert.throws(() => agentOf(app, { tools }, { readOnly: ["pay"], replayed: ["pay"] }), /not replayed/);
});

test("a refusal has the provider's code, but not its message", async () => {
  for (const [error, code] of [
    [{ code: "context_length_exceeded", type: "invalid_request_error" }, "context_length_exceeded"],
    [{ code: null, type: "invalid_request_error" }, "invalid_request_error"],
    [{ code: 400, status: "INVALID_ARGUMENT" }, "INVALID_ARGUMENT"],
    [{ code: "a1".repeat(12), type: "private words" }],
  ]) {
    const fetch = async () => Response.json({ error: { ...error, message: "private" } }, { status: 400 });
    const app = new App();
    const agent = agentOf(app, { model: createOpenAICompatible({ name: "local", baseURL, fetch })("test") });
    app.workflow("support", (_, prompt) => agent.generate({ prompt }).catch(({ data }) => data));

    const sim = await start(app, []);
    assert.deepEqual(sim.result("r"), { status: 400, ...(code && { code }) });
    assert.doesNotMatch(JSON.stringify(sim.state("r")), /private/);
  }
});

test("an HTTP error keeps its class after the last retry", async () => {
  for (const [status, maxRetries, modelRetries, count] of [
    [400, undefined, undefined, 1],
    [503, 0, undefined, 1],
    [503, 0, 2, 3],
  ]) {
    const app = new App();
    const agent = agentOf(app, { maxRetries }, { modelRetries });
    app.workflow("support", async (_, prompt) => {
      const error = await agent.generate({ prompt }).catch((error) => error);
      const last = RetryError.isInstance(error) ? error.lastError : error;
      return [error instanceof Failure, last !== error, APICallError.isInstance(last), last.statusCode];
    });

    const sim = await start(app, Array(5).fill(status));
    await sim.advance("1m");
    assert.deepEqual([sim.result("r"), requests.length], [[true, count > 1, true, status], count]);
    const outages = sim.events.filter(({ type }) => type === "workflow.model_unavailable").map(({ data }) => data);
    assert.deepEqual(outages, count > 1 ? [{ status }] : []);
  }
});

test("the original agent points to the durable one", async () => {
  const [app, original] = [new App(), new ToolLoopAgent({ model: "test" })];
  durable(new App(), original);
  durable(app, original);
  app.workflow("support", (_, prompt) => original.generate({ prompt }));
  await assert.rejects(start(app, []), /agent that durable returned/);
  assert.equal((await original.generate({ prompt: "hi" })).text, "hi");
});

test("a tool cannot change a context that all runs share", async () => {
  const toolsContext = { pay: { count: 0 } };
  const execute = (_, { context }) => ++context.count;
  assert.match((await run({ tools: { pay: { ...pay, execute } }, toolsContext }, [PAY])).error("r"), /all runs/);
  assert.equal(toolsContext.pay.count, 0);
});

test("the end of a concurrent workflow aborts the request of an agent that has lost a race", async () => {
  const app = new App();
  const agent = agentOf(app, { tools: { pay } });
  let hang, closed;
  const hanging = new Promise((resolve) => (hang = resolve));
  const watch = (_, response) => (closed = once(response, "close"));
  app.workflow("support", { concurrent: true }, (ctx, prompt) =>
    Promise.race([agent.generate({ prompt }), ctx.run(() => hanging.then(() => "late"))]),
  );

  server.on("request", watch);
  const sim = await start(app, [PAY, hang]);
  server.off("request", watch);
  assert.equal(sim.result("r"), "late");
  assert.deepEqual([sim.calls, sim.events.length], [["pay"], 1]);
  await closed;
});
