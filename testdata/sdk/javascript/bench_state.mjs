// An agent with a large state. A run fills only one of the collections, and each reading changes it.

import { App } from "../../../sdk/javascript/index.js";

/** @typedef {{ name: string, celsius: number, online: boolean }} Sensor */

/** @type {{ count: number, records: Sensor[], numbers: number[], texts: string[], table: Record<string, Sensor> }} */
const empty = { count: 0, records: [], numbers: [], texts: [], table: {} };

const app = new App();

app
  .agent("archive", { state: empty })
  .on("load", (state, ctx, loaded) => {
    Object.assign(state, loaded);
  })
  .on("reading", (state) => {
    const { records, numbers, texts, table } = state;
    state.count++;
    if (records.length) records[state.count].celsius++;
    if (numbers.length) numbers.push(numbers.shift() ?? 0);
    if (texts.length) texts.push("reading");
    if ("sensor-0" in table) table[`sensor-${state.count}`].celsius++;
  });

app.main(import.meta);
