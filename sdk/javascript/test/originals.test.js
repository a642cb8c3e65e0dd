// The input of a transform travels only where it is needed, because it may be secret or large.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { sha256 } from "../lib/base/json.js";
import { programs } from "../lib/host/program.js";
import { step, warningsOf, z } from "./support.js";

const Masked = z.string().transform((card) => `*${card.slice(-4)}`);
const Signup = z.object({
  password: z.string().transform(sha256),
  pin: z.int().transform((pin) => sha256(String(pin))),
  card: z.string().length(16).pipe(Masked),
});
const User = z.object({ password: z.string(), pin: z.string(), card: Masked });
const signup = { password: "hunter2", pin: 918273, card: "4000111122223333" };
const SECRETS = /hunter2|918273|40001111/;

test("a hashed or masked input stays out of states, calls, results and commands", async (t) => {
  const warnings = warningsOf(t);
  for (const state of [{ user: null }, z.object({ user: User.optional() })]) {
    const app = new App();
    const save = app.tool("save", { params: [User], result: z.any() }, (user) => user);
    app.tool("hash", { params: [Signup] }, (user) => user);
    app.workflow("welcome", User, async () => {});
    app
      .agent("a", { state })
      .on("later", () => {})
      .on("signup", Signup, (state, ctx, user) => {
        state.user = user;
        ctx.call(save, user);
        ctx.timer("later", "1s", user);
        for (const agent of ["welcome", "welcome@cloud"]) ctx.send(agent, "r", "start", user);
      });

    const reply = await step(app, "a", { input: { type: "signup", data: signup } });
    const result = await programs.get(app).tools.byName.get("hash").perform({ user: signup }, {});
    assert.deepEqual([reply.commands.length, result.status, warnings()], [3, "ok", ""]);
    assert.doesNotMatch(JSON.stringify([reply, result]), SECRETS);
  }
});

test("an answer has such an input only for a validator on the same node", async () => {
  for (const agent of ["handler", "child"]) {
    for (const [address, answer, included] of [
      [agent, Signup, true],
      [agent, undefined, false],
      [`${agent}@cloud`, Signup, false],
    ]) {
      const app = new App();
      app.agent("handler").on("start", Signup, (state, ctx, user) => user);
      app.workflow("child", Signup, async (ctx, user) => user);
      app.workflow("w", async (ctx) => ctx.ask(address, "c", "start", signup, { answer }));

      const [question] = (await step(app, "w", { input: { type: "start", data: null } })).commands;
      const from = { node: "edge", agent: "w", run: "r", id: question.id };
      const { commands } = await step(app, agent, { input: { ...question, from } });
      assert.equal(SECRETS.test(JSON.stringify(commands[0])), included, address);
    }
  }
});

test("a warning names a hashed input that a state needs", async (t) => {
  const warnings = warningsOf(t);
  const app = new App();
  app.agent("a", { state: z.object({ user: Signup.optional() }) }).on("signup", Signup, (state, ctx, user) => {
    state.user = user;
  });
  await step(app, "a", { input: { type: "signup", data: signup } });
  assert.match(warnings(), /state.user.password of a is stored with its original input/);
});

test("inputs that a tool does not need stay out of its arguments", async (t) => {
  warningsOf(t);
  const Row = z.object({ at: z.coerce.date(), name: z.string().trim() });
  const Raw = Row.extend({ at: z.int().transform((ms) => new Date(ms)) });
  const app = new App();
  const count = app.tool("count", { params: [z.array(Row)] }, (rows) => rows.filter(({ at }) => at.getTime()).length);
  app.workflow("w", z.array(Raw), async (ctx, rows) => ctx.call(count, rows));

  const sim = new Sim(app);
  await sim.send("w", "r", "start", Array(5000).fill({ at: 1, name: " a " }));
  assert.equal(sim.result("r"), 5000);
});

test("a raw value is converted if its equality with a converted one is no evidence", async (t) => {
  warningsOf(t);
  const [Cents, Inverted] = [z.number().transform((euros) => euros * 100), z.boolean().transform((on) => !on)];
  const app = new App();
  const relay = app.tool("relay", { params: [Inverted] }, (on) => on);
  const pay = app.tool("pay", { params: [Cents, Cents] }, (amount, tip) => [amount, tip]);
  const thank = app.tool("thank", { params: [z.object({ tip: Cents })] }, (x) => x.tip);
  app.workflow("w", z.object({ open: Inverted, amount: Cents, tip: z.number() }), async (ctx, { open, amount, tip }) => {
    assert.equal(open, false);
    return ctx.gather(ctx.call(relay, false), ctx.call(pay, amount, tip), ctx.call(thank, { tip }));
  });

  const sim = new Sim(app);
  await sim.send("w", "r", "start", { open: true, amount: 1, tip: 100 });
  assert.deepEqual(sim.result("r"), [true, [100, 10_000], 10_000]);
});
