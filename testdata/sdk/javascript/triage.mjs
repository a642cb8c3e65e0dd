// A workflow that asks the LLM agent "model", and returns how that ended.

import { App, Failure, Uncertain } from "../../../sdk/javascript/index.js";

const app = new App();

app.tool("stop", { approve: true }, () => null);

app.workflow("triage", async (ctx, alarm) => {
  try {
    return await ctx.ask("model", "chat", "alarm", alarm);
  } catch (error) {
    if (error instanceof Failure || error instanceof Uncertain) return error.constructor.name;
    throw error;
  }
});

app.main();
