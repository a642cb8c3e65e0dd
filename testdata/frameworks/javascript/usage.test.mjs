import assert from "node:assert/strict";
import { test } from "node:test";
import { Chat, PAY, outage, payment, testAll } from "./chat.mjs";
import { Program } from "./postrider/lib/host/program.js";

const usageOf = (turns) => ({ turns, input_tokens: 10 * turns, output_tokens: 3 * turns });

testAll("each reply is counted once, across replays, a restart and an abort", async (chatOf, t) => {
  const workflow = async (ctx, messages, generate) => {
    await (
      await generate({ prompt: "hi" })
    ).text;
    if (messages) ctx.restart();
    throw new Error("a bug");
  };
  for (const concurrent of [false, true]) {
    const chat = chatOf({ tools: { pay: payment() } }, [PAY, outage()], { workflow, concurrent, approve: ["pay"] });
    const step = t.mock.method(Program.prototype, "step");
    await chat.turn();
    assert.deepEqual(chat.sim.state(chat.run).usage, usageOf(1));
    await chat.sim.approve("pay");
    await chat.sim.advance("1s");
    assert.deepEqual([chat.sim.state(chat.run).outcome.cause, chat.sim.state(chat.run).usage], ["bug", usageOf(3)]);

    step.mock.restore();
    const replies = await Promise.all(step.mock.calls.map(({ result }) => result));
    const reported = replies.flatMap((reply) => JSON.parse([reply].flat().join("")).usage ?? []);
    assert.deepEqual(reported, [1, 1, 1].map(usageOf));
  }
});

testAll("a retry waits as long as the server asks", async (chatOf) => {
  const chat = chatOf({}, [outage({ "retry-after": "20" }), outage({ "retry-after": "30" }), outage()]);
  await chat.turn();
  const counts = [];
  for (const duration of ["19s", "1s", "29s", "1s", "3s", "1s"]) {
    await chat.sim.advance(duration);
    counts.push(chat.requests.length);
  }
  assert.deepEqual([counts, chat.result.text], [[1, 2, 2, 3, 3, 4], "done"]);
});

testAll("a failure that may last has three retries, and the app sees no advice", async (chatOf) => {
  const lasting = () => Response.json({ error: { message: "", code: "bio_policy" } }, { status: 500 });
  const workflow = async (_, messages, generate) => {
    const ask = async () => (await generate({ messages })).text;
    return ask().catch(({ code, data }) => [code, data]);
  };
  const chat = chatOf({}, [lasting, outage(), ...Array(9).fill(lasting)], { workflow });
  await chat.turn();
  await chat.sim.advance("1h");
  assert.deepEqual(
    [chat.result, chat.requests.length],
    [["model_unavailable", { status: 500, code: "bio_policy" }], 5],
  );
});

testAll("modelConcurrency limits the requests of all runs, in order", async (chatOf) => {
  let [inFlight, most] = [0, 0];
  const { promise: allStarted, resolve } = Promise.withResolvers();
  const slow = async () => {
    most = Math.max(most, ++inFlight);
    await allStarted;
    await new Promise(setImmediate);
    inFlight--;
    return "ok";
  };

  // The first run waits for a retry, and the fourth is stopped while it waits for a place.
  const chat = chatOf({}, [outage({ "retry-after": "300" }), ...Array(9).fill(slow)], {
    modelConcurrency: 2,
    simOptions: { functionWait: "50ms" },
  });
  for (const content of "abcdef") await chat.turn([{ role: "user", content }]);
  await chat.sim.send("turn", "turn-4", "stop");
  assert.deepEqual([chat.sim.result("turn-4").code, inFlight], ["AbortError", 2]);

  resolve();
  while (chat.sim.status("turn-1") !== "done") await chat.sim.advance("1m").then(() => new Promise(setImmediate));
  assert.deepEqual([chat.requests.map(({ messages }) => messages[0].content).join(""), most], ["abcefa", 2]);
});

test("modelConcurrency needs a concurrent workflow and a number", async () => {
  const chat = new Chat("agent.generate", {}, [], { modelConcurrency: 1, concurrent: false });
  await chat.turn();
  assert.match(chat.sim.error(chat.run), /modelConcurrency .* concurrent: true/);
  assert.throws(() => new Chat("agent.generate", {}, [], { modelConcurrency: 0 }), /number of requests/);
});
