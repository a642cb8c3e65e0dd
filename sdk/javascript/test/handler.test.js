import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { step, z } from "./support.js";

function appWith(options, ...handler) {
  const app = new App();
  app.agent("a", options).on("go", ...handler);
  return app;
}

const go = (app, state = null, data = null) => step(app, "a", { state, input: { type: "go", data } });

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

test("an invalid input names its field", async () => {
  const app = appWith({}, z.object({ items: z.array(z.object({ name: z.string() })) }), Boolean);
  const { error } = await go(app, null, { items: [{ name: "" }, {}] });
  assert.match(error.message, /^invalid input: data.items\[1\].name: /);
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
    [(app) => app.agent("a").on({ topic: "a", maxAge: 10 }, nothing), /maxAge: the duration 10 needs a unit/],
    [(app) => app.agent("a").on({ topic: "a", max_age: "1s" }, nothing), /no option max_age; it has .*maxAge/],
    [(app) => app.agent("a").on("a/b", { latest: true }, nothing), /belong in the trigger/],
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
