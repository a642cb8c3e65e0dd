// Validators convert only data from outside the app, and stored runs keep the values that an older SDK has converted.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { FEATURES } from "../lib/host/program.js";
import { onOldSdk } from "./oldsdk.js";
import { load, step, warningsOf, z } from "./support.js";

const v = load("valibot");

const toCents = (euros) => euros * 100;
const Cents = z.number().transform(toCents);
const Euros = z.object({ amount: Cents });
const Plain = z.object({ amount: z.number() });
const CHANGED = /\.amount: the validator would change .*; convert the value in the workflow/;

const opaque = (schema) => ({ "~standard": schema["~standard"] });

/** Returns an app in which each receiver has the validator Inner, and adds its value to seen. */
function shop(flow, { Class = App, Inner = Euros, seen = [] } = {}) {
  const app = new Class();
  const see = (o) => void seen.push(o);
  const tools = {
    pay: app.tool("pay", { params: [Inner] }, (o) => see(o)),
    held: app.tool("held", { params: [Inner], approve: true }, (o) => see(o)),
    quote: app.tool("quote", { result: Inner }, (o) => o),
    echo: app.tool("echo", (o) => o),
  };

  app.workflow("w", Euros, (ctx, o) => flow(ctx, o, { ...tools, Inner, see }));
  app.workflow("child", Inner, async (ctx, o) => see(o));
  app.workflow("mirror", async (ctx, o) => o);
  app
    .agent("a")
    .on("take", Inner, (state, ctx, o) => see(o))
    .on("mirror", (state, ctx, o) => o)
    .on("timer", (state, ctx, o) => ctx.timer("take", "1s", o))
    .on("pay", (state, ctx, o) => ctx.call(tools.pay, o))
    .on("echo", (state, ctx, o) => ctx.call(tools.echo, o))
    .on({ result: tools.echo }, z.object({ result: z.any().pipe(Inner) }), (state, ctx, { result }) => see(result));
  return app;
}

const oldShop = (name, flow, options) => onOldSdk(name, (Class) => shop(flow, { ...options, Class }));

async function begin(sim) {
  await sim.send("w", "r", "start", { amount: 12 });
  await sim.advance("1s");
  return sim;
}

const fail = () => Promise.reject(new Failure("undo"));

const CHECKED_BY_SENDER = [
  (ctx, o, { pay }) => ctx.call(pay, o),
  (ctx, o) => ctx.call("pay", { o }),
  (ctx, o, { pay }) => (ctx.undo(pay, o), fail()),
  (ctx, o) => (ctx.undo(ctx.send, "a", "k", "take", o), fail()),
  (ctx, o) => ctx.send("a", "k", "take", o),
  (ctx, o) => ctx.ask("child", "k", "start", o),
];
const CHECKED_BY_HANDLER = ["timer", "pay"].map((type) => (ctx, o) => ctx.send("a", "k", type, o));
const CHECKED_BY_RECEIVER = [
  (ctx, o, { quote, see }) => ctx.call(quote, o).then(see),
  (ctx, o) => ctx.send("a", "k", "echo", o),
  (ctx, o, { Inner, see }) => ctx.ask("a", "k", "mirror", o, { answer: Inner }).then(see),
  (ctx, o, { Inner, see }) => ctx.ask("mirror", "k", "start", o, { answer: Inner }).then(see),
  (ctx, o, { Inner, see }) => (ctx.send("w", "r", "x", o), ctx.receive("x", Inner).then(see)),
  (ctx, o, { Inner, see }) => {
    ctx.send("w", "r", "x", o);
    return ctx.sleep("1s").then(() => ctx.receive("x", Inner).then(see));
  },
];

test("a change is an error in the sender's step if it knows the validator", async (t) => {
  warningsOf(t);
  for (const flow of [...CHECKED_BY_SENDER, (ctx, o) => ctx.restart(o)]) {
    const sim = new Sim(shop(flow));
    await assert.rejects(begin(sim), CHANGED, String(flow));
    assert.deepEqual([sim.calls, sim.commands, sim.status("r")], [[], [], "paused"]);
  }

  for (const type of ["timer", "pay"]) {
    const { error } = await step(shop(), "a", { input: { type, data: { amount: 1200 } } });
    assert.match(error.detail, CHANGED);
  }
});

test("otherwise the receiver pauses, and gets the value once its validator is fixed", async () => {
  for (const flow of CHECKED_BY_RECEIVER) {
    const seen = [];
    const sim = new Sim(shop(flow, { seen }));
    await assert.rejects(begin(sim), CHANGED, String(flow));

    sim.deploy(shop(flow, { seen, Inner: Plain }));
    await sim.resume(sim.status("r") === "paused" ? "r" : "k");
    assert.deepEqual([seen, sim.deadLetters, sim.calls.length < 2], [[{ amount: 1200 }], [], true]);
  }
});

test("a validator may refuse a value, rebuild its type or add defaults", async (t) => {
  warningsOf(t);
  const Either = z.union([Plain, Plain.extend({ id: z.string() })]);
  for (const [Inner, sent, want = sent] of [
    [Cents, 12, /o: the validator would change/],
    [Cents, 1200, /o: the validator would change/],
    [z.string().trim(), "a"],
    [z.string().trim(), " a", /would change/],
    [z.coerce.number(), "1", /would change/],
    [z.int().catch(0), "a", /would change/],
    [z.int().default(5), null, /would change/],
    [z.int().default(5), undefined, 5],
    [z.array(z.int().default(5)), [undefined], [5]],
    [z.array(z.int()).transform((list) => list.sort()), [2, 1], /o\[0\]: the validator would change/],
    [z.date().transform((date) => new Date(date - 1)), new Date(5), /would change/],
    [z.coerce.date(), "1970-01-01T01:00:00+01:00", new Date(0)],
    [z.coerce.date(), "1970-01-01", new Date(0)],
    [z.int().max(5), 6, /o: Too big/],
    [Plain, { amount: 1, id: "o" }, /o.id: the validator would drop.*declare the field/],
    [Either, { amount: 1, id: "o" }],
    [v.object({ amount: v.pipe(v.number(), v.transform(toCents)) }), { amount: 1 }, CHANGED],
    [opaque(Euros), { amount: 1 }, CHANGED],
  ]) {
    const [app, seen] = [new App(), []];
    const pay = app.tool("pay", { params: [Inner] }, (o) => void seen.push(o));
    app.workflow("w", Euros, (ctx) => ctx.call(pay, sent));

    if (want instanceof RegExp) await assert.rejects(begin(new Sim(app)), want);
    else await begin(new Sim(app));
    assert.deepEqual(seen, want instanceof RegExp ? [] : [want]);
  }
});

test("the app's agents on another node are within the app", async (t) => {
  warningsOf(t);
  const seen = [];
  await assert.rejects(begin(new Sim(shop((ctx, o) => ctx.send("a@cloud", "k", "take", o), { seen }))), CHANGED);

  const app = shop(async (ctx) => seen.push(await ctx.ask("prices@cloud", "p", "get", null, { answer: Euros })));
  app.agent("prices").on("get", () => ({ amount: 1200 }));
  await assert.rejects(begin(new Sim(app)), CHANGED);
  assert.deepEqual(seen, []);
});

test("data from another app is converted, whatever its notes say", async (t) => {
  warningsOf(t);
  const [other, converted] = [new App(), []];
  other.workflow("other", Euros, async (ctx, o) => {
    ctx.send("a", "k", "take", o);
    await ctx.ask("child", "c", "start", o);
    await ctx.call("pay", { o });
    assert.deepEqual(await ctx.call("quote", { o }), o); // without notes
  });

  await new Sim([shop(undefined, { seen: converted }), other]).send("other", "o", "start", { amount: 12 });
  assert.deepEqual(converted, Array(3).fill({ amount: 120_000 }));

  const js = [
    { at: [], own: true },
    { at: ["amount"], type: "Date", from: { value: 1 }, substitute: true },
  ];
  const seen = [];
  await step(shop(undefined, { seen }), "a", { input: { type: "take", data: { amount: 100 }, types: { js } } });
  assert.deepEqual(seen, [{ amount: 10_000 }]);
});

test("a validator gets only the value that was sent", async () => {
  const inputs = new Set();
  const record = (input) => (inputs.add(JSON.stringify(input ?? { amount: 1200 })), input);
  const Inner = z.preprocess(record, Plain.extend({ fee: z.int().default(1) }));
  for (const flow of [...CHECKED_BY_SENDER, ...CHECKED_BY_HANDLER, ...CHECKED_BY_RECEIVER]) {
    const seen = [];
    await begin(new Sim(shop(flow, { Inner, seen })));
    assert.equal(JSON.stringify(seen), '[{"amount":1200,"fee":1}]', String(flow));
  }
  assert.deepEqual([...inputs], ['{"amount":1200}']);
});

test("defaults and computed fields stay the same after an upgrade", async () => {
  let day = 0;
  const Input = z.object({ day: z.int().default(() => day) }).transform((o) => ({ ...o, computed: 1 }));
  for (const [i, validator] of [Input, opaque(Input)].entries()) {
    const build = (Class) => {
      const app = new Class();
      app.workflow("w", validator, async (ctx, o) => (ctx.publish("t", o), await ctx.receive("go"), o.day));
      return app;
    };
    const sim = await begin(new Sim(onOldSdk(`defaults ${i}`, build)));
    day++;
    await sim.deploy(build(App), { force: false });
    await sim.send("w", "r", "go");
    assert.equal(sim.result("r"), day - 1);
  }
});

test("calls, commands and undo lists keep their values after an upgrade", async (t) => {
  warningsOf(t);
  const flow = async (ctx, o, { pay, held, Inner, see }) => {
    ctx.undo(pay, o);
    ctx.undo(ctx.send, "a", "k", "take", o);
    ctx.send("a", "k", "take", o, { delay: "1h" });
    ctx.send("child", "c", "start", o, { delay: "1h" });
    ctx.send("w", "r", "x", o, { delay: "1h" });
    await ctx.call(held, o);
    await ctx.run(see, await ctx.receive("x", Inner));
    await fail();
  };
  const withLiteral = (ctx, o, more) => flow(ctx, { amount: 12 }, more);

  for (const [code, Inner] of [
    [flow, Euros],
    [flow, Plain],
    [withLiteral, Euros],
  ]) {
    const seen = [];
    const sim = await begin(new Sim(oldShop(code.name, code, { seen })));
    await sim.deploy(shop(code, { seen, Inner }), { force: Inner === Euros });
    await sim.approve("held");
    await sim.advance("1h");
    assert.deepEqual(seen, Array(6).fill({ amount: 1200 }));
  }
});

test("neither a retry nor an edited undo converts a value again after an upgrade", async (t) => {
  warningsOf(t);
  const retried = (ctx, o, { pay }) => ctx.with({ retry: 1, backoff: "1h" }).call(pay, o);
  const undone = (divisor) => (ctx, o, tools) => {
    ctx.undo(tools.pay, { amount: o.amount / divisor });
    return ctx.sleep("1h").then(fail);
  };

  for (const [before, after, want] of [
    [retried, retried, [1200]],
    [undone(1), undone(2), []],
  ]) {
    const paid = [];
    const pay = (o) => (paid.push(o.amount), fail());
    const sim = await begin(new Sim(oldShop(before.name || "undone", before), { pay }));
    await assert.rejects(sim.deploy(shop(after), { force: false }), CHANGED);

    sim.deploy(shop(after));
    await sim.advance("1h").catch((error) => assert.match(error.message, CHANGED));
    assert.deepEqual([sim.status("r"), paid], ["paused", want]);
  }
});

test("a stored run pauses before a call or a command whose value the old SDK would have converted", async (t) => {
  warningsOf(t);
  for (const [i, act] of CHECKED_BY_SENDER.entries()) {
    const seen = [];
    const flow = async (ctx, o, tools) => {
      await ctx.call(tools.pay, o);
      await ctx.receive("go");
      await act(ctx, { amount: o.amount / 2 }, tools);
    };
    const sim = await begin(new Sim(oldShop("charged", flow, { seen })));
    sim.deploy(shop(flow, { seen }));
    await assert.rejects(sim.send("w", "r", "go"), CHANGED);
    assert.deepEqual(seen, [{ amount: 1200 }], `${i}`);

    sim.deploy(shop(flow, { seen, Inner: Plain }));
    await sim.resume("r");
    assert.deepEqual(seen, [{ amount: 1200 }, { amount: 600 }], `${i}`);
  }
});

test("a check warns of a stored run that may pause at a call", async (t) => {
  warningsOf(t);
  const warned = async (app, sim) => {
    const request = { state: sim.state("r"), replay: "check", features: [...FEATURES, "check_warning"] };
    const { error, events = [] } = await step(app, "w", request);
    assert.equal(error, undefined);
    return events.map(({ data }) => data.match(/at a call of (\w+)/)[1]);
  };

  const waits = (ctx) => ctx.receive("go");
  const stored = await begin(new Sim(oldShop("waiting", waits)));
  assert.deepEqual(await warned(shop(waits), stored), ["pay", "held", "quote"]);
  assert.deepEqual(await warned(shop(waits, { Inner: z.array(z.object({ o: Euros })) }), stored), ["pay", "held", "quote"]);
  assert.deepEqual(await warned(shop(waits, { Inner: Plain }), stored), []);
  assert.deepEqual(await warned(shop(waits), await begin(new Sim(shop(waits)))), []);

  const drops = (ctx, o, { pay }) => ctx.call(pay, { ...o, id: "o" }).then(() => waits(ctx));
  const dropped = await begin(new Sim(oldShop("dropped", drops, { Inner: Plain })));
  assert.deepEqual(await warned(shop(drops, { Inner: Plain }), dropped), ["pay"]);
});

test("a stored undo is refused if it would convert a value that no call of the run has", async (t) => {
  warningsOf(t);
  const flow = async (ctx, o, { pay }) => {
    await ctx.call(pay, o);
    ctx.undo(pay, { amount: o.amount / 2 });
    await ctx.receive("go");
    await fail();
  };

  for (const stop of [(sim) => sim.send("w", "r", "go"), (sim) => sim.cancel("r")]) {
    const seen = [];
    const sim = await begin(new Sim(oldShop("half", flow, { seen })));
    sim.deploy(shop(flow, { seen }));
    await stop(sim).catch((error) => assert.match(error.message, /the compensation pay has failed/));
    assert.deepEqual([seen, sim.status("r")], [[{ amount: 1200 }], "paused"]);

    sim.deploy(shop(flow, { seen, Inner: Plain }));
    await sim.resume("r");
    assert.deepEqual([seen, sim.status("r")], [[{ amount: 1200 }, { amount: 600 }], "failed"]);
  }
});

test("a stored undo may trim its value and drop fields, as it did", async (t) => {
  warningsOf(t);
  const options = { Inner: z.object({ id: z.string().trim() }), seen: [] };
  const flow = (ctx, o, { pay }) => (ctx.undo(pay, { ...o, id: " a" }), ctx.receive("go").then(fail));
  const sim = await begin(new Sim(oldShop("trimmed", flow, options)));
  sim.deploy(shop(flow, options));
  await sim.send("w", "r", "go");
  assert.deepEqual(options.seen, [{ id: "a" }]);
});

test("stored results and answers are read as the old SDK has read them", async (t) => {
  warningsOf(t);
  const flow = async (ctx, o, { quote, Inner }) => {
    const values = [await ctx.call(quote, o), await ctx.call(quote, { amount: 5 })];
    values.push(await ctx.ask("mirror", "k", "start", o, { answer: Inner }));
    await ctx.receive("go");
    return values.map(({ amount }) => amount);
  };
  const sim = await begin(new Sim(oldShop("results", flow)));
  await sim.deploy(shop(flow), { force: false });
  await sim.send("w", "r", "go");
  assert.deepEqual(sim.result("r"), [1200, 500, 1200]);
});

/** Returns an app whose state has the field x. */
function keeper(x, { Class = App, change, seen = [], migrate } = {}) {
  const app = new Class();
  app
    .agent("a", { state: z.object({ x, n: z.int().default(0) }), migrate })
    .on("change", Euros, (state, ctx, o) => void (state.x = change(state.x, o)))
    .on("read", (state) => void (state.n = seen.push(state.x)));
  return app;
}

test("a state's validator changes neither what a handler leaves nor what migrate returns", async () => {
  const input = { type: "change", data: { amount: 12 } };
  for (const [x, value] of [
    [Cents.default(0), 12],
    [z.string().trim().default(""), " a"],
    [z.int().catch(0).default(0), "a"],
  ]) {
    const left = await step(keeper(x, { change: () => value }), "a", { input });
    const migrated = await step(keeper(x, { migrate: (old) => void (old.x = value) }), "a", { input, state: {} });
    for (const { error } of [left, migrated]) assert.match(error.message, /state.x: the validator would change/);
  }

  const state = { x: { amount: 1, unknown: 2 }, n: 0, other: 3 };
  const after = (change) => step(keeper(Plain.optional(), { change }), "a", { input, state });
  assert.deepEqual((await after((x) => x)).state, state);
  assert.match((await after((x) => ({ ...x, id: 1 }))).error.message, /state.x.id: the validator would drop/);
});

test("a state that was stored under a converting validator keeps its values", async (t) => {
  warningsOf(t);
  const Bounded = z.number().max(100).transform(toCents);
  const Tags = z.string().transform((text) => text.split(","));
  const Clamped = z.int().transform((n) => Math.min(n, 100));

  for (const [i, [x, change, want, Fixed]] of [
    [Cents.default(0), (x) => x + 600, 600, z.int()],
    [Cents.prefault(12), (x) => x, 1200, z.int()],
    [Bounded.default(0), (x, o) => o.amount, 1200, z.int()],
    [Bounded.pipe(z.int().max(1500)).default(0), (x) => x + 600, 600, z.int()],
    [z.array(Euros).default([]), (x, o) => [o], [{ amount: 1200 }], z.array(Plain)],
    [Tags.prefault("a"), (x) => [...x, "b"], ["a", "b"], z.array(z.string())],
    [Tags.prefault("a"), () => "c,d", ["c", "d"], z.array(z.string())],
    [Clamped.default(0), () => 150, 100],
  ].entries()) {
    const seen = [];
    const sim = new Sim(onOldSdk(`state ${i}`, (Class) => keeper(x, { Class, change })));
    await sim.send("a", "r", "change", { amount: 12 });

    const upgraded = keeper(x, { seen, change: (x) => (Array.isArray(x) ? [...x, x[0]] : x + 1) });
    if (Fixed) await assert.rejects(sim.deploy(upgraded, { force: false }), /state.x.*would change/);
    await sim.deploy(upgraded, { force: Boolean(Fixed) });
    for (let j = 0; j < 2; j++) await sim.send("a", "r", "read");
    await assert.rejects(sim.send("a", "r", "change", { amount: 1 }), /state.x/);

    await sim.deploy(keeper(Fixed?.optional() ?? x, { seen, change: (x) => x }), { force: false });
    await sim.resume("r");
    await sim.send("a", "r", "read");
    assert.deepEqual(seen, [want, want, want], String(change));
  }
});
