/** @import { HandlerAgent } from "../agents/handler.js" */
/** @import { DeviceAgent } from "../devices/agent.js" */
/** @import { Cache } from "../workflow/cache/cache.js" */
/** @typedef {HandlerAgent | DeviceAgent | WorkflowAgent} AnyAgent */
/** The newest feature of a node that the SDK relies on. */
export const FEATURES: string[];
/** @type {WeakMap<object, Program>} */
export const programs: WeakMap<object, Program>;
/** @type {Program[]} The programs of all Apps, also from another copy of the SDK. */
export const inProcess: Program[];
/** @type {Set<() => unknown>} The server waits for these functions before its process ends. */
export const beforeExit: Set<() => unknown>;
export class Program {
    constructor(version?: string);
    line: string;
    served: boolean;
    ignored: Ignored;
    /** @type {Map<string, AnyAgent>} */
    agents: Map<string, AnyAgent>;
    /** @type {Set<string>} */
    watched: Set<string>;
    version: string;
    tools: Tools;
    /** @param {AnyAgent} agent */
    add(agent: AnyAgent): void;
    check(): void;
    names(): string[];
    /** Describes the declarations that cannot take effect, each with its line and a remedy. */
    warnings(): string[];
    subscriptions(): import("../agents/subscription.js").Subscription[];
    /** @param {"schedule" | "connect"} kind */
    rules(kind: "schedule" | "connect"): {
        agent: string;
        rule: string;
        run?: string;
        mode?: string;
    }[];
    /**
     * Answers one request of the agent protocol. A handler's answer is not a promise, which saves time.
     * @param {json.Fields} request
     * @param {() => void} [heartbeat]
     * @param {Cache} [cache] It has parsed the request. Only with it or with revisions may the answer be bytes.
     * @param {import("../workflow/jobs.js").Jobs} [jobs] Needed for a resident request.
     * @returns {string | Promise<string | Buffer[]>}
     */
    step(request: json.Fields, heartbeat?: () => void, cache?: Cache, jobs?: import("../workflow/jobs.js").Jobs): string | Promise<string | Buffer[]>;
    #private;
}
export type AnyAgent = HandlerAgent | DeviceAgent | WorkflowAgent;
import { Ignored } from "./ignored.js";
import { Tools } from "../agents/tool.js";
import * as json from "../base/json.js";
import type { Cache } from "../workflow/cache/cache.js";
import type { HandlerAgent } from "../agents/handler.js";
import type { DeviceAgent } from "../devices/agent.js";
import { WorkflowAgent } from "../workflow/agent.js";
