// The node's codes decide, and not its words.

import assert from "node:assert/strict";
import { test } from "node:test";
import { appWith, step } from "./support.js";

const input = { type: "start", data: null };
const app = appWith(async (ctx) => ctx.with({ retry: 3 }).call("pay"));

test("only a refused reply aborts", async () => {
  for (const [last_error, last_error_code, aborts] of [
    ["no", "refused_reply", true],
    ["invalid reply of the meter", "other", false],
  ]) {
    const reply = await step(app, "w", { input, unattended: true, attempt: 2, last_error, last_error_code });
    assert.deepEqual([reply.next === "fail", "calls" in reply], [aborts, !aborts], last_error);
  }
});

test("an unusable result is not retried", async () => {
  const { state, calls } = await step(app, "w", { input });
  for (const error_code of ["unusable_result", undefined]) {
    const data = { ...calls[0], status: "error", result: null, error: "no", error_code };
    const reply = await step(app, "w", { id: "2", state, input: { type: "postrider.call.result", data } });
    assert.equal(reply.next === "fail", Boolean(error_code));
  }
});
