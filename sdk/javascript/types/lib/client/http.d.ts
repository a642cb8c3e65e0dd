/**
 * @typedef {object} Request
 * @property {"inputs" | "result" | "cancel"} action
 * @property {string} agent
 * @property {string} run
 * @property {Record<string, string>} query
 * @property {string} [key] A request with a key is a POST.
 * @property {string} [body]
 * @property {AbortSignal} [signal]
 */
/** @typedef {[status: number, body: Record<string, any>]} Response */
export class Http {
    /**
     * @param {string} url
     * @param {{ token?: string, tenant?: string, caFile?: string }} options
     */
    constructor(url: string, { token, tenant, caFile }: {
        token?: string;
        tenant?: string;
        caFile?: string;
    });
    now(): number;
    /**
     * The status is 0 if there is no complete response. The body then has the error's detail and code.
     * @param {Request} request
     * @param {number} timeout
     * @returns {Promise<Response>}
     */
    exchange({ action, agent, run, query, key, body, signal }: Request, timeout: number): Promise<Response>;
    #private;
}
export type Request = {
    action: "inputs" | "result" | "cancel";
    agent: string;
    run: string;
    query: Record<string, string>;
    /**
     * A request with a key is a POST.
     */
    key?: string | undefined;
    body?: string | undefined;
    signal?: AbortSignal | undefined;
};
export type Response = [status: number, body: Record<string, any>];
