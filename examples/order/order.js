// Each run is one order. It asks the agent billing on the node hq for a charge, and ends when that is confirmed.
"use strict";

const readline = require("node:readline");

/**
 * @typedef {{status: string, cents: number}} Order
 * @typedef {{id: string, run: string, state: Order | null, input: {type: string, data: any}}} Step
 */

/**
 * @param {Step} step
 * @returns {object} the effects of the step
 */
function handle({ run, state, input }) {
  if (input.type === "order.placed" && state === null) {
    const { customer, cents } = input.data ?? {};
    if (typeof customer !== "string" || customer === "" || !Number.isSafeInteger(cents) || cents <= 0) {
      return { error: { code: "terminal", message: "an order needs a customer and a positive number of cents" } };
    }
    // The command is committed with the state. The node repeats it until hq confirms, and hq counts it once.
    return {
      state: { status: "charging", cents },
      commands: [{ agent: "billing@hq", run: customer, type: "charge", data: { order: run, cents } }],
    };
  }
  if (input.type === "charged" && state !== null) {
    return { state: { ...state, status: "paid" }, events: [{ type: "order.paid", data: input.data }], next: "done" };
  }
  return { error: { code: "terminal", message: `unexpected input ${input.type}` } };
}

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  /** @type {Step} */
  const step = JSON.parse(line);
  console.log(JSON.stringify({ id: step.id, ...handle(step) }));
});
