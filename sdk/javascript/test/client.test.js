// The client on a Sim, and against a server that misbehaves. internal/test/sdktest runs it against a node.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { test } from "node:test";
import { app, check } from "../../../testdata/sdk/javascript/client.mjs";
import * as postrider from "../index.js";

const { App, Client, Failure, Sim } = postrider;

/** Answers each request with the next function, or with the next status and body. */
async function serve(t, ...answers) {
  const requests = [];
  const server = createServer((request, response) => {
    requests.push(request.url + request.headers["idempotency-key"]);
    const answer = answers.shift();
    if (typeof answer === "function") return answer(response);
    response.writeHead(answer[0], { "content-type": "application/json", location: "/other" });
    response.end(JSON.stringify(answer[1] ?? {}));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return [`http://127.0.0.1:${server.address().port}`, requests];
}

test("a Sim answers as a node does", async () => {
  const sim = new Sim(app);
  await check(new Client(sim), new Client(sim));
  assert.equal(sim.deadLetters.length, 1);
});

test("the guide", async () => {
  const shop = new App();
  shop.workflow("checkout", async (ctx, cents) => {
    if (cents <= 0) throw new Failure("the cart is empty", { code: "empty" });
    await ctx.sleep(`${cents}s`);
    return cents;
  });

  let handler;
  const express = () => ({ put: (_, given) => (handler = given), listen() {} });
  const names = { ...postrider, express, sim: new Sim(shop) };
  const guide = readFileSync(new URL("../../../docs/client.md", import.meta.url), "utf8");
  const source = guide.match(/```js\n(.*?)```/s)[1].replace(/^import.*/gm, "");
  Function(...Object.keys(names), source.replace(/"http:.*"/, "sim"))(...Object.values(names));

  const sent = [];
  const response = { status: (code) => sent.push(code) && response, json: (body) => sent.push(body) };
  for (const cents of ["0", "5", "60"]) await handler({ params: { id: cents }, query: { cents } }, response);
  assert.deepEqual(sent, [422, { error: "empty" }, 5, 202, { progress: null }]);
});

test("giving up says how to repeat, and a truncated response is retried", async (t) => {
  const [url, requests] = await serve(t, [502], (response) => response.write("{", () => response.destroy()), [202]);
  const { name, run, key } = await new Client(url, { timeout: "0" }).start("job").catch((error) => error);
  assert.equal(name, "Unavailable");
  await new Client(url).start("job", null, { run, key });
  assert.deepEqual(requests, Array(3).fill(requests[0]));
});

test("a redirect is not followed", async (t) => {
  const [url] = await serve(t, [307], [200]);
  await assert.rejects(new Client(url, { token: "secret" }).status("job", "r"), { httpStatus: 307 });
});

test("a run that pauses in its first step is cancelled by force", async () => {
  const buggy = new App();
  buggy.workflow("job", async () => JSON.parse(""));
  const client = new Client(new Sim(buggy));
  const run = await client.start("job");

  await assert.rejects(client.cancel("job", run), { httpStatus: 409 });
  await client.cancel("job", run, "", { force: true });
  assert.equal((await client.status("job", run)).status, "cancelled");
});

test("cancel waits for the first step", async (t) => {
  const [url, requests] = await serve(t, [409, { code: "not_started" }], [200, { status: "running" }], [200]);
  await new Client(url).cancel("job", "r");
  assert.equal(requests[0], requests[2]);
});

test("a signal ends a wait", async (t) => {
  const controller = new AbortController();
  const [url] = await serve(t, () => controller.abort(new Error("the browser has left")));
  await assert.rejects(new Client(url).result("job", "r", { signal: controller.signal }), /the browser has left/);
});
