// Runs seeded workflows with and without the cache, and compares all replies byte for byte.

import { test } from "node:test";
import { App, Failure, Paused, Sim } from "../index.js";
import { assertSameReplies } from "./pool.js";
import { random, warningsOf, z } from "./support.js";

const SEEDS = Number(process.env.GENERATED_SEEDS ?? 30);

const Item = z.object({ n: z.number().transform((n) => n * 100), unit: z.string().default("é") });
const VALUES = [1, "é\u2028😀", 2n ** 70n, { n: 1, journal: [{ n: 2, state: 3 }] }, ',"journal":[', [1e21, null]];

class Declined extends Failure {}

function read(seen) {
  seen.push("changed by ctx.run");
  if (seen.length % 5 === 0) throw new Declined(`${seen.length} items`, { data: [1] });
  return { length: seen.length, at: new Date(0), zero: -0 };
}

/** Returns a random piece of a workflow. Each result goes into seen, on which later operations depend. */
function generate(next, depth) {
  const [value, type] = [VALUES[next(VALUES.length)], "ab"[next(2)]];
  const parts = depth > 0 ? Array.from({ length: 2 + next(3) }, () => generate(next, depth - 1 - next(2))) : [];
  const branches = (scope) => parts.map((part) => part(scope));
  const sequence = async (scope) => {
    for (const part of parts) await part(scope);
  };

  const operations = [
    ({ ctx, tools, seen }) => ctx.call(tools.echo, [value, seen.length]).then((result) => (result.push(1), result)),
    ({ ctx, tools }) => ctx.call(tools.echo),
    ({ ctx, tools }) => ctx.with({ retry: 1 }).call(tools.refuse),
    ({ ctx, tools }) => ctx.with({ timeout: "1m" }).call(tools.gated),
    ({ ctx, tools, seen }) => ctx.undo(tools.echo, [value, seen.length]),
    ({ ctx }) => ctx.undo(ctx.publish, "undone", value),
    ({ ctx, seen }) => ctx.with({ retry: 2 }).run(read, seen),
    ({ ctx }) => ctx.sleep(type === "a" ? "1s" : "2m"),
    ({ ctx }) => ctx.receive(type, { timeout: "3m" }),
    async ({ ctx, tools }) => ctx.call(tools.priced, await ctx.receive(type, Item)),
    ({ ctx }) => ctx.select("a", "b"),
    ({ ctx, seen }) => ctx.ask("child", `c${seen.push(0)}-${+ctx.now}`, "start", value, { timeout: "5m" }),
    ({ ctx, seen }) => ctx.publish("seen", [seen.slice(-2), ctx.now, ctx.changed(type)]),
  ];
  const compounds = [
    sequence,
    (scope) => sequence(scope).then(() => sequence(scope)),
    (scope) => sequence(scope).finally(() => scope.ctx.emit("finally")),
    (scope) => sequence(scope).catch(handle),
    (scope) => scope.ctx.gather(...branches(scope)),
    (scope) => scope.ctx.gather(...branches(scope), { failFast: true }),
    (scope) => scope.ctx.gather(...branches(scope), { failFast: false }),
    (scope) => scope.ctx.gather(...branches(scope)).catch(handle),
    (scope) => Promise.all(branches(scope)),
    (scope) => Promise.race(branches(scope)),
    async (scope) => {
      for (const branch of branches(scope)) await branch.catch(handle);
    },
  ];

  const choices = depth > 0 ? compounds : operations;
  const chosen = choices[next(choices.length)];
  return async (scope) => void scope.seen.push((await chosen(scope)) ?? null);
}

function handle(error) {
  if (!(error instanceof Failure)) throw error;
  return [error.message, error instanceof Declined, error.data?.push(2) ?? 0];
}

function build(next) {
  const app = new App();
  const tools = {
    echo: app.tool("echo", (value = 5) => value),
    priced: app.tool("priced", { params: [Item] }, (item) => item.n),
    gated: app.tool("gated", { approve: true }, () => true),
    refuse: app.tool("refuse", () => Promise.reject(new Declined("no"))),
  };

  const [first, second, end] = [generate(next, 2), generate(next, 2), next(4)];
  app.workflow("child", (ctx, data) => ctx.sleep("30s").then(() => data));
  app.workflow("w", { unattended: next(2) === 0 }, async (ctx, restarted) => {
    const scope = { ctx, tools, seen: [] };
    await first(scope).catch(handle);
    await second(scope);

    if (end === 0 && !restarted) ctx.restart(true);
    if (end === 1) throw new Failure("the end");
    if (end === 2) throw new RangeError("a bug");
    return scope.seen;
  });
  return app;
}

async function play(seed) {
  const next = random(Math.imul(seed, 0x9e3779b1));
  const sim = new Sim(build(next));

  for (let i = 0; i < 24 && (i === 0 || !["done", "failed", "cancelled"].includes(sim.status("r"))); i++) {
    try {
      if (i === 0) await sim.send("w", "r", "start");
      else if (sim.status("r") === "paused" || next(20) === 0) return await sim.cancel("r");
      else if (sim.awaitingApproval.length > 0 && next(2) === 0) await sim.approve("gated");
      else if (next(2) === 0) await sim.advance("70s");
      else await sim.send("w", "r", "ab"[next(2)], next(8) === 0 ? "invalid" : { n: i });
    } catch (error) {
      if (!(error instanceof Paused)) throw error;
    }
  }
}

test("the cache changes no reply of a generated workflow", async (t) => {
  warningsOf(t);
  for (let seed = 1; seed <= SEEDS; seed++) await assertSameReplies(seed, () => play(seed));
});
