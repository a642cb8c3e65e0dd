// The app of the scenarios about starts and topic waits. It must do exactly what its Python twin does.

import { appendFileSync, readFileSync } from "node:fs";
import { z } from "../../../.ci/js/node_modules/zod/index.js";
import { App, Timeout } from "../../../sdk/javascript/index.js";

const Reading = z.object({ liters: z.int(), unit: z.string().default("l") });

/**
 * Version 2 has another match, version 3 has lost a listen filter, and version 4 has a schedule.
 * @param {number} version
 * @param {(line: string) => unknown} log
 */
export function build(version, log) {
  const app = new App();
  const wanted = version === 2 ? "ON" : "OPEN";
  const prime = app.tool("prime", { approve: true }, () => void log("prime"));

  app.workflow("valve", { listen: version === 3 ? [] : "valves/+/state", unattended: true }, async (ctx, timeout) => {
    const base = `valves/${ctx.runName}`;
    ctx.status("opening");
    ctx.undo(ctx.publish, `${base}/set`, "CLOSE");
    ctx.publish(`${base}/set`, "OPEN");
    try {
      await ctx.message(`${base}/state`, { timeout, match: (state) => state === wanted });
      ctx.status("open");
    } catch (error) {
      if (!(error instanceof Timeout)) throw error;
      ctx.status("alarm");
    }
    await ctx.receive("end");
  });

  app.workflow("meter", { listen: ["meters/#", "meters/+"], unattended: true }, async (ctx, kind) => {
    if (kind === "both") return await ctx.gather(ctx.message("meters/1", Reading), ctx.message("meters/+"));
    if (kind === "text") {
      const got = await ctx.message("meters/+", z.string(), { withTopic: true, match: (m) => m.topic !== "meters/1" });
      return [got.topic, got.payload];
    }

    const wait = ctx.message("meters/1");
    await ctx.call(prime);
    if (kind === "bug") {
      ctx.status(0);
      throw new RangeError();
    }
    return kind === "early" ? [await wait, await ctx.message("meters/1")] : null;
  });

  app.workflow("tap", { topic: ["taps/+", "taps/#"], overlap: false, listen: "taps/+", maxAge: "1m" }, z.int(), async (ctx, liters) => {
    ctx.publish("seen", [ctx.topic, liters]);
    if (liters < 0) ctx.restart(-liters);
    ctx.publish("seen", await ctx.message(ctx.topic || "taps/manual", { timeout: "1h" }));
  });

  app.workflow("bell", { topic: "bell", overlap: true }, async (ctx) => {
    ctx.publish("seen", ctx.topic);
    await ctx.sleep("1h");
  });

  app.workflow("hourly", { schedule: version === 4 ? "@every  1h" : [] }, async (ctx, tick) => {
    ctx.publish("seen", [tick.missed, Math.floor(ctx.late / 1000)]);
    await ctx.sleep("90m");
  });
  return app;
}

if (process.env.SHOP_DIR) {
  build(Number(readFileSync("version", "utf8")), (line) => appendFileSync("log", `${line}\n`)).main(import.meta);
}
