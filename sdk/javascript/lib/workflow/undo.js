// Performs a workflow's undo list. Its items are JSON, so this needs none of the workflow's code.

import { Uncertain, isExpected } from "../base/errors.js";
import * as json from "../base/json.js";
import { MAX_STATE, MAX_WORKFLOW_EFFECTS, exceeded, tooLarge } from "../base/limits.js";

/** @import { Execution } from "./execution.js" */
/** @import { Undo } from "./journal.js" */
/** @import { Operation } from "./scheduler.js" */

/**
 * @typedef {object} UndoOptions
 * @property {Operation} [started] The latest item's call, if that is already in flight.
 * @property {boolean} [singly] Each item starts in its own step, so that one which the node refuses blocks no other.
 */

const MAX_BYTES = MAX_STATE / 2; // an abort needs the other half for its entries

/** The type of the input with which an operator gives up the undo at which a run has paused. */
export const SKIP_UNDO = "postrider.run.skip_undo";

/**
 * Returns the ID of the operation with which a state waits for an operator after a failed undo.
 * @param {any} state
 * @returns {string | undefined}
 */
export function failedUndo(state) {
  if (!state?.waiting?.[0]?.startsWith("resume ")) return undefined;

  const { tag, ops } = state.journal.findLast((/** @type {{ ops?: string[] }} */ entry) => entry.ops?.length);
  return `${tag}.${ops.length - 1}`;
}

/** An item of a workflow's undo list, as ctx.undo returns it. */
export class UndoHandle {
  #withdraw;

  /** @param {() => void} withdraw */
  constructor(withdraw) {
    this.#withdraw = withdraw;
  }

  /** Takes the item off the list, for example because a capture has replaced an authorization. A repeat does nothing. */
  withdraw() {
    this.#withdraw();
  }

  /** A handle can become a result by accident, as in then(() => ctx.undo(refund)). */
  toJSON() {
    return null;
  }
}

/**
 * Fails a new step unless the list has room for an item. A replay accepts the list that the run has stored.
 * @param {Execution} execution
 * @param {Undo} undo
 */
export function checkRoom(execution, undo) {
  if (!execution.reply.enabled) {
    execution.undoBytes = undefined;
    return;
  }

  if (execution.registered.length >= MAX_WORKFLOW_EFFECTS) {
    throw exceeded(`the step registers more than ${MAX_WORKFLOW_EFFECTS} undos`);
  }

  const size = Buffer.byteLength(json.stringify(undo));
  if (execution.undoBytes === undefined || execution.undoBytes + size > MAX_BYTES) {
    execution.undoBytes = Buffer.byteLength(json.stringify(execution.undo)); // items may have been withdrawn
  }
  execution.undoBytes += size;
  if (execution.undoBytes > MAX_BYTES) throw exceeded(tooLarge("the undo list", MAX_BYTES));
}

/**
 * @param {Execution} execution
 * @param {Undo} undo
 */
export function withdrawUndo(execution, undo) {
  if (execution.compensating) return;
  execution.withdrawnUndos.add(undo);
  execution.undo = execution.undo.filter((other) => other !== undo);
}

/**
 * Performs the list, latest first. An item stays on it until it has ended.
 * @param {Execution} execution
 * @param {UndoOptions} options
 */
export async function performUndo(execution, { started, singly }) {
  execution.compensating = true;
  for (let undo; (undo = execution.allUndos.pop()); started = undefined) {
    // Older code may have begun a withdrawn item, which an abort must then find on the list.
    const isWithdrawn = execution.withdrawnUndos.has(undo);
    if (isWithdrawn) execution.undo.push((undo = { ...undo }));

    await settle(execution, undo, isWithdrawn, { started, singly });
    execution.undo.splice(execution.undo.lastIndexOf(undo), 1);
  }
}

/**
 * Repeats an item until it has succeeded or is given up.
 * @param {Execution} execution
 * @param {Undo} undo
 * @param {boolean} isWithdrawn
 * @param {UndoOptions} options
 */
async function settle(execution, undo, isWithdrawn, { started, singly }) {
  const { name } = undo;
  for (; !execution.journal.decide(`withdrawn ${name}`, isWithdrawn); started = undefined) {
    try {
      if (singly && !started) await execution.start({ kind: "turn", name, compensation: true }).operation;
      await perform(execution, undo, started);
      return;
    } catch (error) {
      if (!isExpected(error)) throw error;
      if (!execution.journal.decide(`resume ${name}`, !execution.unattended)) {
        const status = error instanceof Uncertain ? "uncertain" : "error";
        execution.warn("workflow.undo_failed", { operation: name, status });
        execution.incomplete = true;
        return;
      }
    }

    try {
      await execution.start({ kind: "resume", name, compensation: true }).operation;
    } catch (error) {
      if (!isExpected(error)) throw error;
      execution.warn("workflow.undo_skipped", { operation: name });
      execution.incomplete = true;
      return;
    }
  }
  execution.record(`withdrawn ${name}`);
}

/**
 * @param {Execution} execution
 * @param {Undo} undo
 * @param {Operation} [started]
 */
function perform(execution, { field, effect, name, checksum, retry, backoff }, started) {
  if (field !== "calls") {
    execution.record(`${name} ${checksum}`, undefined, effect);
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
