// Revisions and batches, in a child process.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import * as json from "../lib/base/json.js";
import { FEATURES } from "../lib/host/program.js";
import { start } from "./child.js";
import { request } from "./support.js";

const OLD = [...FEATURES, "types", "withdraw"];
const NEW = [...OLD, "batches", "revisions"];
const WAKE = { wake: "default/r" };
const PING = { jsonrpc: "2.0", id: "ping", method: "ping" };
const NO_CACHE = { POSTRIDER_SDK_CACHE_MIB: "0" };

/** The app needs pipes. The shell ends with it, because it would keep stdout open while a test waits for a reply. */
const COMMAND = 'cat | { "$0" residentapp.js | cat; kill $$; }';

/** Returns a line, with the revision that it may have as a line of its own before it. */
const unpack = ({ revision, ...line }) => (revision ? [revision, line] : [line]);

/** Plays the node for the runs of one workflow. */
class Node {
  steps = 0;

  constructor(t, agent, { features = NEW, env } = {}) {
    this.agent = agent;
    this.features = features;
    this.app = start(t, COMMAND, fileURLToPath(new URL(".", import.meta.url)), env);
  }

  request(state, input = null, fields = {}) {
    const { agent, features } = this;
    const step = ++this.steps;
    const own = { id: String(step), step, resident: true, features, state, input, ...fields };
    return { branch: "b", ...request(agent, own) }; // the cache needs the branch before the state
  }

  /** Returns all lines that the messages lead to at once. */
  async exchange(...messages) {
    this.app.write(...messages, PING);
    const lines = [];
    for (let line; (line = await this.app.read()) && line.id !== PING.id; ) lines.push(...unpack(line));
    return lines;
  }

  /** Returns the lines of a step, from its reply on. */
  async step(state, input, fields) {
    return (await this.exchange(this.request(state, input, fields))).filter((line) => !line.features);
  }

  /** Starts a run, and returns its state. */
  async start(data, fields) {
    return (await this.step(null, { type: "start", data }, fields))[0].state;
  }

  /** Calls a tool, and returns the notices and revisions that follow. */
  async call(name, args) {
    const call = { jsonrpc: "2.0", id: "call", method: "tools/call", params: { name, arguments: args } };
    const lines = [...(await this.exchange(call)), ...(await this.exchange())];
    return lines.filter(({ id }) => id !== call.id);
  }

  async see() {
    return json.parse((await this.app.call("see", {})).content[0].text);
  }

  /** Takes steps without input, and returns the run's result. */
  async finish(state) {
    while (!state.outcome) [{ state }] = await this.step(state);
    return state.outcome.result;
  }
}

const START = { type: "start", data: null };
const GO = { type: "go", data: 1 };
const resultOf = ({ calls }, status) => ({
  type: "postrider.call.result",
  data: { id: calls[0].id, status, result: null, error: "refused" },
});

test("the first resident step turns on the features that the node has", async (t) => {
  for (const offered of [[], ["batches"], ["revisions"], ["batches", "revisions"]]) {
    const node = new Node(t, "series", { features: [...OLD, ...offered] });
    const start = (fields) => node.exchange(node.request(null, { type: "start", data: ["a"] }, fields));
    assert.equal((await start({ resident: undefined })).length, 1);

    const lines = await start();
    assert.deepEqual(lines.slice(0, -1), offered.length > 0 ? [{ features: offered }] : []);

    const ids = (await node.exchange(node.request(lines.at(-1).state))).map((line) => line.id ?? line);
    assert.deepEqual(ids, offered.includes("revisions") ? ["3", "3", WAKE] : ["3", WAKE]);
  }
});

test("a revision has the state that the collecting step would store", async (t) => {
  for (const env of [{}, NO_CACHE]) {
    for (const name of ["a", "failure"]) {
      const node = new Node(t, "detailed", { env });
      const [first, revision, ...rest] = await node.step(await node.start(name, { original_name: "R" }));
      assert.deepEqual([first.defer, first.state.next, rest], [true, undefined, [WAKE]]);

      const [{ state }] = await node.step(first.state);
      assert.equal(state.next.status, name === "a" ? "ok" : "error");
      assert.equal(json.stringify(revision), json.stringify({ ...first, state }));
    }
  }
});

test("a run continues from a reply or from its revision, and replays no more often than without one", async (t) => {
  const names = Array.from({ length: 24 }, (_, i) => `f${i}`);
  const run = async (choose, options) => {
    const node = new Node(t, "series", options);
    let state = await node.start(names);
    while (!state.outcome) state = choose((await node.step(state)).filter((line) => line.id), node.steps).state;

    const { started, executions } = await node.see();
    assert.deepEqual([state.outcome.result, started], [names, names]);
    return { executions, steps: node.steps };
  };

  const old = await run(([first]) => first, { features: OLD });
  assert.ok(old.executions < names.length / 2);

  const choices = [([first]) => first, (replies) => replies.at(-1), (replies, n) => replies.at(n % 3 ? -1 : 0)];
  for (const choose of choices) {
    assert.ok((await run(choose)).executions <= old.executions);
    await run(choose, { env: NO_CACHE });
  }
  assert.deepEqual([old.steps, (await run(choices[1])).steps], [2 * names.length + 2, names.length + 2]);
});

test("a revision does not encode the journal again", async (t) => {
  for (const env of [{}, NO_CACHE]) {
    const node = new Node(t, "series", { env });
    await node.step(await node.start(["gate", "x".repeat(100_000)]));
    const { encoded } = await node.see();
    assert.equal((await node.call("open", { name: "gate" }))[0].state.next.data, "gate");
    assert.ok((await node.see()).encoded - encoded < 10_000);
  }
});

test("only the first function to end revises a reply", async (t) => {
  const node = new Node(t, "gather");
  const [, revision, ...rest] = await node.step(await node.start(["a", "b", "gate"]));
  assert.deepEqual([revision.state.next.data, rest], ["a", [WAKE, WAKE]]);

  const [collected, ...none] = await node.step(revision.state);
  assert.deepEqual([collected.state.next.data, collected.defer, none], ["b", undefined, []]);

  await node.step(collected.state);
  const [last] = await node.call("open", { name: "gate" });
  assert.deepEqual(await node.finish(last.state), ["a", "b", "gate"]);
});

test("neither an error nor a very large result revises a reply", async (t) => {
  for (const name of ["bug", "huge"]) {
    const node = new Node(t, "series");
    const [first, ...rest] = await node.step(await node.start([name]));
    assert.ok(rest.length === 1 && rest[0].wake);

    const [{ error, state }] = await node.step(first.state);
    assert.ok(name === "bug" ? error.code === "pause" : state.next.data.length === 9 << 20);
  }
});

const OBSTACLES = {
  "51 ms": (node) => node.call("pass", { ms: 51 }),
  "its expiry": (node) => node.call("fire", {}),
  "a step with an input": (node, state) => node.step(state, { type: "other", data: null }),
  "a failed step": (node) => node.step({ foreign: true }),
};
for (const [name, obstacle] of Object.entries(OBSTACLES)) {
  test(`a reply is not revised after ${name}`, async (t) => {
    const node = new Node(t, "series");
    const [{ state }] = await node.step(await node.start(["gate"]));
    await obstacle(node, state);
    assert.deepEqual(await node.call("open", { name: "gate" }), [WAKE]);
  });
}

test("the reply to a later attempt is not revised", async (t) => {
  const node = new Node(t, "series");
  assert.deepEqual((await node.step(await node.start(["a"]), null, { attempt: 2 })).slice(1), [WAKE]);
});

test("a reply with an effect is not revised", async (t) => {
  const node = new Node(t, "listening");
  const [{ state }] = await node.step(await node.start("gate"));
  const next = { kind: "input", type: "go", data: 1 };
  const [{ events, defer }] = await node.step({ ...state, next });
  assert.deepEqual([events.length, defer], [1, true]);
  assert.deepEqual(await node.call("open", { name: "gate" }), [WAKE]);
});

test("an input has the same effect after a revision as after the first reply", async (t) => {
  const cases = [
    { agent: "timed", input: ({ commands }) => commands[0], kept: false },
    { agent: "listening", input: () => GO, kept: true },
    { agent: "booking", input: (started) => resultOf(started, "ok"), kept: true },
    { agent: "recovering", input: (started) => resultOf(started, "error"), kept: true },
    { agent: "series", data: ["a"], input: () => ({ type: "cancel", data: {} }), cancelled: true, kept: false },
  ];

  for (const { agent, data = "a", input, cancelled, kept } of cases) {
    const take = async (index, process) => {
      let node = new Node(t, agent);
      const [started] = await node.step(null, { type: "start", data });
      const { state } = (await node.step(started.state))[index];
      if (process) node = Object.assign(new Node(t, agent, process), { steps: node.steps });
      return { node, state, reply: (await node.step(state, input(started), { cancelled }))[0] };
    };

    const { reply: expected } = await take(0);
    assert.equal("pending_failure" in expected.state, agent === "recovering");
    for (const process of [undefined, {}, { env: { SEQUENTIAL: "1" } }]) {
      const { node, state, reply } = await take(1, process);
      const wanted = { ...expected.state, ...(kept && { next: state.next }) };
      if (process?.env) delete wanted.starts;
      assert.deepEqual(reply, { ...expected, state: wanted });
      if (!kept) continue;

      assert.equal((await node.step(reply.state))[0].state.outcome.result.at(0), "a");
      assert.deepEqual((await node.see()).started, process ? [] : ["a"]);
    }
  }
});

test("batched steps are answered in order, wherever their bytes are split", async (t) => {
  for (const size of [Infinity, 7]) {
    const node = new Node(t, "series");
    const states = { p: await node.start(["immediate"], { run: "p" }), r: await node.start(["gate"]) };
    const batch = [
      node.request(states.p, null, { run: "p", batched: true }),
      node.request(states.r, null, { batched: true }),
      { interrupt: "default/r", branch: "b" },
      node.request(null, { type: "print", data: null }, { agent: "handler", run: "h", resident: undefined }),
    ];

    const text = batch.map((message) => `${json.stringify(message)}\n`).join("");
    for (let i = 0; i < text.length; i += size) {
      await new Promise((resolve) => node.app.stdin.write(text.slice(i, i + size), resolve));
    }
    assert.equal(await node.app.end(), "in a handler\n");

    const lines = [];
    for (let line; (line = await node.app.read()); ) lines.push(line.id ?? [line.wake, line.revision?.id]);
    assert.deepEqual(lines, ["3", ["default/p", "3"], "4", ["default/r", undefined], "5"]);
  }
});

test("a batch may be larger than the buffer for reading", async (t) => {
  const node = new Node(t, "series");
  const runs = [..."abcdefghijklmnop"];
  const inputOf = (run) => ({ type: "start", data: [run.repeat(20_000)] });
  const batch = runs.map((run) => node.request(null, inputOf(run), { run, batched: true }));
  const [, ...replies] = await node.exchange(...batch);
  assert.equal(replies.map(({ state }) => state.journal[0].data).join(), batch.map(({ input }) => input.data).join());
});

test("a quick function ends before the next step of a batch", async (t) => {
  const node = new Node(t, "series");
  const state = await node.start(["immediate"]);
  const crash = node.request(null, { type: "crash", data: null }, { agent: "handler", run: "h", batched: true });
  node.app.write(node.request(state, null, { batched: true }), crash);
  await node.app.end();

  await node.app.read(); // the first reply
  assert.match(await node.app.readText(), /^{"wake":"default\/r","revision":{"id":.*"data":"immediate"},"journal":/);
});

test("a step that crashes the process holds back no earlier reply", async (t) => {
  const node = new Node(t, "series");
  const large = node.request(null, { type: "start", data: ["a", "x".repeat(4 << 20)] }, { batched: true });
  const crash = node.request(null, { type: "crash", data: null }, { agent: "handler", run: "h", batched: true });
  node.app.write(large, crash);
  await node.app.end();

  await node.app.read(); // the features
  assert.deepEqual([(await node.app.read())?.id, await node.app.read()], [large.id, null]);
});

test("two steps of one run in a batch each find the cache of their turn", async (t) => {
  const node = new Node(t, "series");
  let state = await node.start(Array(12).fill("a"));
  for (let i = 0; i < 6; i++) [, { state }] = await node.step(state);

  // The first step adds an entry to the kept workflow, which the second one's journal lacks.
  const batch = [node.request(state, null, { batched: true }), node.request(state, null, { batched: true })];
  const other = node.request(null, START, { agent: "chatty", run: "c", batched: true });
  const [, ...replies] = (await node.exchange(other, ...batch)).filter((line) => line.id);
  assert.deepEqual([...new Set(replies.map(({ id }) => id))], batch.map(({ id }) => id));
  for (const { state: reply } of replies) assert.equal(reply.journal.length, state.journal.length + 1);
  assert.deepEqual(await node.finish(replies.at(-1).state), Array(12).fill("a"));
});

test("what a batched step prints precedes its reply", async (t) => {
  const node = new Node(t, "chatty", { env: NO_CACHE });
  const [chatty, loud] = [await node.start(null), await node.start(["loud"], { agent: "series", run: "s" })];
  const lines = await node.exchange(
    node.request(chatty, GO, { batched: true }),
    node.request(loud, null, { agent: "series", run: "s", batched: true }),
    node.request(null, START, { agent: "buggy", run: "b", batched: true }),
    node.request(null, { type: "print", data: null }, { agent: "handler", run: "h", batched: true }),
    node.request(null, START),
  );

  const [bug] = lines.splice(7, 1);
  assert.match(json.stringify(bug), /^{"output":"TypeError at residentapp.js:\d+"}$/);
  assert.deepEqual(
    lines.map((line) => line.id ?? line),
    [
      ...[{ output: "second" }, { output: "unfinished" }, "3"],
      ...["4", { output: "in a function", run: "default/s", agent: "series" }, "4", { wake: "default/s" }],
      ...["5", { output: "in a handler" }, "6", "7"],
    ],
  );
  assert.equal(await node.app.end(), "first\nfirst\n");
});

test("output that fills the pipe causes no replay", async (t) => {
  const executions = async (lines) => {
    const node = new Node(t, "verbose");
    let reply = (await node.step(null, { type: "start", data: lines })).at(-1);
    for (let i = 0; i < 8; i++) reply = (await node.step(reply.state, resultOf(reply, "ok"), { batched: true })).at(-1);
    return (await node.see()).executions;
  };
  const quiet = await executions(0);
  assert.deepEqual([quiet < 8, await executions(200)], [true, quiet]);
});
