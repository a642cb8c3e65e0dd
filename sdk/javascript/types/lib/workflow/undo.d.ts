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
export function performUndo(execution: Execution, { started, singly }: UndoOptions): Promise<void>;
export type UndoOptions = {
    /**
     * The latest item's call, if that is already in flight.
     */
    started?: Operation | undefined;
    /**
     * Each item starts in its own step, so that one which the node refuses blocks no other.
     */
    singly?: boolean | undefined;
};
import type { Execution } from "./execution.js";
import type { Operation } from "./scheduler.js";
