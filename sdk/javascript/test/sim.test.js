// Sim does for a workflow what a node does.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Sim, currentCall } from "../index.js";
import { z } from "./support.js";

const LOST = new Error("no answer");

/** Returns a fake that throws or returns each outcome in turn, and then repeats the last. */
function fake(...outcomes) {
  return () => {
    const outcome = outcomes.length > 1 ? outcomes.shift() : outcomes[0];
    if (outcome instanceof Error) throw outcome;
    return outcome;
  };
}

function shop(workflow, unattended = false) {
  const app = new App();
  app.workflow("flow", { unattended }, workflow);
  const options = { charge: { idempotent: true }, ship: { approve: true }, label: { concurrency: 1 } };
  for (const name of ["charge", "ship", "label", "check", "refund", "release"]) {
    app.tool(name, options[name] ?? {}, () => null);
  }

  app.workflow("child", z.number(), async (ctx) => {
    ctx.undo("release");
    await ctx.sleep("1h");
  });
  app.agent("stock").on("count", z.number(), () => 1);
  return app;
}

async function start(workflow, { data, unattended, ...fakes } = {}) {
  const sim = new Sim(shop(workflow, unattended), fakes);
  await sim.send("flow", "r", "start", data);
  return sim;
}

async function pay(ctx, options) {
  ctx.undo("refund");
  return await ctx.with({ retry: 2, ...options }).call("charge");
}

async function parent(ctx, question) {
  ctx.undo("refund");
  await ctx.ask(...question);
}

test("an error does not settle an unknown attempt", async () => {
  const keys = [];
  const charge = () => {
    keys.push(currentCall().key);
    throw keys.length === 1 ? LOST : new Failure("409");
  };

  const sim = await start(pay, { charge });
  await sim.advance("1d");
  assert.deepEqual([sim.uncertain, keys.length], [["charge"], 5]);

  await sim.retry("charge");
  assert.deepEqual([sim.uncertain, new Set(keys).size], [["charge"], 1]);
});

test("a final error settles an unknown attempt", async () => {
  const sim = await start(pay, { charge: fake(LOST, new Failure("stolen", { retry: false })) });
  assert.deepEqual([sim.calls, sim.error("r")], [["charge", "charge", "refund"], "stolen"]);
});

test("an unattended call outlasts an outage", async () => {
  const sim = await start(pay, { unattended: true, charge: fake(...Array(7).fill(LOST), "receipt") });
  await sim.advance("63s");
  assert.equal(sim.calls.length, 7);

  await sim.advance("2h");
  assert.deepEqual([sim.result("r"), sim.calls.length], ["receipt", 8]);
});

test("an unattended call is uncertain at its deadline", async () => {
  for (const minutes of [undefined, 2, 180]) {
    const sim = await start(pay, { data: minutes && { timeout: `${minutes}m` }, unattended: true, charge: fake(LOST) });
    await sim.advance(`${60 * (minutes ?? 60) - 1}s`);
    assert.equal(sim.status("r"), "idle");

    await sim.advance("1s");
    assert.deepEqual([sim.calls.at(-1), sim.events.at(-1).data.cause], ["refund", "uncertain"]);
  }
});

test("a cancellation ends the retries", async () => {
  const sim = await start(pay, { unattended: true, charge: fake(LOST) });
  await sim.cancel("r");
  await sim.advance("2h");
  assert.deepEqual([sim.status("r"), sim.calls], ["failed", ["charge", "refund"]]);
});

test("a failure withdraws only what a node has not started", async () => {
  const flow = (ctx) => Promise.all(["check", "ship", "label", "label", "charge"].map((tool) => ctx.call(tool)));
  const sim = await start(flow, { check: fake(new Failure("fraud")) });
  assert.deepEqual([sim.status("r"), sim.calls], ["failed", ["check", "label", "charge"]]);
});

test("a failed branch withdraws an approval", async () => {
  const flow = (ctx) => ctx.gather(ctx.call("check"), ctx.call("ship"));
  const sim = await start(flow, { check: fake(new Failure("fraud")) });
  assert.deepEqual([sim.error("r"), sim.awaitingApproval], ["fraud", []]);
});

test("a refused reply makes an unattended workflow clean up", async () => {
  const flow = async (ctx) => {
    await pay(ctx);
    ctx.publish("postrider/x", 1);
  };

  const sim = await start(flow, { unattended: true });
  assert.deepEqual([sim.status("r"), sim.calls, sim.deadLetters], ["failed", ["charge", "refund"], []]);
  assert.match(sim.error("r"), /refused/);
});

test("a parent waits only for a local child", async () => {
  for (const [agent, status] of Object.entries({ child: "idle", "child@hq": "failed" })) {
    const sim = await start(parent, { data: [agent, "c", "start", 1], release: fake(LOST) });
    await sim.cancel("r");
    assert.deepEqual([sim.status("r"), sim.uncertain], [status, ["release"]]);

    await sim.resolve("release");
    assert.deepEqual([sim.status("r"), sim.status("c"), sim.commands.length], ["failed", "failed", 1]);
    assert.deepEqual(sim.deadLetters, []);
    const unconfirmed = sim.events.some((event) => event.type === "workflow.cancel_unconfirmed");
    assert.equal(unconfirmed, agent.includes("@"));
  }
});

test("a parent does not cancel the run of another asker", async () => {
  const data = ["child", "c", "start", 1];
  const sim = await start(parent, { data, release: fake(new Failure("jammed")) });
  await sim.cancel("c");
  await sim.send("flow", "other", "start", data);
  await sim.cancel("other");
  assert.deepEqual([sim.status("other"), sim.status("c"), sim.calls], ["failed", "paused", ["release", "refund"]]);
});

test("force skips the undo and answers the parent", async () => {
  const sim = await start(parent, { data: ["child", "c", "start", 1] });
  await assert.rejects(sim.cancel("c", { force: true }), /options come third/);
  await sim.cancel("c", "stuck", { force: true });
  await sim.advance("2h");
  assert.equal(sim.error("c"), "cancelled by an operator: stuck");
  assert.deepEqual([sim.status("r"), sim.calls, sim.deadLetters], ["failed", ["refund"], []]);
});

test("a dead question is answered unless an operator may requeue it", async () => {
  for (const [agent, type, unattended, status] of [
    ["child", "start", false, "failed"],
    ["stock", "count", true, "failed"],
    ["stock", "count", false, "idle"],
  ]) {
    const sim = await start(parent, { data: [agent, "c", type, "many"], unattended });
    assert.deepEqual([sim.status("r"), sim.deadLetters.length], [status, 1]);

    await sim.cancel("c", "", { force: true });
    assert.match(sim.error("r"), /^run c of \w+ cannot answer: /);
  }
});

test("a fake agent keeps the code of its failure", async () => {
  const sim = await start(parent, { data: ["bank", "b", "pay"], bank: fake(new Failure("no", { code: "limit" })) });
  assert.equal(sim.events.at(-1).data.code, "limit");
});

test("select gets a forwarded message before its overdue timeout", async () => {
  const app = shop(async (ctx) => (await ctx.select("open", "close", { timeout: "1h" })).type);
  app.agent("button").on("home/button", (state, ctx) => ctx.send("flow", "r", "close"));

  const sim = new Sim(app);
  await sim.send("flow", "r", "start");
  await sim.stop();
  await sim.publish("home/button", 1);
  await sim.advance("2h");
  await sim.start();
  assert.equal(sim.result("r"), "close");
});

test("deploy can refuse code that strands a workflow", async () => {
  for (const unattended of [false, true]) {
    const valve = (percent) =>
      shop(async (ctx) => {
        ctx.publish("valve", percent);
        await ctx.sleep("1h");
      }, unattended);

    const sim = new Sim(valve(100));
    await sim.send("flow", "r", "start");
    await assert.rejects(sim.deploy(valve(80), { force: false }), /\nr: .*sim.test.js:\d+/);
    await sim.advance("1h");
    assert.equal(sim.status("r"), "done");

    await sim.send("flow", "stranded", "start");
    sim.deploy(valve(80));
    await sim.deploy([valve(60)], { force: false });
  }
});

test("deploy can refuse code without the handler of a timer", async () => {
  const lamp = (timer) => {
    const app = new App();
    const agent = app.agent("lamp");
    agent.on("motion", (state, ctx) => ctx.timer(timer, "1m"));
    agent.on(timer, () => {});
    return app;
  };

  const sim = new Sim(lamp("off"));
  await sim.send("lamp", "hall", "motion");
  await sim.stop();
  await sim.send("lamp", "hall", "unknown");
  await assert.rejects(sim.deploy(lamp("dark"), { force: false }), /hall: .*off/);

  await sim.start();
  await sim.advance("1m");
  await sim.deploy(lamp("dark"), { force: false });
});

test("a workflow may have more effects than a handler", async () => {
  const app = new App();
  app.workflow("wide", async (ctx) => {
    for (let i = 0; i < 1200; i++) ctx.emit("part");
  });

  const sim = new Sim(app);
  await sim.send("wide", "w", "start");
  assert.equal(sim.status("w"), "done");
});
