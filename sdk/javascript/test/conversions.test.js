// A value arrives as it was sent, or an error or a warning names it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { programs } from "../lib/host/program.js";
import { load, step, warningsOf, z } from "./support.js";

const [fc, v] = [load("fast-check"), load("valibot")];

const toCents = (euros) => euros * 100;
const Cents = z.number().transform(toCents);
const Bounded = z.number().max(100).transform(toCents);
const Order = z.object({ id: z.string(), amount: Bounded });
const order = { id: "o", amount: 12 };

class Money {
  constructor(cents) {
    this.cents = cents;
  }
}

/** Passes a value along every kind of hop, and returns what each has got. */
async function travel(Box, data, { State = z.object({ box: Box.optional() }), seen = [] } = {}) {
  const app = new App();
  const see = (box) => (seen.push(box), box);
  const echo = app.tool("echo", { params: [Box], result: Box }, (box) => see(box));

  app.workflow("first", async (ctx) => ctx.send("flow", "f", "start", await ctx.call(echo, data)));
  app.workflow("child", Box, async (ctx, box) => box);
  app.workflow("flow", Box, async (ctx, box) => {
    if (await ctx.receive("restart")) ctx.restart(box);
    box = await ctx.call(echo, { ...box });
    box = await ctx.ask("child", "c", "start", box, { answer: Box });
    ctx.undo(echo, await ctx.ask("keeper", "k", "keep", box, { answer: Box }));
    ctx.undo(ctx.send, "keeper", "k", "last", await ctx.receive("back", Box));
    throw new Failure("undo");
  });
  app
    .agent("keeper", { state: State })
    .on("keep", Box, (state, ctx, box) => (ctx.timer("later", "1s", box), (state.box = see(box))))
    .on("later", Box, (state, ctx, box) => void (see(box), ctx.call(echo, see(state.box))))
    .on({ result: echo }, z.any(), (state, ctx) => ctx.send("flow", "f", "back", see(state.box)))
    .on("last", Box, (state, ctx, box) => void see(box));

  const sim = new Sim(app);
  await sim.send("first", "r", "start");
  for (const again of [true, false]) await sim.send("flow", "f", "restart", again);
  await sim.advance("1s");
  assert.deepEqual([sim.deadLetters, seen.length], [[], 9]);
  return seen;
}

/** Returns what a tool gets from a workflow that has read an order. */
async function passed(validator, argument) {
  const app = new App();
  let got;
  const take = app.tool("take", { params: [validator ?? "x"] }, (x) => void (got = x));
  app.workflow("w", Order, async (ctx, o) => ctx.call(take, argument(o)));
  await new Sim(app).send("w", "r", "start", order);
  return got;
}

/** Returns the field x of a state two steps after the last change. */
async function kept(validator, ...changes) {
  const app = new App();
  let got;
  app.agent("a", { state: (validator.kind ? v : z).object({ x: validator }) }).on("go", (state, ctx, data) => {
    got = state.x;
    changes[data.i]?.(state, data);
  });
  const sim = new Sim(app);
  for (let i = 0; i < changes.length + 2; i++) await sim.send("a", "r", "go", { i, order });
  return got;
}

const euros = fc.integer({ min: 0, max: 100 });
const date = fc.date({ noInvalidDate: true });
const PRESERVING = [
  [z.int(), fc.constantFrom(0, 12, 100, 1200)],
  [z.object({ fee: z.int().default(500) }), fc.constant({})],
  [z.object({ cents: z.int() }).transform((o) => new Money(o.cents)), euros.map((n) => new Money(n))],
  [z.set(z.int()), fc.array(euros, { maxLength: 3 }).map((list) => new Set(list))],
  [z.coerce.date(), date],
  [z.date(), date],
  [z.bigint(), fc.oneof(fc.bigInt(), euros.map(BigInt))],
  [z.instanceof(Uint8Array), fc.uint8Array()],
  [z.instanceof(Buffer), fc.string().map((s) => Buffer.from(s))],
];
const LEAVES = [
  ...PRESERVING,
  [z.string().trim(), fc.string()],
  [Bounded, euros],
  [Cents.pipe(z.int().max(10_000)), euros],
  [z.preprocess((n) => n + 1, z.number()), euros],
  [z.codec(z.number(), z.int(), { decode: toCents, encode: (n) => n / 100 }), euros],
  [z.boolean().transform((b) => !b), fc.boolean()],
  [z.string().transform((s) => `id-${s}`), fc.string()],
  [z.string().transform((s) => s.split(",")), fc.constantFrom("", "a,b")],
  [z.number().transform((n) => new Money(n)), euros],
  [z.number().transform((n) => new Date(n * 1000)), euros],
  [z.array(z.int()).transform((list) => new Set(list)), fc.array(euros, { maxLength: 3 })],
  [z.object({ euros: z.int() }).transform((o) => ({ cents: o.euros * 100 })), euros.map((n) => ({ euros: n }))],
  [z.object({ fee: Cents.default(500) }), fc.constant({})],
  [z.coerce.number(), euros.map(String)],
  [z.date().transform(Number), date],
];

/** Generates pairs of a schema and a generator of its inputs. */
function schemas(depth, leaves = LEAVES) {
  if (depth === 0) return fc.constantFrom(...leaves);

  const inner = schemas(depth - 1, leaves);
  const list = (items) => fc.array(items, { maxLength: 3 });
  return fc.oneof(
    inner,
    inner.map(([s, x]) => [z.array(s), list(x)]),
    inner.map(([s, x]) => [s.nullable(), fc.option(x)]),
    inner.map(([s, x]) => [z.map(z.int(), s), list(fc.tuple(euros, x)).map((pairs) => new Map(pairs))]),
    fc.tuple(inner, inner).map(([[a, x], [b, y]]) => [z.object({ a, b }), fc.tuple(x, y).map(([a, b]) => ({ a, b }))]),
  );
}

test("generated values arrive as they were sent, or an error names the field", async (t) => {
  const warnings = warningsOf(t);
  for (const leaves of [PRESERVING, LEAVES]) {
    const cases = schemas(3, leaves).chain(([schema, inputs]) => inputs.map((x) => [() => z.object({ x: schema }), x]));
    const property = fc.asyncProperty(cases, async ([schema, x]) => {
      const [sent, seen] = [schema().parse({ x }), []];
      await travel(schema(), sent, { seen }).catch((error) => {
        if (leaves === PRESERVING || seen.length > 0) throw error;
        assert.match(error.message, /invalid arguments for echo: box\.x/);
      });
      for (const got of seen) assert.deepEqual(got, sent);
      assert.doesNotMatch(warnings(), /validator (changes|drops)/);
    });
    await fc.assert(property, { seed: 1, numRuns: 60 });
  }
});

test("any Standard Schema gets its types back", async (t) => {
  warningsOf(t);
  const Valibot = v.object({ amount: v.pipe(v.number(), v.maxValue(100)), at: v.date() });
  const State = v.object({ box: v.optional(Valibot) });
  const opaque = (schema) => ({ "~standard": schema["~standard"] });

  for (const wrap of [(schema) => schema, opaque]) {
    const seen = await travel(wrap(Valibot), { amount: 12, at: new Date(5) }, { State: wrap(State) });
    for (const got of seen) assert.deepEqual(got, { amount: 12, at: new Date(5) });
  }
});

test("a tool gets its argument as sent, or a warning names its lost type", async (t) => {
  const warnings = warningsOf(t);
  const [Paid, Declined] = [z.object({ id: z.string() }), z.object({ id: z.string(), at: z.date() })];
  const declined = { id: "o", at: new Date(0) };
  const reserved = { "postrider/types": { js: [] }, "postrider/value": 1 };
  const proto = () => JSON.parse('{"__proto__": 1}');

  for (const [validator, argument, want, warning = /^$/] of [
    [z.object({ id: z.string(), amount: z.int() }), (o) => ({ ...o, amount: o.amount / 2 }), { id: "o", amount: 600 }],
    [z.int().min(1000), (o) => o.amount, 1200],
    [z.date().catch(new Date(5)), () => new Date(0), new Date(0)],
    [z.array(z.union([Paid, Declined])), () => [declined], [declined]],
    [v.union([v.object({}), v.object({ id: v.string() })]), () => ({ id: "o" }), { id: "o" }],
    [z.array(z.int().optional()), () => [undefined], [undefined]],
    [undefined, proto, proto()],
    [undefined, () => reserved, reserved],
    [undefined, () => new Date(0), "1970-01-01T00:00:00.000Z", /x of take is sent as Date, but arrives as string/],
    [z.any(), () => [new Date(0)], ["1970-01-01T00:00:00.000Z"], /x\[0\] of take is sent as Date/],
    [undefined, () => new Money(1), { cents: 1 }, /sent as Money/],
    [undefined, () => 5n, 5, /sent as bigint/],
    [undefined, () => -0, 0, /sent as -0/],
  ]) {
    assert.deepEqual(await passed(validator, argument), want, String(argument));
    assert.match(warnings(), warning, String(argument));
  }
});

test("bounds guard a tool, and errors name the field", async () => {
  await assert.rejects(
    passed(Order, (o) => Object.assign(o, { amount: 999_999 })),
    /x.amount: Too big/,
  );
  await assert.rejects(
    passed(z.int().max(1000), (o) => o.amount),
    /x: Too big/,
  );
  await assert.rejects(
    passed(undefined, () => ({ seen: new Set() })),
    /x.seen.*Set/,
  );
  await assert.rejects(
    passed(undefined, () => ({ list: [NaN] })),
    /NaN.*x.list\[0\]/,
  );
});

test("an instance whose JSON shows nothing is not rebuilt, because a change of it would be lost", async () => {
  class Counter {
    #n = 0;
    add() {
      return ++this.#n;
    }
  }
  const Hidden = z.int().transform(() => new Counter());
  await assert.rejects(
    kept(Hidden.prefault(0), (state) => state.x.add()),
    /state.x/,
  );
});

test("only the app's own agents exchange notes with a tool", async (t) => {
  warningsOf(t);
  const app = new App();
  app.tool("echo", { params: [Cents] }, (x) => x);
  const forged = { x: 1200, "postrider/types": { js: [{ at: [0], from: 12 }] } };
  const perform = (args) => programs.get(app).tools.byName.get("echo").perform(args, {}, undefined, false);
  assert.equal((await perform({ x: 12 })).text, "1200");
  assert.match((await perform(forged)).text, /is not a parameter/);

  const same = app.tool("same", (x) => x);
  app.workflow("w", async (ctx) => {
    return [await ctx.call(same, forged), await ctx.call("other"), await ctx.call("echo", forged).catch(() => "no")];
  });
  const sim = new Sim(app, { other: () => forged });
  await sim.send("w", "r", "start");
  assert.deepEqual(sim.result("r"), [forged, forged, "no"]);
});

test("a state keeps the types that its validator restores", async () => {
  assert.deepEqual(await kept(z.set(z.int()).default(new Set()), (state) => state.x.add(7)), new Set([7]));
});

test("the input of a transform stays out of states, calls and commands", async () => {
  const [Signup, User] = [z.string().transform(btoa), z.string()].map((password) => z.object({ password }));
  const app = new App();
  const save = app.tool("save", { params: [User] }, (user) => user);
  app.agent("a", { state: { user: null } }).on("signup", Signup, (state, ctx, user) => {
    state.user = user;
    ctx.call(save, user);
    ctx.send("a@cloud", "r", "copy", user);
  });

  const reply = await step(app, "a", { input: { type: "signup", data: { password: "hunter2" } } });
  assert.deepEqual([reply.calls.length, reply.commands.length], [1, 1]);
  assert.doesNotMatch(JSON.stringify(reply), /hunter2/);
});

test("the entries of an older journal are read as they were", async () => {
  const Either = z.union([z.object({ amount: Cents }), z.object({ amount: Cents, id: z.string() })]);
  const app = new App();
  const echo = app.tool("echo", { params: [Either], result: Either }, (o) => o);
  app.workflow("w", Either, async (ctx, o) => {
    ctx.publish("paid", await ctx.call(echo, o));
    ctx.undo(echo, o);
    await ctx.receive("go");
    await ctx.receive("end");
  });

  // Recorded by the SDK of 0.3.0.
  const now = "2030-01-01T00:00:00.000000Z";
  const journal = [
    { step: 1, tag: "b58b6ebd52", now, kind: "start", data: { id: "o", amount: 12 }, ops: ["call echo e445f1ea65c8"] },
    {
      step: 2,
      tag: "3f1f7554a6",
      now,
      kind: "result",
      op: "b58b6ebd52.0",
      status: "ok",
      data: { amount: 120000 },
      ops: ["publish paid c419347cbe2f", "receive go"],
    },
  ];
  const old = { postrider_journal: 1, journal };
  const { state } = await step(app, "w", { state: old, step: 3, input: { type: "go", data: null } });
  assert.deepEqual(state.undo[0].effect.args, { o: { amount: 1200 } }); // it refunds as much as was charged
});
