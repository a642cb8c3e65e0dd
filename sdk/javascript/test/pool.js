// Gives the steps of every Sim to caches, as a node gives them to a pool of processes.

import assert from "node:assert/strict";
import { mock } from "node:test";
import * as json from "../lib/base/json.js";
import { Program } from "../lib/host/program.js";
import { Cache, Slot } from "../lib/workflow/cache/cache.js";
import { Step } from "../lib/workflow/step.js";
import { random } from "./support.js";

export const MIB = 2 ** 20;

const { step } = Program.prototype;

/** Returns the text of a process's reply. */
export async function answer(program, cache, request) {
  const line = json.stringify(request);
  const reply = await step.call(program, cache ? cache.parse(Buffer.from(line)) : json.parse(line), undefined, cache);
  return typeof reply === "string" ? reply : Buffer.concat(reply).toString();
}

/**
 * Runs a body, and returns the replies that its Sims have got. With eager, the caches skip the replays that look for
 * nondeterminism, which would hide most of their work in a short test.
 */
export async function withPool({ processes = 1, eager, evicts, discards, concurrent, seed = 1 }, body) {
  const [replies, pools, next] = [[], new Map(), random(seed)];

  Program.prototype.step = async function (request) {
    delete request.resident; // the replies must not depend on when a function ends
    for (const agent of this.agents.values()) agent.concurrent = Boolean(concurrent);
    if (!pools.has(this)) pools.set(this, []);
    const pick = () => (processes > 0 ? (pools.get(this)[next(processes)] ??= new Cache(16 * MIB)) : undefined);
    if (evicts && next(4) === 0) pick().clear();

    // A handler or a function of ctx.run may count its invocations.
    if (discards && request.input && request.state?.journal && next(4) === 0) {
      const variants = [{}, { now: "2031-01-01T00:00:00.000000Z" }, { input: { type: "a", data: -1 } }];
      await answer(this, pick(), { ...request, cancelled: false, ...variants[next(3)] });
    }

    const reply = await answer(this, pick(), request);
    replies.push(reply.replace(/\\n +at [^\\]*/g, "")); // the outer frames of a stack differ
    return reply;
  };

  if (eager) {
    mock.getter(Step.prototype, "waitsLong", () => false);
    mock.method(Slot.prototype, "resume", function (request) {
      return this.step?.resume(request) ? this.step : undefined;
    });
  }

  try {
    await body();
    return replies;
  } finally {
    Program.prototype.step = step;
    mock.reset();
  }
}

const POOLS = [
  {},
  { eager: true },
  { eager: true, evicts: true, concurrent: true },
  { eager: true, processes: 3, concurrent: true },
  { eager: true, processes: 2, discards: true },
];

export async function assertSameReplies(seed, body) {
  const want = await withPool({ processes: 0 }, body);
  for (const pool of POOLS) {
    const got = await withPool({ ...pool, seed }, body);
    const where = `with the seed ${seed} and the pool ${JSON.stringify(pool)}`;
    want.forEach((reply, i) => assert.equal(got[i], reply, `reply ${i} ${where}:\n got ${got[i]}\nwant ${reply}`));
  }
}
