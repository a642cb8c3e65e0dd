import { ToolLoopAgent } from "ai";
import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { z } from "zod";
import { Chat, PAY, decided, outage, partsOf, payment, scripted, testAll, user } from "./chat.mjs";
import { durable } from "./postrider/ai.js";
import { App, Failure } from "./postrider/index.js";
import { warned } from "./postrider/lib/base/warnings.js";

const NOT_CALLED = /stopped before this call started/;
const tools = () => ({ pay: payment(), refund: payment() });
const BOTH = { pay: PAY.pay, refund: PAY.pay };
const eventsOf = ({ sim }) => sim.events.map(({ type }) => type.replace("workflow.", ""));

/** Returns the results of tools that the model gets when the chat continues after a stop. */
async function continued(chat) {
  assert.equal(chat.result.code, "AbortError");
  assert.equal((await chat.turn([...chat.result.messages, user("go on")])).text, "done");
  return chat.toolResults;
}

/** Returns a workflow that aborts the signal when a promise of its own settles. */
const stopAfter = (wait) => async (ctx, messages, generate) => {
  const controller = new AbortController();
  const text = generate({ messages, abortSignal: controller.signal }).then((result) => result.text);
  await Promise.race([text, wait(ctx)]);
  controller.abort();

  const { code, responseMessages } = await text.catch((error) => error);
  return { code, messages: [...messages, ...responseMessages] };
};

testAll("a stop interrupts a request, and keeps the finished calls", async (chatOf) => {
  for (const head of ["", 'data: {"choices":[{"delta":{"content":"so"}}]}\n\n']) {
    const { promise: hanging, resolve } = Promise.withResolvers();
    let aborted;
    const hang = (signal) => {
      aborted = once(signal, "abort");
      async function* body() {
        yield Buffer.from(head);
        resolve();
        await aborted;
        signal.throwIfAborted();
      }
      return new Response(ReadableStream.from(body()));
    };

    const chat = chatOf({ tools: tools() }, [PAY, hang], { workflow: stopAfter((ctx) => ctx.run(() => hanging)) });
    const { code, messages } = await chat.turn();
    await aborted;
    assert.deepEqual([code, partsOf(messages, "tool-result")[0].output.value], ["AbortError", "paid 5"]);
    assert.deepEqual([messages.length, chat.requests.length, eventsOf(chat)], [3, 2, ["done"]]);
  }
});

testAll("a stop ends the delay before a retry", async (chatOf) => {
  for (const failures of [1, 2]) {
    const outages = Array.from({ length: failures }, () => Response.json({}, { status: 503 }));
    const chat = chatOf({ tools: tools() }, [PAY, ...outages], { concurrent: failures === 1 });
    await chat.turn();
    if (failures === 2) await chat.sim.advance("1s");
    await chat.stop();
    await chat.sim.advance("1h");
    assert.equal(chat.requests.length, 1 + failures);
    assert.deepEqual(await continued(chat), ["paid 5"]);
  }
});

testAll("a stop withdraws a call that awaits an operator, and those that wait behind it", async (chatOf) => {
  const context = {};
  for (const [more, calls] of [
    [{}, ["refund"]],
    [{ stopWhen: () => true }, ["refund"]],
    [{ toolsContext: { pay: context, refund: context } }, []],
    [{ toolCallConcurrency: 1 }, []],
  ]) {
    for (const concurrent of [false, true]) {
      const chat = chatOf({ tools: tools(), ...more }, [BOTH], { approve: ["pay"], concurrent });
      await chat.turn();
      await chat.stop();
      await assert.rejects(chat.sim.approve("pay"), /no call/);
      assert.deepEqual([chat.sim.calls, eventsOf(chat)], [calls, ["done"]]);

      const [pay, refund] = await continued(chat);
      assert.match(pay, NOT_CALLED);
      assert.match(refund, calls.length > 0 ? /paid 5/ : NOT_CALLED);
    }
  }
});

testAll("a stop withdraws the calls of its own step", async (chatOf) => {
  let abort;
  const workflow = stopAfter(() => new Promise((resolve) => (abort = resolve)));
  const settings = { tools: { pay: payment(), quit: { inputSchema: z.object({}), execute: () => abort() ?? "ok" } } };
  const chat = chatOf(settings, [{ ...PAY, quit: {} }], { workflow, replayed: ["quit"], concurrent: false });
  assert.deepEqual([(await chat.turn()).code, chat.sim.calls], ["AbortError", []]);
});

testAll("a stop waits for a call that may have acted, and does not hide an unknown outcome", async (chatOf) => {
  const fakes = { pay: () => Promise.reject(new Error("lost")) };
  const attended = chatOf({ tools: tools() }, [PAY], { fakes, unattended: false });
  await attended.turn();
  assert.equal(await attended.stop(), undefined);
  await attended.sim.resolve("pay", "paid late");
  assert.deepEqual(await continued(attended), ["paid late"]);

  const retrying = chatOf({ tools: tools() }, [PAY], { fakes, idempotent: ["pay"] });
  await retrying.turn();
  await retrying.stop();
  assert.equal(retrying.sim.state(retrying.run).outcome.cause, "uncertain");
});

testAll("a stop opens no request for the user, and closes one that it has approved", async (chatOf) => {
  const settings = { tools: tools(), toolApproval: { pay: "user-approval" } };
  const chat = chatOf(settings, [BOTH], { userApprovals: true, approve: ["refund"] });
  await chat.turn();
  const stopped = await chat.stop();
  for (const result of await continued(chat)) assert.match(result, NOT_CALLED);

  const messages = decided({ messages: stopped.messages.slice(0, 3) });
  assert.deepEqual([(await chat.turn(messages)).code, chat.sim.calls], ["approval_not_open", []]);

  const both = chatOf({ ...settings, tools: tools() }, [PAY], { userApprovals: true, approve: ["pay"] });
  await both.turn(decided(await both.turn()));
  await both.stop();
  assert.match((await continued(both))[0], NOT_CALLED);
});

testAll("an aborted signal starts nothing, and an uncaught stop fails the run", async (chatOf) => {
  const workflow = async (_, messages, generate) =>
    (await generate({ messages, abortSignal: AbortSignal.abort() })).text;
  const chat = chatOf({}, [], { workflow });
  await chat.turn();
  assert.deepEqual([chat.sim.state(chat.run).outcome.code, chat.requests], ["AbortError", []]);
});

testAll("an agent that has lost a race calls no tool after its stop", async (chatOf) => {
  const workflow = async (ctx, messages, generate) => {
    const controller = new AbortController();
    const ask = async () => (await generate({ messages, abortSignal: controller.signal })).text;
    await Promise.race([ask(), ctx.sleep("1m")]);
    controller.abort();
    await ctx.sleep("1h");
    return "late";
  };
  const chat = chatOf({ tools: tools() }, [PAY], { workflow, approve: ["pay"] });
  await chat.turn();
  await chat.sim.advance("2h");
  assert.deepEqual([chat.result, chat.sim.calls, chat.requests.length, eventsOf(chat)], ["late", [], 1, ["done"]]);
});

testAll(
  "a stopped stream ends with the part abort, and has its messages",
  async (chatOf, t) => {
    const workflow = async (ctx, messages, generate) => {
      const controller = new AbortController();
      ctx.receive("stop").then(() => controller.abort());
      const result = await generate({ messages, abortSignal: controller.signal });
      const types = [];
      for await (const { type } of result.toUIMessageStream()) types.push(type);
      await result.consumeStream();
      return [types.slice(-4), (await result.responseMessages).length, await result.text.catch(({ name }) => name)];
    };
    const onAbort = t.mock.fn();
    const chat = chatOf({ tools: tools(), onAbort }, [BOTH], { workflow, approve: ["refund"], replayed: ["onAbort"] });
    await chat.turn();

    const types = ["tool-output-available", "tool-output-error", "finish-step", "abort"];
    assert.deepEqual(await chat.stop(), [types, 2, "AbortError"]);
    assert.equal(onAbort.mock.calls[0].arguments[0].steps.length, 1);
  },
  ["agent.stream", "streamText"],
);

testAll("a signal with a real timer is refused", async (chatOf) => {
  for (const signalOf of [() => AbortSignal.timeout(1), () => AbortSignal.any([AbortSignal.timeout(1)])]) {
    const chat = chatOf({}, [], {
      workflow: (_, messages, generate) => generate({ messages, abortSignal: signalOf() }),
    });
    await chat.turn();
    assert.match(chat.sim.error(chat.run), /AbortSignal.timeout cannot be durable; abort an AbortController/);
  }
});

testAll("a signal that other code aborts is journaled at the next operation, and keeps no run", async (chatOf, t) => {
  const shared = new AbortController();
  const workflow = async (ctx, messages, generate) => {
    const ask = async () => (await generate({ messages, abortSignal: shared.signal })).text;
    const { responseMessages } = await ask().catch((error) => error);
    await ctx.sleep("1h");
    return partsOf(responseMessages, "tool-result")[0].output.value;
  };
  const chat = chatOf({ tools: tools() }, [PAY], { workflow, approve: ["pay"], concurrent: false });
  await chat.turn();

  warned.clear();
  const write = t.mock.method(process.stderr, "write", () => true);
  assert.equal(getEventListeners(shared.signal, "abort").length, 1);
  shared.abort();
  assert.match(write.mock.calls[0].arguments[0], /aborted outside its workflow/);

  await chat.sim.approve("pay");
  await chat.sim.advance("1h");
  assert.deepEqual([chat.result, chat.requests.length], ["paid 5", 1]);
});

test("a stop reaches an inner agent, whose finished calls the model learns", async () => {
  const app = new App();
  const inner = durable(app, new ToolLoopAgent({ model: scripted([BOTH]), tools: tools() }), { approve: ["refund"] });
  const execute = async (_, { abortSignal }) => (await inner.generate({ prompt: "pay", abortSignal })).text;
  const settings = { tools: { ask: { inputSchema: z.object({}), execute } } };
  const chat = new Chat("agent.stream", settings, [{ ask: {} }], { app, replayed: ["ask"] });
  await chat.turn();
  await chat.stop();
  assert.match((await continued(chat))[0], /paid 5.*before this call started/);
});

test("a cancellation wins over a stop in a finally block", async () => {
  const workflow = async (ctx, messages, generate) => {
    const controller = new AbortController();
    const text = generate({ messages, abortSignal: controller.signal });
    await Promise.race([text, ctx.sleep("1h")]).finally(() => controller.abort());
  };
  const chat = new Chat("agent.generate", { tools: tools() }, [PAY], { workflow, approve: ["pay"] });
  await chat.turn();
  await chat.sim.cancel(chat.run);
  assert.deepEqual([chat.sim.state(chat.run).outcome.cause, chat.sim.calls], ["cancelled", []]);
});

testAll("a signal that outlives the runs keeps none of them in memory", async (chatOf) => {
  const { signal } = new AbortController();
  const contexts = [];
  const workflow = async (ctx, messages, generate) => {
    contexts.push(new WeakRef(ctx));
    return (await generate({ messages, abortSignal: signal })).text;
  };
  const chat = chatOf({ tools: tools() }, [PAY], { workflow, approve: ["pay"], modelConcurrency: 1 });
  await chat.turn();
  await chat.sim.approve("pay");
  const first = contexts.splice(0);

  // The process may still refer to its latest step.
  assert.equal(await chat.turn(), "done");
  setFlagsFromString("--expose-gc");
  await runInNewContext("gc")({ type: "major", execution: "async" });
  assert.deepEqual([first.filter((ref) => ref.deref()).length, getEventListeners(signal, "abort").length], [0, 1]);
});

const ENDS = {
  done: () => "late",
  failed: () => Promise.reject(new Failure("late")),
  idle: (ctx) => ctx.restart(null),
};
const LOSERS = [(ctx, ask) => ask(), (ctx, ask) => ctx.gather(ask())];

/** Returns a workflow that ends after a wait. Its agent has no signal, and any error of it causes a refund. */
const endingWith = (end, loser, wait = (ctx) => ctx.receive("stop")) => async (ctx, messages, generate) => {
  if (messages === null) return await ctx.receive("never");

  const ask = async () => {
    try {
      return await (await generate({ messages })).text;
    } catch {
      return await ctx.call("fallback");
    }
  };
  await Promise.race([loser(ctx, ask), wait(ctx)]);
  return end(ctx);
};

for (const [status, end] of Object.entries(ENDS)) {
  const fakes = { fallback: () => {} };

  testAll(`an end (${status}) aborts the request of an agent without a signal`, async (chatOf) => {
    for (const loser of LOSERS) {
      const { promise: hanging, resolve } = Promise.withResolvers();
      let aborted;
      const hang = (signal) => {
        aborted = once(signal, "abort");
        resolve();
        return aborted.then(() => PAY);
      };
      const workflow = endingWith(end, loser, (ctx) => ctx.run(() => hanging));
      const chat = chatOf({ tools: tools() }, [PAY, hang, PAY], { workflow, fakes });

      await chat.turn();
      await aborted;
      assert.deepEqual([chat.sim.status(chat.run), chat.sim.calls, chat.requests.length], [status, ["pay"], 2]);
    }
  });

  testAll(`an end (${status}) withdraws the call and the retry of an agent without a signal`, async (chatOf) => {
    for (const [i, reply] of [() => PAY, outage, () => PAY, outage].entries()) {
      const options = { workflow: endingWith(end, LOSERS[i >> 1]), fakes, approve: ["pay"], concurrent: i % 3 === 0 };
      const chat = chatOf({ tools: tools() }, [reply(), PAY], options);

      await chat.turn();
      await chat.stop();
      await chat.sim.advance("1h");
      const { sim, run, requests } = chat;
      assert.deepEqual([sim.status(run), sim.calls, sim.awaitingApproval, requests.length], [status, [], [], 1], `${i}`);
    }
  });
}

testAll("the end waits for an agent's started call, and no request follows", async (chatOf) => {
  const pay = payment({ execute: () => Promise.reject(new Error("read timed out")) });
  const chat = chatOf({ tools: { pay } }, [PAY, PAY], { workflow: endingWith(ENDS.done, LOSERS[0]), unattended: false });
  await chat.turn();
  assert.equal(await chat.stop(), undefined);

  await chat.sim.resolve("pay", "paid");
  assert.deepEqual([chat.result, chat.sim.calls, chat.requests.length], ["late", ["pay"], 1]);
});

testAll("a failure in another branch ends an agent", async (chatOf) => {
  const workflow = async (ctx, messages, generate) => {
    const ask = async () => await (await generate({ messages })).text;
    const check = () => ctx.receive("stop").then(() => Promise.reject(new Failure("declined")));
    await ctx.gather(ask(), check()).catch(() => {});
    await ctx.receive("never");
  };

  for (const waitsFor of ["approval", "started call", "retry"]) {
    const pay = payment({ execute: () => Promise.reject(new Error("read timed out")) });
    const options = { workflow, unattended: false, approve: waitsFor === "approval" ? ["pay"] : [] };
    const chat = chatOf({ tools: { pay } }, [waitsFor === "retry" ? outage() : PAY, PAY], options);
    await chat.turn();
    await chat.stop();
    if (waitsFor === "started call") await chat.sim.resolve("pay", "paid");
    await chat.sim.advance("1h");

    const { sim, run, requests } = chat;
    assert.deepEqual([sim.state(run).waiting, sim.awaitingApproval, requests.length], [["receive never"], [], 1], waitsFor);
  }
});

testAll("no agent begins after the end", async (chatOf) => {
  const later = [
    (ctx, ask) => ask(),
    (ctx, ask) => ctx.run(() => {}).then(ask),
    (ctx, ask) => ctx.gather(ctx.sleep("1m").then(ask)),
  ];
  for (const begin of later) {
    const workflow = async (ctx, messages, generate) => {
      begin(ctx, async () => (await generate({ messages })).text);
      return "early";
    };
    const chat = chatOf({ tools: tools() }, [PAY], { workflow });
    await chat.turn();
    await chat.sim.advance("1h");
    assert.deepEqual([chat.result, chat.requests], ["early", []], String(begin));
  }
});
