// Reformatted and bundled code continues a run. Code that would continue it wrongly is refused.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { step, z } from "./support.js";

/** Starts the workflow of a program, which is text so that each version keeps its names and its layout. */
async function launch(source) {
  const log = [];
  const build = (text) => {
    const app = new App();
    new Function("app", "Failure", "z", "log", text)(app, Failure, z, (...args) => void log.push(args.join(" ")));
    return app;
  };
  const sim = new Sim(build(source));
  await sim.send("w", "r", "start");

  const check = async (text, state = sim.state("r")) => {
    return (await step(build(text), "w", { state, replay: "check" })).error?.message ?? "";
  };
  return { sim, log, check, deploy: (text) => sim.deploy(build(text)) };
}

const transfer = (fn, topic = "t") => `
  const pay = app.tool("pay", { approve: true }, ${fn});
  app.workflow("w", async (ctx) => {
    ctx.publish("${topic}", 1);
    ctx.undo(pay, "shop", "buyer");
    await ctx.call(pay, "buyer", "shop");
    await ctx.receive("go");
  });`;

const PLAIN = "(payer, payee) => log(payer, payee)";
const BUILDS = [
  PLAIN,
  "(payer2, payee) => log(payer2, payee)",
  "(e,t)=>log(e,t)",
  "(t,e)=>log(t,e)",
  "(n,e)=>log(n,e)",
];

test("pending calls and stored undo calls survive renamed parameters", async () => {
  for (const [before, after] of BUILDS.flatMap((a) => BUILDS.map((b) => [a, b]))) {
    for (const topic of ["t", "mismatch"]) {
      const { sim, log, check, deploy } = await launch(transfer(before));
      assert.equal(await check(transfer(after)), "");
      deploy(transfer(after, topic));
      await sim.approve("pay").catch(() => assert.equal(topic, "mismatch"));
      await sim.cancel("r");
      await sim.approve("pay");
      assert.deepEqual(log, ["buyer shop", "shop buyer"], `${before} -> ${after}`);
    }
  }
});

test("a journal of version 1 survives a bundler's suffix", async () => {
  const { sim, check } = await launch(transfer(PLAIN));
  const journal = sim.state("r").journal.map((entry) => ({ ...entry, js: undefined }));
  assert.equal(await check(transfer(BUILDS[1]), { postrider_journal: 1, journal }), "");
});

test("a check validates the arguments of the undo list", async () => {
  const { check } = await launch(transfer(PLAIN));
  assert.match(await check(transfer("(payer, payee, note) => log(note)")), /undo list has invalid arguments.*note/);
});

test("swapped parameters are refused", async () => {
  const swaps = {
    [PLAIN]: "(payee, payer) => log(payer, payee)",
    "(a, b) => log(a, b)": "(b, a) => log(a, b)",
    "(a,b)=>log(a,b)": "(b,a)=>log(a,b)",
  };
  for (const [before, after] of Object.entries(swaps)) {
    assert.match(await (await launch(transfer(before))).check(transfer(after)), /does not match/);
  }
});

test("another name is refused only while a call is unfinished", async () => {
  const renamed = "(source, target) => log(source, target)";
  const { sim, log, check, deploy } = await launch(transfer(PLAIN));
  assert.match(await check(transfer(renamed)), /keep them with params: \["payer","payee"\]/);
  await sim.approve("pay");
  assert.equal(await check(transfer(renamed)), "");

  deploy(transfer(renamed, "mismatch"));
  await sim.cancel("r");
  await sim.approve("pay");
  assert.deepEqual(log, ["buyer shop", "shop buyer"]);
});

test("a changed default of a tool is refused, and an undo keeps the old one", async () => {
  const tools = [
    "(o, cents = 500) => log(cents)",
    "(o, cents = 500 * 1) => log(cents)",
    "(o, options = { note: 'a', cents: 500 }) => log(options.cents)",
    "{ params: ['o'] }, ({ id, cents: amount = 500 }) => log(amount)",
    "{ params: [z.object({ cents: z.int().default(500), at: z.int().default(Date.now) })] }, (o) => log(o.cents)",
  ];
  for (const tool of tools) {
    const source = `
      const [charge, refund] = ["charge", "refund"].map((name) => app.tool(name, ${tool}));
      app.workflow("w", async (ctx) => (await ctx.call(charge, {}), ctx.undo(refund, {}), await ctx.receive("go")));`;
    const { sim, log, check, deploy } = await launch(source);
    assert.equal(await check(source.replace("500", "5e2")), "");
    assert.match(await check(source.replace("500", "900")), /a default in the parameter \w+ of charge/);

    deploy(source.replace("500", "900"));
    await sim.cancel("r");
    assert.deepEqual(log, ["500", "500"]);
  }
});

test("an input keeps a default that the validator has dropped", async () => {
  const source = `
    const pay = app.tool("pay", (cents) => log(cents));
    app.workflow("w", async (ctx) => {
      const { cents } = await ctx.receive("order", z.object({ cents: z.int().default(500) }));
      ctx.undo(pay, cents);
      await ctx.receive("go");
    });`;
  const { sim, log, deploy } = await launch(source);
  await sim.send("w", "r", "order", {});
  deploy(source.replace("default(500)", "optional()"));
  await sim.cancel("r");
  assert.deepEqual(log, ["500"]);
});

const lookups = (first, second) => `
  const find = (who) => who, [payer, payee] = ["buyer", "shop"], n = find;
  const getPayer = () => "payer", getPayee = () => "payee", getPayer2 = () => "payer", e = () => "payer", t = () => "payee";
  app.workflow("w", async (ctx) => {
    await ctx.run(${first});
    await ctx.receive("go");
    await ctx.run(${second});
    await ctx.receive("go");
  });`;

test("swapped functions are refused, also if the run has passed only the first", async () => {
  const pairs = { "() => find(payer)": "() => find(payee)", getPayer: "getPayee", e: "t", getPayee: "e", t: "() => 1" };
  for (const [first, second] of Object.entries(pairs)) {
    const { sim, check } = await launch(lookups(first, second));
    assert.match(await check(lookups(second, first)), /does not match/, first);
    await sim.send("w", "r", "go");
    assert.match(await check(lookups(second, first)), /does not match/, first);
  }
});

test("functions may be renamed, reformatted and edited", async () => {
  const named = await launch(lookups("getPayer", "getPayee"));
  const unnamed = await launch(lookups("() => find('payer')", "() => find('payee')"));
  for (const { sim } of [named, unnamed]) await sim.send("w", "r", "go");

  assert.equal(await named.check(lookups("getPayer2", "t")), "");
  assert.equal(await named.check(lookups('function(){return"folded"}', "t")), "");
  assert.equal(await unnamed.check(lookups('()=>n("payer")', "() => find(payee).trim()")), "");
  assert.match(await named.check(lookups("t", "e")), /changed places/);
  assert.match(await unnamed.check(lookups('()=>n("payee")', '()=>n("payer")')), /changed places/);
});

test("a replay takes the same catch branch after the classes were renamed", async () => {
  const source = (a, b) => `
    class ${a} extends Failure {}
    class ${b} extends Failure {}
    const charge = app.tool("charge", () => { throw new ${b}("no"); });
    app.workflow("w", async (ctx) => {
      const verdicts = await ctx.call(charge).catch((error) => [error instanceof ${a}, error instanceof ${b}]);
      return await ctx.receive("go").then(() => verdicts);
    });`;
  const builds = [source("Expired", "Declined"), source("Expired", "_Declined2"), source("e", "t"), source("t", "e")];
  for (const [before, after] of builds.flatMap((a) => builds.map((b) => [a, b]))) {
    const { sim, deploy } = await launch(before);
    deploy(after);
    await sim.send("w", "r", "go");
    assert.deepEqual(sim.result("r"), [false, true]);
  }
});
