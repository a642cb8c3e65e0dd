/** @import { Execution } from "./execution.js" */
/** @import { Operation } from "./scheduler.js" */
/**
 * An effect for a field of the reply, and the operation that records it.
 * @typedef {object} Undo
 * @property {string} field
 * @property {import("../base/json.js").Fields} effect
 * @property {string} name
 * @property {string} checksum
 * @property {string} [after] The action that it probably reverses, which the node needs after a restore.
 * @property {number} [retry]
 * @property {number} [backoff] In seconds.
 */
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
/**
 * An effect for a field of the reply, and the operation that records it.
 */
export type Undo = {
    field: string;
    effect: import("../base/json.js").Fields;
    name: string;
    checksum: string;
    /**
     * The action that it probably reverses, which the node needs after a restore.
     */
    after?: string | undefined;
    retry?: number | undefined;
    /**
     * In seconds.
     */
    backoff?: number | undefined;
};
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
