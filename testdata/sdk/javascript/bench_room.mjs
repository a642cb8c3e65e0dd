// A pure agent for a sensor, a button and a lamp.

import { App } from "../../../sdk/javascript/index.js";

const app = new App();

app
  .agent("room", { state: { count: 0 }, pure: true })
  .on("room/sensor", (state, ctx, /** @type {number} */ celsius) => {
    state.count++;
    ctx.emit("reading", { celsius });
  })
  .on("room/button", (state, ctx) => {
    state.count++;
    ctx.publish("room/lamp", "TOGGLE");
  });

app.main(import.meta);
