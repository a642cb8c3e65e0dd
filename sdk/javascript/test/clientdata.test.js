// What arrives of the values that a client sends.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, Client, Sim } from "../index.js";
import { z } from "./support.js";

function receiver(input) {
  const [app, seen] = [new App(), []];
  app.workflow("flow", input, async (ctx, data) => void seen.push(data));
  return [new Sim(app), seen];
}

class Money {
  #cents = 1200;

  get cents() {
    return this.#cents;
  }
}

for (const [data, message] of [
  [{ price: new Money() }, /data\.price loses its class Money/],
  [{ files: [Buffer.from("a")] }, /data\.files\[0] loses its class Buffer/],
  [[1, undefined], /data\[1] changes from undefined to null/],
]) {
  test(`a client refuses if ${message.source}`, async () => {
    const [sim, seen] = receiver(z.any());
    await assert.rejects(new Client(sim).start("flow", data), message);
    assert.deepEqual(seen, []);
  });
}

test("a client sends what a validator restores", async () => {
  const [sim, seen] = receiver(z.object({ at: z.date(), id: z.bigint(), note: z.string().optional() }));
  const data = { at: new Date(0), id: 7n };
  await new Client(sim).start("flow", { __proto__: null, ...data, note: undefined });
  assert.deepEqual(seen[0], data);
});

test("the option strict can only be true", () => {
  for (const create of [(options) => new App(options), (options) => new Client(undefined, options)]) {
    create({ strict: true });
    assert.throws(() => create({ strict: false }), /is strict since 0\.7\.0; remove the option strict/);
  }
});
