// Records the model requests of one generation with ctx.run, retries them on timers, and counts their tokens.

import * as ai from "ai"; // see the note on imports in vercel.js
import { Failure, log } from "../base/errors.js";
import * as time from "../base/time.js";
import { INTERNAL, executionOf } from "../workflow/context.js";
import { withBytes } from "./attachments.js";
import { notifier, recordStream } from "./recording.js";
import { RETRY, attemptRequest, request, restored, restoredPart, withFields } from "./requests.js";
import { outcomeOf } from "./tracing.js";

/** @import { Fields } from "../base/json.js" */
/** @import { InternalOptions, Workflow } from "../workflow/context.js" */

/**
 * @typedef {Pick<import("../../ai.js").DurableOptions, "files" | "onStream"> & Pick<InternalOptions, "stop" | "limit"> & {
 *   retries: number, tracer?: import("./tracing.js").Tracer, onFailure: (failure: Failure) => void }} Options
 */

export class ModelRequests {
  /** The journal's ID of the latest request. */
  latestId = "";
  #ctx;
  #execution;
  #options;

  /**
   * @param {Workflow} ctx
   * @param {Options} options
   */
  constructor(ctx, options) {
    this.#ctx = ctx;
    this.#execution = executionOf(ctx);
    this.#options = options;
  }

  /**
   * @param {Fields} model
   * @param {Fields} params
   */
  async generate(model, params) {
    const modelRequest = () =>
      this.#attempt(model, params, (prompt) =>
        request((abortSignal) => model.doGenerate({ ...params, prompt, abortSignal })),
      );

    const reply = await this.#record(modelRequest);
    const response = { ...reply.response, timestamp: new Date(reply.response.timestamp) };
    return { ...reply, content: reply.content.map(restoredPart), response };
  }

  /**
   * Records a streamed reply, and returns a stream of the record.
   * @param {Fields} model
   * @param {Fields} params
   */
  async stream(model, params) {
    const source = { tenant: this.#ctx.tenant, run: this.#ctx.runName, request: this.#execution.journal.nextId };
    const modelStream = () =>
      this.#attempt(model, params, (prompt) =>
        attemptRequest(async (abortSignal) => {
          const { stream } = await model.doStream({ ...params, prompt, abortSignal });
          return recordStream(stream, abortSignal, notifier(this.#options.onStream, source));
        }),
      );

    const parts = await this.#record(modelStream);
    const stream = new ReadableStream({
      start(controller) {
        for (const part of parts) controller.enqueue(restoredPart(part));
        controller.close();
      },
    });
    return { stream };
  }

  /**
   * Runs inside the recorded function, so no replay reads a file or makes a span.
   * @param {Fields} model
   * @param {Fields} params
   * @param {(prompt: any) => Promise<any>} send
   */
  #attempt(model, { prompt }, send) {
    const { files, tracer } = this.#options;
    const attempt = async () => send(await withBytes(prompt, files));
    return tracer ? tracer.request(model, prompt, attempt) : attempt();
  }

  /** @param {() => Promise<any>} modelRequest */
  async #record(modelRequest) {
    const { retries, stop, limit, tracer } = this.#options;
    const leastDelay = retryPacer();
    const options = { retry: 0, [INTERNAL]: { stop, limit, leastDelay } };
    this.latestId = this.#execution.journal.nextId;
    tracer?.begin();

    let seconds;
    try {
      return this.#counted(await this.#ctx.with(options).run(modelRequest));
    } catch (error) {
      if (!(error instanceof Failure) || !error.retry || retries === 0) throw this.#final(restored(error));
      const status = error.data?.status ?? null;
      log(`workflow.model_unavailable: status ${status}`);
      this.#ctx.emit("workflow.model_unavailable", { status });
      seconds = Math.max(1, leastDelay(error));
    }

    try {
      await this.#execution.sleep(time.due(`${seconds}s`), { stop });
      return this.#counted(await this.#ctx.with({ ...options, retry: retries - 1, backoff: "2s" }).run(modelRequest));
    } catch (error) {
      if (!(error instanceof Failure) || error.code !== "model_unavailable") throw this.#final(restored(error));
      const { message, code, data } = error;
      const exhausted = new ai.RetryError({ message, reason: "maxRetriesExceeded", errors: [restored(error)] });
      throw this.#final(withFields(new Failure(message, { code, data }), exhausted));
    }
  }

  /**
   * Adds a recorded reply's tokens to the run's usage, and returns the reply.
   * @param {any} reply
   */
  #counted(reply) {
    const { inputTokens, outputTokens } = outcomeOf(reply).usage ?? {};
    const count = (/** @type {any} */ tokens) => (Number.isSafeInteger(tokens?.total) ? Math.max(tokens.total, 0) : 0);
    this.#execution.journal.addUsage(count(inputTokens), count(outputTokens));
    return reply;
  }

  /**
   * Prepares the error that ends a request for the app's code.
   * @param {unknown} error
   */
  #final(error) {
    if (error instanceof Failure) {
      delete error.data?.[RETRY];
      this.#options.onFailure(error);
    }
    return error;
  }
}

/** Returns a function that gives the least delay after each failure of one request, or throws after the last retry. */
function retryPacer() {
  let limited = 0;
  return (/** @type {Failure} */ failure) => {
    const { after = 0, limit } = failure.data?.[RETRY] ?? {};
    if (limit !== undefined && ++limited > limit) throw failure;
    return after;
  };
}
