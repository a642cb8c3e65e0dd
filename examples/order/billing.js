// Each run is one customer's account. It books a charge, and confirms it to the order on the node shop.
"use strict";

const readline = require("node:readline");

/**
 * @typedef {{charges: number, cents: number}} Account
 * @typedef {{id: string, state: Account | null, input: {type: string, data: {order: string, cents: number}}}} Step
 */

/**
 * @param {Step} step
 * @returns {object} the effects of the step
 */
function handle({ state, input }) {
  if (input.type !== "charge") {
    return { error: { code: "terminal", message: `unexpected input ${input.type}` } };
  }
  const { order, cents } = input.data;
  const account = { charges: (state?.charges ?? 0) + 1, cents: (state?.cents ?? 0) + cents };
  return {
    state: account,
    events: [{ type: "customer.charged", subject: order, data: { cents } }],
    commands: [{ agent: "order@shop", run: order, type: "charged", data: { receipt: account.charges } }],
  };
}

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  /** @type {Step} */
  const step = JSON.parse(line);
  console.log(JSON.stringify({ id: step.id, ...handle(step) }));
});
