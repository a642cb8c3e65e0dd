// The app of TestGatewayDevices. drip.py is the same.

import { writeFileSync } from "node:fs";
import { App } from "../../sdk/javascript/index.js";

const app = new App({ strict: true });

const setPin = app.tool("set_pin", { idempotent: true }, (/** @type {string} */ pin, /** @type {number} */ level) => {
  writeFileSync(`${process.env.PINS}/${pin}`, String(level));
});

const valves = app.devices("valve", ["drip"], { command: "devices/{}", report: "{}/state", rest: "close", retry: "500ms" });
const pumps = app.devices("pump", ["17"], { command: setPin, rest: 0, retry: "500ms" });

app.workflow("water", { topic: "garden/water", maxAge: "1m", unattended: true }, async (ctx) => {
  valves.hold(ctx, "drip", "open", "1h");
  pumps.hold(ctx, "17", 1, "1h");
  await ctx.sleep("1h");
});

app.main(import.meta);
