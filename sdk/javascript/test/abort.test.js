// A cancelled or unattended workflow cleans up even if its code cannot continue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Failure, Paused, Sim } from "../index.js";
import { programs } from "../lib/host/program.js";
import { Shop, act, appWith, held, step, z } from "./support.js";

const START = { type: "start", data: null };
const CANCEL = { input: { type: "postrider.run.cancel", data: { reason: "" } }, cancelled: true };
const bug = () => null.field;
const edited = () => "OPEN 80";

function valve({ text = () => "OPEN 100", stop = "act", rest = (ctx) => ctx.receive("never") } = {}) {
  return async (ctx) => {
    ctx.undo(ctx.publish, "valve", "CLOSE");
    ctx.undo(stop, { what: "stop pump" });
    ctx.undo(ctx.publish, "valve", "SLOW");
    ctx.publish("valve", text());
    await rest(ctx);
  };
}

function assertClosed(shop, cause, log = []) {
  assert.deepEqual(
    shop.published.filter((text) => text !== "OPEN 100"),
    ["SLOW", "CLOSE"],
  );
  assert.deepEqual([shop.log, shop.events("failed").map((e) => e.cause)], [[...log, "stop pump"], [cause]]);
}

test("a cancellation needs no replay", async () => {
  for (const text of [edited, Math.random, bug]) {
    const shop = await Shop.start(valve());
    shop.deploy(valve({ text }));
    await assert.rejects(shop.sim.send("flow", "r", "note"), Paused);
    await shop.sim.cancel("r");
    assertClosed(shop, "cancelled");
  }
});

test("an edit during the compensation repeats no undo", async () => {
  const shop = await Shop.start(valve({ stop: "held" }));
  await shop.sim.cancel("r");
  shop.deploy(valve({ text: edited }));
  await shop.sim.cancel("r");
  await shop.sim.approve("held");
  assertClosed(shop, "cancelled");
});

test("an abort waits for started calls and children", async () => {
  const child = (ctx) => (ctx.undo("act", { what: "unpack" }), ctx.receive("never"));
  const rest = (ctx) => ctx.gather(act(ctx, "lose"), held(ctx, "ship"), ctx.ask("child", "c", "start"));
  const shop = await Shop.start(valve({ rest }), { child });
  shop.deploy(valve({ text: edited }));
  await shop.sim.cancel("r");
  assert.deepEqual([shop.published, shop.sim.awaitingApproval], [["OPEN 100"], []]);

  await shop.sim.resolve("act");
  assertClosed(shop, "cancelled", ["lose", "unpack"]);
  assert.deepEqual(shop.events("not_undone"), [{ operation: "call act" }]);
});

test("a cancellation fits into a full state", async () => {
  const app = appWith(valve({ rest: (ctx) => ctx.receive("never").finally(() => ctx.publish("lamp", "off")) }));
  const { state } = await step(app, "w", { input: START });
  state.journal[0].data = "x".repeat(16 << 20);
  const reply = await step(app, "w", { state, id: "2", ...CANCEL });
  assert.deepEqual([reply.messages.map(({ text }) => text), reply.calls.length], [["off", "SLOW"], 1]);
  assert.ok(JSON.stringify(reply).length < 5000);
});

test("a journal without a stored list waits for its code", async () => {
  const { journal } = (await step(appWith(valve()), "w", { input: START })).state;
  const reply = await step(appWith(valve({ text: edited })), "w", {
    state: { postrider_journal: 1, journal },
    ...CANCEL,
  });
  assert.equal(reply.error.code, "pause");
});

test("code that keeps crashing is not executed again", async () => {
  const { state } = await step(appWith(valve()), "w", { input: START });
  let runs = 0;
  const request = { state, input: { type: "note", data: null }, unattended: true, attempt: 4 };
  const { messages, calls } = await step(
    appWith(() => runs++),
    "w",
    request,
  );
  assert.deepEqual([messages[0].text, calls.length, runs], ["SLOW", 1, 0]);
});

test("an unattended run undoes what it has registered before a bug", async () => {
  const bugs = [
    bug,
    (ctx) => `${act(ctx, "ship")}`,
    (ctx) => ctx.run(bug),
    (ctx) => (ctx.publish("postrider/reserved", 1), ctx.sleep("1h")),
    (ctx) => (Promise.resolve().then(bug), ctx.sleep("1h")),
    () => new Promise(() => {}),
  ];
  for (const broken of bugs) {
    const rest = (ctx) => act(ctx, "charge").then(() => (ctx.undo("act", { what: "refund" }), broken(ctx)));
    assertClosed(await Shop.start(valve({ rest }), { unattended: true }), "bug", ["charge", "refund"]);
  }
  assertClosed(await Shop.start(valve({ rest: bug }), { unattended: true }), "bug");
});

test("Uncertain is neither retried nor hidden by a Failure", async () => {
  const rest = (ctx) =>
    ctx.gather(act(ctx, "refuse"), ctx.with({ retry: 2, backoff: "0s" }).call("act", { what: "lose" }));
  assertClosed(await Shop.start(valve({ rest }), { unattended: true }), "uncertain", ["refuse", "lose"]);
});

test("an unattended list continues after a failed undo", async () => {
  for (const refused of [false, true]) {
    const rest = (ctx) => {
      const { undo } = ctx.with({ retry: 1, backoff: "0s" });
      undo("act", { what: "refuse" });
      if (refused) ctx.undo(ctx.publish, "postrider/reserved", 1);
      undo("act", { what: "lose" });
      throw new Failure();
    };
    const shop = await Shop.start(valve({ rest }), { unattended: true });
    assertClosed(shop, refused ? "bug" : "failure", ["lose", "refuse", "refuse"]);
    assert.equal(shop.events("undo_failed").length, refused ? 3 : 2);
  }
});

test("a cancellation needs no workflow of that name", async () => {
  const shop = await Shop.start(valve());
  const app = shop.build(valve());
  programs.get(app).agents.delete("flow");
  shop.sim.deploy(app);
  await shop.sim.cancel("r");
  assertClosed(shop, "cancelled");
});

test("an unattended undo names the action that it follows", async () => {
  const rest = async (ctx) => {
    await act(ctx, "charge");
    for (const what of ["refund", "close"]) ctx.undo("act", { what });
    await ctx.receive("never");
  };
  const { undo, journal } = (await Shop.start(valve({ rest }), { unattended: true })).sim.state("r");
  assert.deepEqual(
    undo.filter(({ after }) => after).map(({ effect, after }) => [effect.args.what, after]),
    [["refund", journal[1].op]],
  );
});

test("the check refuses a tool that would not accept an unfinished call", async () => {
  const shop = (validator) => {
    const app = new App();
    const ship = app.tool("ship", { approve: true, params: [validator] }, (order) => order);
    app.workflow("w", (ctx) => ctx.call(ship, "o1"));
    return app;
  };
  const sim = new Sim(shop(z.string()));
  await sim.send("w", "r", "start");
  await assert.rejects(sim.deploy(shop(z.int()), { force: false }), /an unfinished call has invalid arguments/);
});

test("a child that could not clean up is uncertain", async () => {
  const parent = async (ctx) => {
    for (const run of ["c1", "c2"]) {
      await ctx
        .ask("flow", run, "start", run)
        .catch((error) => (error instanceof Failure ? null : Promise.reject(error)));
    }
  };
  for (const [refund, charges] of [
    ["refund", 2],
    ["refuse", 1],
    [null, 1],
  ]) {
    const flow = async (ctx, isChild) => {
      if (!isChild) return;
      await act(ctx, "charge");
      ctx.undo("act", { what: refund.trim() });
      throw new Failure("sold out");
    };
    const { sim, log } = await Shop.start(flow, { parent, unattended: true });
    await sim.send("parent", "p", "start");
    assert.equal(log.filter((what) => what === "charge").length, charges);
    assert.equal(sim.status("p"), charges === 2 ? "done" : "failed");
  }
});

test("only a failed undo may get other arguments", async () => {
  const order = (corrected) => async (ctx) => {
    for (const what of ["close", "refuse", "release"]) ctx.undo("act", { what: what === corrected ? "refund" : what });
    await ctx.receive("never");
  };
  const shop = await Shop.start(order());
  await shop.sim.cancel("r");
  assert.equal(shop.sim.status("r"), "paused");
  await assert.rejects(shop.sim.deploy(shop.build(order("release")), { force: false }), /does not match/);
  await shop.sim.deploy(shop.build(order("refuse")), { force: false });
  await shop.sim.resume("r");
  assert.deepEqual(shop.log, ["release", "refuse", "refund", "close"]);
});
