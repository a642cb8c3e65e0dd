/**
 * Returns a block, or the nearest one around it, that has not ended.
 * @param {Block} [block]
 */
export function running(block?: Block): Block | undefined;
/**
 * Reports whether a block protects its code from the failure of a gather.
 * @param {Block | undefined} block
 * @param {{ block?: Block }} gather
 */
export function protects(block: Block | undefined, gather: {
    block?: Block;
}): boolean;
/** @param {Open} waiting */
export function isCleanup({ kind, block }: Open): boolean;
export class Cleanup {
    /** @param {Execution} execution */
    constructor(execution: Execution);
    /** How many blocks are running. */
    count: number;
    /** The block of the running code. */
    get block(): Block | undefined;
    /**
     * @template T
     * @param {() => T} fn
     */
    run<T>(fn: () => T): Promise<T>;
    /**
     * @param {Fields} release
     * @param {boolean} lock
     */
    noteHold(release: Fields, lock: boolean): void;
    /** Ends the holds of a run that fails. The undo list releases them again, together with the locks. */
    release(): void;
    #private;
}
/**
 * The code that a block starts belongs to it until it ends.
 */
export type Block = {
    owner: Cleanup;
    outer?: Block;
    end: Operation;
};
import type { Open } from "./execution.js";
import type { Fields } from "../base/json.js";
import type { Execution } from "./execution.js";
import { Operation } from "./scheduler.js";
