// A failure in one branch of a gather stops the others, if it is certain to end the workflow.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure } from "../index.js";
import { Shop, act, held } from "./support.js";

const REFUSED = [{ cause: "failure", error: "refuse" }];

const undo = (ctx, what) => ctx.undo("act", { what });
const delivery = (ctx) => held(ctx, "ship");

async function after(wait, ctx) {
  await wait;
  await act(ctx, "ship");
}

async function check(ctx) {
  await ctx.sleep("1m");
  await act(ctx, "check");
  throw new Failure("refuse");
}

async function letEverythingHappen({ sim }) {
  while (sim.awaitingApproval.length > 0) await sim.approve("held");
  await sim.advance("1d");
}

const SHIPPERS = {
  approval: delivery,
  child: (ctx) => ctx.ask("delivery", "c", "start"),
  input: (ctx) => after(ctx.receive("go"), ctx),
  timer: (ctx) => after(ctx.sleep("1h"), ctx),
  nested: (ctx) => ctx.gather(delivery(ctx), after(ctx.receive("go"), ctx)),
  race: (ctx) => after(Promise.race([ctx.receive("go"), ctx.sleep("1h")]), ctx),
};

for (const [name, shipper] of Object.entries(SHIPPERS)) {
  test(`no branch acts after an unhandled failure: ${name}`, async () => {
    const logs = { none: ["check"], undo: ["charge", "check", "refund"], unattended: ["charge", "check"] };
    for (const [cleanup, log] of Object.entries(logs)) {
      const flow = async (ctx) => {
        if (cleanup !== "none") await act(ctx, "charge");
        if (cleanup === "undo") undo(ctx, "refund");
        await ctx.gather(shipper(ctx), check(ctx));
      };
      const shop = await Shop.start(flow, { delivery, unattended: cleanup === "unattended" });
      await shop.sim.advance("1m");
      assert.deepEqual(shop.events("failed"), REFUSED, cleanup);

      await letEverythingHappen(shop);
      assert.deepEqual([shop.log, shop.events("aborted")], [log, []], cleanup);
    }
  });
}

test("a started call finishes and is undone", async () => {
  for (const [first, cancel] of [true, false].flatMap((first) => [
    [first, true],
    [first, false],
  ])) {
    const shop = await Shop.start(async (ctx) => {
      const sell = async () => {
        await act(ctx, "lose charge");
        undo(ctx, "refund");
        ctx.publish("goods", "out");
      };

      if (!first) undo(ctx, "release");
      try {
        await ctx.gather(sell(), act(ctx, "refuse"));
      } catch (error) {
        if (error instanceof Failure) await act(ctx, "notify");
        throw error;
      } finally {
        ctx.publish("door", "closed");
      }
    });
    assert.deepEqual(shop.published, []);
    if (cancel) await shop.sim.cancel("r");
    await shop.sim.resolve("act");

    assert.deepEqual(
      shop.log,
      ["lose charge", "refuse", !cancel && "notify", "refund", !first && "release"].filter(Boolean),
    );
    assert.deepEqual([shop.published, shop.events("not_sent")], [["closed"], [{ operation: "publish goods" }]]);
    assert.deepEqual([shop.sim.status("r"), shop.events("aborted")], ["failed", []]);
  }
});

test("branches without undo finish their own cleanup", async () => {
  for (const opener of ["call", "publish", "earlier", "in flight"]) {
    const shop = await Shop.start(async (ctx) => {
      const water = async () => {
        if (opener === "publish") ctx.publish("valve", "open");
        else if (opener !== "earlier") await act(ctx, opener === "in flight" ? "lose open" : "open");
        await ctx.sleep("1h");
        await act(ctx, "close");
      };

      if (opener === "earlier") await act(ctx, "open");
      await ctx.gather(water(), check(ctx), after(held(ctx, "approve"), ctx));
    });
    await shop.sim.advance("1m");
    if (opener === "in flight") await shop.sim.resolve("act");
    await letEverythingHappen(shop);
    assert.deepEqual([shop.log.slice(-2), shop.events("failed")], [["check", "close"], REFUSED], opener);
  }
});

test("the branches continue only if the workflow may recover", async () => {
  const wrapping = (wrap) => async (ctx, error) => {
    await ctx.sleep("1s");
    await held(ctx, "notify");
    throw wrap(error);
  };
  const throwUnless = (decide) => async (ctx, error) => {
    if (!(await decide(ctx))) throw error;
  };
  const failing = [
    throwUnless((ctx) => ctx.run(() => "notify").then((what) => act(ctx, what).then(() => false))),
    wrapping((cause) => new Failure("no sale", { cause })),
    wrapping(({ message }) => new Failure(`no sale: ${message}`)),
  ];
  const recovering = [
    () => {},
    throwUnless((ctx) => ctx.run(() => true)),
    throwUnless((ctx) => ctx.run(() => ({ ok: true })).then((result) => result.ok)),
    throwUnless(async (ctx) => (await ctx.run(() => 90)) >= 50),
    throwUnless(async (ctx) => !(await ctx.run(() => false)) && (await ctx.run(() => true))),
    throwUnless((ctx) => ctx.call("unknown").then(() => false, Boolean)),
    throwUnless((ctx) => ctx.receive("override")),
  ];

  for (const [i, handler] of [...failing, ...recovering].entries()) {
    const shop = await Shop.start(async (ctx) => {
      undo(ctx, "refund");
      await ctx
        .gather(delivery(ctx), after(ctx.sleep("1h"), ctx), ctx.gather(check(ctx)))
        .catch((error) => handler(ctx, error));
    });
    await shop.sim.advance("2m");
    await shop.sim.send("flow", "r", "override", true);
    await letEverythingHappen(shop);

    const want = failing.includes(handler)
      ? ["check", "notify", "refund", "failed"]
      : ["check", "ship", "ship", "done"];
    assert.deepEqual([...shop.log, shop.sim.status("r")], want, `handler ${i}`);
  }
});

test("a fallback whose result is compared with a literal lets the branches continue", async () => {
  const shop = await Shop.start(async (ctx) => {
    undo(ctx, "refund");
    try {
      await ctx.gather(delivery(ctx), check(ctx));
    } catch (error) {
      if ((await ctx.run(() => "ok")) !== "ok") throw error;
    }
  });
  await shop.sim.advance("1m");
  await letEverythingHappen(shop);
  assert.deepEqual([shop.log, shop.sim.status("r")], [["check", "ship"], "done"]);
});

test("a workflow that recovers after an interruption fails all the same", async () => {
  for (const restarts of [false, true]) {
    const shop = await Shop.start(async (ctx) => {
      undo(ctx, "refund");
      await ctx.gather(delivery(ctx), check(ctx)).catch(async (error) => {
        if (!Array.isArray(await ctx.run(() => []))) throw error;
      });
      if (restarts) ctx.restart();
    });
    await shop.sim.advance("1m");
    assert.deepEqual([shop.log, shop.events("failed")], [["check", "refund"], REFUSED]);
  }
});

test("it succeeds if no branch was cut short", async () => {
  const shop = await Shop.start(async (ctx) => {
    const sent = [];
    const alert = async (what) => sent.push(await act(ctx, what));
    undo(ctx, "refund");
    await ctx.gather(alert("lose"), alert("refuse")).catch((error) => sent.length > 0 || Promise.reject(error));
  });
  await shop.sim.resolve("act");
  assert.deepEqual(
    [shop.log, shop.events("interrupted").length, shop.sim.status("r")],
    [["lose", "refuse"], 1, "done"],
  );
});

test("a stopped branch publishes in finally", async () => {
  for (const [name, shipper] of Object.entries(SHIPPERS)) {
    for (const undoes of [false, true]) {
      const flow = async (ctx) => {
        if (undoes) undo(ctx, "refund");
        const load = shipper(ctx).finally(() => ctx.publish("dock", "closed"));
        await ctx.gather(load, check(ctx));
      };
      const shop = await Shop.start(flow, { delivery });
      await shop.sim.advance("1m");
      assert.deepEqual([shop.published, shop.events("failed")], [["closed"], REFUSED], `${name} ${undoes}`);
    }
  }
});

test("the failing step makes its last call", async () => {
  const shop = await Shop.start(async (ctx) => {
    const refuse = async () => {
      await ctx.sleep("1m");
      act(ctx, "notify");
      throw new Failure("refuse");
    };
    undo(ctx, "refund");
    await ctx.gather(delivery(ctx), ctx.receive("never"), refuse());
  });
  await shop.sim.advance("1m");
  assert.deepEqual([shop.log, shop.events("failed")], [["notify", "refund"], REFUSED]);
});

test("an interrupted race around the gather fails with the gather's error", async () => {
  const shop = await Shop.start(async (ctx) => {
    undo(ctx, "refund");
    await Promise.race([ctx.gather(ctx.receive("never"), check(ctx)), ctx.sleep("1h")]);
  });
  await shop.sim.advance("1m");
  assert.deepEqual([shop.log, shop.events("failed")], [["check", "refund"], REFUSED]);
});

test("the undo waits for an interrupted child", async () => {
  const child = async (ctx) => {
    ctx.undo("held", { what: "unpack" });
    await ctx.receive("never");
  };
  const order = (run) => async (ctx) => {
    undo(ctx, "refund");
    await ctx.gather(ctx.ask("child", run, "start", null, { timeout: "1m" }), ctx.receive("never"));
  };

  for (const edits of [0, 1]) {
    const shop = await Shop.start(order("c"), { child, unattended: true });
    await shop.sim.advance("1m");
    if (edits) shop.deploy(order("other"));
    await shop.sim.approve("held");
    assert.deepEqual([shop.log, shop.events("aborted").length], [["unpack", "refund"], edits]);
    assert.equal(shop.sim.status("r"), "failed");
  }
});
