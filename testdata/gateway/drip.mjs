// The app of TestGatewayDevices. drip.py is the same.

import { existsSync, writeFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { App } from "../../sdk/javascript/index.js";

const app = new App();

const setPin = app.tool("set_pin", { idempotent: true }, (/** @type {string} */ pin, /** @type {number} */ level) => {
  writeFileSync(`${process.env.PINS}/${pin}`, String(level));
});

const valves = app.devices("valve", ["drip"], { command: "devices/{}", report: "{}/state", rest: "close", retry: "500ms" });
const pumps = app.devices("pump", ["17"], { command: setPin, rest: 0, retry: "500ms" });

app.workflow("water", { topic: "garden/water", overlap: false, maxAge: "1m", unattended: true }, async (ctx) => {
  valves.hold(ctx, "drip", "open", "1h");
  pumps.hold(ctx, "17", 1, "1h");
  await ctx.sleep("1h");
});

/** Lasts until the test removes its file. */
async function takeSample() {
  const busy = `${process.env.PINS}/sampling`;
  writeFileSync(busy, "");
  while (existsSync(busy)) await setTimeout(50);
}

app.workflow("sample", async (ctx) => {
  await ctx.run(takeSample);
});

app.main(import.meta);
