// Checks the generated declarations. It is compiled, and never run.

import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App, Client, Failure, Sim, type Result, type Workflow } from "../index.js";

type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
declare function is<Want>(): <Got>(got: Got, ...mismatch: Equal<Got, Want> extends true ? [] : [never]) => void;

const Order = z.object({ id: z.string(), note: z.string().default("") });
type Order = { id: string; note: string };

const app = new App();
const charge = app.tool("charge", async (o: Order, cents: number) => ({ id: o.id, cents, at: new Date() }));
const ship = app.tool("ship", { params: [Order, ["days", z.number()]], approve: true }, (o, days) => {
  is<Order>()(o);
  is<number>()(days);
  return o.id;
});
const when = app.tool("when", { result: z.coerce.date() }, (note?: string) => note ?? "2030-01-01");
const forget = app.tool("forget", { idempotent: true }, () => {});

// @ts-expect-error The validator does not give what the function takes.
app.tool("wrong", { params: [z.string()] }, (n: number) => n);

app.workflow("order", async (ctx, o: Order) => {
  await ctx.call(charge, o, 1250);
});

app.workflow("typed", Order, async (ctx, o) => {
  is<Workflow>()(ctx);
  is<Order>()(o);
  is<{ id: string; cents: number; at: string }>()(await ctx.call(charge, o, 1250));
  is<string>()(await ctx.with({ retry: 2, timeout: "1m" }).call(ship, o, 1));
  is<Date>()(await ctx.call(when));
  is<null>()(await ctx.call(forget));
  is<any>()(await ctx.call("remote", { a: 1 }));
  is<number[]>()(await ctx.run(async (n: number) => [n], 1));
  is<Order>()(await ctx.receive("order", Order, { match: (other) => other.id === o.id }));
  is<any>()(await ctx.receive("go", { timeout: ctx.now }));
  is<boolean>()(await ctx.ask("credit", "c", "check", 1, { answer: z.boolean() }));
  is<[string, void]>()(await ctx.gather(ctx.call(ship, o, 1), ctx.sleep("1s")));
  is<[string, void]>()(await ctx.gather(ctx.call(ship, o, 1), ctx.sleep("1s"), { failFast: true }));
  is<string[]>()(await ctx.gather(...[1, 2].map((n) => ctx.call(ship, o, n)), { failFast: true }));
  is<string[]>()(await ctx.gather(...[1, 2].map((n) => ctx.call(ship, o, n))));

  // @ts-expect-error A wrong type
  ctx.call(charge, o, "1250");
  // @ts-expect-error A missing argument
  ctx.undo(ship, o);
  // @ts-expect-error A duration needs a unit.
  ctx.sleep(5);
  return ctx.restart(o);
});

app
  .agent("light", { state: { visits: 0, rooms: [] as string[] } })
  .on("hall/+", z.object({ occupancy: z.boolean() }), (state, ctx, motion) => {
    is<{ visits: number; rooms: string[] }>()(state);
    is<{ occupancy: boolean }>()(motion);
    ctx.with({ timeout: "1m" }).call(ship, { id: ctx.topic, note: "" }, 1);
  })
  .on({ schedule: "@daily" }, (state) => state.visits++)
  .on({ result: ship }, (state, ctx, outcome) => {
    is<Result<string>>()(outcome);
    if (outcome.ok) state.rooms.push(outcome.result);
  });

app.agent("meter", { state: z.object({ last: z.number().default(0) }) }).on("read", (state) => {
  is<{ last: number }>()(state);
});

app.agent("door").on({ topic: "door/button", maxAge: "10s", latest: false, retained: false }, (state, ctx) => {
  is<number>()(ctx.late);
});
// @ts-expect-error A duration needs a unit.
app.agent("gate").on({ topic: "gate/button", maxAge: 10 }, () => {});

// @ts-expect-error A handler must not be async.
app.agent("eager").on("go", async () => {});
app.agent("answers").on("object", () => ({ ok: true })).on("list", () => [1]);

is<Promise<void>>()(new Sim(app, { charge: () => "receipt" }).send("order", "o1", "start", { id: "o1" }));
new Client(new Sim(app));
// @ts-expect-error A client needs a URL or a Sim.
new Client(app);
app.main(import.meta);

class Declined extends Failure {
  code?: string = "declined";
  bank = "";
}

app.workflow("valve", { unattended: true }, z.number(), async (ctx, percent) => {
  const { type } = await ctx.select("open", "close", { timeout: "1m" });
  const known: "open" | "close" = type;
  const bank = await ctx.call("pay").catch((error: unknown) => error instanceof Declined && error.bank);
  return [known, percent.toFixed(), bank];
});
