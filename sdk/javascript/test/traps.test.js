// Mistakes that are easy to make in a workflow. None may lead to a wrong action, a stall or a crash.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { setImmediate as turn, setTimeout as delay } from "node:timers/promises";
import { inspect } from "node:util";
import { Cancelled, Failure, Paused, Sim } from "../index.js";
import { appWith, assertPaused, lineOf, start, step, z } from "./support.js";

const refuse = () => {
  throw new Failure("refused");
};
const lose = () => {
  throw new Error("read timed out");
};
const payloads = (sim) => sim.messages.map(({ payload }) => payload);

test("a suspended workflow never runs finally", async () => {
  let ran = 0;
  const sim = await start(async (ctx) => {
    try {
      await ctx.sleep("1h");
    } finally {
      ran++;
    }
  });
  await sim.send("w", "r", "poke");
  assert.equal(ran, 0);
});

const persistent = (value) => async (ctx, _, tools) => {
  for (;;) {
    try {
      return await ctx.call(tools.gated, ...value);
    } catch {
      // Tries again.
    }
  }
};

test("a loop that catches everything does not spin after a mismatch", async () => {
  const sim = await start(async (ctx) => await ctx.receive("go"));
  sim.deploy(appWith(persistent([])));
  await assert.rejects(sim.send("w", "r", "go"), /does not match/);
});

test("a loop that catches everything does not spin after a cancellation", async () => {
  const sim = await start(persistent([]));
  await assert.rejects(sim.cancel("r"), /the loop at traps.test.js:\d+ catches Cancelled/);
});

test("a loop that catches everything does not hide wrong arguments", async () => {
  assertPaused(await start(persistent([{ timeout: "1s" }])), "TypeError at traps.test.js");
});

test("a catch block that mistakes Cancelled for a timeout does not act", async () => {
  for (const rest of [() => "opened", (ctx) => ctx.sleep("1h"), refuse]) {
    const sim = await start(async (ctx) => {
      try {
        await ctx.receive("veto", { timeout: "1h" });
      } catch {
        ctx.publish("door", "open"); // opens
      }
      return await rest(ctx);
    });
    await assert.rejects(sim.cancel("r"), Paused);
    assertPaused(sim, `${lineOf(import.meta, "opens")} catches Cancelled`);
    assert.deepEqual(sim.messages, []);
  }
});

test("a workflow that swallows Cancelled is still compensated", async () => {
  const sim = await start(async (ctx, _, { revert }) => {
    ctx.undo(revert);
    await ctx.receive("go").catch(() => {});
    return "fine";
  });
  await sim.cancel("r");
  assert.deepEqual([sim.status("r"), sim.error("r"), sim.calls], ["failed", "cancelled", ["revert"]]);
});

test("inspecting Cancelled does not change the outcome", async () => {
  for (const look of [inspect, (error) => error instanceof Cancelled]) {
    const workflow = async (ctx, opens, { revert }) => {
      ctx.undo(revert);
      await ctx.receive("go").catch(look);
      if (opens) ctx.publish("door", "open");
    };
    const quiet = await start(workflow);
    await quiet.cancel("r");
    assert.deepEqual([quiet.error("r"), quiet.calls], ["cancelled", ["revert"]]);

    const acting = await start(workflow, { data: true });
    await acting.cancel("r");
    assert.deepEqual([acting.messages, acting.calls, acting.events[0].type], [[], ["revert"], "workflow.not_sent"]);
    assert.match(acting.events[1].data.reason, /catches Cancelled/);
  }
});

test("a workflow that swallows Cancelled and returns in a later step is still compensated", async () => {
  const workflow = async (ctx, _, { act, revert }) => {
    ctx.undo(revert);
    await Promise.allSettled([ctx.call(act), ctx.receive("go")]);
  };
  const sim = await start(workflow, { fakes: { act: lose } });
  await sim.cancel("r");
  await sim.resolve("act");
  assert.deepEqual([sim.error("r"), sim.calls], ["cancelled", ["act", "revert"]]);
});

test("a caught restart pauses the run, and nothing acts", async () => {
  const once = async (ctx) => {
    try {
      ctx.restart();
    } catch {
      ctx.publish("alarm", "on");
    }
  };
  const loop = async (ctx, _, { act }) => {
    for (;;) {
      try {
        ctx.restart();
        await ctx.call(act);
      } catch {
        // Tries again.
      }
    }
  };
  const gathered = (ctx) => ctx.gather((async () => ctx.restart())()).catch(() => ctx.publish("alarm", "on"));

  for (const workflow of [once, loop, gathered]) {
    const sim = await start(workflow);
    assertPaused(sim, "ctx.restart at traps.test.js");
    assert.deepEqual([sim.calls, sim.messages], [[], []]);
  }
});

test("a restart passes through finally and gather", async () => {
  const sim = await start(async (ctx, again, { act }) => {
    if (again) return "restarted";
    try {
      await ctx.gather((async () => ctx.restart(true))(), ctx.call(act));
    } finally {
      ctx.publish("valve", "closed");
    }
  });
  assert.deepEqual([sim.result("r"), sim.calls, payloads(sim)], ["restarted", ["act"], ["closed"]]);
});

test("a bug in any kind of branch pauses the run before another branch acts", async () => {
  const broken = async (ctx) => (await ctx.receive("go")).missing;
  const workflows = {
    gather: (ctx) => ctx.gather(broken(ctx), ctx.receive("never")),
    all: (ctx) => Promise.all([broken(ctx), ctx.receive("never")]),
    unawaited: (ctx) => (broken(ctx), ctx.receive("never")),
    "lost race": (ctx) => Promise.race([broken(ctx), "won"]).then(() => ctx.receive("never")),
    "after a failure": (ctx) => Promise.all([broken(ctx), (async () => refuse())()]).catch(() => ctx.receive("never")),
  };
  for (const [name, workflow] of Object.entries(workflows)) {
    const sim = await start(workflow);
    await assert.rejects(sim.send("w", "r", "go"), /TypeError at traps.test.js/, name);
  }
});

test("a new optional field keeps the checksums", async () => {
  const workflow = async (ctx, order, { act }) => {
    await ctx.call(act, order);
    await ctx.call(act, { ...order, copy: true });
    await ctx.receive("go");
    return await ctx.call(act, order);
  };
  const old = z.object({ items: z.array(z.object({ id: z.number() })) });
  const item = z.object({ id: z.number(), tags: z.array(z.string()).default([]) }).readonly();
  const next = z.object({ items: z.array(item), note: z.string().default("none"), gift: z.boolean().optional() });

  const sim = await start(workflow, { validator: old, data: { items: [{ id: 1 }] } });
  sim.deploy(appWith(workflow, next));
  await sim.send("w", "r", "go");
  assert.deepEqual(sim.result("r"), { items: [{ id: 1, tags: [] }], note: "none" });
});

test("a default that varies has one value in all replays", async () => {
  let clock; // stands still within a step, so that validating twice does not reveal it
  const id = z.string().default(randomUUID);
  const at = z.date().default(() => new Date(clock));
  const cases = [
    [z.object({ id, at, ms: z.number().default(() => clock) }).readonly(), {}],
    [z.object({ items: z.array(z.object({ id })), inner: z.object({ id, at }).prefault({}) }), { items: [{}, {}] }],
    [z.object({ id: id.transform((text) => `o-${text}`) }), {}],
    [z.object({ id }).transform((o) => ({ key: o.id })), {}],
    [z.object({ at }).transform((o) => ({ ...o, due: o.at.getTime() + 1 })), {}],
    [z.object({ id: z.string().catch(() => randomUUID()) }), { id: 1 }],
    [at, null],
  ];
  for (const [validator, data] of cases) {
    clock = 1000;
    const options = { answer: validator };
    const seen = [new Set(), new Set(), new Set()];
    const app = appWith(async (ctx, first) => {
      const sources = [() => first, () => ctx.receive("input", validator), () => ctx.ask("far@hq", "r", "get", data, options)];
      for (const [i, source] of sources.entries()) {
        const value = await source();
        seen[i].add(inspect(JSON.parse(JSON.stringify(value))) + (value.at ?? value).constructor.name);
        await ctx.call("act", { value });
      }
      await ctx.receive("end");
    }, validator);

    const sim = new Sim(app, { far: (type, value) => value });
    for (const type of ["start", "input", "other", "end"]) {
      await sim.send("w", "r", type, data);
      clock += 1000;
    }
    assert.deepEqual([sim.status("r"), ...seen.map(({ size }) => size)], ["done", 1, 1, 1], inspect(seen));
  }
});

test("a default that varies and cannot be restored pauses the run", async () => {
  class Ticket {
    id = randomUUID();
  }
  const validator = z.object({}).transform(() => ({ ticket: new Ticket() }));
  const sim = await start((ctx) => ctx.receive("go"), { validator, data: {} });
  await assert.rejects(sim.send("w", "r", "go"), /another Ticket for data.ticket/);
});

test("a field that is changed or computed stays in the checksum", async () => {
  let n = 0;
  const cases = [
    [z.object({ note: z.string().default("") }), (data) => Object.assign(data, { note: `note ${n}` })],
    [z.object({}).transform(() => ({ total: n })), (data) => data],
  ];
  for (const [validator, change] of cases) {
    const sim = await start((ctx, data, { act }) => ctx.gather(ctx.call(act, change(data))), {
      validator,
      data: {},
      fakes: { act: lose },
    });
    n++;
    await assert.rejects(sim.resolve("act"), /does not match/);
  }
});

test("changing a value does not change the journal", async () => {
  const workflow = async (ctx, list, { act }) => {
    list.push("start");
    const copy = await ctx.call(act, list);
    copy.push("result");
    await ctx.run((argument) => argument.push("run"), list);
    const input = await ctx.receive("go");
    input.push("input");
    await ctx.call(act);
    return [list, copy, input];
  };
  const sim = await start(workflow, { data: [] });
  await sim.send("w", "r", "go", []);
  assert.deepEqual(sim.result("r"), [["start"], ["start", "result"], ["input"]]);
});

/** Returns the state of a run with that many entries, most of which are unread inputs. */
async function stateWith(app, length, ...first) {
  const { state } = await step(app, "w", { input: { type: "start", data: null } });
  state.journal.push(...first);
  while (state.journal.length < length) state.journal.push({ step: 2, kind: "input", type: "typo", data: null });
  return state;
}

test("unread inputs are shown and limited", async () => {
  const app = appWith(async (ctx) => await ctx.receive("go"));
  const input = { type: "typo", data: null };
  assert.deepEqual((await step(app, "w", { state: await stateWith(app, 1000), input })).state.unread, { typo: 1000 });
  assert.deepEqual((await step(app, "w", { state: await stateWith(app, 1001), input })).error, {
    code: "terminal",
    message: "the workflow has 1000 unread inputs, and waits for receive go",
  });
});

test("a loop around a failing call stops at the journal limit", async () => {
  const app = appWith(async (ctx, _, { act }) => {
    for (;;) await ctx.call(act).catch(() => {}); // loop
  });
  const stepAt = async (length) => {
    const { state } = await step(app, "w", { input: { type: "start", data: null } });
    const [{ ops }] = state.journal;
    const last = () => `${state.journal.at(-1).tag}.0`;
    for (let n = 2; n < length; n++) {
      state.journal.push({ step: n, tag: `t${n}`, kind: "result", op: last(), status: "error", error: "", ops });
    }
    const data = { id: last(), status: "error", error: "" };
    return await step(app, "w", { state, input: { type: "postrider.call.result", data } });
  };

  assert.equal((await stepAt(500)).events[0].type, "workflow.long_journal");
  assert.equal((await stepAt(5000)).next, "wait");
  assert.match((await stepAt(5001)).error.message, RegExp(`the loop around ${lineOf(import.meta, "loop")} needs`));
});

test("a result wakes only its own branch", async () => {
  let wakes = 0;
  const sim = await start((ctx) => ctx.gather(...["a", "b", "c"].map((type) => ctx.receive(type).then(() => wakes++))));
  await sim.send("w", "r", "b");
  assert.equal(wakes, 1);
});

test("the end waits for a branch's started call, and performs its undo", async () => {
  const workflow = async (ctx, _, { act, revert }) => {
    const branch = async () => {
      await ctx.call(act);
      for (let i = 0; i < 20; i++) await null;
      ctx.undo(revert);
    };
    await Promise.all([branch(), ctx.receive("never", { timeout: "1s" })]);
  };
  const sim = await start(workflow, { fakes: { act: lose } });
  await sim.advance("1h");
  assert.equal(sim.status("r"), "idle");
  await sim.resolve("act");
  assert.deepEqual([sim.error("r"), sim.calls], ["receive never timed out", ["act", "revert"]]);
});

test("the failure of a branch that is never awaited is reported", async () => {
  const sim = await start(async (ctx, _, { act }) => void ctx.call(act).then(() => {}), { fakes: { act: refuse } });
  assert.deepEqual(sim.events[0].data, { operation: "branch", error: "refused" });
  assert.equal(sim.status("r"), "done");
});

test("a foreign promise pauses the run at once, wherever it is awaited", async () => {
  const promises = [
    () => new Promise((resolve) => setTimeout(resolve, 1)),
    () => new Promise((resolve) => process.nextTick(resolve)),
    () => delay(1),
    () => readFile(new URL(import.meta.url)),
  ];
  const places = [
    async (ctx, foreign) => await foreign(),
    (ctx, foreign) => Promise.race([foreign(), ctx.receive("go")]),
    (ctx, foreign) => ctx.gather((async () => await foreign())(), ctx.receive("go")),
  ];
  for (const foreign of promises) {
    for (const place of places) {
      const sim = await start((ctx) => place(ctx, foreign));
      assert.match(
        sim.error("r"),
        /^traps.test.js:\d+: a workflow may await only ctx operations/,
        `${foreign} ${place}`,
      );
    }
  }
});

test("a promise from outside the workflow pauses the run, also while a call is open", async () => {
  const outside = new Promise(() => {});
  const sim = await start(async (ctx, _, { act }) => {
    ctx.call(act);
    await outside;
  });
  assertPaused(sim, "a workflow may await only ctx operations");
  assert.deepEqual(sim.calls, []);
});

test("the workflow's own promises are not foreign", async () => {
  const sim = await start(async (ctx) => {
    setImmediate(() => {}); // as a logger does
    return await new Promise((resolve) => ctx.receive("go").then(resolve));
  });
  await sim.send("w", "r", "go", 1);
  assert.equal(sim.result("r"), 1);
});

test("code that a step has left behind has no effects, and cannot end the process", async () => {
  let left = 0;
  const sim = await start(async (ctx, _, { act }) => {
    setImmediate(() => {
      left++;
      ctx.publish("late", 1);
      ctx.emit("late");
      ctx.call(act);
      setImmediate(lose);
    });
    await ctx.run(() => turn().then(() => turn()));
    await ctx.receive("go");
  });
  await sim.send("w", "r", "go");
  await turn();
  await turn();
  assert.ok(left > 1);
  assert.deepEqual([sim.calls, sim.messages, sim.events.map(({ type }) => type)], [[], [], ["workflow.done"]]);
});
