// The app of the scenarios about devices, values and limits. It must do exactly what its Python twin does.

import { appendFileSync, readFileSync } from "node:fs";
import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App } from "../../../sdk/javascript/index.js";

const Report = z.object({ tempf: z.number(), battery: z.int().default(100) });
const Price = z.object({ amount: z.int().transform((euros) => euros * 100) });
const Cents = z.object({ amount: z.int() });
const Payment = z.union([z.object({ id: z.string() }), z.object({ id: z.string(), reason: z.string() })]);

/**
 * Version 2 has a schedule and a connect trigger.
 * @param {number} version
 * @param {(line: string) => unknown} log
 */
export function build(version, log) {
  const app = new App();
  declareDevices(app);
  declareValues(app, log);
  declareLimits(app);
  if (version === 1) return app;

  app
    .agent("clock")
    .on({ connect: true, run: "Front Door" }, (state, ctx) => {
      ctx.publish(`home/${ctx.originalName}/get`, "");
      ctx.done();
    })
    .on({ schedule: "CRON_TZ=Europe/Berlin  @every 100ms", run: "Wall Clock" }, (state, ctx, tick) => {
      ctx.emit("tick", [ctx.originalName, ctx.input.source, Object.keys(tick).sort(), tick.schedule, tick.time.at(-1)]);
      ctx.done();
    });
  return app;
}

/** @param {App} app */
function declareDevices(app) {
  app
    .agent("room")
    .on({ topic: "home/+/motion", run: "{1}" }, (state, ctx) => {
      ctx.publish(`home/${ctx.originalName}/lamp`, "ON");
      ctx.timer("off", "50ms");
    })
    .on("off", (state, ctx) => {
      ctx.publish(`home/${ctx.originalName}/lamp`, "OFF");
      ctx.emit("off", [ctx.runName, ctx.input.source]);
    })
    .on("leave", (state, ctx, other) => {
      ctx.timer("off", ctx.now);
      ctx.send("room", other, "off", null, { delay: "50ms" });
    })
    .on("close", (state, ctx) => {
      ctx.timer("off", "50ms");
      ctx.done();
    });

  app
    .agent("device")
    .on("device/raw", (state, ctx) => ctx.emit("raw", [ctx.input.data, ctx.input.payload, ctx.input.source]))
    .on("hot", (state, ctx) => ctx.emit("event", { ...ctx.input, at: undefined }))
    .on("device/text", z.string().nullable(), (state, ctx, text) => ctx.emit("text", text))
    .on("device/bytes", z.instanceof(Buffer), (state, ctx, data) => ctx.emit("bytes", data.toString("hex")))
    .on("device/number", z.number().optional(), (state, ctx, number) => ctx.emit("number", number))
    .on(["report", "device/report"], Report, (state, ctx, report) => ctx.emit("report", [report.tempf, report.battery]));
}

/**
 * @param {App} app
 * @param {(line: string) => unknown} log
 */
function declareValues(app, log) {
  const charge = app.tool("charge", { params: [Cents], result: Payment }, (price) => {
    log(`charge ${price.amount}`);
    return { id: "p1", reason: "no funds" };
  });

  app.workflow("buy", Price, async (ctx, price) => {
    const payment = await ctx.call(charge, price);
    ctx.send("till", "till", "book", price);
    const booked = await ctx.ask("till", "till", "last", null, { answer: Cents });
    return ["reason" in payment, price.amount, booked.amount];
  });

  app
    .agent("till", { state: z.object({ prices: z.array(Cents).default([]) }) })
    .on("book", Cents, (state, ctx, price) => void state.prices.push(price))
    .on("last", (state) => state.prices.at(-1));
}

/** @param {App} app */
function declareLimits(app) {
  const fill = app.tool("fill", (size, text) => text.padEnd(size, "x"));

  app
    .agent("bulk", { state: { text: "" }, unattended: true })
    .on("make", (state, ctx, [effect, name, size, count]) => {
      const text = "é".repeat(size >> 1) + "x".repeat(size % 2);
      for (let i = 0; i < count; i++) {
        if (effect === "event") ctx.emit(name, text);
        else if (effect === "subject") ctx.emit(name, null, { subject: text });
        else if (effect === "message") ctx.publish(name, text);
        else if (effect === "command") ctx.send("bulk", name, "end", text);
        else if (effect === "call") ctx.call(fill, Number(name), text);
        else state.text = text;
      }
    })
    .on("hurry", (state, ctx) => {
      ctx.send("bulk", ctx.runName, "end");
      ctx.call("missing");
    })
    .on("end", (state, ctx) => ctx.done())
    .on({ result: fill }, (state, ctx, { status }) => ctx.emit("result", status))
    .on({ result: "missing" }, (state, ctx, { status }) => ctx.emit("result", status));

  app.workflow("large", (ctx, size) => ctx.call(fill, size, ""));
}

if (process.env.SHOP_DIR) {
  build(Number(readFileSync("version", "utf8")), (line) => appendFileSync("log", `${line}\n`)).main(import.meta);
}
