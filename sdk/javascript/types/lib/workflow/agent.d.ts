export class WorkflowAgent {
    /**
     * @param {string} name
     * @param {import("../values/validators.js").Validator | undefined} validator
     * @param {(ctx: Workflow, data: any) => unknown} fn
     * @param {import("../agents/tool.js").Tools} tools
     * @param {import("../agents/subscription.js").WorkflowOptions} [options]
     */
    constructor(name: string, validator: import("../values/validators.js").Validator | undefined, fn: (ctx: Workflow, data: any) => unknown, tools: import("../agents/tool.js").Tools, options?: import("../agents/subscription.js").WorkflowOptions);
    kind: string;
    pure: boolean;
    declaration: Error;
    /** @type {Set<string>} The lines with side effects that this process has logged. */
    warned: Set<string>;
    name: string;
    validator: import("../values/validators.js").Validator<any> | undefined;
    fn: (ctx: Workflow, data: any) => unknown;
    concurrent: boolean;
    /** Counts the executions of the function from its first line. */
    starts: number;
    tools: import("../agents/tool.js").Tools;
    unattended: boolean | undefined;
    triggers: {
        schedules: string[];
        topics: string[];
        listen: string[];
        mode: string;
        options: import("../agents/subscription.js").Options;
    };
    example: any;
    check(): void;
    /** @returns {json.Fields[]} */
    inputs(): json.Fields[];
    /**
     * Returns what validates the commands of a type. That of a receive is not known in advance.
     * @param {string} [type]
     */
    readerOf(type?: string): {
        validator: import("../values/validators.js").Validator<any> | undefined;
    } | undefined;
    /**
     * @param {string} kind
     * @returns {import("../agents/subscription.js").Rule[]}
     */
    rules(kind: string): import("../agents/subscription.js").Rule[];
    /** @returns {import("../agents/subscription.js").Subscription[]} */
    subscriptions(): import("../agents/subscription.js").Subscription[];
    /**
     * @param {json.Fields} request
     * @param {() => void} heartbeat
     * @param {import("./cache/cache.js").Slot} [slot]
     * @param {import("./jobs.js").Jobs} [jobs]
     */
    step(request: json.Fields, heartbeat: () => void, slot?: import("./cache/cache.js").Slot, jobs?: import("./jobs.js").Jobs): Promise<json.Fields>;
}
import type { Workflow } from "./context.js";
import * as json from "../base/json.js";
