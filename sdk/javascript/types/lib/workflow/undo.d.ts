/**
 * Returns the ID of the operation with which a state waits for an operator after a failed undo.
 * @param {any} state
 * @returns {string | undefined}
 */
export function failedUndo(state: any): string | undefined;
/**
 * Fails a new step unless the list has room for an item. A replay accepts the list that the run has stored.
 * @param {Execution} execution
 * @param {Undo} undo
 */
export function checkRoom(execution: Execution, undo: Undo): void;
/**
 * @param {Execution} execution
 * @param {Undo} undo
 */
export function withdrawUndo(execution: Execution, undo: Undo): void;
/**
 * Performs the list, latest first. An item stays on it until it has ended.
 * @param {Execution} execution
 * @param {UndoOptions} options
 */
export function performUndo(execution: Execution, { started, singly }: UndoOptions): Promise<void>;
/** The type of the input with which an operator gives up the undo at which a run has paused. */
export const SKIP_UNDO: "postrider.run.skip_undo";
/** An item of a workflow's undo list, as ctx.undo returns it. */
export class UndoHandle {
    /** @param {() => void} withdraw */
    constructor(withdraw: () => void);
    /** Takes the item off the list, for example because a capture has replaced an authorization. A repeat does nothing. */
    withdraw(): void;
    /** A handle can become a result by accident, as in then(() => ctx.undo(refund)). */
    toJSON(): null;
    #private;
}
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
import type { Undo } from "./journal.js";
import type { Operation } from "./scheduler.js";
