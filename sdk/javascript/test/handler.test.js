import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { step, z } from "./support.js";

function appWith(options, ...handler) {
  const app = new App();
  app.agent("a", options).on("go", ...handler);
  return app;
}

const go = (app, state = null, data = null) => step(app, "a", { state, input: { type: "go", data } });

test("a timer replaces the one of its name", async () => {
  const reply = await go(appWith({}, (state, ctx) => (ctx.timer("t", "1s"), ctx.timer("t", ctx.now, 1))));
  assert.deepEqual(reply.cancel, ["t"]);
  assert.deepEqual(reply.commands, [{ type: "t", id: "t", data: 1, at: "2030-01-01T00:00:00.000000Z" }]);
});

test("new fields get their defaults, which runs do not share, and unknown fields are kept", async () => {
  const app = appWith({ state: { n: 0, list: [] } }, (state) => state.list.push(Object.keys(state).length));
  assert.deepEqual((await go(app, { n: 2n ** 70n, future: 1 })).state, { n: 2n ** 70n, list: [2], future: 1 });
  assert.deepEqual((await go(app)).state, { n: 0, list: [2] });
});

test("a state with a validator keeps nested unknown fields, and restores its types", async () => {
  const state = z.object({ rooms: z.array(z.object({ seen: z.coerce.date() })).default([]), n: z.int().default(7) });
  const app = appWith({ state }, (state) => state.rooms[0].seen.setUTCFullYear(2031));
  assert.deepEqual((await go(app, { rooms: [{ seen: "2030-01-01T00:00:00Z", future: 1 }] })).state, {
    rooms: [{ seen: "2031-01-01T00:00:00.000Z", future: 1 }],
    n: 7,
  });
});

test("migrate converts an old state", async () => {
  const old = { celsius: "21" };
  const state = { celsius: 0 };
  assert.match(
    (await go(appWith({ state }, Boolean), old)).error.message,
    /state.celsius: expected number, got string/,
  );

  for (const migrate of [(old) => void (old.celsius *= 1), (old) => ({ celsius: Number(old.celsius) })]) {
    assert.deepEqual((await go(appWith({ state, migrate }, Boolean), old)).state, { celsius: 21 });
  }
});

test("a mistake in the state is found in its own step", async () => {
  const mistakes = [
    [{ cuont: 1 }, /state.cuont would be lost/],
    [{ count: "1" }, /state.count: expected number, got string/],
    [{ count: NaN }, /NaN cannot be stored/],
    [{ any: new Date() }, /Date cannot be stored as JSON without a validator/],
    [{ any: new Set() }, /convert it with \[...set\]/],
  ];
  for (const [fields, problem] of mistakes) {
    const { error } = await go(appWith({ state: { count: 0, any: null } }, (state) => Object.assign(state, fields)));
    assert.equal(error.code, "pause");
    assert.match(error.message, problem);
  }
});

test("an exception is retried, and a Failure or an invalid input is a dead letter", async () => {
  const app = appWith({}, z.object({ items: z.array(z.object({ name: z.string() })) }), (state, ctx, { items }) => {
    throw items.length > 0 ? new RangeError("secret") : new Failure("empty");
  });
  const error = async (items) => (await go(app, null, { items })).error;

  assert.deepEqual(await error([]), { code: "terminal", message: "empty" });
  assert.match((await error([{ name: "" }, {}])).message, /^invalid input: data.items\[1\].name: /);
  const { code, message } = await error([{ name: "" }]);
  assert.match(`${code} ${message}`, /^retryable RangeError at handler.test.js:\d+$/);
});

test("an async validator, or a handler that returns a promise, is refused", async () => {
  const slow = z.null().refine(async () => true);
  assert.match((await go(appWith({}, slow, Boolean))).error.detail, /the validator of data is async/);
  assert.match((await go(appWith({}, () => Promise.resolve()))).error.detail, /must not be async/);
});

test("absent data gets the default", async () => {
  const emit = (state, ctx, n = 5) => ctx.emit("n", n);
  assert.equal((await go(appWith({}, emit))).events[0].data, 5);
  assert.equal((await go(appWith({}, z.number().default(6), emit))).events[0].data, 6);
});

test("payloads", async () => {
  const bytes = Buffer.from([255]);
  const cases = [
    [undefined, "ON", "ON"],
    [undefined, "21.5", 21.5],
    [undefined, bytes, bytes],
    [z.string(), "21.5", "21.5"],
    [z.object({ a: z.number() }), { a: 1, b: 2 }, { a: 1 }],
    [z.string(), bytes, "invalid input: payload: is binary"],
  ];
  for (const [validator, payload, want] of cases) {
    let got;
    const app = new App();
    app.agent("a").on({ topic: "bell" }, validator, (state, ctx, data) => void (got = data));
    const sim = new Sim(app);
    await sim.publish("bell", payload);
    assert.deepEqual(got ?? sim.deadLetters[0].error, want);
  }
});

test("a call can expire, and an unhandled failure is reported", async () => {
  const app = appWith({}, (state, ctx) => ctx.with({ timeout: "1m" }).call(gated, 1));
  const gated = app.tool("gated", { approve: true }, (n) => n);
  assert.deepEqual((await go(app)).calls, [{ tool: "gated", args: { n: 1 }, expires_in: "60000ms" }]);

  const sim = new Sim(app);
  await sim.send("a", "r", "go");
  await sim.advance("1m");
  assert.deepEqual(sim.events, [{ run: "r", type: "call.failed", data: { tool: "gated", status: "expired" } }]);
});

test("wrong declarations are refused at once", () => {
  const nothing = () => {};
  const mistakes = [
    [(app) => app.agent("a b"), /must have 1 to 64 characters/],
    [(app) => app.workflow(async () => {}), /give it first/],
    [(app) => (app.agent("a"), app.workflow("a", nothing)), /two agents or workflows named a/],
    [(app) => (app.agent("a"), new Sim(app)), /has no handler/],
    [(app) => app.agent("a", { visits: 0 }), /no option visits/],
    [(app) => app.agent("a", { state: z.object({ n: z.number() }) }), /needs a default.*state.n/],
    [(app) => app.agent("a").on("go", async () => {}), /must not be async/],
    [(app) => app.agent("a").on(["go", "go"], nothing), /two handlers for go/],
    [(app) => app.agent("a").on("a/b+", nothing), /not an MQTT filter/],
    [(app) => app.agent("a").on("a/+", nothing).on({ topic: "a/#", run: "x" }, () => {}), /overlap/],
    [(app) => (app.agent("a").on({ result: nothing }, nothing), new Sim(app)), /is not a tool/],
    [(app) => app.tool("t", ({ id }) => id), /cannot read the parameter names/],
    [(app) => app.tool("t", { aprove: true }, nothing), /no option aprove/],
    [(app) => app.tool("t", { params: { n: z.number() } }, (n) => n), /must be a list/],
    [(app) => app.tool("t", { params: [z.number()] }, (a, b) => a + b), /2 parameters, but 1 params/],
    [(app) => (app.tool("t", nothing), app.tool("u", nothing)), /need different functions/],
  ];
  for (const [mistake, problem] of mistakes) assert.throws(() => mistake(new App()), problem);
});

test("failures keep their code and data", async () => {
  const failure = { code: "stolen", data: 7 };
  const app = new App();
  app
    .agent("a")
    .on({ result: "charge" }, (state, ctx, { code, data }) => ctx.emit("got", { code, data }))
    .on("ask", () => {
      throw new Failure("no", failure);
    });

  const data = { id: "c", tool: "charge", status: "error", structured: { "postrider/failure": failure } };
  assert.deepEqual((await step(app, "a", { input: { type: "postrider.call.result", data } })).events[0].data, failure);

  const input = { type: "ask", data: null, from: { node: "n", agent: "b", run: "r", id: "ask:1" } };
  assert.deepEqual((await step(app, "a", { input })).commands[0].data, { error: "no", failure });
});
