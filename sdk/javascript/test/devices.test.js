import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Sim } from "../index.js";
import { load, z } from "./support.js";

const v = load("valibot");
const DEAD = Symbol("dead letter");

test("a payload is read as its validator asks", async () => {
  for (const [validator, payload, want, error] of [
    [undefined, "ON", "ON"],
    [undefined, "21.5", 21.5],
    [undefined, Buffer.from([255]), Buffer.from([255])],
    [z.string(), Buffer.from([255]), DEAD, "invalid input: payload: is binary"],
    [z.string(), "21.5", "21.5"],
    [z.string(), "1.10", "1.10"],
    [z.coerce.string(), "4712E003", "4712E003"],
    [z.string(), '{ "a": 1 }\n', '{ "a": 1 }\n'],
    [z.string(), '"on"', "on"],
    [z.string().min(3), '"on"', DEAD],
    [z.string().optional(), "1234", "1234"],
    [z.string().transform((s) => s.split(".")), "1.10", ["1", "10"]],
    [z.instanceof(Uint8Array), "\t1", Buffer.from([9, 0x31])],
    [z.instanceof(Buffer), '"a"', Buffer.from('"a"')],
    [z.instanceof(Buffer).optional(), "null", Buffer.from("null")],
    [z.number(), "00000.0428", 0.0428],
    [v.number(), "+21.5\r\n", 21.5],
    [z.number().max(20), "+21.5", DEAD],
    [z.number(), '"12"', DEAD],
    [z.number(), "0x10", DEAD],
    [z.number(), "09007199254740993", DEAD],
    [z.number(), "", DEAD],
    [z.number().optional(), "", undefined],
    [z.number().nullable(), "", null],
    [z.boolean(), "OFF", false],
    [z.object({ a: z.number() }), { a: 1, b: 2 }, { a: 1 }],
    [z.object({ a: z.int(), b: z.string() }), "a=1&b=2", { a: 1, b: "2" }],
    [z.object({ a: z.string() }), "a=K%C3%B6ln+40%", { a: "Köln 40%" }],
    [z.object({ a: z.string() }), "a=K%F6ln", DEAD],
    [z.object({ a: z.string() }), "a=%FF%FEx%00", DEAD],
    [z.object({ a: z.int().default(1) }), "offline", DEAD],
    [z.object({ a: z.int().default(1) }), "error=5", DEAD],
    [z.object({ a: z.int() }), '{"a": "12"}', DEAD],
    [z.object({ battery: z.int().default(100) }), '{"battery": null}', { battery: 100 }],
  ]) {
    const app = new App();
    let got = DEAD;
    app.agent("a").on("t/x", validator, (state, ctx, data) => void (got = data));
    const sim = new Sim(app);
    await sim.publish("t/x", payload);
    assert.deepEqual(got, want, String(payload));
    if (error) assert.equal(sim.deadLetters[0].error, error);
  }
});

test("forms and nulls are read by handlers, start and receive", async () => {
  const Either = z.union([z.object({ a: z.int(), b: z.int() }), z.object({ c: z.int().default(1) })]);
  for (const [field, x, form, want] of [
    [z.number(), "68.90", true, 68.9],
    [z.number(), "68.90", false, /data.x: .*expected number/],
    [z.number().max(50), "68.90", true, /data.x: Too big/],
    [z.string(), "007", true, "007"],
    [z.boolean(), "on", true, true],
    [z.boolean(), "0", true, false],
    [z.number().default(3), "", true, 3],
    [z.number(), "", true, /data.x/],
    [z.array(z.int()), "1", true, [1]],
    [z.array(z.int()), ["1", "2"], true, [1, 2]],
    [z.int().default(100), null, false, 100],
    [z.int().optional(), null, false, undefined],
    [z.int().nullable().default(100), null, false, null],
    [z.int(), null, false, /received null/],
    [Either, { c: null }, false, { c: 1 }],
    [z.bigint(), 5, false, 5n],
    [z.date(), "1970-01-01T01:00:00+01:00", false, new Date(0)],
    [z.date(), "2030-02-30T00:00:00Z", false, /data.x/],
  ]) {
    const [app, Data, got] = [new App(), z.object({ x: field }), []];
    app.agent("a").on("go", Data, (state, ctx, data) => void got.push(data.x));
    app.workflow("w", Data, async (ctx, data) => void got.push(data.x, (await ctx.receive("go", Data)).x));

    const sim = new Sim(app);
    for (const [name, type] of [
      ["a", "go"],
      ["w", "start"],
      ["w", "go"],
    ]) {
      await sim.send(name, name, type, { x }, { form });
    }
    if (want instanceof RegExp) for (const i of [0, 1]) assert.match(sim.deadLetters[i].error, want);
    else assert.deepEqual(structuredClone(got), [want, want, want]);
  }
});
