// Performs a workflow's undo list. Its items are JSON, so this needs none of the workflow's code.

import { Uncertain, isExpected } from "../base/errors.js";

/** @import { Execution } from "./execution.js" */
/** @import { Undo } from "./journal.js" */
/** @import { Operation } from "./scheduler.js" */

/**
 * @typedef {object} UndoOptions
 * @property {Operation} [started] The latest item's call, if that is already in flight.
 * @property {boolean} [singly] Each item starts in its own step, so that one which the node refuses blocks no other.
 */

/**
 * Performs the list, latest first. An item stays on it until it has ended.
 * @param {Execution} execution
 * @param {UndoOptions} options
 */
export async function performUndo(execution, { started, singly }) {
  execution.compensating = true;
  for (let undo; (undo = execution.undo.at(-1)); started = undefined) {
    const { name } = undo;
    try {
      if (singly && !started) await execution.start({ kind: "turn", name, compensation: true }).operation;
      await perform(execution, undo, started);
    } catch (error) {
      if (!isExpected(error)) throw error;
      if (execution.journal.decide(`resume ${name}`, !execution.unattended)) {
        await execution.start({ kind: "resume", name, compensation: true }).operation;
        continue;
      }
      const status = error instanceof Uncertain ? "uncertain" : "error";
      execution.warn("workflow.undo_failed", { operation: name, status });
      execution.incomplete = true;
    }
    execution.undo.splice(execution.undo.lastIndexOf(undo), 1);
  }
}

/**
 * @param {Execution} execution
 * @param {Undo} undo
 * @param {Operation} [started]
 */
function perform(execution, { field, effect, name, checksum, retry, backoff }, started) {
  if (field !== "calls") {
    execution.record(`${name} ${checksum}`);
    return execution.reply.add(field, effect);
  }

  const inFlight = started ? [started] : [];
  const call = execution.signatures.adapt(effect);
  const attempt = () => {
    return (
      inFlight.pop() ?? execution.call(call, execution.journal.failedChecksum(name) ?? checksum, { compensation: true })
    );
  };
  return execution.repeat(attempt, { retry, backoff }, { compensation: true });
}
