// What a Sim's node does for ctx.ask: it cancels children, and answers the questions that no agent will.

import { ANSWER, CANCEL_ANSWER, FAILED_ANSWER, Reply, askerOf } from "../agents/effects.js";
import { Failure } from "../base/errors.js";
import * as json from "../base/json.js";
import { answer } from "../values/failure.js";
import { keyOf } from "./run.js";

/** @import { Input, Run } from "./run.js" */

export class Questions {
  #node;

  /** @param {import("./node.js").SimNode} node */
  constructor(node) {
    this.#node = node;
  }

  /**
   * @param {Run} run
   * @param {import("../agents/tool.js").AnyFunction} fake
   * @param {json.Fields} input
   */
  async askFake(run, fake, input) {
    const reply = new Reply();
    try {
      reply.answer(askerOf(input), ANSWER, json.encode(await fake(input.type, input.data)));
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      reply.answer(askerOf(input), FAILED_ANSWER, answer(error));
    }
    for (const command of reply.fields.commands ?? []) this.#node.sendCommand(run, command, input);
  }

  /**
   * Cancels the workflow that a question has started. The same reply has withdrawn a pending question.
   * @param {Input} command
   */
  cancel(command) {
    const { data, from } = command.fields;
    const asker = { ...from, id: data.id };
    const child = this.#node.runs.get(keyOf(command));
    const local = command.agent.endsWith(`@${asker.node}`);

    if (child && !child.ended && Object.keys(asker).every((key) => child.asker?.[key] === asker[key])) {
      this.#node.cancel(child, data.reason);
      if (local) return; // the child's own answer confirms it
    }
    this.#answer(asker, CANCEL_ANSWER, { confirmed: local });
  }

  /**
   * Answers a question that has become a dead letter.
   * @param {Run} run
   * @param {json.Fields} input
   * @param {string} problem
   */
  refuse(run, input, problem) {
    const asker = askerOf(input);
    if (asker) this.#fail(run, asker, problem);
  }

  /**
   * Answers all who wait for a run that has been ended by force.
   * @param {Run} run
   */
  abort(run) {
    const queued = run.inbox.filter((input) => !input.gone && askerOf(input.fields));
    for (const input of queued) input.gone = true;

    const askers = [...queued.map((input) => askerOf(input.fields)), run.asker];
    for (const asker of askers) if (asker) this.#fail(run, asker, run.error);
  }

  /**
   * @param {Run} run
   * @param {json.Fields} asker
   * @param {string} why
   */
  #fail(run, asker, why) {
    this.#answer(asker, FAILED_ANSWER, { error: `run ${run.name} of ${run.agent} cannot answer: ${why}` });
  }

  /**
   * @param {json.Fields} asker
   * @param {string} type
   * @param {json.Fields} data
   */
  #answer(asker, type, data) {
    const fields = { type, data, source: `/${asker.node}`, reply_to: asker.id };
    this.#node.arrive({ agent: `${asker.agent}@${asker.node}`, run: asker.run, fields });
  }
}
