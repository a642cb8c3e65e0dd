// Forgotten awaits, and tools that are invoked directly.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { App, Failure, Sim } from "../index.js";
import { assertPaused, lineOf, start } from "./support.js";

const line = (marker) => lineOf(import.meta, marker);
const warnings = (sim) => sim.events.slice(0, -1).map(({ type, data }) => [type, data]);

test("a step cannot invoke a tool directly", async () => {
  let performed = 0;
  const app = new App();
  const original = () => ++performed;
  const pay = app.tool("pay", { approve: true }, original);
  const workflows = {
    direct: async () => pay(),
    caught: () => (async () => pay())().catch(() => {}),
    run: (ctx) => ctx.run(pay),
    original: (ctx) => ctx.run(original),
    closure: (ctx) => ctx.run(async () => (await null, pay())),
  };
  for (const [name, workflow] of Object.entries(workflows)) app.workflow(name, workflow);
  app.agent("handler").on("start", () => pay());

  for (const name of [...Object.keys(workflows), "handler"]) {
    await assert.rejects(new Sim(app).send(name, "r", "start"), /mistakes.test.js:\d+: pay is a tool.*ctx.call/, name);
  }
  assert.equal(performed, 0);
});

test("a test, another tool and another app can use a tool's function", async () => {
  const double = new App().tool("double", (n) => 2 * n);
  const app = new App();
  const again = app.tool("again", double);
  const outer = app.tool("outer", async (n) => (await null, double(n)));
  app.workflow("w", async (ctx) => await ctx.call(again, await ctx.call(outer, 1)));

  const sim = new Sim(app);
  await sim.send("w", "r", "start");
  assert.deepEqual([sim.result("r"), double(3), double.length], [4, 6, 1]);
});

test("an operation that is used as its result pauses the run, and names its line", async () => {
  const uses = [
    (r) => `receipt ${r}`,
    (r) => r > 5,
    (r) => r.toString(),
    (r) => JSON.stringify({ r }),
    (r) => ({ r }),
    (r, ctx) => ctx.call("act", { value: [[[{ r }]]] }),
    (r) => (async () => r + 1)().catch(() => {}),
  ];
  for (const use of uses) {
    const sim = await start(async (ctx, _, { act }) => {
      const r = ctx.call(act); // forgotten
      return await use(r, ctx);
    });
    assertPaused(sim, `${line("forgotten")} is not its result; is an await missing?`);
    assert.deepEqual(sim.calls, []);
  }
});

test("a retry loop does not take its own mistake for a failed call", async () => {
  const mistakes = [
    (ctx) => ctx.call("act").receipt.id,
    (ctx) => [...ctx.with({ retry: 1 }).call("act")],
    (ctx) => Promise.all(ctx.call("act"), ctx.sleep("1s")),
    (ctx) => ctx.race(ctx.call("act")),
    (ctx) => [...ctx.gather(ctx.call("act"))],
  ];
  for (const mistake of mistakes) {
    const sim = await start(async (ctx) => {
      for (let i = 0; i < 3; i++) await (async () => mistake(ctx))().catch(() => {});
    });
    assertPaused(sim, "act is called again after a misuse");
    assert.deepEqual(sim.calls, []);
  }

  for (const mistake of [(ctx) => ctx.log("paid"), (ctx) => ctx.with({ timeout: "1s" }).receive("go")]) {
    const sim = await start(async (ctx) => {
      for (let i = 0; i < 3; i++)
        await ctx
          .call("act")
          .then(() => mistake(ctx))
          .catch(() => {});
    });
    assertPaused(sim, "act is called again after a misuse");
    assert.deepEqual(sim.calls, ["act"]);
  }

  const parallel = await start((ctx) => Promise.all([1, 2, 3].map(() => (ctx.emit("x", ctx.now), ctx.call("act")))));
  assert.equal(parallel.calls.length, 3);
});

test("a value that cannot be stored names the line", async () => {
  const deep = [[[[[[new Map()]]]]]];
  assertPaused(await start((ctx) => ctx.call("act", deep)), line("deep")); // deep
  assertPaused(await start((ctx) => ctx.sleep("0s").then(() => deep)), line("result")); // result

  const app = new App();
  app.agent("a").on("go", (state, ctx) => ctx.emit("deep", deep)); // handler
  await assert.rejects(new Sim(app).send("a", "r", "go"), RegExp(`TypeError at ${line("handler")}`));
});

test("a promise that is not an operation names its line", async (t) => {
  const stalled = await start(async () => {
    await new Promise(() => {}); // never
  });
  assertPaused(stalled, line("never"));

  let requests = 0;
  const { fetch } = globalThis;
  t.after(() => (globalThis.fetch = fetch));
  globalThis.fetch = async () => requests++;
  const fetching = await start(async () => {
    await globalThis.fetch("data:,").catch(() => {}); // fetch
  });
  assertPaused(fetching, `${line("fetch")}: a workflow may await only`);
  assert.equal(requests, 0);
});

test("a wait that is never awaited is reported at the end", async () => {
  for (const end of [() => {}, () => Promise.reject(new Failure("no"))]) {
    const sim = await start(async (ctx, _, { gated }) => {
      ctx.sleep("1m"); // sleep
      if (ctx.receive("ok")) await ctx.call(gated); // receive
      await end();
    });
    await sim.advance("1h");
    await sim.approve("gated");
    assert.deepEqual(warnings(sim), [
      ["workflow.unawaited", { operation: "sleep", line: line("sleep") }],
      ["workflow.unawaited", { operation: "receive ok", line: line("receive") }],
    ]);
  }
});

test("a branch that the end cuts off is reported once", async () => {
  const sim = await start(async (ctx, _, { act }) => {
    [1, 2].forEach(async (item) => {
      await ctx.call(act, item);
      await ctx.sleep("1m"); // cut
    });
  });
  assert.deepEqual(warnings(sim), [["workflow.unfinished_branch", { operation: "sleep", line: line("cut") }]]);
});

test("a wait that is awaited later, or loses a race, is not reported", async () => {
  const sim = await start(async (ctx, _, { act }) => {
    const later = ctx.sleep("1m");
    await ctx.call(act);
    await Promise.race([later, ctx.sleep("1h"), ctx.receive("go", { timeout: "1h" })]);
  });
  await sim.advance("1m");
  assert.deepEqual([sim.status("r"), warnings(sim)], ["done", []]);
});

test("main takes a CommonJS module", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "postrider-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const sdk = JSON.stringify(new URL("../index.js", import.meta.url));
  const source = `import(${sdk}).then(({ App }) => { const app = new App(); app.agent("a"); app.main(module); });`;
  writeFileSync(join(directory, "app.cjs"), source);
  writeFileSync(join(directory, "importer.cjs"), 'require("./app.cjs");');

  // Only the program checks its agents.
  const run = (file) => spawnSync(process.execPath, [join(directory, file)], { encoding: "utf8" });
  assert.match(run("app.cjs").stderr, /the agent a has no handler/);
  assert.equal(run("importer.cjs").status, 0);
  assert.throws(() => new App().main({}), /takes import.meta, or module/);
});

test("pure is a boolean, and only for handlers", () => {
  const app = new App();
  assert.throws(() => app.agent("a", { pure: "no" }), /pure of the agent a must be true or false/);
  assert.throws(() => app.workflow("w", { pure: true }, async () => {}), /the workflow w cannot be pure/);
  assert.throws(() => app.workflow("w", async () => {}, { pure: true }), /the workflow w cannot be pure/);
});
