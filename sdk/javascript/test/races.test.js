// However promises are combined, a workflow sees each input once and in order, or pauses.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Failure, Paused, Sim } from "../index.js";
import { Shop, act, appWith, held, random, shopWith, step } from "./support.js";

const SEEDS = Number(process.env.POSTRIDER_TEST_SEEDS ?? 100);
const TYPES = ["a", "b", "c"];

const WRAPPERS = {
  direct: (ctx, type) => ctx.receive(type),
  timed: (ctx, type) => ctx.receive(type, { timeout: "100d" }),
  mapped: (ctx, type) => ctx.receive(type).then((data) => data),
  resolved: (ctx, type) => Promise.resolve(ctx.receive(type)),
  returned: async (ctx, type) => ctx.receive(type),
  awaited: async (ctx, type) => await WRAPPERS.mapped(ctx, type),
  late: async (ctx, type) => (await null, await ctx.receive(type)),
  passed: async (ctx, type) => Promise.resolve(await ctx.receive(type)),
  finalized: (ctx, type) => ctx.receive(type).finally(() => {}),
  all: (ctx, type) => Promise.all([ctx.receive(type)]),
  gathered: (ctx, type) => ctx.gather(ctx.receive(type)),
  promised: (ctx, type) => new Promise((resolve, reject) => ctx.receive(type).then(resolve, reject)),
};

const COMBINATIONS = {
  race: (members) => Promise.race(members),
  any: (members) => Promise.any(members),
  nested: ([first, ...rest]) => Promise.race([first, Promise.any(rest)]),
  tagged: (members) => Promise.race(members.map((member) => member.then((data) => data))),
  manual: (members) => new Promise((resolve) => members.forEach((member) => member.then(resolve))),
};

function generate(next) {
  const pick = (list) => list[next(list.length)];
  const loop = pick(["fresh", "fresh", "reused", "restart"]);

  // A restart waits for every gather, also one that has lost a race.
  const usable = Object.keys(WRAPPERS).filter((name) => name !== "gathered" || loop !== "restart");
  const wrappers = usable.slice(0, pick([2, 99, 99]));
  return {
    wrappers: TYPES.map(() => pick(wrappers)),
    combination: pick(Object.keys(COMBINATIONS)),
    loop,
    busy: next(2) === 0,
    ticking: next(3) === 0,
    script: Array.from({ length: 10 }, (_, i) => (next(3) === 0 ? "tick" : pick(TYPES) + i)),
  };
}

function loopOf({ wrappers, combination, loop, busy, ticking }) {
  return async (ctx, again) => {
    const wait = (i) => WRAPPERS[wrappers[i]](ctx, TYPES[i]);
    if (!again) await ctx.sleep("1m");

    const reused = loop === "reused" && [0, 1, 2].map(wait);
    for (;;) {
      const members = [...(reused || [0, 1, 2].map(wait)), ...(ticking ? [ctx.sleep("2m")] : [])];
      const [data] = [await COMBINATIONS[combination](members)].flat();
      if (data === undefined) continue;

      ctx.publish("seen", data);
      if (reused) reused[TYPES.indexOf(data[0])] = wait(TYPES.indexOf(data[0]));
      if (busy) await ctx.sleep("1m");
      if (loop === "restart") ctx.restart(true);
    }
  };
}

/** Returns whether the run has paused. */
async function play({ sim }, script) {
  try {
    for (const item of script) await (item === "tick" ? sim.advance("1m") : sim.send("flow", "r", item[0], item));
    await sim.advance("12m");
    return false;
  } catch (error) {
    assert.ok(error instanceof Paused, error);
    assert.match(sim.error("r"), /^races.test.js:\d+: .*use ctx.select/);
    return true;
  }
}

test("generated races", async (t) => {
  t.mock?.method(process.stderr, "write", () => true);
  const next = random(1);
  const wrong = [];
  for (let seed = 0; seed < SEEDS; seed++) {
    const plan = generate(next);
    const shop = await Shop.start(loopOf(plan));
    const paused = await play(shop, plan.script);

    const direct = plan.wrappers.every((name) => name === "direct" || name === "timed");
    const mustWork = ["race", "any"].includes(plan.combination) && (direct || plan.loop === "reused");
    const sent = plan.script.filter((item) => item !== "tick");
    const want = paused && !mustWork ? sent.slice(0, shop.published.length) : sent;
    if (`${shop.published}` !== `${want}`) wrong.push(`${Object.values(plan).join(" ")}: ${shop.published} ${paused}`);
  }
  assert.ok(wrong.length === 0, wrong.join("\n"));
});

test("select takes each input once, in order", async () => {
  const shop = await Shop.start(async (ctx) => {
    await ctx.sleep("1m");
    for (;;) ctx.publish("seen", Object.values(await ctx.select("b", "a", { timeout: "5m" })).join(" "));
  });
  await play(shop, ["b0", "b1", "c2", "a3", "tick", "a4"]);
  assert.deepEqual(shop.published, ["b b0", "b b1", "a a3", "a a4"]);
  assert.equal(shop.sim.error("r"), 'select ["a","b"] timed out');
});

test("a loop around branches works while no input has to wait", async () => {
  const rounds = [
    async (ctx) => act(ctx, await Promise.race(TYPES.map((type) => WRAPPERS.mapped(ctx, type)))),
    async (ctx) => act(ctx, await Promise.any(TYPES.map((type) => WRAPPERS.awaited(ctx, type)))),
    (ctx) => Promise.race(TYPES.map((type) => ctx.receive(type).then((data) => act(ctx, data)))),
  ];
  for (const round of rounds) {
    const shop = await Shop.start(async (ctx) => {
      for (;;) await round(ctx);
    });
    const script = ["b0", "b1", "a2", "c3", "a4"];
    assert.deepEqual([await play(shop, script), shop.log], [false, script]);
  }
});

test("branches do not act on queued inputs in the wrong order", async () => {
  for (const script of ["b0 b1 a2", "a0 a1 b2"]) {
    const shop = await Shop.start(async (ctx) => {
      await ctx.sleep("1m");
      for (;;) await Promise.race(TYPES.map((type) => ctx.receive(type).then((data) => act(ctx, data))));
    });
    assert.deepEqual([await play(shop, script.split(" ")), shop.log], [true, []]);
  }
});

test("a Promise.all that loses a race does not swallow an input", async () => {
  const shop = await Shop.start(async (ctx) => {
    for (;;) await Promise.race([Promise.all([ctx.receive("a"), ctx.receive("b")]), ctx.sleep("1m")]);
  });
  assert.equal(await play(shop, ["a0"]), true);
});

test("a loser may be ignored, continue, or be awaited later", async () => {
  const endings = [
    [(ctx) => ctx.receive("b"), "b2"],
    [async (ctx, loser) => (await loser) + (await ctx.receive("a")), "a0a1"],
  ];
  for (const [ending, result] of endings) {
    for (const wrap of Object.values(WRAPPERS)) {
      const shop = await Shop.start(async (ctx) => {
        const loser = wrap(ctx, "a");
        await Promise.race([loser, ctx.sleep("1m")]);
        await ctx.sleep("1m");
        return await ending(ctx, loser);
      });
      await play(shop, ["tick", "a0", "tick", "a1", "b2"]);
      assert.equal(shop.sim.result("r"), result);
    }
  }
});

test("a race of journal version 1 keeps its winner", async () => {
  const app = appWith(async (ctx) => [
    await Promise.race([ctx.receive("a"), ctx.receive("b")]),
    await ctx.receive("c"),
  ]);
  const journal = [
    { step: 1, kind: "input", type: "b", data: "b" },
    { step: 2, kind: "input", type: "a", data: "a" },
    { step: 3, tag: "t", kind: "start", data: null, ops: ["receive a", "take 2", "receive b", "take 1", "receive c"] },
  ];
  const { state } = await step(app, "w", { state: { postrider_journal: 1, journal }, input: { type: "c", data: "c" } });
  assert.deepEqual(state.outcome.result, ["a", "c"]);
});

test("a loop around a race with a sleep does not repeat a call", async () => {
  const expire = (ctx) => ctx.sleep("30s").then(() => Promise.reject(new Failure("slow")));
  for (const charge of [(ctx) => held(ctx, "charge"), async (ctx) => await held(ctx, "charge")]) {
    for (const finished of [false, true]) {
      const { sim, log } = await Shop.start(async (ctx) => {
        for (;;) await Promise.race([charge(ctx), expire(ctx)]).catch(() => ctx.sleep("1m"));
      });
      await sim.advance("1m");
      if (finished) await sim.approve("held");
      await assert.rejects(sim.advance("1m"), /repeats the call from/);
      assert.equal(log.length + sim.awaitingApproval.length, 1);
    }
  }
});

test("neither does a loop around a timeout made with new Promise", async () => {
  const limited = (ctx, call) => {
    return new Promise((resolve, reject) => {
      call.then((result) => result).then(resolve, reject);
      ctx.sleep("30s").then(() => reject(new Failure("slow")));
    });
  };
  for (const finished of [false, true]) {
    const { sim, log } = await Shop.start(async (ctx) => {
      for (;;) await limited(ctx, held(ctx, "charge")).catch(() => ctx.sleep("1m"));
    });
    await sim.advance("1m");
    if (finished) await sim.approve("held");
    await assert.rejects(sim.advance("1m"), /repeats the call from/);
    assert.equal(log.length + sim.awaitingApproval.length, 1);
  }

  // The timers of earlier rounds fire during later calls, which are still in time.
  const { sim, log } = await Shop.start(async (ctx) => {
    for (;;) await limited(ctx, held(ctx, "poll"));
  });
  for (let i = 0; i < 4; i++) await sim.advance("20s").then(() => sim.approve("held"));
  assert.deepEqual([log.length, sim.awaitingApproval], [4, ["held"]]);
});

test("the oldest input wins a race even if its branch throws", async () => {
  for (const [script, log] of [
    ["no0 yes1", []],
    ["yes0 no1", ["ship"]],
  ]) {
    for (const order of ["slice", "reverse"]) {
      const shop = await Shop.start(async (ctx) => {
        await ctx.sleep("1m");
        const no = () => ctx.receive("n").then(() => Promise.reject(new Failure("no")));
        const yes = () => WRAPPERS.awaited(ctx, "y");
        await Promise.race([yes, no][order]().map((branch) => branch()));
        await act(ctx, "ship");
      });
      assert.deepEqual([await play(shop, script.split(" ")), shop.log], [false, log], `${script} ${order}`);
    }
  }
});

const declined = (ctx) => ctx.gather(act(ctx, "refuse"), ctx.receive("address"), { failFast: false });

for (const [name, loser] of Object.entries({ direct: declined, "in a function": async (ctx) => await declined(ctx) })) {
  test(`a gather that has lost a race has no pending failure: ${name}`, async () => {
    const app = shopWith(() => {}, true);
    app.workflow("flow", async (ctx) => {
      await Promise.race([loser(ctx), ctx.sleep("1h")]);
      await ctx.receive("next");
    });

    const sim = new Sim(app);
    await sim.send("flow", "r", "start");
    assert.equal(sim.state("r").pending_failure, "call act: refuse");
    await sim.advance("1h");
    assert.equal(sim.state("r").pending_failure, undefined);
  });
}

test("a failure that allSettled collects is not pending", async () => {
  const { sim } = await Shop.start((ctx) => Promise.allSettled([act(ctx, "refuse"), ctx.receive("address")]));
  assert.deepEqual(sim.state("r").waiting, ["receive address"]);
  assert.equal(sim.state("r").pending_failure, undefined);
});
