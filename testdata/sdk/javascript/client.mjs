// An app, and what a client must see of it on a node and on a Sim. client.py is its twin.

import assert from "node:assert/strict";
import { App, Client, Failure } from "../../../sdk/javascript/index.js";

export const app = new App();
const pay = app.tool("pay", { approve: true }, () => null);

/**
 * @param {import("../../../sdk/javascript/index.js").Workflow} ctx
 * @param {any} job
 */
async function work(ctx, { next, n }) {
  if (next === "fail") throw new Failure("declined", { code: 402 });
  if (next === "bug") throw new RangeError("secret");
  if (next === "pay") await ctx.with({ timeout: n }).call(pay);
  if (next === "child") await ctx.ask("job", `${ctx.runName}/child`, "start", { next: "pay" });
  if (next !== "add") return [ctx.originalName, n];

  ctx.status({ needs: 2 });
  return [await ctx.receive("a+b"), await ctx.receive("a+b")];
}

/** @param {any} value */
const validate = (value) => (value.next ? { value } : { issues: [{ message: "expected a job" }] });
app.workflow("job", { "~standard": { validate } }, work);

/**
 * @param {Client} client
 * @param {Client} admin
 */
export async function check(client, admin) {
  await client.start(work, { next: "add" }, { run: "slow" });
  await assert.rejects(client.result(work, "slow", { timeout: "10ms" }), { name: "ResultTimeout" });

  const job = { next: "return", n: 2n ** 70n };
  for (const run of ["kill", "..", "a/b ?%2F#ü😀"]) {
    assert.deepEqual(await client.result(work, await client.start(work, job, { run })), [run, job.n]);
    await Promise.all([client.start(work, job, { run }), client.start(work, job, { run })]);
  }
  await assert.rejects(client.start(work, { next: "fail" }, { run: "kill" }), { httpStatus: 409 });
  await assert.rejects(client.result(work, "unknown"), { httpStatus: 404 });

  let run = await client.start("job", { next: "add" }, { run: "kill-add" });
  await client.send(work, run, "a+b", 1);
  for (let i = 0; i < 2; i++) await client.send(work, run, "a+b", 2, { key: '"ü\\😀' });
  assert.deepEqual(await client.result(work, run), [1, 2]);
  assert.deepEqual((await client.status(work, run)).progress, { needs: 2 });

  run = await client.start(work, { next: "fail" });
  await assert.rejects(client.result(work, run), { name: "RunFailed", reason: "declined", cause: "failure", code: 402 });
  run = await client.start(work, { next: "pay", n: "1s" });
  await assert.rejects(client.result(work, run, { waitForOperator: true }), { cause: "timeout" });

  for (const [cause, next] of Object.entries({ paused: "bug", dead_start: "", awaiting_approval: "child" })) {
    run = await client.start(work, { next });
    await assert.rejects(client.result(work, run), { name: "NeedsOperator", cause, message: /^(?!.*secret)/s });
  }

  for (const name of [run, await client.start(work, { next: "add" })]) {
    await admin.cancel(work, name, "not needed");
    await assert.rejects(client.result(work, name), { cause: "cancelled" });
  }
}

const [url, ...tokens] = process.argv.slice(2);
if (url) {
  const [client, admin] = tokens.map((token) => new Client(url, { token, caFile: "ca.pem", timeout: "2m" }));
  await check(client, admin);
  await assert.rejects(client.cancel(work, "any"), /cancel needs admin access/);
  await assert.rejects(new Client(url).status(work, "any"), /CA certificate/);
} else {
  app.main(import.meta);
}
