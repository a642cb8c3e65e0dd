/** The method by which a Sim gives a client a replacement for HTTP. */
export const TRANSPORT: unique symbol;
/** @typedef {{ [TRANSPORT](): Pick<Http, "now" | "exchange"> }} Sim */
/** A request has not succeeded. If the node has refused it, httpStatus says why. */
export class ClientError extends Error {
    /**
     * @param {string} message
     * @param {{ run: string, key?: string }} request
     * @param {number} [httpStatus]
     */
    constructor(message: string, { run, key }: {
        run: string;
        key?: string;
    }, httpStatus?: number);
    run: string;
    key: string | undefined;
    httpStatus: number | undefined;
}
/** The node has not answered in time, and may have stored the input. Repeat the call with this run and key. */
export class Unavailable extends ClientError {
}
/** The run has failed or was cancelled. code is that of its Failure. */
export class RunFailed extends NoResult {
}
/** The run cannot finish until a person acts. */
export class NeedsOperator extends NoResult {
}
/** The run has not ended in time. It continues. */
export class ResultTimeout extends NoResult {
}
/** A client of a node. A signal ends a call, and does not affect the run. */
export class Client {
    /**
     * timeout limits each call, with its retries. caFile has a CA certificate, as PEM. If JSON would change a value, a
     * client throws before it sends anything.
     * @param {string | URL | Sim} [node]
     * @param {{ token?: string, tenant?: string, caFile?: string, timeout?: Duration, strict?: true }} [options]
     */
    constructor(node?: string | URL | Sim, options?: {
        token?: string;
        tenant?: string;
        caFile?: string;
        timeout?: Duration;
        strict?: true;
    });
    /**
     * Stores the start, and returns the run's name. A repeat with the same run and data changes nothing.
     * @param {Target} workflow
     * @param {unknown} [data]
     * @param {{ run?: string, key?: string, signal?: AbortSignal }} [options]
     */
    start(workflow: Target, data?: unknown, options?: {
        run?: string;
        key?: string;
        signal?: AbortSignal;
    }): Promise<string>;
    /**
     * Stores an input. A repeat with the same idempotency key changes nothing.
     * @param {Target} agent
     * @param {string} run
     * @param {string} type
     * @param {unknown} [data]
     * @param {{ key?: string, signal?: AbortSignal }} [options]
     */
    send(agent: Target, run: string, type: string, data?: unknown, options?: {
        key?: string;
        signal?: AbortSignal;
    }): Promise<void>;
    /**
     * Waits for the result, as JSON. It throws RunFailed, NeedsOperator or ResultTimeout if there is none.
     * @param {Target} workflow
     * @param {string} run
     * @param {{ timeout?: Duration, waitForOperator?: boolean, signal?: AbortSignal }} [options]
     * @returns {Promise<any>}
     */
    result(workflow: Target, run: string, options?: {
        timeout?: Duration;
        waitForOperator?: boolean;
        signal?: AbortSignal;
    }): Promise<any>;
    /**
     * Returns the run's status and progress, without waiting.
     * @param {Target} workflow
     * @param {string} run
     * @param {{ signal?: AbortSignal }} [options]
     */
    status(workflow: Target, run: string, options?: {
        signal?: AbortSignal;
    }): Promise<Status>;
    /**
     * Requests a cancellation, which needs admin access. Use result to wait for the undo list, which force skips.
     * @param {Target} workflow
     * @param {string} run
     * @param {string} [reason]
     * @param {{ force?: boolean, key?: string, signal?: AbortSignal }} [options]
     */
    cancel(workflow: Target, run: string, reason?: string, options?: {
        force?: boolean;
        key?: string;
        signal?: AbortSignal;
    }): Promise<void>;
    #private;
}
/**
 * A workflow's name or function.
 */
export type Target = string | ((...args: any[]) => unknown);
/**
 * What has become of a run.
 */
export type Status = {
    status: "running" | "needs_operator" | "done" | "failed" | "cancelled";
    progress: any;
    result: any;
    reason: string | null;
    cause: string | null;
    code: any;
};
export type Sim = {
    [TRANSPORT](): Pick<Http, "now" | "exchange">;
};
declare class NoResult extends ClientError {
    /**
     * @param {string} run
     * @param {string} what
     * @param {Status} status
     */
    constructor(run: string, what: string, { reason, cause, code, progress }: Status);
    reason: string | null;
    cause: string | null;
    code: any;
    progress: any;
}
import type { Duration } from "../base/time.js";
import { Http } from "./http.js";
export {};
